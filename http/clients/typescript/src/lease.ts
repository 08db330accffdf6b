// Keep-alives and the local deadline, for sessions and locks alike.

import { AbortError, CopycatError, LockLost, SessionLost } from "./errors.js";
import { now, sleep } from "./time.js";
import type { Call, Reply, Transport } from "./transport.js";
import { duration } from "./values.js";

// These are shares of the TTL. The server starts counting after a keep-alive arrives and the client
// before it is sent, so the last tenth is left for clock drift and for stopping the work.
const TRUSTED = 0.9;
const INTERVAL = 0.25;
const PATIENCE = 0.2;
// Timers stop while the machine is suspended, so the clock is read at least this often.
const CHECK_MS = 1000;

type Begun = { session: number; timeout_ms: number };
type Options = { ttlMs?: number; name?: string; lockDelayMs?: number; signal?: AbortSignal };

export class Lease {
  readonly id: number;
  readonly ttlMs: number;
  /** The lock that the session holds, which an operator can revoke. */
  held?: { path: string; token: number };
  readonly #lost = new AbortController();
  #deadline: number;
  #closed?: Promise<void>;

  static async open(transport: Transport, options: Options): Promise<Lease> {
    const { ttlMs = 15_000, name, lockDelayMs, signal } = options;
    const fields = { timeout: duration(ttlMs), name, lock_delay: duration(lockDelayMs) };
    if (ttlMs < 1000) throw new RangeError(`a session's ttlMs must be at least 1000: ${ttlMs}`);
    const attemptTimeoutMs = Math.min(ttlMs * PATIENCE, transport.settings.attemptTimeoutMs);
    // With an idempotency key, a retry could return a session that has already expired. Without
    // one, a lost reply leaves an empty session to expire.
    const call = { body: JSON.stringify(fields), attemptTimeoutMs, signal };
    const reply = await transport.request<Begun>("POST", "sessions", call);
    if (transport.closing.aborted) throw new AbortError("closed", "the client is closed");
    return new Lease(transport, attemptTimeoutMs, reply);
  }

  private constructor(
    readonly transport: Transport,
    readonly attemptTimeoutMs: number,
    { body, sent }: Reply<Begun>,
  ) {
    this.id = body.session;
    this.ttlMs = body.timeout_ms;
    this.#deadline = sent + this.ttlMs * TRUSTED;
    transport.sessions.add(this);
    void this.#expire();
    void this.#renew(sent);
  }

  /** Reads the clock itself, so that it is on time even if a busy event loop delays the timer. */
  get lost(): AbortSignal {
    if (now() >= this.#deadline) this.lose("no keep-alive was answered in time");
    return this.#lost.signal;
  }

  /** Signals the loss. The session is left to expire, since its work may not have stopped yet. */
  lose(detail: string): void {
    if (this.#lost.signal.aborted) return;
    this.transport.sessions.delete(this);
    this.#lost.abort(this.error(detail));
  }

  error(detail: string): CopycatError {
    if (this.held) return new LockLost("lock_token_stale", detail);
    return new SessionLost("session_expired", detail);
  }

  /** Sends a request unless the lease is lost, and signals a loss that the response reveals. */
  async send<T>(method: string, path: string, call: Call): Promise<Reply<T>> {
    try {
      if (!this.lost.aborted) return await this.transport.request<T>(method, path, call);
    } catch (error) {
      if (error instanceof LockLost || error instanceof SessionLost) this.lose(error.message);
      if (!(error instanceof AbortError && call.until?.aborted)) throw error;
    }
    const error = this.error(this.held ? "the lock is not held" : "the session is not open");
    throw Object.assign(error, { cause: this.lost.reason });
  }

  close(): Promise<void> {
    const isOpen = this.transport.sessions.has(this);
    this.lose("its owner has ended it");
    if (isOpen || !this.transport.closing.aborted) this.#closed ??= this.#end();
    return this.#closed ?? Promise.resolve();
  }

  async #end(): Promise<void> {
    const { transport, attemptTimeoutMs } = this;
    const timeoutMs = Math.min(this.ttlMs, transport.settings.timeoutMs);
    // This request must outlive the closing of the client. If it fails, the session expires.
    const call = { timeoutMs, attemptTimeoutMs, until: new AbortController().signal };
    transport.sessions.add(this);
    await transport.request("DELETE", `sessions/${this.id}`, call).catch(() => undefined);
    transport.sessions.delete(this);
  }

  async #expire(): Promise<void> {
    while (!this.lost.aborted) await sleep(Math.min(this.#deadline - now(), CHECK_MS), [this.lost]);
  }

  async #renew(opened: number): Promise<void> {
    const { ttlMs, attemptTimeoutMs } = this;
    const call = { timeoutMs: ttlMs, attemptTimeoutMs, until: this.lost };
    const path = `sessions/${this.id}/keep-alive`;
    let verified = 0;
    for (let due = opened + ttlMs * INTERVAL; !this.lost.aborted; ) {
      await sleep(due - now(), [this.lost]);
      try {
        const { body, sent } = await this.send<{ event_index: number }>("POST", path, call);
        // A revocation leaves the session alive, but sends it an event.
        if (this.held && body.event_index > verified) {
          const params = { token: this.held.token };
          await this.send("GET", `${this.held.path}/verify`, { ...call, params });
          verified = body.event_index;
        }
        // A late reply must not revive a session whose deadline has passed.
        if (!this.lost.aborted) this.#deadline = sent + ttlMs * TRUSTED;
        due = sent + ttlMs * INTERVAL;
      } catch (error) {
        const asked = error instanceof CopycatError ? error.retryAfterMs : 0;
        due = now() + Math.max(asked, attemptTimeoutMs);
      }
    }
  }
}
