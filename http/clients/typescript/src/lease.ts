// A session on the servers, for ephemeral keys or for one lock.

import { AbortError, type CopycatError, LockLost, SessionLost } from "./errors.js";
import type { Identity } from "./identity.js";
import { ownerName } from "./platform.js";
import { DEFAULT_TTL_MS, patienceFor, Renewed } from "./renewed.js";
import { take } from "./take.js";
import { now } from "./time.js";
import type { Call, Reply, Transport } from "./transport.js";
import { duration } from "./values.js";

type Begun = { session: number; timeout_ms: number };
type Options = { ttlMs?: number; name?: string; lockDelayMs?: number; signal?: AbortSignal };

export class Lease extends Renewed {
  readonly id: number;
  /** The lock that the session holds, which an operator can revoke. */
  held?: { path: string; token: number };
  readonly #bearer: Identity;
  #verified = 0;

  static async open(transport: Transport, options: Options, end?: number): Promise<Lease> {
    const { ttlMs = DEFAULT_TTL_MS, name = await ownerName(), lockDelayMs, signal } = options;
    const fields = { timeout: duration(ttlMs), name, lock_delay: duration(lockDelayMs) };
    const attemptTimeoutMs = patienceFor(transport, ttlMs);
    // With an idempotency key, a retry could return a session that has already expired. Without
    // one, a lost reply leaves an empty session to expire.
    const call = { body: JSON.stringify(fields), attemptTimeoutMs, end, signal };
    const reply = await transport.request<Begun>("POST", "sessions", call);
    if (transport.closing.aborted) throw transport.aborted(signal);
    return new Lease(transport, attemptTimeoutMs, reply);
  }

  /** Takes a free lock and its session in one request. */
  static async lock(transport: Transport, path: string, ask: Call, options: Options) {
    const { ttlMs = DEFAULT_TTL_MS, name, lockDelayMs, signal } = options;
    const attemptTimeoutMs = patienceFor(transport, ttlMs);
    const session = { ttl: duration(ttlMs), lock_delay: duration(lockDelayMs), session_name: name };
    const how = { attemptTimeoutMs, signal, write: true, settle: true, hasFallback: true };
    // The response may be the saved one of the first attempt, so the TTL counts from here.
    const sent = now();
    type Held = { session: number; token: number; ttl_ms: number };
    const call = { ...ask, ...how, params: { ...session, ...ask.params } };
    const taking = transport.request<Held>("PUT", path, call).then((reply) => {
      const body = { session: reply.body.session, timeout_ms: reply.body.ttl_ms };
      const lease = new Lease(transport, attemptTimeoutMs, { ...reply, body, sent });
      lease.held = { path, token: reply.body.token };
      if (now() > sent + ttlMs / 2) lease.lose("the grant has arrived too late");
      return lease;
    });
    return take(transport, signal, taking, (lease) => lease.close());
  }

  private constructor(transport: Transport, attemptTimeoutMs: number, reply: Reply<Begun>) {
    super(transport, reply.body.timeout_ms, attemptTimeoutMs, reply.sent);
    this.id = reply.body.session;
    this.#bearer = reply.bearer;
  }

  error(detail: string): CopycatError {
    if (this.held) return new LockLost("lock_token_stale", detail);
    return new SessionLost("session_expired", detail);
  }

  /** Sends a request of the session, which only the token that opened it may do. */
  async send<T>(method: string, path: string, call: Call): Promise<Reply<T>> {
    try {
      return await this.sendFenced(method, path, { ...call, bearer: this.#bearer });
    } catch (error) {
      if (error instanceof SessionLost) this.lose(error.message);
      throw error;
    }
  }

  /** Sends a request unless the lease is lost, and signals a loss that the response reveals. */
  async sendFenced<T>(method: string, path: string, call: Call): Promise<Reply<T>> {
    try {
      if (!this.lost.aborted) return await this.transport.request<T>(method, path, call);
    } catch (error) {
      if (error instanceof LockLost) this.lose(error.message);
      if (!(error instanceof AbortError && call.until?.aborted)) throw error;
    }
    const error = this.error(this.held ? "the lock is not held" : "the session is not open");
    throw Object.assign(error, { cause: this.lost.reason });
  }

  protected async renew(call: Call): Promise<number> {
    const path = `sessions/${this.id}/keep-alive`;
    const { body, sent } = await this.send<{ event_index: number }>("POST", path, call);
    // A revocation leaves the session alive, but sends it an event.
    if (this.held && body.event_index > this.#verified) {
      const params = { token: this.held.token };
      await this.send("GET", `${this.held.path}/verify`, { ...call, params });
      this.#verified = body.event_index;
    }
    return sent;
  }

  protected remove(call: Call): Promise<unknown> {
    const path = `sessions/${this.id}`;
    return this.transport.request("DELETE", path, { ...call, bearer: this.#bearer });
  }
}
