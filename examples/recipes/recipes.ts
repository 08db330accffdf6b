// The recipes of docs/recipes.md, on the package. COPYCAT_ENDPOINT names the servers.

import assert from "node:assert/strict";
import { ClaimLost, Client, type Lock, text, Unavailable } from "copycat-client";

await using client = new Client();

/** Leader-elected worker: leads until `step` returns false, and runs again after a loss. */
async function lead(name: string, address: string, step: (lock: Lock) => Promise<boolean>) {
  for (;;) {
    await using lock = await client.elect(name, address);
    try {
      while (!lock.lost.aborted) if (!(await step(lock))) return;
    } catch (error) {
      if (!lock.lost.aborted && !(error instanceof Unavailable)) throw error;
    }
  }
}

/** Work queue: waits for a job, and does it. Returns true if its result is known to count. */
async function work(queue: string, task: (job: string) => Promise<string>): Promise<boolean> {
  await using job = await client.claim(queue, { waitMs: Infinity });
  if (!job) return false;
  try {
    await job.finish(await task(text(job.value)));
    return true;
  } catch (error) {
    if (error instanceof ClaimLost || error instanceof Unavailable) return false;
    throw error;
  }
}

/** Semaphore: runs a task as one of at most `limit`. */
async function limited(name: string, limit: number, task: (lost: AbortSignal) => Promise<void>) {
  await using permit = await client.semaphore(name, limit);
  await task(permit.lost);
}

/** Counts down, and waits until all parties have. The key begins with their number. */
async function barrier(key: string) {
  await client.add(key, -1);
  for await (const { changes } of client.watch(key, { exact: true })) {
    if (changes.some(({ value }) => value && BigInt(text(value)) <= 0)) return;
  }
  throw new Error("the client was closed at the barrier");
}

/** Service registry: the key exists while this instance serves, unless `lost` is aborted. */
async function registered(key: string, at: string, serve: (lost: AbortSignal) => Promise<void>) {
  await using session = await client.session();
  await session.put(key, at);
  await serve(session.lost);
}

/**
 * Configuration watch: yields the values below a prefix, and again after each change. Each map is a
 * whole state that never changes. It starts without a quorum too, and so may be stale at first.
 */
async function* configuration(prefix: string) {
  const values = new Map<string, Uint8Array>();
  for await (const update of client.watch(prefix, { consistency: "sequential" })) {
    update.apply(values);
    yield new Map(values);
  }
}

/** Rate limiter: counts a request, and returns whether it is within the limit. */
async function admits(key: string, limit: number, windowMs: number) {
  return (await client.add(key, 1, { ttlMs: windowMs })) <= limit;
}

const together = <T>(length: number, task: () => T) => Promise.all(Array.from({ length }, task));
const next = async (of: ReturnType<typeof configuration>) =>
  [...((await of.next()).value ?? assert.fail()).values()].map(text);
const valuesOf = async (prefix: string) => (await client.list(prefix)).map((it) => text(it.value));
const run = crypto.randomUUID();

const terms: Lock[] = [];
await lead(`${run}#mail`, "host-a", async (lock) => {
  if (terms.push(lock) === 1) await lock.release(); // The first term ends before its write.
  await lock.put(`${run}/cursor`, `${terms.length}`);
  return false;
});
assert.deepEqual(await valuesOf(`${run}/cursor`), ["2"]);

await together(3, () => client.push(`${run}/jobs/`, "paint"));
await together(3, () => work(`${run}/jobs/`, async (job) => job.toUpperCase()));
assert.deepEqual(await valuesOf(`done/${run}/`), ["PAINT", "PAINT", "PAINT"]);

const download = async () => {
  assert.ok((await client.add(`${run}/downloads`)) <= 2);
  await client.add(`${run}/downloads`, -1);
};
await together(5, () => limited(run, 2, download));

await client.put(`${run}/left`, "3");
await together(3, () => barrier(`${run}/left`));

const instances = configuration(`${run}/web/`);
assert.deepEqual(await next(instances), []);
const serve = async () => assert.deepEqual(await next(instances), ["10.0.0.1:80"]);
await registered(`${run}/web/1`, "10.0.0.1:80", serve);
assert.deepEqual(await next(instances), []);

const admitted = await together(5, () => admits(`${run}/rate`, 3, 600_000));
assert.equal(admitted.filter(Boolean).length, 3);
