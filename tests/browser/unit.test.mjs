// The dashboard's arithmetic, without a browser.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { alarms } from "../../web-ui/lib/alarms.js";
import { diff } from "../../web-ui/lib/diff.js";
import { bytes, clock, duration, visible, zone } from "../../web-ui/lib/format.js";
import { blockers, deadlocks, waitsOf } from "../../web-ui/lib/graph.js";
import { health } from "../../web-ui/lib/health.js";
import { momentOf } from "../../web-ui/lib/moment.js";
import { abilities, preview } from "../../web-ui/lib/quorum.js";
import { addFrames, clear, merge, tape, total } from "../../web-ui/lib/tape.js";
import { Contents, Ruler } from "../../web-ui/pages/log/segments.js";
import { pretty } from "../../web-ui/pages/keys/value.js";
import { dump, parse, plain } from "../../web-ui/lib/hex.js";

globalThis.location ??= { origin: "http://127.0.0.1:8700", hash: "" };
const { curl, fromTyped, nameOf, percent, typedOf, unpercent } =
  await import("../../web-ui/lib/api.js");
const { exported, imported } = await import("../../web-ui/pages/keys/folder/lines.js");
const { fold, withWholeDeletes } = await import("../../web-ui/pages/keys/writes.js");

const member = (id, more = {}) => ({
  id,
  type: "active",
  status: "available",
  match_index: 5,
  heard_ms: 10,
  ...more,
});

test("what-if agrees with the engine for all types and failures of five members", () => {
  const types = ["active", "passive", "reserve"];
  let text = "";
  for (let n = 0; n < 6 ** 5; n += 1) {
    const digits = [0, 1, 2, 3, 4].map((at) => Math.floor(n / 6 ** at) % 6);
    const members = digits.map((d, at) => ({ id: at + 1, type: types[d % 3], up: d < 3 }));
    text += abilities(members).works ? "y" : "n";
    for (const { id } of members) {
      const all = [...types, "gone"].map((to) => preview(members, id, to));
      text += all.map((p) => (p.refused ? "-" : p.after.voters)).join("");
    }
  }
  const sum = Buffer.from(text).reduce((h, b) => Math.imul(h ^ b, 0x01000193) >>> 0, 0x811c9dc5);
  // A test in this file computes the same from the engine's own functions.
  const source = "../../src/engine/raft/membership/change.rs";
  const engine = readFileSync(new URL(source, import.meta.url));
  assert.equal(sum, Number(/WHAT_IF: u32 = ([\d_]+)/.exec(engine)[1].replaceAll("_", "")));
});

/** Returns a moment at server 1, with these changes to a healthy cluster that server 2 leads. */
function moment(patch) {
  const each = (make) => Object.fromEntries([1, 2, 3].map((id) => [id, make(id)]));
  const cluster = { cluster_id: "c", leader: 2, term: 14, level: 3, members: each(member) };
  const servers = each((id) => ({ id, type: "active", supported_level: 3 }));
  return momentOf(merge({ id: 1, source: 2, cluster, servers }, patch), 1e6, -1);
}

test("each state has its alarms, and no others", () => {
  const third = (of) => ({ cluster: { members: { 3: of } } });
  const mute = { id: null, error: "no answer within 400 ms" };
  const cut = { id: null, error: "there is no connection to it" };
  for (const [patch, expected] of [
    [{}, ""],
    [third({ lag: 90000 }), "warn lag 3"],
    [third({ lag: 90000, type: "reserve" }), ""],
    [third({ heard_ms: 9000 }), "bad member 3"],
    [{ servers: { 3: cut } }, "warn member 3"],
    [{ servers: { 3: { flush_us: 900000 } } }, "warn flush 3"],
    [{ cluster: { level: 2, level_held: true } }, "info level"],
    [{ source: 1, servers: { 2: mute, 3: mute } }, "warn member 2,warn member 3"],
    [{ source: 1, servers: { 2: cut, 3: cut } }, "bad leader,bad member 2,bad member 3"],
  ])
    assert.equal(alarms(moment(patch)).map((a) => `${a.kind} ${a.id}`).join(), expected);
  assert.equal(health({ ...moment({}), fresh: false }).kind, "off", "old data is no all-clear");
});

test("a page that stays open keeps an hour, and every request in it", () => {
  for (let time_ms = 1000; time_ms <= 4e6; time_ms += 1000) {
    const operations = [{ operation: "write", count: 2, failed: 0, p99_us: time_ms % 7000 }];
    addFrames([{ time_ms, span_ms: 1000, previous_ms: time_ms - 1000, patch: {}, operations }]);
  }
  assert.deepEqual([tape.frames.length, total(tape.frames, "count")], [910, 2 * 3601]);
  assert.equal(tape.frames[0].operations[0].p99_us, 6000);
  clear();
});

test("blockers are counted through chains, shared locks and circles", () => {
  const places = (ids) => ids.map((session) => ({ session }));
  const lock = (has, wait, deadlock) => ({ holders: places(has), queue: places(wait), deadlock });
  const trees = (...locks) =>
    blockers(locks, deadlocks(locks, waitsOf(locks))).map(
      (tree) => `${tree.root.session} blocks ${tree.rows.length}, frees ${tree.frees}`,
    );
  assert.deepEqual(trees(lock([1], [2, 3]), lock([2, 9], [4]), lock([5], [5])), [
    "1 blocks 3, frees 2",
    "9 blocks 1, frees 0",
  ]);
  const circle = [lock([1], [2], [1, 3, 2]), lock([2], [3]), lock([3], [1, 9])];
  assert.deepEqual(trees(...circle), ["3 blocks 3, frees 3"]);
  const nested = [lock([1], [5], [1, 2]), lock([2], [4]), lock([3], [])];
  nested[0].queue[0].name = "b:7 (within 2)";
  nested[1].queue[0].name = "a:7 (within 3)";
  nested[2].holders[0].name = "a:7 (within 9,1)";
  const waiters = deadlocks(nested, waitsOf(nested)).flat().map((wait) => wait.waiter.session);
  assert.deepEqual(waiters, [4, 5]);
  const chain = Array.from({ length: 20000 }, (_, i) => lock([i + 1], [i + 2]));
  assert.deepEqual(trees(...chain), ["1 blocks 20000, frees 20000"]);
});

test("bytes stand in a URL and come back", () => {
  for (const all of [[0, 255, 37, 47, 60], [...new TextEncoder().encode("a/../b ünï%41")], []]) {
    assert.deepEqual([...unpercent(percent(Uint8Array.from(all)))], all);
  }
  assert.deepEqual(nameOf(Uint8Array.from([255])), { text: "/w==", id: "%FF", isText: false });
});

test("what is typed is text, unless it marks a byte", () => {
  const ids = ["app%2F", "%FF%2F%01", "100%25", "%FF%25FF", "50%25fee", encodeURIComponent("‹FF›")];
  for (const id of ids) assert.equal(fromTyped(typedOf(id)), id);
  for (const text of ["100%", "a%20b", "50%fee", "%FF", "C:\\xfe", "‹a›"])
    assert.equal(fromTyped(text), encodeURIComponent(text));
  assert.equal(typedOf("%FF%2F"), "‹FF›/");
});

test("only a complete export of the folder may prune", () => {
  const items = ["a/1", "a/2", "a/3"].map((key) => ({ key, value: "x" }));
  const [one, two, last] = exported(items, "a%2F");
  assert.deepEqual(JSON.parse(last).end, { keys: 3, prefix: "a/" });
  const end = '{"end":true}\n';
  for (const lines of [[one, two, last], [one, end]])
    assert.ok(imported(lines.join(""), "a%2F", true).size);
  for (const lines of [
    [one, two], [one, last], [one, one, last], [one, last, two], [one, two, last, end],
    [one, one, end], [one, '{"end":true,"more":true}'], exported(items.slice(0, 1), "a%2F1"),
  ]) {
    assert.throws(() => imported(lines.join(""), "a%2F", true), /complete export/);
    assert.ok(imported(lines.join(""), "a%2F", false).size);
  }
});

test("a curl line is one command, whatever is in it", () => {
  assert.equal(curl({ path: "/v1/cluster" }), "curl http://127.0.0.1:8700/v1/cluster");
  const tricky = curl({
    method: "PUT",
    path: "/v1/kv?key=a&ttl=1s",
    headers: { "If-Match": '"17"' },
    body: new TextEncoder().encode("it's $HOME `x`"),
  });
  assert.equal(
    tricky,
    `curl -X PUT 'http://127.0.0.1:8700/v1/kv?key=a&ttl=1s' -H 'If-Match: "17"' ` +
      `--data-binary 'it'\\''s $HOME \`x\`'`,
  );
  assert.match(
    curl({ method: "PUT", path: "/v1/kv?key=a", body: Uint8Array.from([0, 1]) }),
    /^echo AAE= \| base64 -d \| curl .* --data-binary @-$/,
  );
});

test("a curl line survives a terminal, the limit of an argument, and dots", () => {
  const put = (text) => curl({ path: "/v1/kv/a", body: new TextEncoder().encode(text) });
  for (const text of ["a\r\nb", "a\tb", "\x1b[201~\x03reboot\n"])
    assert.match(put(text), /^echo [ -~]+$/);
  assert.ok(put("x".repeat(140000)).startsWith("printf"));
  assert.match(curl({ path: "/v1/locks/../holders/1" }), /--path-as-is/);
});

test("the gap of a restore leaves room for the entries", () => {
  const styles = (node) =>
    [node].flat(9).flatMap((n) => (n?.props ? (n.props.style ?? styles(n.props.children)) : []));
  const shares = (node) => styles(node).map((style) => parseFloat(style.left ?? style.width));
  const [last_index, none] = [1e9 + 100, { released: 0, tombstones: 0 }];
  const segment = { first_index: 1, last_index, live: 100, holes: 1e9, ...none };
  const marks = [{ name: "snapshot", index: last_index - 50 }];
  assert.deepEqual(shares(Contents({ segment, marks })), [50, 50, 75]);
  assert.deepEqual(shares(Ruler({ log: { ...segment, segments: [segment] }, marks })), [0, 75]);
});

test("a difference far down in a long text is shown", () => {
  const around = (line) => `${"same\n".repeat(20000)}${line}\nsame`;
  const lines = diff(around("old"), around("new")).map(({ text }) => text.slice(0, 30));
  const context = ["lines 1 to 19997 are unchanged", "same", "same", "same"];
  assert.deepEqual(lines, [...context, "old", "new", "same"]);
});

test("a value that begins with @ is no file's name in a curl line", () => {
  const line = curl({
    method: "PUT",
    path: "/v1/kv?key=a",
    body: new TextEncoder().encode("@/etc/passwd"),
  });
  assert.match(line, /^printf %s @\/etc\/passwd \| curl .* --data-binary @-$/);
});

test("patches are merged as RFC 7396 has it", () => {
  assert.deepEqual(merge({ a: 1, b: { c: [1], d: 2 } }, { b: { c: [2], d: null }, e: { f: 1 } }), {
    a: 1,
    b: { c: [2] },
    e: { f: 1 },
  });
});

test("lines that differ", () => {
  assert.deepEqual(
    diff("a\nb\nc", "a\nx\nc").map((l) => l.kind + l.text),
    ["samea", "outb", "inx", "samec"],
  );
  assert.equal(diff("same", "same").length, 1);
});

test("bytes as hexadecimal, and back", () => {
  const all = Uint8Array.from([...Array(40).keys()]);
  assert.deepEqual(parse(plain(all)), all);
  assert.equal(parse("0"), null);
  assert.equal(parse("zz"), null);
  assert.match(dump(Uint8Array.from([65, 0])), /^00000000  41 00 .*A·$/);
});

test("names that look alike are told apart", () => {
  assert.equal(visible("a\nb"), "a␊b");
  assert.equal(visible("a\u200bb\u202e"), "a⟨U+200B⟩b⟨U+202E⟩");
});

test("JSON is indented with all its digits", () => {
  const plainly = { a: [1, {}, []], 'b" ,:': "{ x" };
  assert.equal(pretty(JSON.stringify(plainly)), JSON.stringify(plainly, null, 2));
  assert.match(pretty('{"id": 9007199254740993}'), /9007199254740993/);
});

test("sizes and times", () => {
  assert.deepEqual(
    [bytes(512), bytes(2048), bytes(5 * 1024 * 1024)],
    ["512 B", "2.0 KiB", "5.0 MiB"],
  );
  assert.deepEqual(
    [duration(12), duration(1500), duration(90000), duration(7300000)],
    ["12 ms", "1.5 s", "1 min 30 s", "2 h 2 min"],
  );
  assert.deepEqual([999.7, 179700, 3599800].map(duration), ["1.0 s", "3 min", "1 h"]);
  zone.utc = true;
  assert.equal(clock(86400123), "1970-01-02 00:00:00.123");
});

test("only the steps of one delete are joined", () => {
  const change = (index, key, more) => ({ index, key, kind: "deleted", time_ms: 1, ...more });
  const step = Array.from({ length: 10000 }, (_, i) => change(1, `a/${29999 - i}`));
  const writes = (changes) => fold([], changes, () => true);
  const [full, short] = [writes(step), writes(step.slice(1))];
  const rows = (older, ...newer) =>
    withWholeDeletes([...writes(newer), ...older]).map((it) => it.indexes.join("+")).join();
  assert.equal(rows(full, change(4, "a/5"), change(3, "a/3"), change(2, "a/4")), "4,1+3,2");
  assert.equal(rows(short, change(2, "a/3")), "2,1");
  for (const key of ["a/1", "b/3"]) assert.equal(rows(full, change(2, key)), "2,1");
  for (const other of [{ author: "cron" }, { time_ms: 60000 }, { kind: "expired" }])
    assert.equal(rows(full, change(2, "a/3", other)), "2,1");
  assert.equal(rows([], change(2, "a", { kind: "expired" }), change(2, "b")), "2,2");
});
