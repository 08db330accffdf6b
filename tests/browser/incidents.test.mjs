// The dashboard when things are not as they should be: many tabs, servers that stop or are held,
// edits that would be lost, values and names as large as they may be.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { Cluster, LONG, alarm, browser, dashboard, until, within } from "./harness.mjs";

const MIB = 1024 * 1024;

describe("the dashboard in trouble", { timeout: 1_200_000 }, () => {
  let cluster;
  let chrome;
  let look;
  let live;
  let row;
  let follower;
  let choose;
  const open = [];

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "2s"]);
    chrome = await browser();
    ({ look, live, row, follower, choose } = dashboard(cluster, chrome, open));
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });
  afterEach(async () => {
    for (const context of open.splice(0)) await context.close();
    for (const child of cluster.processes.values()) child.kill("SIGCONT");
    for (const id of cluster.ids) if (!cluster.processes.has(id)) cluster.run(id);
    for (const id of cluster.ids) await cluster.ready(id);
  });

  /** Answers the next question of a page, and gives what it asked. */
  const answer = async (page, accept) => {
    const dialog = await page.waitForEvent("dialog");
    await (accept ? dialog.accept() : dialog.dismiss());
    return `${dialog.type()}: ${dialog.message()}`;
  };
  const to = (page, hash) =>
    page.evaluate((next) => {
      location.hash = next;
    }, hash);

  test("ten tabs of one browser share a stream, whichever closes or is frozen", async () => {
    const id = await cluster.leader();
    // From the first on: the context comes from another server, whose tabs are none of these.
    const { page, faults, context } = await look(await follower(), "", {}, [cluster.url(id)]);
    const streams = new Map();
    context.on("request", (request) => {
      if (
        request.url() === `${cluster.url(id)}/v1/dashboard` &&
        request.resourceType() === "eventsource"
      )
        streams.set(request, request.frame().page());
    });
    context.on("requestfinished", (request) => streams.delete(request));
    context.on("requestfailed", (request) => streams.delete(request));
    const pages = [page];
    await page.goto(cluster.url(id));
    await live(page);
    for (const name of [
      "members",
      "log",
      "keys",
      "sessions",
      "locks",
      "tail?source=keys",
      "elections",
      "lens",
      "overview",
    ]) {
      const tab = await context.newPage();
      pages.push(tab);
      await tab.goto(`${cluster.url(id)}/#/${name}`);
      await live(tab);
      await tab.getByRole("heading", { level: 1 }).waitFor();
    }
    const having = () => [...streams.values()].filter((tab) => !tab.isClosed());
    // A page that doubts its server opens a new stream, so at times there is none.
    const leading = () => until("one stream for all", () => having().length === 1 && having()[0]);
    await leading();
    // All of them hear what happens.
    const follow = async () => {
      const { index } = await cluster.put("tabs/told", "x");
      for (const tab of pages.filter((t) => !t.isClosed() && t !== frozen)) {
        await to(tab, "#/members");
        await until(
          "the index in each tab",
          async () =>
            Number(
              (await tab.locator(".facts").first().innerText())
                .match(/Applied\s+([\d,]+)/)[1]
                .replaceAll(",", ""),
            ) >= index,
        );
      }
    };
    let frozen;
    await follow();
    await (await leading()).close();
    await leading();
    await follow();
    frozen = await leading();
    // A question that nobody answers holds all that a tab does.
    frozen.once("dialog", () => {});
    await frozen.evaluate(() => void setTimeout(() => alert("held")));
    await until("another tab to take over", () => having().some((tab) => tab !== frozen));
    await follow();
    assert.deepEqual(faults, []);
  });

  test("what is written is not lost without a question", async () => {
    await cluster.put("draft/one", "as it was");
    await cluster.put("draft/two", "another");
    const { page } = await look(1, "#/overview");
    await page.getByRole("link", { name: "Keys", exact: true }).click();
    await to(page, "#/keys?prefix=draft%252F");
    await row(page, "Keys", "one").click();
    const detail = page.locator(".detail");
    await detail.getByRole("button", { name: "Edit" }).click();
    await detail.getByLabel("Value").fill("not yet saved");
    const ways = {
      "another page": () => page.getByRole("link", { name: "Members" }).click(),
      "another key": () => row(page, "Keys", "two").click(),
      "its close button": () => detail.getByRole("button", { name: "Close" }).click(),
      "a step back": () => page.evaluate(() => history.back()),
      "an address": async () => {
        const drawn = await page.evaluate(async () => {
          const { route } = await import("/ui/lib/route.js");
          location.hash = "#/keys?key=draft%252Ftwo";
          return route().params.get("key");
        });
        assert.equal(drawn, "draft%2Fone", "a redraw before the question would lose the draft");
      },
      "a reload": () => page.evaluate(() => setTimeout(() => location.reload())),
    };
    for (const [name, leave] of Object.entries(ways)) {
      const asked = answer(page, false);
      await leave();
      assert.match(
        await asked,
        name === "a reload" ? /^beforeunload/ : /^confirm: .*not saved/,
        name,
      );
      await page.getByRole("heading", { name: "Keys", level: 1 }).waitFor();
      assert.equal(await detail.getByLabel("Value").inputValue(), "not yet saved", name);
      assert.match(page.url(), /key=draft%252Fone/, name);
    }
    const asked = answer(page, true);
    await row(page, "Keys", "two").click();
    await asked;
    await detail.locator("pre", { hasText: "another" }).waitFor();
    // Nothing is unsaved: nothing is asked.
    page.on("dialog", (dialog) => assert.fail(`asked: ${dialog.message()}`));
    await detail.getByRole("button", { name: "Edit" }).click();
    await page.getByRole("link", { name: "Members" }).click();
    await page.getByRole("heading", { name: "Members", level: 1 }).waitFor();
  });

  test("a step back stays in the page", async () => {
    await cluster.put("steps/a/b", "x");
    const { page, faults } = await look(1, "#/keys");
    await row(page, "Keys", "steps/").click();
    await row(page, "Keys", "a/").click();
    await row(page, "Keys", /^b/).click();
    await page.locator(".detail pre", { hasText: "x" }).waitFor();
    await page.goBack();
    await page.locator(".detail").waitFor({ state: "detached" });
    await page.goBack();
    await row(page, "Keys", "a/").waitFor();
    await page.goBack();
    await row(page, "Keys", "steps/").waitFor();
    assert.deepEqual(faults, []);
  });

  test("all keys are tailed where no prefix is given", async () => {
    const { page, faults } = await look(2, "#/tail");
    await page.getByText("Keys", { exact: true }).last().click();
    await until("the first event", async () => {
      await cluster.put("anything/at-all", "x");
      return page.getByRole("gridcell", { name: "anything/at-all" }).count();
    });
    assert.equal(await page.locator(".trouble, .caution").count(), 0);
    assert.deepEqual(faults, []);
  });

  test("a value of 1 MiB is fetched once, and written in without delay", async () => {
    const value = JSON.stringify({ text: "x".repeat(MIB - 11) });
    assert.equal(value.length, MIB);
    await cluster.call(1, "PUT", "/v1/kv?key=large/value", value, {
      "Content-Type": "application/json",
    });
    const { page, faults } = await look(1, "#/keys?key=large%252Fvalue");
    let bytes = 0;
    const session = await page.context().newCDPSession(page);
    await session.send("Network.enable");
    session.on("Network.dataReceived", (e) => {
      bytes += e.dataLength;
    });
    const detail = page.locator(".detail");
    await detail.getByRole("button", { name: "Show it anyway" }).click();
    await detail.getByRole("button", { name: "Edit" }).waitFor();
    for (let i = 0; i < 3; i += 1) {
      const asked = page.waitForResponse(
        (r) => r.url().includes("large%2Fvalue") && r.status() === 304,
      );
      await cluster.put("large/other", String(i));
      await asked;
    }
    assert.ok(bytes < 2 * MIB, `${bytes} bytes came for one value`);
    await detail.getByRole("button", { name: "Edit" }).click();
    const area = detail.getByLabel("Value");
    await area.evaluate((a) => a.setSelectionRange(10, 10));
    await area.focus();
    // How long scripts take is measured by what they do: nothing of the value's length may be made
    // while it is written.
    await page.evaluate(() => {
      window.made = 0;
      for (const name of ["parse", "stringify"]) {
        const was = JSON[name];
        JSON[name] = (...all) => {
          window.made += String(all[0]).length;
          return was(...all);
        };
      }
      const encode = TextEncoder.prototype.encode;
      TextEncoder.prototype.encode = function (text) {
        window.made += text.length;
        return encode.call(this, text);
      };
    });
    const times = [];
    for (let i = 0; i < 8; i += 1) {
      times.push(
        await page.evaluate(
          () =>
            new Promise((done) => {
              const start = performance.now();
              // The page parses the answers to its polls between keystrokes.
              window.made = 0;
              document.execCommand("insertText", false, "y");
              // Drawn anew is what has changed in a microtask; the look at what was written comes
              // later, when its writer rests.
              queueMicrotask(() =>
                queueMicrotask(() => {
                  window.drawn = Math.max(window.drawn ?? 0, window.made);
                }),
              );
              requestAnimationFrame(() => setTimeout(() => done(performance.now() - start)));
            }),
        ),
      );
    }
    const drawn = await page.evaluate(() => window.drawn);
    assert.ok(drawn < 1000, `a keystroke makes ${drawn} bytes anew`);
    within("the median keystroke in 1 MiB", times.sort((a, b) => a - b)[4], 50);
    await detail.getByRole("button", { name: "Next part" }).click();
    await area.fill((await area.inputValue()).slice(8));
    const text = `${value.slice(0, 10)}${"y".repeat(8)}${value.slice(18)}`;
    await detail.getByRole("button", { name: "Save" }).click();
    await detail.getByRole("button", { name: "Edit" }).waitFor();
    assert.equal((await cluster.call(1, "GET", "/v1/kv?key=large/value")).text, text);
    assert.deepEqual(faults, []);
  });

  test("a server that is held is left by all tabs, after one unanswered question", async () => {
    const id = await follower();
    const others = cluster.ids.filter((i) => i !== id).map((i) => cluster.url(i));
    const { page, context } = await look(id, "#/keys?prefix=held%252F", {}, others);
    const pages = [page];
    for (let i = 0; i < 6; i += 1) {
      const tab = await context.newPage();
      await tab.goto(`${cluster.url(id)}/#/members`);
      await live(tab);
      pages.push(tab);
    }
    let asked = 0;
    page.on("request", (request) => {
      asked += Number(request.url() === `${cluster.url(id)}/v1/dashboard`);
    });
    let left = 0;
    page.on("request", (request) => {
      left ||= request.isNavigationRequest() && Date.now();
    });
    const start = Date.now();
    cluster.signal(id, "SIGSTOP");
    await page.waitForURL((url) => others.includes(url.origin));
    within("a paused server is left", left - start, 2500);
    // A page that was held up during its question asks again. Only a quiet machine rules that out.
    assert.ok(LONG ? asked === 1 : asked >= 1, `it asked ${asked} times`);
    for (const tab of pages) {
      await tab.waitForURL((url) => others.includes(url.origin));
      await live(tab);
    }
  });

  test("without a quorum nothing says that one is there", async () => {
    const id = await follower();
    const { page } = await look(id, "#/members");
    for (const other of cluster.ids.filter((i) => i !== id)) await cluster.kill(other);
    await page.locator(".health", { hasText: "nothing can be written" }).waitFor();
    await page
      .getByRole("heading", {
        name: "3 voters, majority 2: too few answer for a leader",
        exact: true,
      })
      .waitFor();
    for (const name of ["overview", "members"]) {
      await to(page, `#/${name}`);
      assert.doesNotMatch(await page.locator("main").innerText(), /can lose \d|3 of 3/i, name);
    }
    await choose(page, `Change server ${id}`, "Demote to passive");
    const dialog = page.getByRole("dialog");
    await dialog.getByText("There is no leader who could do it.").waitFor();
    assert.doesNotMatch(await dialog.innerText(), /Up\s+3/);
  });

  test("a reserve member is never said to be behind", async () => {
    await cluster.join(4, "reserve");
    try {
      const leader = await cluster.leader();
      const lag = async () => {
        await cluster.put("reserve/told", "x");
        return (await cluster.get(leader, "/v1/cluster")).members.find((m) => m.id === 4).lag_ms;
      };
      await until(
        "the leader to count it behind, by a log that it does not keep",
        async () => (await lag()) > 4000,
      );
      const { page, faults } = await look(leader);
      await page.locator(".alarms:not(.bad, .warn, :has(.off))").waitFor();
      await row(page, "Members", "reserve").getByText("keeps no log").waitFor();
      assert.equal(await page.locator(".chart .key", { hasText: "server 4" }).count(), 0);
      await to(page, "#/members");
      await row(page, "Members", "reserve").getByText("keeps no log").waitFor();
      assert.deepEqual(faults, []);
    } finally {
      const { configuration_index: at } = await cluster.get(1, "/v1/cluster");
      await cluster.call(1, "DELETE", `/v1/cluster/members/4?configuration=${at}`);
      await cluster.kill(4);
    }
  });

  test("deadlocks, and sessions ended for their events, are alarms at every server", async () => {
    const [a, b] = [await cluster.session("a"), await cluster.session("b")];
    for (const [name, session] of [
      ["left", a],
      ["right", b],
    ])
      await cluster.lock(name, session);
    for (const [name, session] of [
      ["right", a],
      ["left", b],
    ])
      await cluster.lock(name, session, "&queue");
    const pages = [];
    for (const id of cluster.ids) pages.push(await look(id));
    for (const { page } of pages) await alarm(page, `Deadlock: a (${a}) and b (${b})`);
    await cluster.call(1, "DELETE", `/v1/sessions/${a}`);
    for (const { page } of pages) await page.getByText("Deadlock:").waitFor({ state: "detached" });

    const slow = await cluster.session("slow");
    // Only the events of its own locks can fill a session's queue.
    const pair = [{ lock: { lock: "flood" } }, { revoke: { lock: "flood", session: slow } }];
    const flood = JSON.stringify(Array(500).fill(pair.map((command) => ({ command }))).flat());
    for (let i = 0; i < 40; i += 1)
      await cluster.call(1, "POST", `/v1/commands?session=${slow}`, flood);
    await until(
      "the session to be ended",
      async () => (await cluster.call(1, "GET", `/v1/sessions/${slow}`)).status === 410,
    );
    for (const { page, faults } of pages) {
      await alarm(page, `session ${slow} was ended: it left too many events unacknowledged`);
      assert.deepEqual(faults, []);
    }
    await cluster.call(1, "DELETE", `/v1/sessions/${b}`);
  });

  test("nothing is said to be well while no server answers", async () => {
    const { page } = await look(1, "#/members");
    await page.getByRole("heading", { name: /3 of 3 voters up/ }).waitFor();
    await to(page, "#/overview");
    for (const id of cluster.ids) cluster.signal(id, "SIGSTOP");
    await page.locator(".alarms li.bad", { hasText: "Server 1 has not answered for" }).waitFor();
    assert.equal(await page.getByText("No alarm").count(), 0);
    await to(page, "#/members");
    await page.getByRole("heading", { name: /how many are up is not known now/ }).waitFor();
    for (const id of cluster.ids) cluster.signal(id, "SIGCONT");
    await live(page);
  });

  test("an alarm keeps the focus while its words change", async () => {
    const leader = await cluster.leader();
    const dead = cluster.ids.find((id) => id !== leader);
    const { page } = await look(leader);
    await cluster.kill(dead);
    const item = await alarm(page, `Server ${dead} does not answer.`);
    await item.getByRole("link", { name: "Look" }).focus();
    const before_ = await item.innerText();
    await until("its words to change", async () => (await item.innerText()) !== before_);
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), "Look");
  });

  test("a transfer is told by every server", async () => {
    const next = await follower();
    const { page, faults } = await look(next, "#/members");
    await choose(page, `Change server ${next}`, "Make it the leader");
    await page.getByRole("dialog").getByRole("button", { name: "Transfer" }).click();
    await page.locator(".health", { hasText: `leader ${next}` }).waitFor();
    for (const id of cluster.ids) {
      const seen = await look(id, "#/elections");
      await row(seen.page, "Elections", `hands over to server ${next}`).first().waitFor();
      await seen.page.locator(".lane-mark[data-form=⇄]").first().waitFor({ state: "attached" });
    }
    assert.deepEqual(faults, []);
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
      page.getByLabel("The server that you look through").and(page.locator("button, select")),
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
    await to(page, "#/keys?key=middle%252Fkey");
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
    await to(page, "#/log?from=1");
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
      return page.getByRole("button", { name: "Read on" }).count();
    });
    await page.getByRole("button", { name: "Read on" }).click();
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
    assert.equal(await page.getByPlaceholder("prefix: app/config/").inputValue(), "%FF%2F");
    await page.getByRole("button", { name: "Find" }).click();
    await one();
    await page.locator(".crumbs").getByRole("button", { name: "%FF" }).click();
    await one();
    await to(page, "#/tail?source=keys&prefix=%25FF");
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
    await page.getByText("something was written since").waitFor();
    await page.getByRole("button", { name: "Read it again" }).click();
    await grid.evaluate((g) => {
      g.scrollTop = 0;
    });
    await row(page, "Keys", "!first").waitFor();
    assert.deepEqual(faults, []);
  });

  test("a name of 4 KiB pushes nothing away", async () => {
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
      await page.getByText("Nothing of that name.").waitFor();
      assert.equal(await page.getByRole("option").count(), 0);
    }
    await input.fill("sought/k");
    await page.keyboard.press("Enter");
    await page.locator(".detail pre", { hasText: "x" }).waitFor();
    await cluster.call(1, "DELETE", `/v1/sessions/${session}`);
    assert.deepEqual(faults, []);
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
