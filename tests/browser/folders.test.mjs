// Folder actions and their undos: each sentence of their dialogs is checked at the server. With
// COPYCAT_SHOTS=DIRECTORY, the tests also take pictures.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import { flaws, NARROW, WIDE } from "./axe.mjs";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { assertQuiet, user } from "./user.mjs";

let cluster, chrome, page, faults, me;

async function api(method, path, body, headers) {
  const text = typeof body === "object" ? JSON.stringify(body) : body;
  const answer = await cluster.call(1, method, `/v1/${path}`, text, headers);
  assert.ok(answer.status < 300, answer.text);
  return answer.json;
}

const items = async (prefix) => (await api("GET", `kv?prefix=${prefix}`)).items;
const keys = async (prefix) => (await items(prefix)).map(({ key, value }) => `${key}=${value}`);
const count = async (prefix) => (await api("GET", `kv?prefix=${prefix}&count`)).count;
const numbers = (length) => Array.from({ length }, (_, n) => String(n).padStart(5, "0"));
const row = (hasText) => page.locator(".table-row", { hasText }).first();
const isFocused = (locator) => locator.evaluate((e) => e === document.activeElement);
const hasFocus = (locator) => until(`the focus on ${locator}`, () => isFocused(locator));

function fill(prefix, names) {
  const puts = names.map((name) => ({ key: prefix + name, value: "v" }));
  return api("PUT", `kv?prefix=${prefix}&format=puts`, puts);
}

async function putEphemeral(key) {
  return cluster.put(key, "v", `&ephemeral&session=${await cluster.session("owner")}`);
}

/** Shows a view of the Keys page, with nothing left of the one before. */
async function show(prefix, view = "tree") {
  await me.go("locks");
  await me.says("h1", "Locks");
  await me.go(`keys?prefix=${prefix}&view=${view}`);
  await me.says("h1", "Keys");
}

async function begin(verb, prefix, target) {
  await show(prefix);
  await me.choose("Folder actions", verb);
  if (target) await page.getByLabel("New folder").fill(target);
}

/** Carries out a folder action, and returns the index of its write. */
async function act(verb, prefix, target) {
  await begin(verb, prefix, target);
  await me.confirm(verb);
  return (await api("GET", "history?prefix=&limit=1")).versions[0].index;
}

async function beginUndo(index) {
  await show("", "changes");
  await me.press("Undo", row(new RegExp(`\\d\\d:\\d\\d–${index}Undo`)));
}

const fileOf = (name, text) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });
const pick = (name, text) => page.getByLabel("A file").setInputFiles(fileOf(name, text));

async function downloaded(start) {
  const [download] = await Promise.all([page.waitForEvent("download"), start()]);
  return readFileSync(await download.path(), "utf8");
}

async function press(...all) {
  for (const key of all) await page.keyboard.press(key);
}

/** Presses Tab until a control has the focus. */
async function reach(locator, key = "Tab") {
  await locator.and(page.locator(":not(:disabled)")).waitFor();
  for (let presses = 0; !(await isFocused(locator)); presses += 1) {
    assert.ok(presses < 40, `${key} does not reach ${locator}`);
    await press(key);
  }
}

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start([], 1), browser()]);
  ({ page, faults } = await dashboard(cluster, chrome, []).look(1, "#/keys"));
  me = user(page);
});
after(() => Promise.all([chrome?.close(), cluster?.stop()]));
afterEach(async () => {
  await press("Escape");
  await page.setViewportSize(WIDE);
  assertQuiet(faults);
});

for (const [verb, report, target] of [
  ["Rename", "Renamed 1 key from Rename/ to Rename-to/.", "Rename-to"],
  ["Copy", "Copied 1 key from Copy/ to Copy/inner/.", "Copy/inner"],
  ["Delete", "Deleted 1 key in Delete/."],
]) {
  test(`${verb} names its folder, and every key that it leaves out`, async () => {
    await fill(`${verb}/`, ["edited", "expiring", "same"]);
    await putEphemeral(`${verb}/owner`);
    await begin(verb, `${verb}/`, target);
    await me.says("dialog", "It leaves out 1 ephemeral key.");
    await cluster.put(`${verb}/edited`, "new");
    await cluster.put(`${verb}/late`, "new");
    await api("POST", `kv/${verb}/expiring?touch&ttl=100ms`);
    await until("the expiry", async () => (await count(`${verb}/expiring`)) === 0);
    await me.confirm(verb);
    const notice = await page.locator(".notice.bad").innerText();
    for (const sentence of [
      report,
      `2 keys that were created or changed after the preview: ${verb}/edited, ${verb}/late.`,
      "Left out 1 ephemeral key.",
      "1 key had expired",
    ])
      assert.ok(notice.includes(sentence), notice);
    const left = ["edited=new", "late=new", "owner=v"].map((it) => `${verb}/${it}`);
    const copies = target ? [`${target}/same=v`] : [];
    const sources = verb === "Copy" ? ["Copy/same=v"] : [];
    assert.deepEqual(await keys(verb), [...left, ...copies, ...sources].sort());
    if (verb !== "Rename") return;
    await me.shoot("left-out");
    await page.setViewportSize(NARROW);
    assert.deepEqual(await flaws(page, "notice"), []);
    await me.shoot("left-out");
    await page.getByRole("link", { name: "Show the old folder" }).click();
    await row("late").waitFor();
  });
}

test("a folder that cannot be read afterwards is not reported as a success", async () => {
  await fill("unread/", ["a"]);
  await begin("Delete", "unread/");
  await me.says("dialog", "deletes 1");
  const list = /kv\?prefix=unread%2F&values=none$/;
  await page.route(list, (route) => route.abort());
  await me.confirm("Delete");
  await page.unroute(list);
  await me.says(".notice.bad", /Deleted 1 key.*could not be read again/);
});

test("a rename, a copy and a delete are undone in reverse order", async () => {
  for (const deleted of ["order-b/", "order-c/"]) {
    await fill("order-a/", ["1", "2"]);
    const renamed = await act("Rename", "order-a/", "order-b");
    const copied = await act("Copy", "order-b/", "order-c");
    for (const index of [await act("Delete", deleted), copied, renamed]) {
      await beginUndo(index);
      await me.says("dialog", "One new write");
      if (index === renamed) await row("4 keys, such as order-").waitFor();
      await me.confirm("Undo");
    }
    assert.deepEqual(await keys("order-"), ["order-a/1=v", "order-a/2=v"]);
  }
});

test("only a change that still stands blocks an undo, and no other is reverted", async () => {
  const { index } = await fill("stand/", ["1", "2", "3"]);
  await cluster.put("stand/other", "v");
  const deleted = await api("DELETE", "kv?prefix=stand/");
  await api("POST", "undo", { index: deleted.index });
  await beginUndo(index);
  await me.says("dialog", /restores 0 keys and deletes 3.*includes 2 later writes/s);
  await me.shoot("cancelled");
  const edit = await cluster.put("stand/1", "edited");
  await me.press("Undo", me.dialog);
  await me.says("dialog", `“stand/1” changed again at index ${edit.index}.`);
  assert.equal(await count("stand/"), 4);
  await reach(me.button("Undo the rest…"));
  await press("Enter");
  await me.says("dialog :focus", /deletes 2. It skips 1 changed/);
  await me.confirm("Undo");
  assert.deepEqual(await keys("stand/"), ["stand/1=edited", "stand/other=v"]);
});

test("a delete that was undone only in part still blocks an undo", async () => {
  const { index } = await fill("part/", ["1"]);
  await cluster.put("part/secret", "v");
  const deleted = await api("DELETE", "kv?prefix=part/");
  await api("POST", "undo", { index: deleted.index, key: "part/1" });
  await beginUndo(index);
  await me.says("dialog .trouble", "This blocks the undo");
  await page.getByLabel("This key").check();
  await me.confirm("Undo");
  assert.deepEqual(await keys("part/"), []);
});

test("a key that has replaced an ephemeral one blocks an undo", async () => {
  const { index } = await putEphemeral("seat/1");
  await api("DELETE", "kv/seat/1");
  await cluster.put("seat/1", "lasting");
  await beginUndo(index);
  await me.says("dialog", /blocks the undo|One new write/);
  assert.ok(await me.button("Undo", me.dialog).isDisabled());
});

test("Undo beside one deleted key restores only that key", async () => {
  await fill("one/", ["a", "b", "c", "d"]);
  await api("DELETE", "kv?prefix=one/");
  await show("one/", "deleted");
  await me.press("Undo", row("one/a"));
  await me.confirm("Undo");
  assert.deepEqual(await keys("one/"), ["one/a=v"]);
  await me.says(".said", /The undo of change \d+ \(one\/a\) restored 1 key/);
  await show("one/b", "changes");
  await me.press("Undo", row("deleted"));
  await me.confirm("Undo");
  await me.go("keys?key=one/c&history=1");
  await me.press("Undo", page.locator(".versions"));
  await me.confirm("Undo");
  assert.deepEqual(await keys("one/"), ["one/a=v", "one/b=v", "one/c=v"]);
});

test("a step of a larger delete leads to the undo of all steps, which is one write", async () => {
  await fill("steps/", numbers(200));
  for (const _ of [1, 2]) await api("DELETE", "kv?prefix=steps/&limit=100");
  await show("steps/", "deleted");
  await me.press("Undo", row("steps/"));
  await page.getByLabel("Whole change").check();
  await me.says("dialog .caution", /one step of a larger delete.*open Recent\s+changes/s);
  await me.confirm("Cancel");
  // Only the deletes are to count as quick successors, however slow the machine is.
  const history = /history\?limit/;
  await page.route(history, async (route) => {
    const json = await (await route.fetch()).json();
    for (const change of json.versions) change.time_ms = change.kind === "deleted" ? 1e12 : 1e11;
    await route.fulfill({ json });
  });
  await show("steps/", "changes");
  await me.press("Undo", row("deleted"));
  await page.getByLabel("All 2 writes").check();
  await page.unroute(history);
  await me.says("dialog", "One new write restores 200 keys");
  await me.confirm("Undo");
  const versions = (await items("steps/")).map((item) => item.version);
  assert.deepEqual([versions.length, new Set(versions).size], [200, 1]);
});

test("TTLs start again, and an overwritten key changes its TTL and type as shown", async () => {
  await cluster.put("ttl/gets", "v", "&ttl=1h");
  await api("PUT", "kv/ttl/loses", "1", { "Content-Type": "application/json" });
  await cluster.put("ttl-to/gets", "v");
  await cluster.put("ttl-to/loses", "v", "&ttl=2h");
  const kinds = async (prefix) =>
    (await items(prefix)).map((item) => [item.ttl_ms ?? null, item.content_type]);
  const [sources, targets] = [await kinds("ttl/"), await kinds("ttl-to/")];
  await begin("Rename", "ttl/", "ttl-to");
  await me.says("dialog .caution", "The TTLs start again.");
  await me.says("dialog li", /gets.*It gets a TTL/s);
  await me.says("dialog li", /loses.*It becomes application\/json. It loses its TTL/s);
  const expiry = async (key) => (await api("GET", `kv/${key}?preview`)).expires_at_ms;
  const old = await expiry("ttl/gets");
  await me.confirm("Rename");
  assert.ok((await expiry("ttl-to/gets")) > old);
  assert.deepEqual(await kinds("ttl-to/"), sources);
  await me.press("Undo", page.locator(".notice"));
  await me.says("dialog", "This undoes the rename of ttl/ to ttl-to/.");
  await me.confirm("Undo");
  await me.says(".said", "The undo of the rename of ttl/ to ttl-to/ restored 4 keys");
  assert.deepEqual([await kinds("ttl/"), await kinds("ttl-to/")], [sources, targets]);
});

test("an ephemeral key is neither overwritten nor pruned", async () => {
  await fill("held-from/", ["owner"]);
  await fill("held/", ["old"]);
  await putEphemeral("held/owner");
  await begin("Copy", "held-from/", "held");
  await me.says("dialog .trouble", /held\/owner is ephemeral/i);
  await me.confirm("Cancel");
  await begin("Import", "held/");
  await pick("a.env", "owner=me\n");
  await me.says("dialog .trouble", "ephemeral");
  await pick("a.env", "new=1\n");
  await page.getByLabel("Delete the keys that it lacks, except ephemeral ones").check();
  await me.confirm("Import");
  await me.says(".notice", "Imported 1 key into held/, and deleted 1.");
  assert.deepEqual(await keys("held/"), ["held/new=1", "held/owner=v"]);
});

test("an export has types and TTLs, and goes into another folder", async () => {
  await api("PUT", "kv/staging/db/pool", "16", { "Content-Type": "application/json" });
  await cluster.put("staging/db/token", "t", "&ttl=1h");
  await putEphemeral("staging/owner");
  await fill("live/eu/", ["stale"]);
  await begin("Export", "staging/");
  await me.says("dialog", "It leaves out 1 ephemeral key.");
  const promise = await me.dialog.getByRole("status").innerText();
  const text = await downloaded(() => me.confirm("Download"));
  assert.equal(promise, `The file has 2 keys in ${text.length} B.`);
  const [pool, token] = text.trim().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual([pool.content_type, token.ttl], ["application/json", "3600s"]);

  await begin("Import", "live/eu/");
  await page.getByLabel("Delete the keys").check();
  await pick("cut.ndjson", JSON.stringify(pool));
  await me.says("dialog .trouble", "not known to be a complete export");
  await pick("staging.ndjson", text);
  await me.says("dialog", /keys are from staging\/, and go into live\/eu\/.*TTLs start again/s);
  await me.shoot("other-folder");
  await me.confirm("Import");
  assert.deepEqual(await keys("live/"), ["live/eu/db/pool=16", "live/eu/db/token=t"]);
  const [first, second] = await items("live/");
  assert.deepEqual([first.content_type, second.ttl_ms], ["application/json", 3_600_000]);
  assert.equal(await count("staging/"), 3);
});

test("each format that the import names gives keys, and any other file one key", async () => {
  await show("formats/");
  for (const [name, text] of [
    ["a.json", '{"json":1}'],
    ["a.toml", "toml = 1"],
    ["a.properties", "properties=1"],
    ["other.txt", "a=1"],
  ]) {
    await me.choose("Folder actions", "Import");
    await pick(name, text);
    await me.confirm("Import");
  }
  const wanted = ["json=1", "other.txt=a=1", "properties=1", "toml=1"];
  assert.deepEqual(await keys("formats/"), wanted.map((it) => `formats/${it}`));
});

test("a file of several documents offers the choice of one", async () => {
  await begin("Import", "documents/");
  await pick("a.yaml", "a: 1\n---\nb: 2\n---\nc: 3\n");
  const choice = page.getByLabel("The file has 3 documents");
  await reach(choice);
  assert.doesNotMatch(await me.dialog.innerText(), /--document/);
  await press("ArrowDown", "ArrowDown");
  await me.says("dialog li", "documents/b");
  await page.setViewportSize(NARROW);
  assert.deepEqual(await flaws(page, "documents"), []);
  await me.shoot("documents");
  await pick("a.properties", "d=4\n#---\ne=5\n");
  await page.getByLabel("The file has 2 documents").waitFor();
  assert.ok(await me.button("Import").isDisabled());
  await page.getByLabel("The file has 2 documents").selectOption("2");
  await me.confirm("Import");
  assert.deepEqual(await keys("documents/"), ["documents/e=5"]);
});

test("on a phone, the lists of changes show whole names, and the time below them", async () => {
  await cluster.put("app/config/database", "v");
  await api("DELETE", "kv/app/config/database");
  await fill("app/features/", ["a", "b"]);
  await page.setViewportSize(NARROW);
  for (const [view, line] of [["changes", /^deleted · \d\d:/], ["deleted", /^\d\d:\d\d/]]) {
    await show("app/", view);
    await me.sees(row("database").getByText(line));
    await until("whole names", () =>
      page.locator(".table-row > :first-child, .table-row .shrinks").evaluateAll((all) =>
        all.every((e) => e.scrollWidth <= e.clientWidth),
      ),
    );
    assert.deepEqual(await flaws(page, view), []);
    await me.shoot(view);
  }
});

test("a folder is renamed, copied, exported, imported and deleted by keyboard", async () => {
  await fill("typed/", ["a"]);
  await show("typed/");
  const menu = page.getByRole("button", { name: "Folder actions" });
  const choose = async (verb) => {
    await hasFocus(menu);
    await press("Enter");
    await hasFocus(page.getByRole("menuitem").first());
    await reach(page.getByRole("menuitem", { name: verb }), "ArrowDown");
    await press("Enter");
  };
  const confirm = async (verb) => {
    await reach(me.button(verb, me.dialog));
    await press("Enter");
    await me.dialog.waitFor({ state: "detached" });
  };
  await page.locator("main").focus();
  await reach(menu);
  for (const [verb, target] of [["Rename", "typed-1"], ["Copy", "typed-2"]]) {
    await choose(verb);
    await hasFocus(page.getByLabel("New folder"));
    await page.keyboard.type(target);
    await me.says("dialog li", `create${target}/a`);
    await press("Enter");
    await me.says(".crumbs", target);
  }
  await choose("Export");
  const text = await downloaded(() => confirm("Download"));
  await choose("Delete");
  await confirm("Delete");
  assert.deepEqual(await keys("typed"), ["typed-1/a=v"]);
  const chooser = page.waitForEvent("filechooser");
  await choose("Import");
  await reach(page.getByLabel("A file"));
  await press("Space");
  await (await chooser).setFiles(fileOf("a.ndjson", text));
  await confirm("Import");
  assert.deepEqual(await keys("typed"), ["typed-1/a=v", "typed-2/a=v"]);
  await reach(me.button("Undo", page.locator(".notice")), "Shift+Tab");
  await press("Enter");
  await confirm("Undo");
  assert.deepEqual(await keys("typed"), ["typed-1/a=v"]);
  await hasFocus(page.locator("main"));
});

test("a mistake far down a list is found and undone by keyboard", async () => {
  await fill("far/", numbers(80));
  await api("DELETE", "kv?prefix=far/");
  await show("");
  await page.locator("main").focus();
  await reach(page.getByLabel("Keys that begin with"));
  await page.keyboard.type("far/\n");
  await me.says(".crumbs", "far");
  await reach(page.getByRole("radio", { name: "Tree" }));
  await press("ArrowLeft");
  const grid = page.getByRole("grid", { name: "Recently deleted keys" });
  await row("far/").waitFor();
  await reach(grid);
  await press("End");
  await me.says(".table-row.active", "far/00000");
  await press("ArrowUp");
  await me.says(".table-row.active", "far/00001");
  await press("Tab");
  assert.ok(await isFocused(me.button("Undo", row("far/00001"))));
  await press("Escape");
  await hasFocus(grid);
  await press("Tab", "Enter");
  await reach(me.button("Undo", me.dialog));
  await press("Enter");
  await page.locator('[aria-rowcount="80"]').waitFor();
  assert.deepEqual(await keys("far/"), ["far/00001=v"]);
  await hasFocus(grid);
  await me.says(".table-row.active", "far/00000");
});

test("the keyboard stays on its row when another comes before it", async () => {
  await fill("moving/", ["b", "c"]);
  await show("moving/");
  await row("c").waitFor();
  await page.getByRole("grid", { name: "Keys" }).press("End");
  await cluster.put("moving/a", "v");
  await page.locator('[aria-rowcount="4"]').waitFor();
  await press("Enter");
  await page.locator(".detail h2").waitFor();
  assert.equal(await page.locator(".detail h2").innerText(), "moving/c");
});

test("an import asks before it takes several writes, and names what it has missed", async () => {
  await begin("Import", "many/");
  await pick("a.env", numbers(10_600).map((n) => `K${n}=v\n`).join(""));
  await me.says("dialog", "creates 10,600 keys");
  await cluster.put("many/unrelated", "v");
  await me.press("Import", me.dialog);
  await me.says("dialog .trouble", "cannot be done in one write, so nothing was done");
  assert.equal(await count("many/"), 1);
  await me.confirm("Cancel");

  await begin("Import", "large/");
  await page.getByLabel("Delete the keys").check();
  const value = "x".repeat(900_000);
  const lines = numbers(5).map((n) => JSON.stringify({ key: `large/${n}`, value }));
  await pick("a.ndjson", `${lines.join("\n")}\n{"end":true}`);
  await me.says("dialog", "It is not atomic: it takes 2 writes.");
  await page.getByLabel("Write it in steps").check();
  await cluster.put("large/late", "v");
  await me.confirm("Import");
  await me.says(".notice.bad", /Imported 5 keys into large\/. Left out 1 key .*: large\/late/);
  const written = (await api("GET", "kv?prefix=large/0&values=none")).items;
  assert.equal(new Set(written.map((item) => item.version)).size, 2);
});

test("a delete warns if the history cannot keep it", async () => {
  const { configuration } = await api("GET", "cluster/settings");
  await api("PUT", "cluster/settings", { configuration, history_bytes: 0 });
  await fill("final/", ["a"]);
  await begin("Delete", "final/");
  await me.says("dialog .caution", "it may not be undone");
  await me.confirm("Delete");
  await me.press("Undo", page.locator(".notice"));
  await me.says("dialog .trouble", "changes_trimmed");
  assert.equal(await count("final/"), 0);
});

// This test comes last, because it turns tokens on.
test("an export lacks the keys that its token may not read, and says so", async () => {
  await fill("team/", ["open/a", "hidden"]);
  const root = { Authorization: `Bearer ${(await api("POST", "auth", { enabled: true })).token}` };
  await api("PUT", "auth/roles/reader", { rules: [{ prefix: "team/open/", keys: "read" }] }, root);
  const { token } = await api("POST", "auth/tokens", { name: "reader", roles: ["reader"] }, root);
  await me.go("keys?prefix=team/");
  await page.getByLabel("Token", { exact: true }).fill(token);
  await me.press("Sign in");
  await me.choose("Folder actions", "Export");
  await me.says("dialog .caution", "It lacks the keys that your token may not read.");
  const line = JSON.parse(await downloaded(() => me.confirm("Download")));
  assert.deepEqual([line.key, line.end.keys, line.end.partial], ["team/open/a", 1, true]);
});
