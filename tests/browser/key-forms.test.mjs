// The forms and dialogs of one key: its TTL, type and session, its versions, and the keyboard.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { inspect, NARROW, WIDE } from "./axe.mjs";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { assertQuiet, user } from "./user.mjs";

const HOUR = 3600000;
const JSON_TYPE = "application/json";
const YAML_TYPE = "application/yaml";

let cluster, chrome, page, faults, me, secret;

async function api(method, path, body, type = "text/plain") {
  const headers = { "Content-Type": type, ...(secret && { Authorization: `Bearer ${secret}` }) };
  return (await cluster.call(1, method, `/v1/${path}`, body, headers)).json;
}
const put = (key, value, type) => api("PUT", `kv?key=${key}`, value, type);
const ephemeral = (key, value, session) => put(`${key}&session=${session}&ephemeral`, value);
const meta = (key) => api("GET", `kv?key=${key}&meta`);
const field = (name) => page.locator(".detail").getByLabel(name, { exact: true });
const ttl = () => page.getByLabel("Time to live");
const history = () => page.getByRole("link", { name: "History" }).click();
const oldest = () => page.locator(".versions li").last();

async function assertStored(key, expected) {
  const item = await meta(key);
  assert.deepEqual(Object.fromEntries(Object.keys(expected).map((it) => [it, item[it]])), expected);
}

async function open(key, rest = "") {
  await me.go(`keys?key=${key}${rest}`);
  await me.says(".detail h2", key);
}

async function edit(key, text) {
  await open(key);
  await me.press("Edit");
  if (text !== undefined) await field("Value").fill(text);
}

async function save(verb = "Save") {
  await me.press(verb);
  await me.button("Edit").waitFor();
}

async function create(name) {
  await me.go(`keys?create=${name}`);
  await until("the form", async () => (await field("Key").inputValue()) === name);
}

/** Lets something happen just before the page's next write of a key reaches the server. */
function beforeWrite(key, happen) {
  let isDue = true;
  return page.route(new RegExp(`kv\\?key=${key}\\b`), async (route) => {
    if (isDue && route.request().method() !== "GET") {
      isDue = false;
      await happen();
    }
    await route.fallback();
  });
}

before(async () => {
  cluster = await Cluster.start(["--election-timeout", "5s"], 1);
  chrome = await browser();
  const options = { reducedMotion: "reduce" };
  ({ page, faults } = await dashboard(cluster, chrome, []).look(1, "", options));
  page.on("dialog", (question) => question.accept());
  me = user(page);
});
after(() => Promise.all([chrome?.close(), cluster?.stop()]));
afterEach(async () => {
  await page.keyboard.press("Escape");
  await page.setViewportSize(WIDE);
  assertQuiet(faults);
});

test("a key that expires during an edit returns with the TTL and type of its form", async () => {
  await put("expiring&ttl=1h", "a,b", "text/csv");
  await edit("expiring", "a,c");
  await beforeWrite("expiring", async () => {
    await api("POST", "kv/expiring?touch&ttl=1ms");
    await until("the expiry", async () => (await meta("expiring")).code);
  });
  await ttl().fill("2h");
  await me.press("Save");
  await me.says(".detail .trouble", "not saved, because the key had expired");
  await me.says(".detail .caution", "Saving creates it again, with the TTL below.");
  await save();
  await assertStored("expiring", { value: "a,c", ttl_ms: 2 * HOUR, content_type: "text/csv" });
});

test("a key that is deleted during an edit returns with the TTL of its last touch", async () => {
  await put("deleted&ttl=1h", "old");
  await edit("deleted", "new");
  await api("POST", "kv/deleted?touch&ttl=2h");
  await until("the touch", async () => (await ttl().inputValue()) === "7200s");
  await api("DELETE", "kv/deleted");
  await me.says(".detail .caution", "deleted while you edit");
  assert.equal(await ttl().inputValue(), "7200s");
  await save();
  await assertStored("deleted", { value: "new", ttl_ms: 2 * HOUR });
});

test("a boolean has a switch, and keeps its spelling and its type", async () => {
  for (const [key, from, to, type] of [
    ["flag", "true\n", "false\n", JSON_TYPE],
    ["spelled", "Off", "On", YAML_TYPE],
  ]) {
    await put(key, from, type);
    await edit(key);
    assert.equal(await page.getByRole("switch").isChecked(), key === "flag");
    await page.keyboard.press("Space");
    if (key === "spelled") await inspect(page, "switch");
    await save();
    await assertStored(key, { value: to, content_type: type });
  }
});

test("a number is checked, and becomes text only by choice", async () => {
  await put("pool", "16", JSON_TYPE);
  await edit("pool", "10s");
  await me.press("Save");
  await me.says(".detail [role=alert]", "“10s” is not a number");
  assert.equal(await me.button("Save anyway").count(), 0);
  await me.shoot("number");
  await assertStored("pool", { value: "16" });
  await field("Value").fill("1.10");
  await save();
  await assertStored("pool", { value: "1.10", content_type: JSON_TYPE });
  await edit("pool", "10s");
  await field("Type").selectOption("Text");
  await save();
  await assertStored("pool", { value: "10s", content_type: "text/plain; charset=utf-8" });
});

test("the form and the server agree on what is a boolean or a number", async () => {
  const { kindOf, numberFlaw } = await import("../../web-ui/pages/keys/types.js");
  const texts = [
    ...["true", "True", "tRUE", " false\n", "no", "OFF", "null", "", "word", "1 2", "2020-01-01"],
    ...["0", "-0.50e+3", "10\n", "010", "1.", ".5", "+1", "0x1F", "0xG", "1_000", "_1", "inf"],
  ];
  const putWithoutType = (text) => cluster.call(1, "PUT", "/v1/kv/probe", Buffer.from(text));
  for (const type of [JSON_TYPE, YAML_TYPE, "application/toml", "text/plain"]) {
    for (const text of texts) {
      await put("probe", text, type);
      const { detail = "" } = (await putWithoutType("neither")).json;
      const kind = /boolean|number/.exec(detail)?.[0];
      assert.equal(/boolean|number/.exec(kindOf(type, text))?.[0], kind, `${type}: ${text}`);
    }
  }
  assert.ok(numberFlaw("0644", YAML_TYPE, "0x1F"));
  assert.equal(numberFlaw("0644", YAML_TYPE, "0755"), null);
});

test("New key offers the type, and passing through the types keeps the text", async () => {
  await create("on");
  await field("Type").selectOption("Boolean");
  await page.getByRole("switch").check();
  await save("Create");
  await assertStored("on", { value: "true", content_type: JSON_TYPE });
  await create("count");
  await field("Type").selectOption("Number");
  await me.press("Create");
  await me.says(".detail [role=alert]", "The number is missing");
  await field("Value").fill("-7");
  await ttl().fill("1h");
  await save("Create");
  await assertStored("count", { value: "-7", content_type: JSON_TYPE, ttl_ms: HOUR });
  await create("document");
  await field("Value").fill("a: 1\nb: 2\n");
  for (const type of ["Boolean", "Number", "JSON", "YAML"]) await field("Type").selectOption(type);
  await inspect(page, "new-key");
  await save("Create");
  await assertStored("document", { value: "a: 1\nb: 2\n", content_type: YAML_TYPE });
});

test("New key takes a file byte for byte, and refuses one that is too large", async () => {
  const pick = (name, mimeType, buffer) =>
    page.getByLabel("From a file").setInputFiles({ name, mimeType, buffer });
  await create("files/");
  await pick("huge", "text/plain", Buffer.alloc(1024 * 1024 + 1));
  await me.says(".detail [role=alert]", "huge is too large");
  for (const [name, type, bytes] of [
    ["a.yaml", YAML_TYPE, Buffer.from("\ufeffa: 1\r\nb: 2\n")],
    ["b.png", "image/png", Buffer.from([0x89, 0, 0xff, 13, 10])],
  ]) {
    await create("files/");
    await pick(name, type, bytes);
    await until("the name", async () => (await field("Key").inputValue()) === `files/${name}`);
    await save("Create");
    const stored = await fetch(`${cluster.url(1)}/v1/kv/files/${name}`);
    assert.equal(stored.headers.get("content-type"), type);
    assert.deepEqual(Buffer.from(await stored.arrayBuffer()), bytes);
  }
});

test("New key answers a taken name in plain words, and leads to that key", async () => {
  await put("taken", "first");
  await create("discarded");
  await field("Value").fill("another form");
  await create("taken");
  assert.equal(await field("Value").inputValue(), "");
  await field("Value").fill("second");
  await me.press("Create");
  await me.says(".detail [role=alert]", "exists already, and was not changed");
  await me.shoot("taken");
  await page.getByRole("link", { name: "open that key" }).click();
  await me.says(".detail pre", "first");
});

test("a large value keeps its actions, and its old versions are read in full", async () => {
  const text = `${"a line of the value\n".repeat(4000)}the end`;
  await put("large", `first\n${text}`);
  await put("large", `second\n${text}`);
  await put("large", `third\n${text}`);
  await open("large");
  await me.button("Show it anyway").waitFor();
  await me.shoot("large");
  await history();
  await page.locator(".versions a").nth(1).click();
  await page.getByRole("radio", { name: "In full" }).check();
  await me.press("Show all");
  await inspect(page, "in-full");
  assert.equal(await page.locator(".versions pre").textContent(), `second\n${text}`);
  await me.press("Restore", oldest());
  await me.confirm("Restore");
  await me.says(".versions li:nth-child(4)", "created");
  await me.press("Edit");
  await field("Value").waitFor();
  await page.keyboard.type("the ");
  await save();
  await assertStored("large", { value: `the first\n${text}` });
  await open("taken");
  await open("large");
  await me.press("Delete");
  await me.confirm("Delete");
  await assertStored("large", { code: "key_not_found" });
});

test("a restore writes the type and the TTL that its dialog names", async () => {
  await put("restored", "1", JSON_TYPE);
  await put("restored&ttl=1h", "one");
  const end = async () => (await api("GET", "kv/restored?preview")).expires_at_ms;
  const first = await end();
  await open("restored", "&history=1");
  await me.press("Restore", oldest());
  await me.says("dialog", /from text\/plain to application\/json.*keeps its TTL of 1 h/);
  await me.confirm("Restore");
  await assertStored("restored", { value: "1", content_type: JSON_TYPE, ttl_ms: HOUR });
  assert.ok((await end()) > first, "the TTL starts again");
});

test("a restore spares a newer version, and never revives a key without saying so", async () => {
  await put("revived", "first");
  await put("revived&ttl=1h", "second");
  await open("revived", "&history=1");
  await me.press("Restore", oldest());
  await put("revived&ttl=1h", "third");
  await me.press("Restore", me.dialog);
  await me.button("Restore anyway").waitFor();
  await assertStored("revived", { value: "third" });
  await beforeWrite("revived", () => api("DELETE", "kv/revived"));
  await me.press("Restore anyway");
  await me.says("dialog .trouble", "The key is gone now");
  await assertStored("revived", { code: "key_not_found" });
  await me.confirm("Cancel");
  await me.press("Restore", oldest());
  await me.says("dialog", "returns without a TTL or session");
  await me.confirm("Restore");
  await assertStored("revived", { value: "first", ttl_ms: null, session: null });
});

test("no undo brings back an ephemeral key that was deleted", async () => {
  await ephemeral("fleeting", "x", await cluster.session("owner"));
  await open("fleeting");
  await me.press("Delete");
  await me.says("dialog", "no undo brings it back");
  await me.confirm("Delete");
  const [{ index }] = (await api("GET", "history/fleeting")).versions;
  assert.equal((await api("POST", "undo", JSON.stringify({ index }))).skipped, 1);
  await assertStored("fleeting", { code: "key_not_found" });
});

test("a key whose session ends during an edit says that it returns without one", async () => {
  const session = await cluster.session("ending");
  await ephemeral("orphan", "old", session);
  await edit("orphan", "new");
  await beforeWrite("orphan", () => api("DELETE", `sessions/${session}`));
  await me.press("Save");
  await me.says(".detail .caution", /session ended.*without a session/s);
  await assertStored("orphan", { code: "key_not_found" });
  await me.shoot("orphan");
  await ttl().fill("1h");
  await save("Create without a session");
  await assertStored("orphan", { value: "new", session: null, ttl_ms: HOUR });
});

/** Returns what a user of the keyboard does. Each step starts where the focus is. */
function typist() {
  const { keyboard } = page;
  const focusOn = (locator) =>
    until(`the focus on ${locator}`, () => locator.evaluate((e) => e.matches(":focus-visible")));
  const reach = async (target) => {
    for (let tabs = 0; tabs < 80; tabs += 1) {
      const place = await target.evaluate((e) => e.compareDocumentPosition(document.activeElement));
      if (place === 0) return;
      await keyboard.press(place & 4 ? "Shift+Tab" : "Tab");
    }
    assert.fail(`${target} cannot be reached`);
  };
  const use = (target) => reach(target).then(() => keyboard.press("Enter"));
  const type = (target, text) => reach(target).then(() => keyboard.type(text));
  return { keyboard, focusOn, reach, use, type };
}

for (const [kind, viewport] of Object.entries({ ordinary: WIDE, ephemeral: NARROW })) {
  test(`an ${kind} key is found, edited, compared, restored and deleted by keyboard`, async () => {
    const { keyboard, focusOn, reach, use, type } = typist();
    const [key, heading] = [`${kind}/key`, page.locator(".detail h2")];
    const table = page.getByRole("grid", { name: "Keys" });
    const session = kind === "ephemeral" ? await cluster.session("typist") : null;
    await page.setViewportSize(viewport);
    await me.go("keys");
    await page.locator("main").focus();
    if (session) await ephemeral(key, "one", session);
    else {
      await use(me.button("New key"));
      await type(field("Key"), key);
      await type(field("Value"), "one");
      await use(me.button("Create"));
      await focusOn(heading);
      await use(me.button("Close"));
      await focusOn(table);
    }
    await type(page.getByLabel("Keys that begin with"), `${kind}/\n`);
    await me.says(".table-row", "one");
    await reach(table);
    await keyboard.press("Home");
    await keyboard.press("Enter");
    // On a phone, the key takes the place of the list.
    await focusOn(session ? heading : table);
    if (session) await me.says(".detail .facts", /with typist/);
    await use(me.button("Edit"));
    await focusOn(field("Value"));
    await keyboard.type("twenty-");
    await use(me.button("Save"));
    await focusOn(heading);
    await assertStored(key, { value: "twenty-one", session });
    await use(page.getByRole("link", { name: "History" }));
    await me.says(".diff", "− one+ twenty-one");
    await use(oldest().getByRole("link"));
    await reach(oldest().getByLabel("Compare with"));
    await keyboard.press("ArrowUp");
    await me.says(".versions li:last-child .diff", "− one+ twenty-one");
    await use(me.button("Restore"));
    if (session) await me.says("dialog", "stays ephemeral, and ends with its session");
    await use(me.button("Restore", me.dialog));
    await me.says(".versions li:nth-child(3)", "created");
    await assertStored(key, { value: "one", session });
    await use(me.button("Delete"));
    await use(me.button("Delete", me.dialog));
    await focusOn(table);
    await assertStored(key, { code: "key_not_found" });
  });
}

test("a save keeps the results of a long search, and brings them up to date", async () => {
  const names = [...Array.from({ length: 10001 }, (_, n) => `m${n}`), "z-needle", "a-needle"];
  const puts = names.map((name) => ({ key: `hay/${name}`, value: "" }));
  await api("PUT", "kv?prefix=hay/&format=puts", JSON.stringify(puts));
  await me.go("keys?prefix=hay/&filter=needle");
  await me.press("Search further");
  await page.locator(".table-row", { hasText: "z-needle" }).click();
  await me.press("Edit");
  await put("hay/b-needle", "");
  await save();
  await me.says(".table-row", "b-needle");
  await me.says(".panel", /3 matches.*Search complete.*z-needle/);
  const json = { code: "too_many_requests", detail: "slow down" };
  await page.route(/cursor=/, (route) => route.fulfill({ status: 429, json }), { times: 1 });
  await me.press("Search again");
  await me.says(".panel", /3 matches.*Slow down.*z-needle/);
});

test("a token edits the ephemeral key of another one, which keeps its session", async () => {
  secret = (await api("POST", "auth", '{"enabled":true}')).token;
  await api("PUT", "auth/roles/writer", '{"rules":[{"prefix":"","keys":"write"}]}');
  const { token } = await api("POST", "auth/tokens", '{"name":"writer","roles":["writer"]}');
  const { session } = await api("POST", "sessions", '{"timeout":"10m"}');
  await ephemeral("owned", "old", session);
  await page.getByLabel("Token", { exact: true }).fill(token);
  await me.press("Sign in");
  await edit("owned", "new");
  await me.says(".detail .note", "It stays ephemeral");
  await save();
  await assertStored("owned", { value: "new", session });
});
