// The keys that belong to a job, and the rules for one that fails.

import { bytes, concat, type Data } from "./values.js";

export interface RetryOptions {
  /**
   * A job that is given back a second time waits this long, 1 s by default, and then twice as long
   * each time.
   */
  retryDelayMs?: number;
  /** After this many attempts, a job moves to the key `dead` + KEY. By default, it never does. */
  maxAttempts?: number;
  /** The prefix for those jobs, `dead/` by default. */
  dead?: Data;
}

export type Retries = { retryDelayMs: number; maxAttempts: number; dead: Uint8Array };

/** A count of attempts expires after this long, since not every worker deletes it. */
export const REMEMBERED_MS = 7 * 24 * 3600_000;
const LONGEST_DELAY_MS = 300_000;
const KEY_BYTES = 4096;
// A key that would be too long keeps this many bytes, and ends with a hash.
const KEPT = 4080;

export function fitted(...parts: Data[]): Uint8Array {
  const key = concat(parts.map((it) => bytes(it)));
  if (key.length <= KEY_BYTES) return key;
  let digest = 0xcbf29ce484222325n; // FNV-1a, as in the Python package
  for (const byte of key) digest = BigInt.asUintN(64, (digest ^ BigInt(byte)) * 0x100000001b3n);
  return concat([key.subarray(0, KEPT), bytes(digest.toString(16).padStart(16, "0"))]);
}

export const leaseOf = (job: Uint8Array): Uint8Array => fitted("leases/", job);
export const leasesOf = (prefix: Uint8Array): Uint8Array => leaseOf(prefix).slice(0, KEPT);
export const resultOf = (job: Uint8Array): Uint8Array => fitted("done/", job);

/** Returns the key whose value is the job's version, a space, and the number of attempts. */
export function attemptsOf(job: Uint8Array): Uint8Array {
  return fitted("leases/", job, ";copycat-attempts");
}

export function retriesOf(options: RetryOptions): Retries {
  const { retryDelayMs = 1000, maxAttempts = Infinity, dead = "dead/" } = options;
  if (!(Number.isFinite(retryDelayMs) && retryDelayMs >= 0)) {
    throw new RangeError(`retryDelayMs must be finite and not negative: ${retryDelayMs}`);
  }
  if (!(maxAttempts >= 1)) throw new RangeError(`maxAttempts must be at least 1: ${maxAttempts}`);
  return { retryDelayMs, maxAttempts, dead: bytes(dead) };
}

export function delayAfter(attempt: number, { retryDelayMs, maxAttempts }: Retries): number {
  if (attempt < 2 || attempt >= maxAttempts) return 0;
  const longest = Math.max(retryDelayMs, LONGEST_DELAY_MS);
  return Math.min(retryDelayMs * 2 ** Math.min(attempt - 2, 32), longest);
}
