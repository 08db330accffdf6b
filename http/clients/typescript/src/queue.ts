// Finds a job without a lease, and claims it.

import { CopycatError, Unavailable } from "./errors.js";
import { Claim, Job, leaseOf, resultOf } from "./job.js";
import { type CallOptions, transactionOf } from "./keys.js";
import { readPages } from "./reads.js";
import { DEFAULT_TTL_MS, patienceFor } from "./renewed.js";
import { NO_SPACE_PAUSE_MS, take } from "./take.js";
import { awhile, endOf, now, onAbort, sleep } from "./time.js";
import type { Call, Transport } from "./transport.js";
import * as txn from "./txn.js";
import { concat, decodeKey, type Item, type WireKey } from "./values.js";
import { poll } from "./watch.js";

export interface ClaimOptions extends CallOptions {
  /** The job goes to another worker after this long without a keep-alive, 15 s by default. */
  ttlMs?: number;
  /** How long to wait for a job, which may be Infinity. By default, the call does not wait. */
  waitMs?: number;
}

const FIRST_PAGE = 32;
const LARGEST_PAGE = 1000;
// After each lost race, a worker picks at random from this many times more of the oldest jobs.
const SPREAD = 16;
const NO_HISTORY_PAUSE_MS = 250;

type Wait = { end: number; signal?: AbortSignal };

export async function claim(
  transport: Transport,
  prefix: Uint8Array,
  { ttlMs = DEFAULT_TTL_MS, waitMs = 0, signal }: ClaimOptions,
): Promise<Job | undefined> {
  const wait = { end: endOf(waitMs), signal };
  const attemptTimeoutMs = patienceFor(transport, ttlMs);
  for (const key of [leaseOf(prefix), resultOf(prefix)]) {
    if (prefix.every((byte, at) => byte === key[at])) {
      throw new RangeError('the prefix of a queue cannot be empty, or cover "leases/" or "done/"');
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
        if (!(isFull || transport.isOutage(error)) || now() >= wait.end) throw error;
        await sleep(Math.min(NO_SPACE_PAUSE_MS, wait.end - now()), [signal, transport.closing]);
        return null;
      });
      const job = held && (await open(held, wait));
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
    const call = { ...wait, params: { prefix: leaseOf(prefix), ...range, values: "none" } };
    const leases = await readPages<WireKey>(transport, "kv", "items", call);
    const taken = new Set(leases.map((it) => decodeKey(it).join()));
    const free = jobs.filter((job) => !taken.has(leaseOf(job).join()));
    if (free.length || !page.body.next) return { free, index };
    cursor = page.body.next;
  }
}

/** Creates the lease of a job, unless another worker was faster. */
function lease(transport: Transport, job: Uint8Array, ttlMs: number, call: Call) {
  const isFree = [txn.exists(job), txn.versionIs(leaseOf(job), 0)];
  const body = transactionOf(isFree, [txn.put(leaseOf(job), "", { ttlMs })]);
  // The response may be the saved one of the first attempt, so the TTL counts from here.
  const sent = now();
  type Done = { succeeded: boolean; index: number };
  const taking = transport
    .request<Done>("POST", "transactions", { ...call, body, write: true, settle: true })
    .then(({ body }) =>
      body.succeeded ? new Claim(transport, job, body.index, ttlMs, sent) : undefined,
    );
  return take(transport, call.signal, taking, async (held) => held?.close());
}

/** Reads the value, which may be too large for the transaction's saved response. */
async function open(held: Claim, wait: Wait): Promise<Job | undefined> {
  const call = { ...wait, params: { key: held.job }, raw: true, missing: "key_not_found" };
  let job: Job | undefined;
  try {
    const { body } = await held.transport.request<Item | null>("GET", "kv", call);
    if (wait.signal?.aborted) throw held.transport.aborted(wait.signal);
    if (body && !held.lost.aborted) job = new Job(held, body.value, body.version);
    return job;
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
    await Promise.race([follow(jobs, true), follow(leaseOf(jobs), false)]);
  } finally {
    unsubscribe();
    woken.abort();
  }
}
