import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, ConditionFailed, LockHeld, LockLost, SessionLost } from "copycat-client";
import { text, txn } from "copycat-client";
import { aborted, cluster, node, textOf, until } from "./harness.js";

const server = await cluster();
const client = new Client(server.url);
after(() => client.close().then(server[Symbol.asyncDispose]));

const ALL_BYTES = Uint8Array.from({ length: 256 }, (_, at) => at);
const api = async (path: string, method = "GET", body?: object) =>
  (await fetch(`${server.url}/v1/${path}`, { method, body: JSON.stringify(body) })).json();
const waiters = async (name: string) => (await api(`locks/${name}`)).queue.length;

async function next(watch: ReturnType<Client["watch"]>) {
  const { reset, changes } = (await watch.next()).value ?? assert.fail("the watch has ended");
  return [reset, ...changes.map(({ key, value }) => `${text(key)}=${value && text(value)}`)];
}

test("keys have versions, conditions, types and lifetimes", async () => {
  assert.equal(await client.get("key"), null);
  const version = await client.put("key", "", { version: 0, contentType: "text/csv" });
  const [key, value] = [new TextEncoder().encode("key"), new Uint8Array()];
  assert.deepEqual(await client.get("key"), { key, value, version, contentType: "text/csv" });
  await assert.rejects(client.put("key", "b", { version: 0 }), ConditionFailed);
  const refusal = { code: "version_mismatch", status: 412, outcome: "not_applied" };
  await assert.rejects(client.delete("key", { version: version + 1 }), refusal);
  assert.equal(await client.delete("key", { version }), true);
  assert.equal(await client.delete("key"), false);
  await client.put("brief/put", "", { ttlMs: 1 });
  await client.add("brief/add", 1, { ttlMs: 1 });
  await client.touch(await client.push("brief/", ""), 1);
  await until(async () => !(await client.list("brief/")).length);
});

test("keys and values are exact bytes", async () => {
  const texts = ["..", "a/../b//", "+ &=%2F#?'", "\ufeffé😀", "\0\r\n", '{"value":1}'];
  for (const data of [...texts, ALL_BYTES, ALL_BYTES.subarray(200)]) {
    const bytes = new Uint8Array(Buffer.from(data));
    await client.put(data, data);
    const { results } = await client.transaction([txn.valueIs(data, data)], [txn.get(data)]);
    for (const item of [await client.get(bytes), results[0], ...(await client.list(data))]) {
      assert.deepEqual([item?.key, item?.value], [bytes, bytes]);
    }
  }
  for (const contentType of ["text/html", "application/json", "application/x-ndjson"]) {
    await client.put("typed", ALL_BYTES, { contentType });
    assert.deepEqual([await client.get("typed")], await client.list("typed"));
  }
  for (const large of [Buffer.alloc(2 ** 20, ALL_BYTES), Buffer.from("€".repeat(100_000))]) {
    const reused = Buffer.from(large);
    await Promise.all([client.put("large", reused), reused.fill(0)]);
    assert.ok(large.equals((await client.get("large"))?.value ?? assert.fail()));
  }
});

test("counters keep 64 bits", async () => {
  assert.equal(await client.add("sum", 2n ** 63n - 2n), 2n ** 63n - 2n);
  assert.equal(await client.add("sum"), 2n ** 63n - 1n);
  await assert.rejects(client.add("sum"), { code: "not_a_number", outcome: "not_applied" });
  const { results } = await client.transaction([], [txn.add("debt", 1n - 2n ** 63n)]);
  assert.deepEqual(results, [1n - 2n ** 63n]);
});

test("bad input is refused", async () => {
  for (const endpoints of ["", [], "ftp://a", "a,,b", "a b", "http://u:p@a", "a?b", "a:port"]) {
    assert.throws(() => new Client(endpoints), /endpoint/);
  }
  assert.throws(() => new Client(server.url, { token: "a\nb" }), /token/);
  assert.throws(() => new Client(server.url, { token: "a", ca: "ca.crt" }), /https/);
  assert.throws(() => new Client(server.url, { timeoutMs: Infinity }), RangeError);
  await assert.rejects(client.put("bad", "\ud800"), /surrogate/);
  await assert.rejects(client.put("bad", 5 as never), TypeError);
  await assert.rejects(client.delete(undefined as never), TypeError);
  await assert.rejects(client.put("bad", "", { contentType: "a\nb" }), TypeError);
  await assert.rejects(client.put("bad", "", { ttlMs: NaN }), RangeError);
  await assert.rejects(client.put("bad", "x".repeat(2 ** 20 + 1)), { code: "value_too_large" });
  await assert.rejects(client.add("bad", 2 ** 53), RangeError);
  await assert.rejects(client.lock(".."), RangeError);
  await assert.rejects(client.lock("bad", { ttlMs: 10 }), RangeError);
  await assert.rejects(client.lock("bad", { waitMs: -1 }), RangeError);
  for (const call of ["deletePrefix", "delete", "pop", "get"] as const) {
    await assert.rejects(client[call](""), { code: "bad_request" });
  }
  const unbuilt = [{ key: "bad", exists: true }] as never;
  await assert.rejects(client.transaction(unbuilt, [txn.put("bad", "")]), { status: 400 });
  assert.equal(await client.get("bad"), null);
});

test("lists span pages", async () => {
  const keys = Array.from({ length: 1100 }, (_, at) => `many/${1000 + at}`);
  const puts = keys.map((key) => txn.put(key, ""));
  while (puts.length) await client.transaction([], puts.splice(0, 100));
  const list = async (limit?: number) =>
    (await client.list("many/", { limit })).map((item) => text(item.key));
  assert.deepEqual(await list(), keys);
  assert.deepEqual(await list(1050), keys.slice(0, 1050));
  assert.equal(await client.deletePrefix("many/"), 1100);
});

test("a transaction runs one branch, with typed results", async () => {
  const version = await client.put("from", "1");
  const when = [txn.anyOf(txn.versionIs("from", version)), txn.not(txn.exists("to"))];
  const move = () =>
    client.transaction(when, [txn.delete("from"), txn.put("to", "1")], [txn.get("to")]);
  const [first, second] = [await move(), await move()];
  assert.ok(first.succeeded && !second.succeeded);
  assert.deepEqual(first.results satisfies readonly [boolean, number], [true, first.index]);
  assert.equal(textOf(second.results[0]), "1");
});

test("history reads, compares and undoes", async () => {
  const [at, later] = [await client.put("past", "a"), await client.put("past", "b")];
  assert.equal(textOf(await client.get("past", { at })), "a");
  assert.deepEqual((await client.list("past", { at })).map(textOf), ["a"]);
  const all = (await client.history("past")).flatMap((it) => [it.index, it.kind, textOf(it.item)]);
  assert.deepEqual(all, [later, "replaced", "b", at, "created", "a"]);
  const [difference] = await client.diff("past", at);
  assert.deepEqual([difference.before, difference.after].map(textOf), ["a", "b"]);
  assert.ok((await client.undo(later)) > later);
  assert.equal(textOf(await client.get("past")), "a");
});

test("a queue gives each item once, and in order", async () => {
  for (const value of "ab") await client.push("queue/", value);
  for (const value of ["a", "b", null]) assert.equal(textOf(await client.pop("queue/")), value);
  assert.equal(await client.pop("queue/", { waitMs: 100 }), null);
  const { signal } = new AbortController();
  const values = [..."abcdefghijkl"];
  const pops = values.map(() => client.pop("queue/", { waitMs: Infinity, signal }));
  for (const value of values) await client.push("queue/", value);
  assert.deepEqual((await Promise.all(pops)).map(textOf).sort(), values);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a watch lists, follows, resumes, and lists again after a trim", async () => {
  const stop = new AbortController();
  const first = await client.put("w/a", "1");
  const watch = client.watch("w/", { signal: stop.signal });
  const exact = client.watch("w/b", { exact: true });
  assert.deepEqual([await next(watch), await next(exact)], [[true, "w/a=1"], [true]]);
  await client.transaction([], [txn.delete("w/a"), txn.put("w/b", ""), txn.put("w/bb", "2")]);
  const changes = [false, "w/a=null", "w/b=", "w/bb=2"];
  assert.deepEqual(await next(watch), changes);
  assert.deepEqual(await next(client.watch("w/", { after: first })), changes);
  assert.deepEqual(await next(exact), [false, "w/b="]);
  await client.deletePrefix("w/");
  await api("compact", "POST", { index: await client.put("w/c", "3") });
  assert.deepEqual(await next(watch), [true, "w/c=3"]);
  const pending = watch.next();
  stop.abort("enough");
  await assert.rejects(pending, { name: "AbortError", cause: "enough" });
});

test("a session outlives its TTL, and its keys end with it", async () => {
  const session = await client.session({ ttlMs: 5000, name: "web" });
  await session.put("ephemeral", "here");
  await sleep(6000);
  assert.equal((await api(`sessions/${session.id}`)).name, "web");
  assert.deepEqual([session.lost.aborted, textOf(await client.get("ephemeral"))], [false, "here"]);
  await session.close();
  assert.deepEqual([session.lost.aborted, await client.get("ephemeral")], [true, null]);
  await assert.rejects(session.put("ephemeral", "again"), SessionLost);
});

test("a lock excludes others, and passes on", async () => {
  const first = await client.lock("job");
  for (const waitMs of [0, 200]) await assert.rejects(client.lock("job", { waitMs }), LockHeld);
  await until(async () => !(await waiters("job")));
  const waiting = client.lock("job");
  await until(() => waiters("job"));
  const idle = assert.rejects(first.pop("empty/", { waitMs: Infinity }), LockLost);
  await first.put("result", "1");
  await first.release();
  await using second = await waiting;
  assert.ok(second.token > first.token && first.lost.reason instanceof LockLost);
  await assert.rejects(first.put("result", "2"), LockLost);
  assert.equal(textOf(await second.get("result")), "1");
  await idle;
});

test("a removed waiter does not return", async () => {
  await using _held = await client.lock("removal");
  const refused = assert.rejects(client.lock("removal"), LockHeld);
  await until(() => waiters("removal"));
  await api(`locks/removal/waiters/${(await api("locks/removal")).queue[0].session}`, "DELETE");
  await refused;
  assert.equal(await waiters("removal"), 0);
});

test("a revoked lock is fenced by the server, and signalled without a write too", async () => {
  const revoked = async (ttlMs: number) => {
    const lock = await client.lock("revoked", { ttlMs });
    await api(`locks/revoked/holders/${(await client.leader("revoked"))?.session}`, "DELETE");
    return lock;
  };
  const refusal = { name: "LockLost", status: 412, outcome: "not_applied" };
  for (const write of ["add", "delete", "deletePrefix", "pop"] as const) {
    await assert.rejects((await revoked(600_000))[write]("fenced"), refusal);
  }
  await using lock = await revoked(600_000);
  await assert.rejects(lock.transaction([], [txn.put("fenced", "")]), refusal);
  assert.ok(lock.lost.aborted);
  await aborted((await revoked(4000)).lost);
});

test("a waiter whose session ends queues again, and one that is aborted leaves", async () => {
  const holder = await client.lock("line");
  const stop = new AbortController();
  const waiting = client.lock("line", { signal: stop.signal, ttlMs: 4000 });
  await until(() => waiters("line"));
  await api(`sessions/${(await api("locks/line")).queue[0].session}`, "DELETE");
  await until(() => waiters("line"));
  stop.abort();
  await assert.rejects(waiting, { code: "aborted" });
  await until(async () => !(await waiters("line")));
  await holder.release();
});

test("shared locks and semaphores admit several holders", async () => {
  for (const _ of "ab") await client.lock("shared", { shared: true, waitMs: 0 });
  await assert.rejects(client.lock("shared", { waitMs: 0 }), LockHeld);
  for (const permits of [2, 1]) await client.semaphore("slots", 3, { permits, waitMs: 0 });
  await assert.rejects(client.semaphore("slots", 3, { waitMs: 0 }), LockHeld);
  await assert.rejects(client.semaphore("slots", 4), { code: "limit_mismatch" });
});

test("an election announces its leader", async () => {
  const name = ALL_BYTES.subarray(0, 255);
  for (const waitMs of [0, 50]) assert.equal(await client.leader(name, { waitMs }), null);
  const observed = client.leader(name, { waitMs: Infinity });
  await using lock = await client.elect(name, ALL_BYTES);
  assert.deepEqual([(await observed)?.token, (await observed)?.value], [lock.token, ALL_BYTES]);
  assert.equal(await lock.add("terms"), 1n);
});

test("the recipes pass their own checks", async () => {
  assert.equal(await node(["recipes.js"], { COPYCAT_ENDPOINT: server.url }), "");
});
