// The dialog for an edit of a key that somebody else has changed first.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { inspect } from "./axe.mjs";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { assertQuiet, user } from "./user.mjs";

const HOUR = 3600000;

let cluster, chrome, page, faults, me;
const tokens = {};

async function api(who, method, path, body, type = "text/plain") {
  const headers = { "Content-Type": type, Authorization: `Bearer ${tokens[who]}` };
  return (await cluster.call(1, method, `/v1/${path}`, body, headers)).json;
}
const put = (key, value, type, who = "ada") => api(who, "PUT", `kv?key=${key}`, value, type);
const meta = (key) => api("me", "GET", `kv?key=${key}&meta`);
const value = async (key) => (await meta(key)).value;
const option = (part, name) =>
  me.dialog.getByRole("group", { name: part }).getByRole("radio", { name });
const saved = (verb) => me.press(verb).then(() => me.button("Edit").waitFor());

/** Edits a key, lets others write, and saves. */
async function conflict(key, mine, others) {
  await me.go(`keys?key=${key}`);
  await me.says(".detail h2", key);
  await me.press("Edit");
  await page.locator("#editor").fill(mine);
  await others();
  await me.press("Save");
  await me.dialog.waitFor();
}

before(async () => {
  cluster = await Cluster.start(["--election-timeout", "5s"], 1);
  chrome = await browser();
  const options = { reducedMotion: "reduce" };
  ({ page, faults } = await dashboard(cluster, chrome, []).look(1, "", options));
  page.on("dialog", (question) => question.accept());
  me = user(page);
  tokens.me = (await cluster.call(1, "POST", "/v1/auth", '{"enabled":true}')).json.token;
  const role = { rules: [{ prefix: "", keys: "write" }], sessions: true };
  await api("me", "PUT", "auth/roles/writer", JSON.stringify(role));
  for (const name of ["ada", "bob"]) {
    const body = JSON.stringify({ name, roles: ["writer"] });
    tokens[name] = (await api("me", "POST", "auth/tokens", body)).token;
  }
  await page.getByLabel("Token", { exact: true }).fill(tokens.me);
  await me.press("Sign in");
  await page.locator(".account").waitFor();
});
after(() => Promise.all([chrome?.close(), cluster?.stop()]));
afterEach(async () => {
  await page.keyboard.press("Escape");
  assertQuiet(faults);
});

test("each choice for a part gives the text that it stands for", async () => {
  const { mergeOf } = await import("../../web-ui/pages/keys/merge.js");
  const side = (text) => ({ bytes: Buffer.from(text), type: "text/plain" });
  for (const [base, mine, theirs, both] of [
    ["a\nb\n", "A\nb\n", "a\nB\n", "A\nB\n"],
    ["a\nb\n", "a\nB\n", "a\nnew\nb\n", "a\nnew\nB\n"],
    ["a\r\nb", "a\r\nc", "a\r\nd", "a\r\nc\r\nd"],
    ["a", "a\nb", "a\nc", "a\nb\nc"],
    ["x\n", "x\n- a\n  b\n", "x\n- a\n  c\n", "x\n- a\n  b\n- a\n  c\n"],
    ['{"a":1}', '{"a":1,"b":2}', '{"a":1,"c":3}', '{"a":1,"b":2,"c":3}'],
    ['{"a":1,"b":1}', '{"a":2,"b":1}', '{"a":1,"b":2}', '{"a":2,"b":2}'],
  ]) {
    const { clashes, result } = mergeOf(side(base), side(mine), side(theirs));
    assert.equal(clashes.length, 1, base);
    for (const [choice, text] of Object.entries({ mine, theirs, both }))
      assert.equal(Buffer.from(result([choice])).toString(), text);
  }
  const lines = Array.from({ length: 2000 }, (_, n) => `${n}\n`);
  const texts = [lines, lines.toReversed(), lines.slice(1)].map((all) => side(all.join("")));
  assert.equal(mergeOf(...texts).whole, "moved");
  assert.equal(mergeOf(side([255]), side([254]), side([253])).whole, "binary");
});

test("a conflict says who changed which lines, and is resolved part by part", async () => {
  const text = (host, pool, user, mode) =>
    [`host: ${host}`, `pool: ${pool}`, `- ${user}`, `mode: ${mode}`].join("\n#\n");
  await put("parts", text("a", 1, "x", "old"));
  const theirs = text("b", 3, "z", "new");
  await conflict("parts", text("mine", 2, "y", "old"), () => put("parts", theirs));
  await me.says("dialog li", "Changed by you: line 1, line 3, line 5.");
  await me.says("dialog li", "Changed by ada: line 1, line 3, line 5, line 7.");
  await me.says("dialog", /not merged, because you both changed the same place.*3 choices left/);
  assert.deepEqual(await me.dialog.locator(".primary").allInnerTexts(), ["Save the result"]);
  assert.ok(await me.button("Save the result").isDisabled());
  await me.shoot("unresolved");
  // From the button that closes the dialog, each part has its choice and then its lines.
  await me.button("Close", me.dialog).focus();
  const keys = "Tab Space Tab Tab ArrowRight Tab Tab ArrowRight ArrowRight";
  for (const key of keys.split(" ")) await page.keyboard.press(key);
  await me.says("[aria-label='The merge']", /− host: b\+ host: mine.*pool: 3.*\+ - y +- z/);
  await inspect(page, "resolved");
  assert.equal(await value("parts"), theirs);
  await saved("Save the result");
  assert.equal(await value("parts"), text("mine", 3, "y\n- z", "new"));
});

test("a result can be edited first, and overwrites no version that was not shown", async () => {
  await put("twice", "a\nb\n");
  await conflict("twice", "A\nb\n", async () => {
    await put("twice", "a\nc\n", undefined, "bob");
    await put("twice", "a\nB\n");
  });
  await me.says("dialog", /changed by bob and ada.*by bob or ada: line 2.*neighbouring lines/s);
  await option("Part 1", "Both").check();
  await me.confirm("Edit the result");
  assert.equal(await page.locator("#editor:focus").inputValue(), "A\nB\n");
  assert.equal(await value("twice"), "a\nB\n");
  await put("twice", "x\nB\n");
  await me.press("Save");
  await option("Part 1", "Mine").check();
  await put("twice", "y\nB\n");
  await me.press("Save the result");
  await me.says("dialog .part .out", /^theirsy$/);
  await me.confirm("Continue editing");
  assert.equal(await page.locator("#editor").inputValue(), "A\nB\n");
  await me.press("Save");
  await saved("Take theirs");
  assert.equal(await value("twice"), "y\nB\n");
});

test("Keep mine saves the TTL and the type of the form", async () => {
  for (const [key, ttl_ms] of [["lasting", null], ["passing", HOUR]]) {
    await put(ttl_ms ? `${key}&ttl=1h` : key, "old", "text/csv");
    await conflict(key, "mine", () => put(`${key}&ttl=2h`, "theirs", "text/html"));
    await saved(/^Keep mine/);
    const item = await meta(key);
    assert.deepEqual([item.value, item.ttl_ms, item.content_type], ["mine", ttl_ms, "text/csv"]);
  }
});

test("a merge shows their TTL and type, and saves the chosen ones", async () => {
  await put("chosen&ttl=1h", "a\n#\nb", "text/csv");
  await conflict("chosen", "A\n#\nb", () => put("chosen&ttl=2h", "a\n#\nB", "text/html"));
  await me.says("dialog .part", /Time to live.*theirs7200smine3600s/);
  assert.ok(await option("Time to live", "Theirs").isChecked());
  await option("Type", "Mine").check();
  await me.shoot("properties");
  await saved("Merge and save");
  const item = await meta("chosen");
  assert.deepEqual([item.value, item.ttl_ms, item.content_type], ["A\n#\nB", 2 * HOUR, "text/csv"]);
});

test("a number is resolved as a whole, and a key that became ephemeral stays so", async () => {
  const { session } = await api("ada", "POST", "sessions", '{"timeout":"10m"}');
  await put("limit&ttl=1h", "1", "application/json");
  const theirs = () => put(`limit&session=${session}&ephemeral&ttl=2h`, "3", "application/json");
  await conflict("limit", "2", theirs);
  await me.says("dialog", /now ephemeral.*keeps their TTL of 7200s.*a single boolean or number/s);
  assert.equal(await me.dialog.getByRole("radio").count(), 2);
  await option("The whole value", "Mine").check();
  await saved("Save the result");
  const item = await meta("limit");
  assert.deepEqual([item.value, item.ttl_ms, item.session], ["2", 2 * HOUR, session]);
});

test("overwriting any version saves the TTL of the form, and revives no key", async () => {
  await put("busy&ttl=1h", "old");
  await conflict("busy", "mine", () => put("busy&ttl=1h", "theirs"));
  const overtake = async () => {
    await put("busy&ttl=1h", "again");
    await me.press(/^Keep mine, overwrite version/);
    await me.button("Keep mine, overwrite any version").waitFor();
  };
  await overtake();
  await put("busy&ttl=2h", "unseen");
  await saved("Keep mine, overwrite any version");
  const item = await meta("busy");
  assert.deepEqual([item.value, item.ttl_ms], ["mine", HOUR]);

  await conflict("busy", "mine", () => put("busy&ttl=1h", "theirs"));
  await overtake();
  await api("ada", "DELETE", "kv/busy");
  await until("the deletion", () => page.getByText("deleted while you edit").count());
  await me.press("Keep mine, overwrite any version");
  await me.says(".detail .trouble", "not saved");
  assert.equal((await meta("busy")).code, "key_not_found");
});
