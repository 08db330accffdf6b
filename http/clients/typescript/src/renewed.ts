// Keep-alives and the local deadline, for sessions, locks and claims alike.

import { CopycatError } from "./errors.js";
import { now, sleep } from "./time.js";
import type { Call, Transport } from "./transport.js";

// These are shares of the TTL. The server starts counting after a keep-alive arrives and the client
// before it is sent, so the last tenth is left for clock drift and for stopping the work.
const TRUSTED = 0.9;
const INTERVAL = 0.25;
const PATIENCE = 0.2;
// Timers stop while the machine is suspended, so the clock is read at least this often.
const CHECK_MS = 1000;

export const DEFAULT_TTL_MS = 15_000;

/** Validates a TTL, and returns an attempt timeout that leaves time to fail over within it. */
export function patienceFor(transport: Transport, ttlMs: number): number {
  if (!(Number.isFinite(ttlMs) && ttlMs >= 1000)) {
    throw new RangeError(`ttlMs must be finite and at least 1000: ${ttlMs}`);
  }
  return Math.min(ttlMs * PATIENCE, transport.settings.attemptTimeoutMs);
}

/** Something that the cluster keeps for as long as this client renews it. */
export abstract class Renewed {
  readonly #lost = new AbortController();
  #deadline: number;
  #closed?: Promise<void>;

  constructor(
    readonly transport: Transport,
    readonly ttlMs: number,
    readonly attemptTimeoutMs: number,
    sent: number,
  ) {
    this.#deadline = sent + ttlMs * TRUSTED;
    transport.held.add(this);
    void this.#expire();
    void this.#keepAlive(sent);
  }

  abstract error(detail: string): CopycatError;
  /** Sends a keep-alive, and returns the time at which it was sent. */
  protected abstract renew(call: Call): Promise<number>;
  protected abstract remove(call: Call): Promise<unknown>;

  /** Reads the clock itself, so that it is on time even if a busy event loop delays the timer. */
  get lost(): AbortSignal {
    if (now() >= this.#deadline) this.lose("no keep-alive was answered in time");
    return this.#lost.signal;
  }

  /** Signals the loss. It is left to expire, since its work may not have stopped yet. */
  lose(detail: string): void {
    if (this.#lost.signal.aborted) return;
    this.transport.held.delete(this);
    this.#lost.abort(this.error(detail));
  }

  close(): Promise<void> {
    const isOpen = this.transport.held.has(this);
    this.lose("its owner has ended it");
    if (isOpen || !this.transport.closing.aborted) this.#closed ??= this.#end();
    return this.#closed ?? Promise.resolve();
  }

  async #end(): Promise<void> {
    const { transport, attemptTimeoutMs } = this;
    const timeoutMs = Math.min(this.ttlMs, transport.settings.timeoutMs);
    // This request must outlive the closing of the client. If it fails, the TTL ends it.
    const call = { timeoutMs, attemptTimeoutMs, until: transport.overdue };
    transport.held.add(this);
    await this.remove(call).catch(() => undefined);
    transport.held.delete(this);
  }

  async #expire(): Promise<void> {
    while (!this.lost.aborted) await sleep(Math.min(this.#deadline - now(), CHECK_MS), [this.lost]);
  }

  async #keepAlive(opened: number): Promise<void> {
    const { ttlMs, attemptTimeoutMs } = this;
    const call = { timeoutMs: ttlMs, attemptTimeoutMs, until: this.lost };
    for (let due = opened + ttlMs * INTERVAL; !this.lost.aborted; ) {
      await sleep(due - now(), [this.lost]);
      if (this.lost.aborted) return;
      try {
        const sent = await this.renew(call);
        // A late reply must not revive something whose deadline has passed.
        if (!this.lost.aborted) this.#deadline = sent + ttlMs * TRUSTED;
        due = sent + ttlMs * INTERVAL;
      } catch (error) {
        const asked = error instanceof CopycatError ? error.retryAfterMs : 0;
        due = now() + Math.max(asked, attemptTimeoutMs);
      }
    }
  }
}
