// Deleted keys, versions and undo. With COPYCAT_SHOTS=DIRECTORY, the checks with axe take pictures.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { flaws } from "./axe.mjs";
import { browser, Cluster, dashboard, until, visit } from "./harness.mjs";

let cluster;
let chrome;
let page;
let faults;
let secret;

const says = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const button = (name, within = page) => within.getByRole("button", { name, exact: true });
const row = (hasText) => page.locator(".table-row", { hasText });
const undoButton = () => button("Undo", page.getByRole("dialog"));
const deleted = (prefix) => visit(page, `keys?view=deleted&prefix=${prefix}`);

async function call(method, path, body) {
  const text = typeof body === "object" ? JSON.stringify(body) : body;
  const headers = secret && { Authorization: `Bearer ${secret}` };
  const answer = await cluster.call(1, method, `/v1/${path}`, text, headers);
  assert.ok(answer.status < 300, answer.text);
  return answer.json;
}

const values = async (prefix) =>
  (await call("GET", `kv?prefix=${prefix}&limit=1000`)).items.map((i) => i.value);

async function confirm() {
  await undoButton().click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

async function inspect(name) {
  const directory = process.env.COPYCAT_SHOTS;
  if (directory) await page.screenshot({ path: `${directory}/${name}.png` });
  assert.deepEqual(await flaws(page, name), []);
}

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start([], 1), browser()]);
  const options = { timezoneId: "UTC", reducedMotion: "reduce" };
  ({ page, faults } = await dashboard(cluster, chrome, []).look(1, "#/keys", options));
});
after(() => Promise.all([chrome.close(), cluster.stop()]));
afterEach(async () => {
  await page.keyboard.press("Escape");
  await page.setViewportSize({ width: 1440, height: 900 });
  assert.deepEqual(faults.splice(0).filter((fault) => !/status of (401|404|412)/.test(fault)), []);
});

test("a prefix delete is listed, previewed and undone, except for ephemeral keys", async () => {
  const names = Array.from({ length: 510 }, (_, i) => `app/${1000 + i}`);
  await call("POST", "commands", names.map((key) => ({ command: { put: { key, value: key } } })));
  await cluster.put("app/owner", "me", `&session=${await cluster.session("owner")}&ephemeral`);
  await call("DELETE", "kv?prefix=app/");
  await page.getByRole("radio", { name: "Recently deleted" }).click();
  await button("Show older changes").click();
  await page.locator('[aria-rowcount="512"]').waitFor();
  await inspect("deleted");
  await button("Undo").first().click();
  await page.getByRole("radio", { name: "Whole change" }).click();
  await says("dialog", /restores 510 keys and deletes 0. It skips 1 ephemeral key.*omits 411 more/);
  await inspect("preview");
  assert.deepEqual(await values("app/"), []);
  await confirm();
  assert.deepEqual(await values("app/"), names);
  await page.locator('[aria-rowcount="2"]').waitFor();
  await row(/app\/owner.*ephemeral/).waitFor();
});

test("each recent write takes one row, and a delete of two steps is undone whole", async () => {
  await cluster.put("r/mode", "safe");
  await cluster.put("r/mode", "fast");
  await cluster.put("r/other", "x");
  for (let batch = 0; batch < 91; batch += 1) {
    const put = (_, i) => ({ put: { key: `r/big/${batch}-${i}`, value: "" } });
    await call("POST", "transactions", `{"then":${JSON.stringify(Array(110).fill().map(put))}}`);
  }
  const first = await call("DELETE", "kv?prefix=r/big/&limit=10000");
  await call("DELETE", "kv/r/other");
  const second = await call("DELETE", "kv?prefix=r/big/&limit=10000");
  await cluster.put("unrelated", "x");
  // The steps are joined only if they come within 30 s, which a stalled machine may miss.
  await page.route(/history\?limit/, async (route) => {
    const json = await (await route.fetch()).json();
    for (const change of json.versions) change.time_ms = Date.UTC(2030, 0, 1, 12, 34, 56);
    await route.fulfill({ json });
  });
  await visit(page, "keys?view=changes&prefix=r/");
  await page.locator('[aria-rowcount="97"]').waitFor();
  await row(/r\/other.*deleted.*12:34:56/).waitFor();
  await page.unrouteAll();
  await inspect("changes");
  await button("Undo", row(/10,010 keys in r\/big\/.*deleted/)).click();
  await says("dialog", /10,010 keys were deleted.*restores 10,010 keys and deletes 0/);
  await says("dialog .curl", `"indexes":[${first.index},${second.index}]`);
  await inspect("steps");
  const count = async () => (await call("GET", "kv?prefix=r/big/&count")).count;
  assert.equal(await count(), 0);
  await confirm();
  assert.equal(await count(), 10010);
  assert.deepEqual(await values("r/other"), []);
  await visit(page, "keys?view=changes&prefix=r/m");
  await page.locator('[aria-rowcount="3"]').waitFor();
  await button("Undo", row("replaced")).click();
  await confirm();
  await page.locator('[aria-rowcount="4"]').waitFor();
  assert.deepEqual(await values("r/mode"), ["safe"]);
});

test("a conflict names its key, also after the preview, and a narrow undo avoids it", async () => {
  for (const name of ["<b>\u202e", "in/1", "in/2"]) await cluster.put(`c/${name}`, "old");
  await call("DELETE", "kv?prefix=c/");
  await deleted("c/in/");
  await button("Undo", row("c/in/1")).click();
  await page.getByRole("radio", { name: "Whole change" }).click();
  await says("dialog", "restores 3 keys");
  const { index } = await cluster.put("c/<b>\u202e", "new");
  const conflict = `Key “c/<b>⟨U+202E⟩” changed again at index ${index}.`;
  await undoButton().click();
  await says("dialog .trouble", conflict);
  await button("Cancel").click();
  await button("Undo", row("c/in/1")).click();
  await page.getByRole("radio", { name: "Whole change" }).click();
  await says("dialog .trouble", conflict);
  assert.ok(await undoButton().isDisabled());
  assert.deepEqual(await values("c/"), ["new"]);
  await page.setViewportSize({ width: 360, height: 740 });
  await inspect("conflict");
  await page.getByRole("radio", { name: "This prefix" }).click();
  await confirm();
  assert.deepEqual(await values("c/"), ["new", "old", "old"]);
  await visit(page, `log?from=${index}`);
  await row(/undo.*c\/in\//).waitFor();
});

test("hostile names stay text, and each is restored byte for byte", async () => {
  const markup = "<img src=x onerror=window.pwned=1>";
  const names = [markup, "..", "a&b=#?%41+'\n", "w".repeat(4000)];
  for (const id of [...names.map(encodeURIComponent), "%FF%00"]) {
    await call("PUT", `kv?key=${id}`, markup);
    const { index } = await call("DELETE", `kv?key=${id}`);
    await deleted(encodeURIComponent(id));
    await row(new RegExp(`${index}Undo`)).getByRole("gridcell").nth(1).click();
    await says(".diff", `− ${markup}`);
    await button("Undo", page.locator(".versions")).click();
    await page.getByRole("radio", { name: "This key" }).click();
    await says("dialog", "restores 1 key ");
    assert.equal(await page.locator("main img").count(), 0);
    if (id.length === 4000) await inspect("long");
    await confirm();
    assert.deepEqual(await values(id), [markup]);
  }
});

test("an expired key returns with its TTL", async () => {
  await cluster.put("lease", "x", "&ttl=100ms");
  const kinds = async () => (await call("GET", "history/lease")).versions.map((v) => v.kind).join();
  await until("the expiry", async () => (await kinds()) === "expired,created");
  await deleted("lease");
  await button("Undo", row("expired")).click();
  await says("dialog .curl", '"key":"lease"');
  await confirm();
  await until("the next one", async () => (await kinds()) === "expired,created,expired,created");
});

test("any two versions are compared, across pages, with their wall-clock times", async () => {
  const indexes = [];
  for (let pool = 0; pool < 23; pool += 1)
    indexes.push((await cluster.put("db", JSON.stringify({ host: "db-1", pool }))).index);
  await visit(page, `keys?key=db&history=1&against=${indexes[0]}&theme=dark`);
  await says(".diff", /− +"pool": 0\+ +"pool": 22/);
  const [newest] = (await call("GET", "history/db")).versions;
  await says(".versions li:first-child .spring", `${newest.time.slice(11, 19)} · replaced`);
  await page.locator(".versions a").nth(2).click();
  await says(".diff", /− +"pool": 19\+ +"pool": 20/);
  await page.getByLabel("Compare with").selectOption(String(indexes[22]));
  await says(".diff", /− +"pool": 20\+ +"pool": 22/);
  await inspect("versions");
  await cluster.put("db", "wrong");
  await button("Show newer changes").click();
  await says(".versions li:first-child", "current");
  await button("Undo").click();
  await confirm();
  assert.deepEqual(await values("db"), [newest.value]);
});

test("the page says that history is trimmed, or off", async () => {
  const { index } = await cluster.put("base", "kept");
  await call("POST", "compact", { index });
  await visit(page, "keys?key=base&history=1");
  await says(".versions", /\d\d:\d\d:\d\d.*\+ kept/);
  await says(".detail .note", `Changes up to index ${index} are not kept.`);
  assert.equal(await button("Undo").count(), 0);
  const setBudget = async (history_bytes) => {
    const { configuration } = await call("GET", "cluster/settings");
    await call("PUT", "cluster/settings", { configuration, history_bytes });
  };
  await setBudget(0);
  await visit(page, "keys?view=deleted&key=db&history=1");
  for (const part of [".extent", ".detail"]) await says(part, "History is off");
  await setBudget(null);
});

test("a read-only token sees authors and its own keys, and is offered no undo", async () => {
  secret = (await call("POST", "auth", { enabled: true })).token;
  const issue = async (name, prefix, keys) => {
    await call("PUT", `auth/roles/${name}`, { rules: [{ prefix, keys }] });
    return (await call("POST", "auth/tokens", { name, roles: [name] })).token;
  };
  const reader = await issue("reader", "team/open", "read");
  secret = await issue("deployer", "team/", "write");
  for (const name of ["open", "hidden"]) await call("PUT", `kv/team/${name}`, name);
  await call("DELETE", "kv?prefix=team/");
  await page.getByLabel("Token", { exact: true }).fill(reader);
  await deleted("");
  await button("Sign in").click();
  await row(/team\/open.*deployer/).click();
  await says(".versions", /deleted by deployer.*− open.*created by deployer/);
  assert.equal(await page.locator(".table-row").count(), 1);
  assert.equal(await button(/Undo|Restore/).count(), 0);
  await inspect("reader");
  await page.getByRole("radio", { name: "Recent changes" }).click();
  await row(/team\/open.*created.*deployer/).waitFor();
  assert.equal(await page.locator(".table-row").count(), 2);
  assert.equal(await button("Undo").count(), 0);
  await deleted("other/");
  await says(".trouble", "may not read");
});
