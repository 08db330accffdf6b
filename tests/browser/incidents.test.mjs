// The dashboard when things are not as they should be: many tabs, servers that stop or are held,
// edits that would be lost, values as large as they may be.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { Cluster, LONG, alarm, browser, dashboard, until, visit } from "./harness.mjs";
import { longTest } from "./tiers.mjs";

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

  longTest("ten tabs of one browser share a stream, whichever closes or is frozen", async () => {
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
        await visit(tab, "members");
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
    await visit(page, "keys?prefix=draft%252F");
    await row(page, "Keys", "one").click();
    const detail = page.locator(".detail");
    await detail.getByRole("button", { name: "Edit" }).click();
    await detail.getByLabel("Value").fill("not yet saved");
    const ways = {
      "another page": () => page.getByRole("link", { name: "Members" }).click(),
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
    await ways["its close button"]();
    await asked;
    await row(page, "Keys", "two").click();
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
    await page.getByRole("radio", { name: "Keys" }).check();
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
      const asked = page.waitForResponse(/large%2Fvalue&preview$/);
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
    for (let i = 0; i < 8; i += 1) {
      await page.evaluate(
        () =>
          new Promise((done) => {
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
            requestAnimationFrame(() => setTimeout(done));
          }),
      );
    }
    const drawn = await page.evaluate(() => window.drawn);
    assert.ok(drawn < 1000, `a keystroke makes ${drawn} bytes anew`);
    await detail.getByRole("button", { name: "Next part" }).click();
    await area.fill((await area.inputValue()).slice(8));
    const text = `${value.slice(0, 10)}${"y".repeat(8)}${value.slice(18)}`;
    await detail.getByRole("button", { name: "Save" }).click();
    await detail.getByRole("button", { name: "Edit" }).waitFor();
    assert.equal((await cluster.call(1, "GET", "/v1/kv?key=large/value")).text, text);
    assert.deepEqual(faults, []);
  });

  longTest("a server that is held is left by all tabs, after one unanswered question", async () => {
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
    cluster.signal(id, "SIGSTOP");
    await page.waitForURL((url) => others.includes(url.origin));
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
      await visit(page, `${name}`);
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
      await visit(page, "members");
      await row(page, "Members", "reserve").getByText("keeps no log").waitFor();
      assert.deepEqual(faults, []);
    } finally {
      const { configuration_index: at } = await cluster.get(1, "/v1/cluster");
      await cluster.call(1, "DELETE", `/v1/cluster/members/4?configuration=${at}`);
      await cluster.kill(4);
    }
  });

  longTest("deadlocks, and sessions ended for their events, are alarms everywhere", async () => {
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
    await visit(page, "overview");
    for (const id of cluster.ids) cluster.signal(id, "SIGSTOP");
    await page.locator(".alarms li.bad", { hasText: /Server 1 .*has not answered for/ }).waitFor();
    assert.equal(await page.getByText("No alarm").count(), 0);
    await visit(page, "members");
    await page.getByRole("heading", { name: /how many are up is not known now/ }).waitFor();
    for (const id of cluster.ids) cluster.signal(id, "SIGCONT");
    await live(page);
  });

  test("an alarm keeps the focus while its words change", async () => {
    const leader = await cluster.leader();
    const dead = cluster.ids.find((id) => id !== leader);
    const { page } = await look(leader);
    await cluster.kill(dead);
    const item = await alarm(page, `Server ${cluster.located(dead)} does not answer.`);
    await item.getByRole("link", { name: "View" }).focus();
    const before_ = await item.innerText();
    await until("its words to change", async () => (await item.innerText()) !== before_);
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), "View");
  });

  longTest("a transfer is told by every server", async () => {
    const next = await follower();
    const { page, faults } = await look(next, "#/members");
    await choose(page, `Change server ${next}`, "Transfer leadership");
    await page.getByRole("dialog").getByRole("button", { name: "Transfer" }).click();
    await page.locator(".health", { hasText: `leader ${next}` }).waitFor();
    for (const id of cluster.ids) {
      const seen = await look(id, "#/elections");
      await row(seen.page, "Elections", `hands over to server ${next}`).first().waitFor();
      await seen.page.locator(".lane-mark[data-form=⇄]").first().waitFor({ state: "attached" });
    }
    assert.deepEqual(faults, []);
  });
});
