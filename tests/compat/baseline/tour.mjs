// A program for version 0.6.0 that calls every public method: tour.mjs URL

import { ok, rejects, deepEqual as same } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import * as copycat from "copycat-client";

const { text, txn } = copycat;
// No timer may run out on a busy machine.
const ttlMs = 300_000;
const HOUR = 3_600_000;
const bytes = (it) => new TextEncoder().encode(it);
const names = (items) => items.map((it) => it.key);

async function keys(keys) {
  const [key, value] = [Uint8Array.of(...bytes("k/"), 255), Uint8Array.of(0, 254)];
  same(await keys.get(key), null);
  const first = await keys.put(key, value, { version: 0, ttlMs: HOUR, contentType: "image/png" });
  await keys.touch(key, 2 * HOUR, { version: first });
  const item = await keys.get(key);
  same([item.key, item.value, item.version, item.contentType], [key, value, first, "image/png"]);
  const refusal = { name: "ConditionFailed", status: 412, outcome: "not_applied" };
  await rejects(keys.put(key, "again", { version: 0 }), refusal);
  const second = await keys.put(key, "two", { version: first });
  same((await keys.get(key, { at: first })).value, value);
  same([await keys.add("k/n"), await keys.add("k/n", 2n ** 60n)], [1n, 2n ** 60n + 1n]);
  same(names(await keys.list()), [bytes("k/n"), key]);
  same(names(await keys.list("k/", { at: first })), [key]);
  same(names(await keys.list("k/", { limit: 1 })), [bytes("k/n")]);
  same([await keys.delete(key, { version: second }), await keys.delete(key)], [true, false]);

  const pushed = await keys.push("q/", "job");
  const job = await keys.pop("q/");
  same([job.key, text(job.value)], [pushed, "job"]);
  same([await keys.pop("q/"), await keys.pop("q/", { waitMs: 50 })], [null, null]);

  const yes = await keys.transaction(
    [txn.anyOf(txn.versionIs("k/t", 0)), txn.allOf(txn.not(txn.valueIs("k/n", "0")))],
    [txn.put("k/t", "1", { ttlMs: HOUR }), txn.add("k/t"), txn.delete("k/n")],
  );
  same([yes.succeeded, yes.results], [true, [yes.index, 2n, true]]);
  const no = await keys.transaction([txn.exists("k/n")], [], [txn.get("k/t")]);
  same([no.succeeded, text(no.results[0].value)], [false, "2"]);
  same(await keys.deletePrefix("k/"), 1);
}

async function changes(client) {
  const first = await client.put("h", "one");
  const [watch, values] = [client.watch("h"), new Map()];
  (await watch.next()).value.apply(values);
  same([...values], [["h", bytes("one")]]);
  const second = await client.put("h", "two");
  for (const it of [watch, client.watch("h", { exact: true, after: first })]) {
    const { reset, changes } = (await it.next()).value;
    same([reset, changes[0].index, text(changes[0].value)], [false, second, "two"]);
    await it.return();
  }
  const history = (await client.history("h")).flatMap((it) => [it.index, it.kind]);
  same(history, [second, "replaced", first, "created"]);
  const [{ before, after }] = await client.diff("h", first, { to: second });
  same([text(before.value), text(after.value)], ["one", "two"]);
  ok((await client.undo(second)) > second);
  same(text((await client.get("h")).value), "one");
  await client.delete("h");
}

async function documents(client) {
  await client.put("app/db/host", "a");
  const documents = client.watchDocument("app/");
  same((await documents.next()).value, { db: { host: "a" } });
  await client.put("app/db/host", "b");
  same((await documents.next()).value, { db: { host: "b" } });
  await documents.return();
  await client.delete("app/db/host");
}

async function leases(client) {
  for (const end of ["close", Symbol.asyncDispose]) {
    const session = await client.session({ ttlMs, name: "tour" });
    ok(session.id > 0 && !session.lost.aborted);
    same(await session.put("alive", ""), (await client.get("alive")).version);
    await session[end]();
    same(await client.get("alive"), null);
    await rejects(session.put("alive", ""), copycat.SessionLost);
  }
  const lock = await client.lock("lock", { ttlMs, lockDelayMs: 1000 });
  same([lock.name, lock.lost.aborted], ["lock", false]);
  await keys(lock);
  await rejects(client.lock("lock", { ttlMs, waitMs: 0, shared: true }), copycat.LockHeld);
  await lock.release();
  await rejects(lock.put("late", ""), copycat.LockLost);

  const two = await client.semaphore("pool", 3, { ttlMs, permits: 2 });
  ok((await client.semaphore("pool", 3, { ttlMs, waitMs: 0 })).token > two.token);
  const chief = await client.elect("chief", "me", { ttlMs });
  const holder = await client.leader("chief");
  same([holder.token, text(holder.value)], [chief.token, "me"]);
  await chief[Symbol.asyncDispose]();
  same(await client.leader("chief"), null);
}

/** A lock outlives its TTL. A stall can end it too, so a loss is retried with more time. */
async function renewal(client) {
  for (const ttlMs of [1000, 4000, 16_000, 64_000]) {
    const lock = await client.lock(`renewed-${ttlMs}`, { ttlMs });
    await sleep(ttlMs);
    if (!lock.lost.aborted) return;
  }
  throw new Error("keep-alives do not renew a lock");
}

async function jobs(client) {
  await client.put("text", "a");
  await client.update("text", (entry) => `${text(entry.value)}b`);
  same(text((await client.get("text", { consistency: "sequential" })).value), "ab");
  await client.delete("text");
  await client.push("work/", "job");
  const first = await client.claim("work/", { ttlMs, waitMs: ttlMs });
  same([text(first.value), first.lost.aborted], ["job", false]);
  await first.release();
  const second = await client.claim("work/", { ttlMs, waitMs: ttlMs });
  await second.finish();
  await second[Symbol.asyncDispose]();
  same(await client.get(second.key), null);

  const key = await client.push("work/", "poison");
  const rules = { ttlMs, retryDelayMs: 0, maxAttempts: 2, dead: "gone/" };
  for (const attempt of [1, 2]) {
    const job = await client.claim("work/", rules);
    same(job.attempt, attempt);
    await job.release();
  }
  same(await client.claim("work/", rules), undefined);
  same(text((await client.pop("gone/")).key), `gone/${text(key)}`);
}

const options = { timeoutMs: ttlMs, attemptTimeoutMs: ttlMs };
const [client, other] = [0, 1].map(() => new copycat.Client(process.argv[2], options));
for (const part of [keys, changes, documents, leases, jobs, renewal]) await part(client);
await client.close();
same(await other.leader("pool"), null);
await other[Symbol.asyncDispose]();
await rejects(other.get("closed"), copycat.AbortError);
same(new copycat.CopycatError("code", "detail").outcome, "not_applied");
