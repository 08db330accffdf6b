// Actions beside a second user and a busy key, and previews that must hide nothing.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { NARROW, WIDE } from "./axe.mjs";
import { browser, Cluster, dashboard, sleep, until } from "./harness.mjs";
import { longTest } from "./tiers.mjs";
import { assertQuiet, user } from "./user.mjs";

describe("beside others", { timeout: 900_000 }, () => {
  let cluster, chrome, page, faults, me;
  const api = async (method, path, body) =>
    (await cluster.call(1, method, `/v1/${path}`, body)).json;
  const value = async (key) => (await cluster.call(1, "GET", `/v1/kv/${key}`)).text;
  const count = async (prefix) => (await api("GET", `kv?prefix=${prefix}&count`)).count;
  const fill = (prefix, names) => {
    const puts = names.map((name) => ({ key: prefix + name, value: "v" }));
    return api("PUT", `kv?prefix=${prefix}&format=puts`, JSON.stringify(puts));
  };
  const numbers = (length) => Array.from({ length }, (_, n) => String(n).padStart(5, "0"));
  const open = (to, title) => me.go(to).then(() => me.says(".detail h2, .crumbs", title));
  const area = () => page.locator("textarea");
  async function conflict(key, [base, mine, theirs]) {
    await cluster.put(key, base);
    await open(`keys?key=${key}`, key);
    await me.press("Edit");
    await area().fill(mine);
    await cluster.put(key, theirs);
    await me.press("Save");
    await me.says("dialog", "Edit conflict");
  }

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "5s"], 1);
    chrome = await browser();
    ({ page, faults } = await dashboard(cluster, chrome, []).look(1, "", { viewport: WIDE }));
    me = user(page);
  });
  after(() => Promise.all([chrome?.close(), cluster?.stop()]));
  afterEach(() => assertQuiet(faults));

  test("a merge is shown, warns of a name twice, and is not offered for a conflict", async () => {
    const rule = (action, port) => `- action: ${action}\n  port: ${port}\n`;
    const rules = rule("allow", 22) + rule("allow", 80);
    await conflict("rules", [rules, rules.replace("allow", "deny"), rule("allow", 1) + rules]);
    assert.equal(await me.button("Merge and save").count(), 0);
    await me.confirm("Take theirs");
    await conflict("twice", ["a: 1\nb: 1\n", "x: 1\na: 1\nb: 1\n", "a: 1\nb: 1\nx: 2\n"]);
    await me.says("[aria-label='The merge']", /\+ x: 1.*x: 2/s);
    await me.says("dialog .caution", "“x” twice");
    await me.shoot("merge");
    await me.confirm("Take theirs");
  });

  test("a busy key is edited, restored and deleted", async (t) => {
    // It changes just before each write of the page.
    let turn = 0;
    await conflict("busy", ["first", "mine", "theirs"]);
    await page.route(/key=busy/, async (route) => {
      if (route.request().method() !== "GET") await cluster.put("busy", `turn ${++turn}`);
      await route.fallback();
    });
    t.after(() => page.unroute(/key=busy/));
    await me.press(/^Keep mine, overwrite version/);
    await me.press("Keep mine, overwrite any version");
    await me.button("Edit").waitFor();
    assert.equal(await value("busy"), "mine");
    await page.getByRole("link", { name: "History" }).click();
    await me.press("Restore", page.locator(".versions li", { hasText: "created" }));
    await me.press("Restore", me.dialog);
    await me.button("Restore anyway").waitFor();
    await me.shoot("anyway");
    await me.confirm("Restore anyway");
    assert.equal(await value("busy"), "first");
    await me.press("Delete");
    await me.press("Delete", me.dialog);
    await me.confirm("Delete anyway");
    assert.equal(await count("busy"), 0);
  });

  test("the editors take the focus, and their errors are in view", async (t) => {
    t.after(() => page.setViewportSize(WIDE));
    await me.go("keys");
    await me.press("New key");
    await page.keyboard.type("go/on.yaml");
    await me.press("Create");
    for (const size of [WIDE, NARROW]) {
      await page.setViewportSize(size);
      await me.press("Edit");
      await page.keyboard.type("a: [g: m: /");
      await me.sees(page.getByText("Invalid YAML"));
      await me.shoot("invalid");
      await area().fill("a: 1");
      await page.getByLabel("Time to live").fill("30");
      await me.press("Save");
      await me.sees(page.getByRole("alert").filter({ hasText: "not a duration" }));
      await me.press("Discard");
    }
  });

  longTest("a large folder action is one write, and the rest of it can be undone", async () => {
    await fill("big/", numbers(10000));
    for (const verb of ["Rename", "Delete"]) {
      await open("keys?prefix=big/", "big");
      await me.choose("Folder actions", verb);
      if (verb === "Rename") await page.getByLabel("New folder").fill("bag");
      await me.confirm(verb);
      assert.equal(await count("big/"), 0);
      await cluster.put("big/09000", verb);
      await me.go("keys?view=changes");
      const row = page.getByRole("row").filter({ hasText: /[12]0,000 keys/ }).first();
      await me.press("Undo", row);
      await me.says("dialog", "“big/09000” changed again");
      await me.press("Undo the rest…");
      await me.says("dialog", /restores 9,999 keys.*skips 1 .*big\/09000/s);
      await me.shoot("rest");
      await me.confirm("Undo");
      const found = [await count("big/"), await count("bag/"), await value("big/09000")];
      assert.deepEqual(found, [10000, 0, verb]);
    }
    // A key that shares its transaction is left out alone.
    await open("keys?prefix=big/", "big");
    await me.choose("Folder actions", "Delete");
    await me.says("dialog", "deletes 10,000");
    await cluster.put("big/05000", "newer");
    await me.confirm("Delete");
    await me.says(".notice", /Deleted 9,999 keys.*Left out 1 key/s);
    await me.press("Undo", page.locator(".notice"));
    await me.confirm("Undo");
    assert.equal(await count("big/"), 10000);
  });

  test("the steps of an action that needs several are undone together", async () => {
    for (const n of numbers(12)) await cluster.put(`heavy/${n}`, n.repeat(120_000));
    await sleep(5000);
    await open("keys?prefix=heavy/", "heavy");
    await me.choose("Folder actions", "Copy");
    await page.getByLabel("New folder").fill("weighty");
    await me.says("dialog", "it takes 2 writes");
    await me.confirm("Copy");
    await me.go("keys?prefix=weighty/&view=changes");
    await me.press("Undo", page.getByRole("grid", { name: "Recent changes" }));
    await me.says("dialog .caution", "only one step");
    await page.getByLabel("All 2 writes").check();
    await me.says("dialog", "deletes 12");
    await me.confirm("Undo");
    assert.equal(await count("weighty/"), 0);
  });

  test("a long tree keeps its order and its place", async () => {
    await fill("tree/", [...numbers(1200), "00700-folder/a", "zz/a"]);
    await open("keys?prefix=tree/", "tree");
    const table = page.getByRole("grid", { name: "Keys" });
    const row = (hasText) => table.getByRole("row").filter({ hasText });
    await until("the last page", async () => {
      await table.evaluate((e) => e.scrollTo(0, e.scrollHeight));
      return row("zz/").count();
    });
    await row("01195").click();
    await me.press("Edit");
    await area().fill("saved here");
    await me.press("Save");
    await me.sees(row("saved here"));
  });

  test("an import shows its deletes and the end of a value, and takes a file again", async () => {
    const url = `https://example.test/${"long/".repeat(60)}`;
    const lines = (end) => numbers(150).map((n) => `K${n}=${url}${end}\n`).join("");
    await api("PUT", "kv?prefix=env/&format=env", `${lines("old")}LAST=1\n`);
    await open("keys?prefix=env/", "env");
    await me.choose("Folder actions", "Import");
    const [field, buffer] = [page.getByLabel("A file"), Buffer.from(lines("new"))];
    await field.setInputFiles({ name: "a.env", mimeType: "text/plain", buffer });
    await field.dispatchEvent("cancel", { bubbles: true });
    await page.getByLabel("Delete the keys that it lacks").check();
    await me.sees(me.dialog.getByText("env/LAST"));
    await me.sees(me.dialog.getByText(/long\/old → .*long\/new$/).first());
    await me.shoot("import");
    await me.confirm("Cancel");
  });

  test("lock dialogs name all that ends, and follow the lock", async () => {
    const { session } = await api("PUT", "locks/deploy?ttl=10m");
    await cluster.lock("second", session);
    await cluster.put("owned", "v", `&session=${session}&ephemeral`);
    const waiter = await cluster.session("next");
    await cluster.lock("deploy", waiter, "&queue");
    await open("locks?lock=deploy", "deploy");
    await me.press("Revoke", page.locator(".detail"));
    await me.says("dialog", /session ends too.*second.*owned/s);
    await me.shoot("revoke");
    await me.confirm("Cancel");
    await me.press("Remove from queue");
    await api("DELETE", `sessions/${session}`);
    await me.says("dialog [role=alert]", "has got the lock");
    await me.confirm("Cancel");
  });

  test("a waiter of one call is not late, and Top names its lock", async () => {
    const waiting = api("PUT", "locks/deploy?ttl=1s&wait=14s&session_name=Patient");
    await me.go("top");
    await me.says("[aria-label='Busiest locks']", "deploy");
    await me.go("sessions?filter=patient");
    const row = page.getByRole("row").filter({ hasText: "Patient" });
    await row.getByText(/^[12]\.\d s$/).waitFor();
    assert.match(await row.innerText(), /waits/);
    await waiting;
  });

  test("search puts the exact match first, and keeps its choice in view", async () => {
    const session = await cluster.session("many");
    for (const name of [...numbers(8).map((n) => `a-job-${n}`), "job"])
      await cluster.lock(name, session);
    await page.keyboard.press("Control+k");
    await page.keyboard.type("job");
    await me.says("#search-0", /^Lock job/);
    await me.says("#search-list", "All 9 locks");
    await page.getByRole("combobox").fill("e");
    await me.says("#search-list", "Key env");
    await page.keyboard.press("ArrowUp");
    await me.sees(page.locator("#search-list [aria-selected=true]"));
    await page.keyboard.press("Escape");
  });

  test("the filter of requests takes a status and a name as it is typed", async () => {
    const unreached = "consistency=sequential&index=99999&timeout=10ms";
    await cluster.call(1, "GET", `/v1/kv/Caf%C3%A9%20x?${unreached}`);
    for (const filter of ["504", "café x", "TIMEOUT"]) {
      await me.go(`lens?filter=${encodeURIComponent(filter)}`);
      await me.says("[aria-label^=Slow]", "/v1/kv/Caf");
      await me.go("lens?filter=nothing");
      await me.says("[aria-label^=Slow]", "No matches");
    }
  });
});
