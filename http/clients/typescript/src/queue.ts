// Finds a job without a lease, and claims it.

import { CopycatError, Unavailable } from "./errors.js";
import { Claim, count, Job } from "./job.js";
import { type CallOptions, transactionOf } from "./keys.js";
import { warn } from "./platform.js";
import { readPages } from "./reads.js";
import { DEFAULT_TTL_MS, patienceFor } from "./renewed.js";
import { isCutOff } from "./reply.js";
import { REMEMBERED_MS, type Retries, type RetryOptions } from "./retries.js";
import { attemptsOf, fitted, leaseOf, leasesOf, resultOf, retriesOf } from "./retries.js";
import { NO_SPACE_PAUSE_MS, take } from "./take.js";
import { awhile, endOf, now, onAbort, sleep } from "./time.js";
import type { Call, Transport } from "./transport.js";
import * as txn from "./txn.js";
import { concat, decodeKey, type Item, percent, type WireItem, type WireKey } from "./values.js";
import { poll } from "./watch.js";

export interface ClaimOptions extends CallOptions, RetryOptions {
  /** The job goes to another worker after this long without a keep-alive, 15 s by default. */
  ttlMs?: number;
  /** How long to wait for a job, which may be Infinity. By default, the call does not wait. */
  waitMs?: number;
}

const FIRST_PAGE = 32;
// Longer keys do not bound a list of leases: their leases may be hashed, and URLs have a limit.
const SHORT = 1000;
const LARGEST_PAGE = 1000;
// After each lost race, a worker picks at random from this many times more of the oldest jobs.
const SPREAD = 16;
const NO_HISTORY_PAUSE_MS = 250;

type Wait = { end: number; signal?: AbortSignal };
/** A claim, with the stored count of earlier attempts. */
type Leased = { held: Claim; counted: string };

export async function claim(
  transport: Transport,
  prefix: Uint8Array,
  { ttlMs = DEFAULT_TTL_MS, waitMs = 0, signal, ...options }: ClaimOptions,
): Promise<Job | undefined> {
  const wait = { end: endOf(waitMs), signal };
  const attemptTimeoutMs = patienceFor(transport, ttlMs);
  const retries = retriesOf(options);
  const dead = retries.maxAttempts < Infinity ? [fitted(retries.dead, prefix)] : [];
  for (const key of [leaseOf(prefix), resultOf(prefix), ...dead]) {
    if (prefix.every((byte, at) => byte === key[at])) {
      throw new RangeError("a queue's prefix cannot cover its own leases, results or dead jobs");
    }
  }
  const deadline = Math.max(wait.end, now() + transport.settings.timeoutMs);
  for (let choices = 1; ; ) {
    const { free, index } = await unclaimed(transport, prefix, choices, wait);
    const key = free[Math.floor(Math.random() * Math.min(choices, free.length))];
    if (key) {
      const leasing = lease(transport, key, ttlMs, { ...wait, attemptTimeoutMs });
      const held = await leasing.catch(async (error) => {
        const isFull = error instanceof CopycatError && error.status === 507;
        // If the lease was created after all, it expires.
        const mayPass = isFull || transport.isOutage(error) || isCutOff(error);
        if (!mayPass || now() >= wait.end) throw error;
        await sleep(Math.min(NO_SPACE_PAUSE_MS, wait.end - now()), [signal, transport.closing]);
        return null;
      });
      const job = held && (await open(held, retries, wait));
      if (job === "dead") continue;
      if (job) return job;
      if (held && now() >= deadline) throw new Unavailable("timeout", "no claim lasted its ttlMs");
      if (held === undefined) choices = Math.min(choices * SPREAD, LARGEST_PAGE);
    } else if (now() < wait.end) {
      await changed(transport, prefix, index, wait);
      choices = 1;
    } else return undefined;
  }
}

/** Returns the first page of jobs without a lease, and the index at which the search began. */
async function unclaimed(transport: Transport, prefix: Uint8Array, wanted: number, wait: Wait) {
  type Page = { items: WireKey[]; next: string | null };
  let cursor: string | undefined;
  let index: number | undefined;
  for (let limit = Math.max(FIRST_PAGE, wanted); ; limit = Math.min(limit * 4, LARGEST_PAGE)) {
    const params = { prefix, cursor, limit, values: "none" };
    const page = await transport.request<Page>("GET", "kv", { ...wait, params });
    index ??= page.index;
    const jobs = page.body.items.map(decodeKey);
    const [first, last] = [jobs[0], jobs.at(-1)];
    if (!first || !last) return { free: [], index };
    const range = { start: leaseOf(first), end: concat([leaseOf(last), Uint8Array.of(0)]) };
    const bounds = jobs.every((it) => it.length <= SHORT) ? range : {};
    const call = { ...wait, params: { prefix: leasesOf(prefix), ...bounds, values: "none" } };
    const leases = await readPages<WireKey>(transport, "kv", "items", call);
    const taken = new Set(leases.map((it) => decodeKey(it).join()));
    const free = jobs.filter((job) => !taken.has(leaseOf(job).join()));
    if (free.length || !page.body.next) return { free, index };
    cursor = page.body.next;
  }
}

/** Creates the lease of a job, unless another worker was faster. */
function lease(transport: Transport, job: Uint8Array, ttlMs: number, call: Call) {
  const key = leaseOf(job);
  const isMissing = { condition: txn.exists(key).condition.replace(/true}$/, "false}") };
  const operations = [txn.put(key, "", { ttlMs }), txn.get(attemptsOf(job))];
  const body = transactionOf([txn.exists(job), isMissing], operations);
  // The response may be the saved one of the first attempt, so the TTL counts from here.
  const sent = now();
  type Results = [unknown, { get: { item: WireItem | null } }];
  type Done = { succeeded: boolean; index: number; results: Results } | null;
  const how = { ...call, body, write: true, settle: true, precheck: true };
  const taking = transport.request<Done>("POST", "transactions", how).then(({ body }) => {
    if (!body?.succeeded) return undefined;
    const held = new Claim(transport, job, body.index, ttlMs, sent);
    return { held, counted: body.results[1].get.item?.value ?? "" };
  });
  return take(transport, call.signal, taking, async (leased) => leased?.held.close());
}

/** Moves a job to the place for dead ones. If that fails, it waits until its lease expires. */
async function bury(job: Job, held: Claim, to: Uint8Array, contentType: string): Promise<void> {
  const { operation, decode } = txn.put(to, job.value);
  const typed = `${operation.slice(0, -2)},"content_type":${JSON.stringify(contentType)}}}`;
  await job.finish(undefined, { operations: [{ operation: typed, decode }] }).catch((error) => {
    warn(`the dead job ${percent(job.key)} stays in its queue: ${error}`);
    held.lose("the job is dead");
  });
}

/** Reads the value, which may be too large for the transaction's saved response. */
async function open({ held, counted }: Leased, retries: Retries, wait: Wait) {
  const call = { ...wait, params: { key: held.job }, raw: true, missing: "key_not_found" };
  let job: Job | undefined;
  try {
    const { body } = await held.transport.request<Item | null>("GET", "kv", call);
    const earlier = /^(\d+) (\d+)$/.exec(counted);
    const attempt = 1 + (earlier?.[1] === `${body?.version}` ? Number(earlier[2]) : 0);
    // With a limit, an attempt counts even if it kills its worker.
    if (body && retries.maxAttempts < Infinity) {
      // Until a worker has the job, the end of the claim takes the count back.
      const key = attemptsOf(held.job);
      const reset = counted ? txn.put(key, counted, { ttlMs: REMEMBERED_MS }) : txn.delete(key);
      held.ending = [reset, txn.delete(leaseOf(held.job))];
      await held.record([count(held.job, body.version, attempt)], wait);
    }
    if (wait.signal?.aborted) throw held.transport.aborted(wait.signal);
    if (!body || held.lost.aborted) return undefined;
    held.ending = undefined;
    job = new Job(held, body.value, body.version, attempt, retries);
    if (attempt <= retries.maxAttempts) return job;
    await bury(job, held, fitted(retries.dead, held.job), body.contentType);
    return "dead";
  } finally {
    if (!job) await awhile(held.attemptTimeoutMs, held.close());
  }
}

/** Waits until a job is put or a lease ends after the index, or until the wait is over. */
async function changed(transport: Transport, jobs: Uint8Array, index: number, wait: Wait) {
  const woken = new AbortController();
  const unsubscribe = onAbort([transport.closing], () => woken.abort());
  const follow = async (prefix: Uint8Array, isPut: boolean) => {
    const call = { ...wait, params: { prefix, values: "none" }, until: woken.signal };
    for (let after = index; now() < wait.end && !transport.closing.aborted; ) {
      const update = await poll(transport, { ...call, waitMs: wait.end - now() }, after);
      if (!update) return sleep(NO_HISTORY_PAUSE_MS, [wait.signal, woken.signal]);
      if (update.changes.some(({ value }) => Boolean(value) === isPut)) return;
      after = update.index;
    }
  };
  try {
    await Promise.race([follow(jobs, true), follow(leasesOf(jobs), false)]);
  } finally {
    unsubscribe();
    woken.abort();
  }
}
