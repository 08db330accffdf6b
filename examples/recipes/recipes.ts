// The recipes of docs/recipes.md. COPYCAT names the servers, separated by spaces.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

const SERVERS = (process.env.COPYCAT ?? "http://127.0.0.1:8700").split(" ");

type Params = Record<string, string | number>;
type Options = { body?: string; headers?: Record<string, string>; accept?: number; keyed?: false };

/**
 * Repeats a request at one server after the other, for a minute. It takes effect once. Returns its
 * JSON, or null for the status `accept`.
 */
async function call(method: string, path: string, params: Params = {}, options: Options = {}) {
  const { body, accept, keyed = method !== "GET" } = options;
  const headers = { ...options.headers };
  if (keyed) headers["Idempotency-Key"] = `recipes:${randomUUID()}`;
  const query = new URLSearchParams(Object.entries(params).map(([name, v]) => [name, `${v}`]));
  for (let at = 0, end = Date.now() + 60_000; Date.now() < end; at++, await sleep(100)) {
    const url = `${SERVERS[at % SERVERS.length]}/v1/${path}?${query}`;
    const signal = AbortSignal.timeout(params.wait ? 15_000 : 5000);
    const answer = await fetch(url, { method, headers, body, signal }).catch(() => null);
    const text = await answer?.text().catch(() => undefined);
    if (!answer || text === undefined || answer.status >= 500) continue;
    if (answer.status === accept) return null;
    if (!answer.ok) throw new Error(text);
    return JSON.parse(text);
  }
  throw new Error(`${method} ${path}: no server has answered`);
}

/** Returns a value. These recipes are for text. */
function textOf(item: { key: string; value: string; encoding?: string }) {
  if (item.encoding === "base64") throw new Error(`${item.key}: the value is no text`);
  return item.value;
}

/** Calls a function every 7 s while a task runs. */
async function renewing<T>(renew: () => Promise<unknown>, task: () => Promise<T>) {
  const timer = setInterval(() => renew().catch(console.error), 7000);
  try {
    return await task();
  } finally {
    clearInterval(timer);
  }
}

/** Runs a task with a session that is kept alive. */
async function withSession<T>(task: (session: number) => Promise<T>) {
  const { session } = await call("POST", "sessions", {}, { body: '{"timeout":"30s"}' });
  const keepAlive = () => call("POST", `sessions/${session}/keep-alive`, {}, { keyed: false });
  try {
    return await renewing(keepAlive, () => task(session));
  } finally {
    await call("DELETE", `sessions/${session}`, {}, { keyed: false, accept: 410 });
  }
}

/** Election: waits for a lock, and passes on the fence for writes. With `limit`, a semaphore. */
function holding<T>(lock: string, body: string, more: Params, task: (fence: Params) => Promise<T>) {
  return withSession(async (session) => {
    for (;;) {
      const params = { session, wait: "10s", queue: "", ...more };
      const { token } = await call("PUT", `locks/${encodeURIComponent(lock)}`, params, { body });
      if (token) return task({ lock, token });
    }
  });
}

/** Work queue: does the oldest job that nobody has. Returns whether its result counts. */
async function work(prefix: string, task: (job: string) => Promise<string>): Promise<boolean> {
  for (const job of (await call("GET", "kv", { prefix, wait: "10s" })).items) {
    const { key } = job;
    const create = { headers: { "If-None-Match": "*" }, accept: 412 };
    const lease = await call("PUT", "kv", { key: `leases/${key}`, ttl: "1m" }, create);
    if (!lease) continue;
    const ours = { headers: { "If-Match": `"${lease.version}"` } };
    const touch = () => call("POST", "kv", { key: lease.key, touch: "", ttl: "1m" }, ours);
    const value = await renewing(touch, () => task(textOf(job)));
    const body = JSON.stringify({
      if: { all: [{ key: lease.key, version: lease.version }, { key, exists: true }] },
      then: [{ delete: { key } }, { put: { key: `done/${key}`, value } }],
    });
    return (await call("POST", "transactions", {}, { body })).succeeded;
  }
  await sleep(1000); // While others have all jobs, the list does not wait.
  return false;
}

/** Counts down, and waits until all parties have. The key begins with their number. */
async function barrier(key: string) {
  let left = await call("POST", "kv", { key, add: -1 });
  while (Number(left.value) > 0) {
    const params = { key, meta: "", after: left.version, wait: "10s" };
    left = (await call("GET", "kv", params, { accept: 304 })) ?? left;
  }
}

/** Service registry: the key exists while this instance serves and is healthy. */
function registered(key: string, body: string, serve: () => Promise<void>, healthy = () => true) {
  const put = () => call("PUT", "kv", { key, ttl: "30s" }, { body });
  const touch = () => call("POST", "kv", { key, touch: "", ttl: "30s" }, { accept: 404 });
  return put()
    .then(() => renewing(async () => healthy() && ((await touch()) ?? put()), serve))
    .finally(() => call("DELETE", "kv", { key }, { accept: 404 }));
}

/** Configuration watch: yields the values below a prefix, and again after each change. */
async function* watch(prefix: string): AsyncGenerator<Map<string, string>, never> {
  for (;;) {
    const values = new Map<string, string>();
    let page = await call("GET", "kv", { prefix });
    let after = page.index;
    for (; page; page = page.next && (await call("GET", "kv", { prefix, cursor: page.next })))
      for (const item of page.items) values.set(item.key, textOf(item));
    for (let changed = true; ; after = page.index) {
      const wait: string = changed ? "0s" : "10s";
      page = await call("GET", "changes", { prefix, after, wait }, { accept: 410 });
      if (!page) break;
      for (const change of page.changes) {
        if (change.type === "put") values.set(change.key, textOf(change));
        else values.delete(change.key);
        changed = true;
      }
      if (changed && !page.more) {
        changed = false;
        yield new Map(values);
      }
    }
  }
}

/** Rate limiter: counts a request, and returns whether it is within the limit. */
async function admits(key: string, limit: number, ttl: string) {
  return (await call("POST", "kv", { key, add: 1, ttl })).value <= limit;
}

async function main() {
  const together = <T>(length: number, task: () => T) => Promise.all(Array.from({ length }, task));
  const next = async (of: ReturnType<typeof watch>) => [...(await of.next()).value.values()];
  const run = randomUUID();

  const stale = await holding(`${run}#mail`, "host-a", {}, async (fence) => {
    assert.equal((await call("GET", `locks/${run}%23mail`)).holders[0].value, "host-a");
    await call("PUT", `kv/${run}/cursor`, fence, { body: "17" });
    return fence;
  });
  await assert.rejects(call("PUT", `kv/${run}/cursor`, stale), /lock_token_stale/);

  await together(3, () => call("POST", "kv", { prefix: `${run}/jobs/` }, { body: "paint" }));
  await together(3, () => work(`${run}/jobs/`, async (job) => job.toUpperCase()));
  assert.deepEqual(await next(watch(`done/${run}/`)), ["PAINT", "PAINT", "PAINT"]);

  const download = async () => assert.ok((await call("GET", `locks/${run}`)).holders.length <= 2);
  await together(5, () => holding(run, "", { limit: 2 }, download));

  await call("PUT", `kv/${run}/left`, {}, { body: "3" });
  await together(3, () => barrier(`${run}/left`));

  const instances = watch(`${run}/web/`);
  assert.deepEqual(await next(instances), []);
  const serve = async () => assert.deepEqual(await next(instances), ["10.0.0.1:80"]);
  await registered(`${run}/web/1`, "10.0.0.1:80", serve);
  assert.deepEqual(await next(instances), []);

  const admitted = await together(5, () => admits(`${run}/rate`, 3, "10m"));
  assert.equal(admitted.filter(Boolean).length, 3);
}

main();
