// Menus, dialogs, lists, search and charts, with odd names and more keys than fit a page.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { Cluster, PATIENCE, browser, dashboard, until, visit } from "./harness.mjs";
import { longTest } from "./tiers.mjs";

describe("details of the pages", { timeout: 600_000 }, () => {
  let cluster, chrome, look, row;
  const open = [];

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "2s"]);
    chrome = await browser();
    ({ look, row } = dashboard(cluster, chrome, open));
  });
  afterEach(() => Promise.all(open.splice(0).map((context) => context.close())));
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });

  test("an arrow key on what is closed does nothing, and opens nothing that is done", async () => {
    const { page, faults } = await look(
      1,
      "#/members",
      {},
      cluster.ids.map((id) => cluster.url(id)),
    );
    const url = page.url();
    const held = page.getByLabel("Change server 2").and(page.locator("button, select"));
    for (const control of [
      page.getByLabel("Connected to").and(page.locator("button, select")),
      held,
    ]) {
      await control.focus();
      await page.keyboard.press("ArrowDown");
      await page.evaluate(() => new Promise((done) => setTimeout(done, 300)));
      assert.equal(page.url(), url);
      assert.equal(await page.getByRole("dialog").count(), 0);
    }
    // It is used by keyboard, and Escape gives the focus back.
    await page.keyboard.press("Enter");
    await page.getByRole("menuitem", { name: "Demote to passive" }).waitFor();
    await page.keyboard.press("ArrowDown");
    assert.equal(
      await page.evaluate(() => document.activeElement?.textContent),
      "Demote to reserve",
    );
    await page.keyboard.press("Escape");
    assert.match(await page.evaluate(() => document.activeElement?.textContent), /Change/);
    await page.keyboard.press("Enter");
    await page.keyboard.press("Enter");
    await page.getByRole("dialog", { name: "Make server 2 passive" }).waitFor();
    assert.deepEqual(faults, []);
  });

  test("dialogs stand in the middle", async () => {
    await cluster.put("middle/key", "x");
    const { page } = await look(1, "#/log");
    const middle = async () => {
      const box = await page.getByRole("dialog").boundingBox();
      assert.ok(Math.abs(box.x + box.width / 2 - 720) < 2, `it begins at ${box.x}`);
      await page.keyboard.press("Escape");
    };
    await page.getByRole("button", { name: "Snapshot" }).click();
    await middle();
    await visit(page, "keys?key=middle%252Fkey");
    await page.locator(".detail").getByRole("button", { name: "Delete" }).click();
    await middle();
  });

  test("the log's entries stand there once", async () => {
    for (let i = 0; i < 5; i += 1) await cluster.put("log/some", "x");
    const { page, faults } = await look(1);
    let asked = 0;
    page.on("request", (request) => {
      asked += Number(/log\/entries\?from=1&/.test(request.url()));
    });
    await visit(page, "log?from=1");
    const index = page.getByRole("grid", { name: "Entries" }).locator(".table-row > :first-child");
    await index.nth(3).waitFor();
    const shown = await index.allInnerTexts();
    assert.deepEqual(shown, [...new Set(shown)]);
    assert.equal(asked, 1);
    // What comes later is offered.
    const { index: last } = await cluster.put("log/more", "x");
    const atEnd = () =>
      page.getByRole("grid", { name: "Entries" }).evaluate((g) => {
        g.scrollTop = g.scrollHeight;
      });
    await until("the end of what was read", async () => {
      await atEnd();
      await cluster.put("log/more", "x");
      return page.getByRole("button", { name: "Load more" }).count();
    });
    await page.getByRole("button", { name: "Load more" }).click();
    await until("the newest entry", async () => {
      await atEnd();
      return (await index.allInnerTexts()).includes(new Intl.NumberFormat("en").format(last));
    });
    assert.deepEqual(faults, []);
  });

  test("a prefix that is no text is found again, and tailed", async () => {
    const put = (value) => cluster.call(1, "PUT", "/v1/kv?key=%FF%2F%01", value);
    await put("x");
    const { page, faults } = await look(1, "#/keys");
    await row(page, "Keys", "b64").first().click();
    const grid = page.getByRole("grid", { name: "Keys" });
    const one = async () =>
      until(
        "the key below it",
        async () =>
          (await grid.getAttribute("aria-rowcount")) === "2" &&
          !(await grid.innerText()).includes("folder"),
      );
    await one();
    assert.equal(await page.getByPlaceholder("prefix: app/config/").inputValue(), "‹FF›/");
    await page.getByRole("button", { name: "Find" }).click();
    await one();
    await page.locator(".crumbs").getByRole("button", { name: "‹FF›" }).click();
    await one();
    await visit(page, "tail?source=keys&prefix=%25FF");
    await until("its change", async () => {
      await put(String(Math.random()));
      return row(page, "Events", "put").count();
    });
    assert.deepEqual(faults, []);
  });

  test("a list of more than a page says when it is old", async () => {
    const commands = [...Array(700).keys()].map((i) => ({
      command: { put: { key: `long/${String(i).padStart(4, "0")}`, value: "v" } },
    }));
    await cluster.call(1, "POST", "/v1/commands", JSON.stringify(commands));
    const { page, faults } = await look(1, "#/keys?prefix=long%252F");
    const grid = page.getByRole("grid", { name: "Keys" });
    await page.getByText("500 names, more below").waitFor();
    await until("the second page", async () => {
      await grid.evaluate((g) => {
        g.scrollTop = g.scrollHeight;
      });
      return (await grid.getAttribute("aria-rowcount")) === "701";
    });
    await cluster.put("long/!first", "x");
    await page.getByText("may be outdated").waitFor();
    await page.getByRole("button", { name: "Refresh" }).click();
    await grid.evaluate((g) => {
      g.scrollTop = 0;
    });
    await row(page, "Keys", "!first").waitFor();
    assert.deepEqual(faults, []);
  });

  test("a list goes on although its end came into sight while it was read again", async () => {
    const commands = [...Array(700).keys()].map((i) => ({
      command: { put: { key: `busy/${String(i).padStart(4, "0")}`, value: "v" } },
    }));
    await cluster.call(1, "POST", "/v1/commands", JSON.stringify(commands));
    const { page, faults } = await look(1, "#/keys?prefix=busy%252F");
    await page.getByText("500 names, more below").waitFor();
    const held = Promise.withResolvers();
    await page.route(/limit=500/, (route) => held.resolve(route), { times: 1 });
    await cluster.put("elsewhere", "x");
    const refresh = await held.promise;
    await page.getByRole("grid", { name: "Keys" }).evaluate((g) => {
      g.scrollTop = g.scrollHeight;
    });
    await row(page, "Keys", "0499").waitFor();
    // The table asks for more after it is painted.
    await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(done))));
    await refresh.continue();
    await page.getByText("700 names").waitFor();
    assert.deepEqual(faults, []);
  });

  longTest("a name of 4 KiB pushes nothing away", async () => {
    const name = "n".repeat(4096);
    await cluster.put(name, "x");
    for (const viewport of [
      { width: 1440, height: 900 },
      { width: 360, height: 740 },
    ]) {
      const { page } = await look(1, `#/keys?key=${name}`, { viewport });
      const seen = async (locator) => {
        const box = await locator.boundingBox();
        assert.ok(
          box.y + box.height < viewport.height && box.x + box.width <= viewport.width,
          `${await locator.innerText()} at ${box.x}, ${box.y}`,
        );
      };
      const detail = page.locator(".detail");
      await seen(detail.getByRole("button", { name: "Edit" }));
      await seen(detail.locator("pre"));
      await detail.getByRole("button", { name: "Delete" }).click();
      await seen(page.getByRole("dialog").getByRole("button", { name: "Delete" }));
      await page.keyboard.press("Escape");
      await page.keyboard.press("/");
      await page.getByRole("combobox").fill("nnn");
      await seen(page.getByRole("option", { name: /Key n/ }).first());
      assert.equal(
        await page.evaluate(
          () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
        ),
        0,
      );
    }
  });

  test("search offers what there is", async () => {
    await cluster.put("sought/key", "x");
    const session = await cluster.session("sought session");
    await cluster.lock("sought lock", session);
    const { page, faults } = await look(1);
    await page.keyboard.press("/");
    const input = page.getByRole("combobox");
    await input.fill("sought");
    for (const text of ["Key sought/key", `Session ${session}, sought session`, "Lock sought lock"])
      await page.getByRole("option", { name: text }).waitFor();
    for (const text of ["no such thing", "999999999"]) {
      await input.fill(text);
      await page.getByText("No matches.").waitFor();
      assert.equal(await page.getByRole("option").count(), 0);
    }
    await input.fill("sought/k");
    await page.keyboard.press("Enter");
    await page.locator(".detail pre", { hasText: "x" }).waitFor();
    await cluster.call(1, "DELETE", `/v1/sessions/${session}`);
    assert.deepEqual(faults, []);
  });

  const press = (within, name) => within.getByRole("button", { name }).click();
  const meta = (key) => cluster.get(1, `/v1/kv/${key}?meta`);

  test("a backup is current, or says that it is not", async () => {
    await cluster.call(1, "POST", "/v1/snapshots");
    const { index } = await cluster.put("backed/up", "x");
    const { page } = await look(1, "#/log");
    const save = async (text) => {
      const click = page.getByText(text, { exact: true }).click();
      const [file] = await Promise.all([page.waitForEvent("download"), click]);
      return Number(file.suggestedFilename().match(/\d+/));
    };
    assert.ok((await save("Backup")) >= index);
    const later = await cluster.put("backed/up", "later");
    const refusal = { status: 503, json: { code: "no_leader" } };
    await page.route(/snapshots\/latest(?!.*stored)/, (route) => route.fulfill(refusal));
    await press(page, "Backup");
    const old = await save("Save the old snapshot");
    assert.ok(old < later.index);
    await press(page, "Backup");
    const promise = `ends at entry ${old.toLocaleString("en")}.`;
    await page.getByRole("dialog").getByText(promise).waitFor();
    assert.equal(await save("Save the old snapshot"), old);
    await page.getByText("may lack writes").waitFor();
  });

  test("a backup that is cut or damaged on its way is not saved", async () => {
    await cluster.put("backed/up", "y");
    const { page } = await look(1, "#/log");
    const flipped = (body) => body.fill(body[100] ^ 1, 100, 101);
    for (const spoil of [(body) => body.subarray(0, -32), flipped]) {
      await page.route(/snapshots\/latest/, async (route) => {
        const response = await route.fetch();
        const headers = { "copycat-index": response.headers()["copycat-index"] };
        await route.fulfill({ headers, body: spoil(await response.body()) });
      });
      await press(page, "Backup");
      await page.getByText("The download is cut or damaged").waitFor();
      await page.keyboard.press("Escape");
    }
  });

  test("a deletion spares a version that came while it asked", async () => {
    await cluster.put("spared", "seen");
    const { page } = await look(1, "#/keys?key=spared");
    await press(page, "Delete");
    await cluster.put("spared", "newer");
    await page.locator(".value", { hasText: "newer" }).waitFor();
    await press(page.getByRole("dialog"), "Delete");
    await page.getByText(/version_mismatch|is deleted/).waitFor();
    assert.equal((await meta("spared")).value, "newer");
  });

  test("an edit keeps the lifetime and session that the key has got since", async () => {
    await cluster.put("kept", "first");
    const { page } = await look(1, "#/keys?key=kept");
    await press(page, "Edit");
    await cluster.call(1, "POST", "/v1/kv/kept?touch&ttl=1h");
    const ttl = page.getByLabel("Time to live");
    await until("the touch", async () => (await ttl.inputValue()) === "3600s");
    const owner = await cluster.session("owner");
    await cluster.put("kept", "theirs", `&session=${owner}&ephemeral&ttl=10m`);
    for (const name of ["Save", "Keep mine"]) await press(page, name);
    await page.getByText("Key kept is at version").waitFor();
    const { value, session, ttl_ms } = await meta("kept");
    assert.deepEqual([value, session, ttl_ms], ["first", owner, 600000]);
  });

  test("a lost answer is neither a failure nor somebody else's write", async () => {
    await cluster.put("lost", "x");
    const { page } = await look(1, "#/keys?key=lost");
    await press(page, "Edit");
    const held = [];
    await page.route(/key=lost&keep$/, (route) => held.push(route), { times: 3 });
    await press(page, "Save");
    await until("the write", () => held[0]);
    assert.ok(!(await page.locator("textarea").isEditable()), "input during a save would be lost");
    for (const attempt of [0, 1, 2]) {
      await (await until("the attempt", () => held[attempt])).fetch();
      await held[attempt].abort();
    }
    assert.match(await page.locator(".detail .trouble").innerText(), /is not known/);
    await cluster.put("lost", "later");
    await press(page, "Save");
    await page.getByText("Key lost is at version").waitFor();
    assert.equal((await meta("lost")).value, "later");
  });

  /** Returns the form for a new key, on a page whose timers fire only when `pass` is called. */
  async function frozen() {
    const { page, context } = await look(1, "#/keys?create=new");
    await context.clock.install();
    await page.reload();
    await page.getByLabel("Key", { exact: true }).waitFor();
    await context.clock.pauseAt(await page.evaluate((ms) => Date.now() + ms, PATIENCE));
    return { page, pass: (ms) => context.clock.fastForward(ms) };
  }

  for (const [kind, before] of Object.entries({ another: "other", "the same": "said" })) {
    test(`a confirmation stays for its whole time after ${kind} one`, async () => {
      const { page, pass } = await frozen();
      const create = async (name) => {
        await cluster.call(1, "DELETE", `/v1/kv/${name}`);
        await visit(page, `keys?create=${name}`);
        await page.getByRole("heading", { name: "New key" }).waitFor();
        await page.getByLabel("Key", { exact: true }).fill(name);
        await press(page, "Create");
        await page.waitForURL(new RegExp(`key=${name}$`));
      };
      await create(before);
      for (const ms of [100, 3000]) await pass(ms);
      await create("said");
      // The page is held up until the time of the first one is over.
      await pass(3500);
      assert.match(await page.locator(".said").innerText(), /Key said was created/);
      await pass(3000);
      assert.equal(await page.locator(".said").innerText(), "");
    });
  }

  test("a second copy is confirmed as long as the first", async () => {
    const { page, pass } = await frozen();
    const button = page.locator(".detail button", { has: page.locator("[aria-live]") });
    await page.evaluate(() => void (navigator.clipboard.writeText = async () => {}));
    for (const _ of [1, 2]) {
      await button.click();
      await pass(1000);
      assert.equal(await button.innerText(), "Copied");
    }
    await pass(1000);
    assert.equal(await button.innerText(), "Copy as curl");
  });

  test("marks of charts differ, and their legends tell of now", async () => {
    const leader = await cluster.leader();
    const { page } = await look(leader);
    await cluster.call(leader, "GET", "/v1/kv?key=any");
    const chart = page.locator(".chart", { hasText: "Latency" });
    await chart.locator(".key", { hasText: "read, linearizable –" }).waitFor();
    for (const plot of await page.locator(".plot").all()) {
      const marks = await plot.locator("span").allInnerTexts();
      assert.ok(marks.length > 2 && new Set(marks).size === marks.length, marks.join());
    }
  });
});
