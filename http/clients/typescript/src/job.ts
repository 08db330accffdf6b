// A claimed job. Its claim is the key `leases/JOB`, which expires unless it is renewed.

import { ClaimLost, ConditionFailed, CopycatError } from "./errors.js";
import { type CallOptions, Keys, transactionOf, writeOf } from "./keys.js";
import { patienceFor, Renewed } from "./renewed.js";
import {
  attemptsOf,
  delayAfter,
  leaseOf,
  REMEMBERED_MS,
  type Retries,
  resultOf,
} from "./retries.js";
import type { Call, Transport } from "./transport.js";
import * as txn from "./txn.js";
import { bytes, type Data } from "./values.js";

export interface FinishOptions extends CallOptions {
  /** Further operations, which are applied if and only if the job is finished. */
  operations?: readonly txn.Operation[];
}

/** Returns the operation that counts an attempt at a version of a job. */
export function count(job: Uint8Array, version: number, attempt: number): txn.Operation {
  return txn.put(attemptsOf(job), `${version} ${attempt}`, { ttlMs: REMEMBERED_MS });
}

/** Its requests name the lease's version, so they are harmless to repeat. */
export class Claim extends Renewed {
  /** The operations that end the claim, where deleting the lease is not enough. */
  ending?: txn.Operation[];

  constructor(
    transport: Transport,
    readonly job: Uint8Array,
    readonly version: number,
    ttlMs: number,
    sent: number,
  ) {
    super(transport, ttlMs, patienceFor(transport, ttlMs), sent);
  }

  error(detail: string): ClaimLost {
    return new ClaimLost("claim_lost", detail);
  }

  protected async renew(call: Call): Promise<number> {
    const { version, ttlMs } = this;
    const { params, headers } = writeOf({ key: leaseOf(this.job), touch: "" }, { version, ttlMs });
    try {
      return (await this.transport.request("POST", "kv", { ...call, params, headers })).sent;
    } catch (error) {
      const isGone = error instanceof CopycatError && error.code === "key_not_found";
      if (isGone || error instanceof ConditionFailed) this.lose("the job's lease is gone");
      throw error;
    }
  }

  /** Applies operations, unless the lease is gone. */
  record(operations: txn.Operation[], call: Call): Promise<unknown> {
    const body = transactionOf([txn.versionIs(leaseOf(this.job), this.version)], operations);
    return this.transport.request("POST", "transactions", { ...call, body });
  }

  protected remove(call: Call): Promise<unknown> {
    if (this.ending) return this.record(this.ending, call);
    const { params, headers } = writeOf({ key: leaseOf(this.job) }, { version: this.version });
    return this.transport.request("DELETE", "kv", { ...call, params, headers });
  }
}

/** A job that no other worker gets until it is given back, or its claim is lost. */
export class Job {
  readonly key: Uint8Array;
  readonly #claim: Claim;
  readonly #version: number;
  readonly #retries: Retries;
  #isFinished = false;
  #inDoubt = false;

  constructor(
    claim: Claim,
    readonly value: Uint8Array,
    version: number,
    /** The number of this attempt at the job, from 1. */
    readonly attempt: number,
    retries: Retries,
  ) {
    this.#retries = retries;
    this.key = bytes(claim.job);
    this.#claim = claim;
    this.#version = version;
  }

  /** Aborted before the claim can expire, and when the job is finished or given back. */
  get lost(): AbortSignal {
    return this.#claim.lost;
  }

  /** Atomically removes the job and puts a result at `done/KEY`, or else throws `ClaimLost`. */
  async finish(result?: Data, { operations = [], signal }: FinishOptions = {}): Promise<void> {
    const { transport, job, version } = this.#claim;
    const ours = [txn.versionIs(leaseOf(job), version), txn.versionIs(job, this.#version)];
    const record = result === undefined ? [] : [txn.put(resultOf(job), result)];
    const all = [txn.delete(job), txn.delete(leaseOf(job)), ...record, ...operations];
    const isCounted = this.attempt > 1 || this.#retries.maxAttempts < Infinity;
    if (isCounted) all.push(txn.delete(attemptsOf(job)));
    if (!this.lost.aborted) {
      const finishing = new Keys(transport).transaction(ours, all, [], { signal });
      const { succeeded } = await finishing.catch((error) => {
        this.#inDoubt ||= error instanceof CopycatError && error.outcome === "unknown";
        throw error;
      });
      this.#isFinished ||= succeeded;
      this.#claim.lose(succeeded ? "the job is finished" : "the job or its lease has changed");
      if (succeeded) return;
    }
    const outcome = this.#inDoubt ? "unknown" : "not_applied";
    const error = this.#claim.error("the job is not claimed");
    throw Object.assign(error, { outcome, cause: this.lost.reason });
  }

  /** Gives an unfinished job back, or leaves its claim to expire. It never throws. */
  async release(): Promise<void> {
    if (!this.lost.aborted) {
      const [{ job }, ttlMs] = [this.#claim, delayAfter(this.attempt, this.#retries)];
      // The delay is a lease, which every kind of worker respects.
      const end = ttlMs ? txn.put(leaseOf(job), "", { ttlMs }) : txn.delete(leaseOf(job));
      this.#claim.ending = [count(job, this.#version, this.attempt), end];
    }
    if (!this.#isFinished) await this.#claim.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
