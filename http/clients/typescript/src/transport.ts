// The path of every request: failover, retries, and the outcome of a failure.

import type { Connector } from "./connector.js";
import { AbortError, CopycatError, Unavailable } from "./errors.js";
import { exchange } from "./exchange.js";
import { Identities, type Identity } from "./identity.js";
import { hasExpired } from "./jwt.js";
import { connect } from "./platform.js";
import { asOutage, type Expected, interpret, unanswered } from "./reply.js";
import type { Settings } from "./settings.js";
import { now, type Signals, sleep } from "./time.js";
import { TokenFunction } from "./token-function.js";
import { type Data, duration, percent } from "./values.js";
import { type Writer, Writers } from "./writers.js";

export type Params = Record<string, Data | number | undefined>;

export interface Call extends Expected {
  params?: Params;
  body?: Data;
  headers?: Record<string, string>;
  /** A write gets an idempotency key. Any other request must be harmless to repeat. */
  write?: boolean;
  waitMs?: number;
  timeoutMs?: number;
  attemptTimeoutMs?: number;
  signal?: AbortSignal;
  /** Ends the call in place of the closing of the client. */
  until?: AbortSignal;
  /** The end of the caller's wait. Until then, an outage does not end the call. */
  end?: number;
  /** Once the write may have been applied, it goes on despite its signals, to learn the result. */
  settle?: boolean;
  /** Lets the server refuse a race that is lost already, which gives a body of null. */
  precheck?: boolean;
  /** Gives up at a full server, unless the write may have been applied. */
  hasFallback?: boolean;
  /** The access token to use in place of the client's current one. */
  bearer?: Identity;
}

/** A response, with its log index and the time and token with which its request was sent. */
export type Reply<T> = { body: T; index: number; sent: number; bearer: Identity };

interface Prepared {
  connector: Connector;
  method: string;
  target: string;
  waitMs: number;
  signals: Signals;
  writer?: Writer;
}

// Long polls are short, because they cannot tell a frozen server from a quiet one.
const LONGEST_POLL_MS = 2500;
// The same for a wait for a lock, each of which is a log entry.
const LONGEST_WAIT_MS = 5000;
// A server counts as failed if its caller gives up after this much silence. Otherwise, callers with
// short deadlines would never get past a frozen server.
const SUSPICIOUS_MS = 200;
// The files with credentials are read again at this age, and when they are refused.
const REFRESH_MS = 1000;
// These refusals are saved under the idempotency key, so they also answer for earlier attempts.
const SAVED = [
  "version_mismatch",
  "lock_token_stale",
  "not_a_number",
  "type_mismatch",
  "key_not_found",
  "lock_held",
];

export class Transport {
  /** The sessions and claims to end when the client closes. */
  readonly held = new Set<{ close(): Promise<unknown> }>();
  readonly #closing = new AbortController();
  readonly closing = this.#closing.signal;
  readonly #overdue = new AbortController();
  /** Ends the requests that clean up, one timeout after the client began to close. */
  readonly overdue = this.#overdue.signal;
  readonly #servers: { endpoint: string; failed: number }[];
  readonly #writers = new Writers((bearer, keys) => {
    const [body, timeoutMs] = [JSON.stringify({ keys }), this.settings.attemptTimeoutMs];
    const call = { body, bearer, timeoutMs, attemptTimeoutMs: timeoutMs / 2, until: this.overdue };
    return this.request("POST", "acknowledgements", call);
  });
  readonly #identities = new Identities();
  readonly #tokenFunction?: TokenFunction;
  #wasServed = false;
  #connector?: Promise<Connector>;
  #closed?: Promise<void>;

  constructor(readonly settings: Settings) {
    this.#servers = settings.endpoints.map((endpoint) => ({ endpoint, failed: 0 }));
    if (settings.getToken) this.#tokenFunction = new TokenFunction(settings.getToken);
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#closing.abort();
    const timer = setTimeout(() => this.#overdue.abort(), this.settings.timeoutMs);
    await Promise.allSettled([...this.held].map((it) => it.close()));
    await this.#writers.close();
    clearTimeout(timer);
    this.#overdue.abort();
    // A connector that failed has nothing to close, and its calls have reported the error.
    await (await this.#connector?.catch(() => undefined))?.close?.();
  }

  /**
   * Returns true if a wait should go on after this error. With settings that have worked, that
   * includes a proxy's error page, and a certificate whose CA has yet to reach this machine.
   */
  isOutage(error: unknown): boolean {
    if (error instanceof Unavailable) return true;
    if (!(this.#wasServed && error instanceof CopycatError)) return false;
    const { code, status = 0 } = error;
    return code === "certificate" || (code === "bad_reply" && (status === 404 || status >= 500));
  }

  /**
   * Returns whether a 401 will pass once an expired JWT is replaced. A JWT that is refused before
   * its end has lost its token for good.
   */
  #isRenewalLate(connector: Connector, latest: string, date: string): boolean {
    const isRenewable = Boolean(this.#tokenFunction || connector.isTokenRenewable);
    return this.#wasServed && isRenewable && hasExpired(latest, date);
  }

  /** Retries a request until it is answered, its time has passed or a signal ends it. */
  async request<T>(method: string, path: string, call: Call = {}): Promise<Reply<T>> {
    const longest = method === "GET" ? LONGEST_POLL_MS : LONGEST_WAIT_MS;
    const waitMs = Math.min(Math.max(call.waitMs ?? 0, 0), longest);
    const target = targetOf(path, { ...call.params, wait: duration(waitMs || undefined) });
    this.#connector ??= connect(this.settings);
    const connector = await this.#connector;
    const signals = [call.signal, call.until ?? this.closing];
    const timeoutMs = call.timeoutMs ?? this.settings.timeoutMs;
    const deadline = Math.max(now() + waitMs + timeoutMs, call.end ?? 0);
    const writer = call.write ? await this.#writers.borrow(deadline, signals) : undefined;
    try {
      // A write that got no writer was aborted or is out of time, so it is never sent.
      const last = call.write && !writer ? 0 : deadline;
      return await this.#retry(call, last, { connector, method, target, waitMs, signals, writer });
    } finally {
      if (writer) this.#writers.giveBack(writer);
    }
  }

  async #retry<T>(call: Call, deadline: number, prepared: Prepared): Promise<Reply<T>> {
    const { connector, method, target, waitMs, writer } = prepared;
    let { signals } = prepared;
    const headers = { ...call.headers };
    if (writer) headers["idempotency-key"] = writer.nextKey();
    const init = { method, headers, body: call.body };
    const patience = call.attemptTimeoutMs ?? this.settings.attemptTimeoutMs;
    const mostPatience = Math.max(patience, this.settings.timeoutMs);
    const turns = this.#servers.map((server) => ({ server, patience, due: 0, backoff: 50 }));
    let error: CopycatError | undefined;
    let inDoubt = false;
    // The servers may forget a write in doubt as soon as the client's timeout has passed.
    let safeUntil = Infinity;
    const tokenFunction = this.#tokenFunction;
    const latest = () => tokenFunction?.latest ?? connector.token;
    let bearer = call.bearer ?? this.#identities.current(latest());
    const refused = new Set<string>();
    let { precheck } = call;
    for (;;) {
      await connector.refresh?.(now() - REFRESH_MS);
      if (tokenFunction) await tokenFunction.prepare(deadline, signals);
      if (signals.some((signal) => signal?.aborted)) {
        if (!(call.settle && inDoubt) || this.overdue.aborted) {
          error = this.aborted(call.signal);
          break;
        }
        signals = [this.overdue];
        deadline = safeUntil;
      }
      if (tokenFunction && !latest()) {
        error = tokenFunction.error();
        break;
      }
      // Take the server that is due first, and of those the one whose last failure is oldest.
      const turn = turns.reduce((a, b) =>
        (a.due - b.due || a.server.failed - b.server.failed) <= 0 ? a : b,
      );
      const { server } = turn;
      const sent = now();
      if (Math.max(turn.due, sent) >= deadline) break;
      if (turn.due > sent) {
        await sleep(turn.due - sent, signals);
        continue;
      }
      // Idempotency keys belong to a token, so with another one the write could apply twice.
      const isPinned = Boolean(call.bearer || (writer && inDoubt));
      if (!isPinned) bearer = this.#identities.current(latest());
      const secret = isPinned ? bearer.offer(latest()) : bearer.secret;
      if (secret) headers.authorization = `Bearer ${secret}`;
      delete headers["copycat-token-id"];
      if (bearer.id && secret !== bearer.secret) headers["copycat-token-id"] = bearer.id;
      const wasVoid = writer?.sendsWith(bearer);
      precheck &&= !inDoubt;
      const flag = precheck ? `${target.includes("?") ? "&" : "?"}precheck` : "";
      let date = "";
      try {
        const stops = call.settle ? [this.overdue] : signals;
        const limits = { silenceMs: waitMs + turn.patience, deadline, signals: stops };
        const send = connector.senderFor(server.endpoint);
        const [response, content] = await exchange(send, target + flag, init, limits);
        const id = response.status !== 401 && response.headers.get("copycat-token-id");
        if (id) bearer = this.#identities.accept(bearer, secret, id, latest());
        if (id) tokenFunction?.accept(secret);
        if (response.status === 401) date = response.headers.get("date") ?? "";
        if (precheck && response.status === 412 && !response.headers.get("copycat-index")) {
          wasVoid?.();
          return { body: null as T, index: 0, sent, bearer };
        }
        const result = interpret(server.endpoint, response, content, call);
        if (error && !(result instanceof Unavailable)) server.failed = 0;
        if (!(result instanceof CopycatError)) {
          this.#wasServed = true;
          return { ...result, sent, bearer };
        }
        error = result;
      } catch (thrown) {
        error = unanswered(server.endpoint, thrown);
      }
      inDoubt = error.outcome === "unknown" || (inDoubt && !SAVED.includes(error.code));
      if (writer && inDoubt) safeUntil = Math.min(safeUntil, sent + this.settings.timeoutMs);
      deadline = Math.min(deadline, safeUntil);
      if (call.hasFallback && error.code === "overloaded" && !inDoubt) break;
      if (error.status === 401 || error.status === 403 || error.code === "certificate") {
        await connector.refresh?.(now());
        if (error.status === 401) {
          bearer.refuse(secret);
          await tokenFunction?.renew(secret, deadline, signals);
          if (isPinned && !refused.add(secret).has(bearer.offer(latest()))) continue;
          if (!isPinned && latest() !== secret) continue;
          if (this.#isRenewalLate(connector, latest(), date)) error = asOutage(error);
        }
        if ((connector.changed ?? 0) > sent) continue;
      }

      const ended = now();
      const isWaiting = ended < (call.end ?? 0);
      const isTransient = isWaiting ? this.isOutage(error) : error instanceof Unavailable;
      const silence = ended - sent - waitMs;
      const due = ended + error.retryAfterMs + turn.backoff * (0.5 + Math.random() / 2);
      turn.backoff = Math.min(turn.backoff * 2, 500);
      const fail = () => {
        server.failed = ended;
        const isReachable = error?.code === "overloaded" || error?.status === 401;
        if (!isReachable) connector.reconnect?.(server.endpoint, sent);
      };
      if (error.status === 429) {
        // The limit is the caller's, so no other server is asked in the meantime.
        for (const other of turns) other.due = Math.max(other.due, due);
      } else if (isTransient || error.code === "certificate") {
        if (silence > SUSPICIOUS_MS || !signals.some((it) => it?.aborted)) fail();
        // The server may only be slow.
        if (silence > turn.patience / 2) turn.patience = Math.min(turn.patience * 2, mostPatience);
        turn.due = isTransient ? due : Infinity;
      } else {
        if (error.code === "redirect" || error.code === "bad_reply") fail();
        break;
      }
    }
    error ??= new Unavailable("timeout", "no time was left to send the request");
    if (!call.write) error.outcome = "not_applied";
    else if (inDoubt && error.outcome === "not_applied") error.outcome = "unknown";
    throw error;
  }

  aborted(signal: AbortSignal | undefined): AbortError {
    if (this.closing.aborted) return new AbortError("closed", "the client is closed");
    const options = { cause: signal?.reason };
    return new AbortError("aborted", "the call was aborted", "not_applied", options);
  }
}

function targetOf(path: string, params: Params): string {
  let query = "";
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined) query += `${query ? "&" : "?"}${name}=${percent(value)}`;
  }
  return `/v1/${path}${query}`;
}
