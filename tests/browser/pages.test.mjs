// The waterfall, the history of a key, blockers, and every action without a pointer.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { alarm, browser, dashboard, furnish, until, visit } from "./harness.mjs";
import { longTest } from "./tiers.mjs";
import { Delayed } from "./scenes.mjs";

describe("the pages", { timeout: 600_000 }, () => {
  let cluster, chrome, page, faults, sessions, id;
  const says = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  const button = (name) => page.getByRole("button", { name, exact: true });
  const value = async (key) => (await cluster.call(1, "GET", `/v1/kv/${key}`)).text;

  before(async () => {
    cluster = await Delayed.start(["--election-timeout", "3s"]);
    chrome = await browser();
    ({ sessions } = await furnish(cluster));
    const { look, follower } = dashboard(cluster, chrome, []);
    ({ page, faults } = await look((id = await follower())));
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });

  test("the waterfall shows a slowed follower, and who made the majority", async (t) => {
    t.after(() => (cluster.delays = {}));
    const leader = await cluster.leader();
    await visit(page, "lens");
    for (const slow of cluster.ids.filter((one) => one !== leader)) {
      cluster.delays = { [slow]: 150 };
      const made = cluster.ids.filter((one) => one !== slow).join(" and ");
      // A busy machine may hold up another server for even longer.
      await until(`a write without server ${slow}`, async () => {
        await Promise.all([page.waitForResponse(/&trace/), button("Trace a write").click()]);
        const text = await page.locator(".panel:has(.verdict)").textContent();
        const took = new RegExp(`Server ${slow}sent, flushed(\\d+) ms`).exec(text)?.[1];
        return took >= 149 && text.includes(`servers ${made}, 2 of 3. Server ${slow} had it`);
      });
    }
    cluster.delays = Object.fromEntries(cluster.ids.map((one) => [one, one === leader ? 0 : 120]));
    await until("a slow request of another server", async () => {
      await cluster.call(leader, "PUT", "/v1/kv/slow", "x", { "Request-Id": "find-me" });
      return page.locator(".table-row", { hasText: `find-me${leader}PUT /v1/kv/slow` }).count();
    });
  });

  test("folders come first, with counts; keys have previews, ends and owners", async () => {
    await cluster.put("app/a", "y".repeat(2048), `&session=${sessions[2]}&ephemeral`);
    await cluster.put("app/b", "soon", "&ttl=1h");
    await cluster.call(1, "POST", "/v1/kv/app/b?touch&ttl=10m");
    await visit(page, "keys?prefix=app/");
    await says(".table-body", /^config.*2 keys.*40 keys.*2.0 KiB · y+with scheduler.*9 min.* left/);
  });

  test("a key's history has what was applied, and restores it", async () => {
    const first = await cluster.put("h/🐈", "one\ntwo");
    await cluster.call(1, "PUT", "/v1/kv/h/🐈", "never", { "If-Match": '"1"' });
    await cluster.call(1, "PUT", "/v1/kv/h/🐈", "one\n2", { "If-Match": `"${first.version}"` });
    const { index } = (await cluster.call(1, "DELETE", "/v1/kv/h/🐈")).json;
    await cluster.call(id, "GET", `/v1/kv/h/🐈?consistency=sequential&index=${index}`);
    await visit(page, "keys?key=h/🐈&history=1");
    await says(".versions li:last-child", "created");
    assert.equal(await page.locator(".versions li").count(), 3);
    await page.locator(".versions a").nth(1).click();
    await says(".diff", "one− two+ 2");
    await button("Restore").last().click();
    await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
    await says(".versions li:first-child", "current");
    assert.equal(await value("h/🐈"), "one\ntwo");
  });

  test("a draft learns of a change, and outlasts a deletion", async () => {
    await cluster.put("draft", "old");
    await visit(page, "keys?key=draft");
    await says(".detail pre", "old");
    await button("Edit").click();
    await page.locator("textarea").fill("mine");
    await cluster.put("draft", "theirs", `&session=${sessions[0]}`);
    await says(".caution", `Changed by session ${sessions[0]}`);
    await cluster.call(1, "DELETE", "/v1/kv/draft");
    await says(".caution", "deleted while you edit");
    await button("Save").click();
    await button("Edit").waitFor();
    assert.equal(await value("draft"), "mine");
  });

  test("deadlocks, blockers, sessions and entries are in words", async () => {
    await visit(page, "locks");
    await says(".deadlock li", /billing-worker-1 \(\d+\) holds invoices and\s+wants ledger/);
    await says(".blockers .table-row", `blocks 1ending session ${sessions[2]} frees 1`);
    await visit(page, "sessions");
    await says(".table-row:first-child", /billing-worker.*deadlock/);
    for (const first of ["<b>bold", /scheduler.*nightly/]) {
      await page.getByRole("link", { name: /^Session\b/ }).click();
      await says(".table-row:first-child", first);
    }
    await visit(page, "tail?source=log&filter=load/");
    await cluster.put("load/2/47", "x".repeat(200), `&session=${sessions[0]}`);
    await says(".table-body", `put load/2/47 · 200 B · session ${sessions[0]}`);
  });

  test("an edit keeps the ends of lines", async () => {
    await cluster.put("dos", "a\r\nb");
    await visit(page, "keys?key=dos");
    await says(".detail pre", "a b");
    await button("Edit").click();
    await page.locator("textarea").fill("a\nc");
    await button("Save").click();
    await button("Edit").waitFor();
    assert.equal(await value("dos"), "a\r\nc");
  });

  test("a server that is cut off says that the others are alive", async (t) => {
    const all = cluster.ids.map((one) => cluster.url(one));
    const { page: tab, context } = await dashboard(cluster, chrome, []).look(id, "", {}, all);
    t.after(() => context.close());
    let mend;
    cluster.delays = { [id]: new Promise((done) => (mend = done)) };
    await alarm(tab, /No quorum.*this browser, server . answers, server . answers/).finally(mend);
    await says(".health", "3 of 3 voters");
  });

  test("the palette keeps a space through a redraw", async () => {
    await page.keyboard.press("Control+k");
    await page.getByRole("combobox").pressSequentially("server 1 ");
    await page.evaluate(() => dispatchEvent(new HashChangeEvent("hashchange")));
    assert.equal(await page.getByRole("combobox").inputValue(), "server 1 ");
    await page.keyboard.press("Escape");
  });

  longTest("every action is done without a pointer", async () => {
    const { keyboard } = page;
    const keys = async (...all) => {
      for (const key of all) await keyboard.press(key);
    };
    const placeOfFocus = (e) => e.compareDocumentPosition(document.activeElement);
    /** Presses Tab until the focus is on the first such element of the dialog or of the page. */
    const reach = async (name, role = "button") => {
      const scope = page.locator("main:not(:has(dialog)), dialog");
      const target = scope.getByRole(role, { name }).first();
      for (let tabs = 0; ; tabs += 1) {
        const place = await target.evaluate(placeOfFocus);
        if (place === 0) return;
        assert.ok(tabs < 80, `${name} cannot be reached`);
        await keyboard.press(place & 4 ? "Shift+Tab" : "Tab");
      }
    };
    const use = async (...names) => {
      for (const name of names) await reach(name).then(() => keys("Enter"));
    };
    const write = (name, text) => reach(name, "textbox").then(() => keyboard.insertText(text));
    const palette = (text) => keys("Control+k", ...text, "Enter");
    const done = (text) => says(".said", text);

    await keys("?");
    await says("dialog", "Back to live");
    await keys("Escape", "g", "k");
    await use("New key");
    await write(/^Key$/, "typed");
    await use("Create", "Edit");
    await write("Value", "by hand");
    await use("Save");
    await reach("History", "link").then(() => keys("Enter"));
    await use("Restore", "Restore");
    await reach("Value", "link").then(() => keys("Enter"));
    await says(".value", "the empty value");
    await use("Delete", "Delete");
    await done("Key typed is deleted");
    await keys("g", "l");
    await use("Revoke", "Revoke");
    await done("was taken from billing-worker");
    await palette("nightly");
    await use("Remove from queue", "Remove from queue");
    await done("no longer waits");
    await keys("g", "s");
    await says(".table-row", "api-gateway");
    await reach("Sessions", "grid").then(() => keys("ArrowDown", "Enter"));
    await use("Expire", "Expire session");
    await done("is over");
    await keys("g", "n");
    await use("Trace a write");
    await says(".verdict", "bounded by");
    await write(/^Key$/, "notes/readme").then(() => keys("Enter"));
    await says(".lens", "two lines");
    await palette("take a");
    await use("Take snapshot");
    await done("is durable");
    await palette("compact");
    await use(/^Compact$/);
    await done(/Compacted|nothing to compact/);
    await Promise.all([page.waitForEvent("download"), palette("save inc")]);
    await palette(`transfer to ${id}`);
    await use("Transfer");
    await done("the leader: done");
    await says(".health", `3 of 3 voters, can lose 1, leader ${id}`);
    await use("Add a server", "Server 4 ● up", "Reset");
    const other = cluster.ids.find((one) => one !== id);
    await use(`Change server ${other}`).then(() => keys("Enter"));
    await use("Change");
    await done("passive: done");
    await says(".health", "2 of 2 voters");
    await use(`Change server ${other}`).then(() => keys("End", "Enter"));
    await use("Remove");
    await done(`Remove server ${other}: done`);
    await keys("[", "{");
    await says(".pill", "past");
    await keys(".");
    await says(".pill", "live");
    assert.deepEqual(faults.filter((f) => !/status of (404|410)/.test(f)), []);
  });
});
