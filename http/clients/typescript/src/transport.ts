// The path of every request: failover, retries, and the outcome of a failure.

import type { Connector, Fetch } from "./connector.js";
import { AbortError, CopycatError, Unavailable } from "./errors.js";
import { type Expected, interpret, unanswered } from "./reply.js";
import { connect, type Settings, tokenOf } from "./settings.js";
import { now, onAbort, type Signals, sleep } from "./time.js";
import { base64, concat, type Data, duration, percent } from "./values.js";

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
}

/** A response, with its log index and the time at which its request was sent. */
export type Reply<T> = { body: T; index: number; sent: number };

// Long polls are short, because they cannot tell a frozen server from a quiet one.
const LONGEST_POLL_MS = 5000;
// A server counts as failed if its caller gives up after this much silence. Otherwise, callers with
// short deadlines would never get past a frozen server.
const SUSPICIOUS_MS = 200;
// These refusals are saved under the idempotency key, so they also answer for earlier attempts.
const SAVED = ["version_mismatch", "lock_token_stale", "not_a_number", "key_not_found"];

export class Transport {
  /** The sessions to end when the client closes. */
  readonly sessions = new Set<{ close(): Promise<void> }>();
  readonly #closing = new AbortController();
  readonly closing = this.#closing.signal;
  readonly #id = base64(crypto.getRandomValues(new Uint8Array(18)));
  readonly #servers: { endpoint: string; failed: number }[];
  #writes = 0;
  #token?: Promise<string>;
  #connector?: Promise<Connector>;

  constructor(readonly settings: Settings) {
    this.#servers = settings.endpoints.map((endpoint) => ({ endpoint, failed: 0 }));
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all([...this.sessions].map((session) => session.close()));
    // A connector that failed has nothing to close, and its calls have reported the error.
    await (await this.#connector?.catch(() => undefined))?.close?.();
  }

  /** Retries a request until it is answered, its time has passed or a signal ends it. */
  async request<T>(method: string, path: string, call: Call = {}): Promise<Reply<T>> {
    const waitMs = Math.min(Math.max(call.waitMs ?? 0, 0), LONGEST_POLL_MS);
    const target = targetOf(path, { ...call.params, wait: duration(waitMs || undefined) });
    const headers = { ...call.headers };
    if (call.write) headers["idempotency-key"] = `typescript:${this.#id}${this.#writes++}`;
    const init = { method, headers, body: call.body as BodyInit | undefined };
    this.#connector ??= connect(this.settings);
    const { fetch } = await this.#connector;
    this.#token ??= tokenOf(this.settings);
    const token = await this.#token;
    if (token) headers.authorization = `Bearer ${token}`;

    const signals = [call.signal, call.until ?? this.closing];
    const deadline = now() + waitMs + (call.timeoutMs ?? this.settings.timeoutMs);
    const patience = call.attemptTimeoutMs ?? this.settings.attemptTimeoutMs;
    const turns = this.#servers.map((server) => ({ server, patience, due: 0, backoff: 50 }));
    let error: CopycatError | undefined;
    let inDoubt = false;
    for (;;) {
      if (signals.some((signal) => signal?.aborted)) {
        error = this.#aborted(call.signal);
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
      try {
        const limits = { silenceMs: waitMs + turn.patience, deadline, signals };
        const [response, content] = await exchange(fetch, server.endpoint + target, init, limits);
        const result = interpret(server.endpoint, response, content, call);
        if (error && !(result instanceof Unavailable)) server.failed = 0;
        if (!(result instanceof CopycatError)) return { ...result, sent };
        error = result;
      } catch (thrown) {
        error = unanswered(server.endpoint, thrown);
      }
      inDoubt = error.outcome === "unknown" || (inDoubt && !SAVED.includes(error.code));

      const ended = now();
      const silence = ended - sent - waitMs;
      const due = ended + error.retryAfterMs + turn.backoff * (0.5 + Math.random() / 2);
      turn.backoff = Math.min(turn.backoff * 2, 500);
      if (error.status === 429) {
        // The limit is the caller's, so no other server is asked in the meantime.
        for (const other of turns) other.due = Math.max(other.due, due);
      } else if (error instanceof Unavailable || error.code === "certificate") {
        if (silence > SUSPICIOUS_MS || !signals.some((it) => it?.aborted)) server.failed = ended;
        if (silence > turn.patience / 2) turn.patience *= 2; // The server may only be slow.
        turn.due = error instanceof Unavailable ? due : Infinity;
      } else {
        if (error.code === "redirect" || error.code === "bad_reply") server.failed = ended;
        break;
      }
    }
    error ??= new Unavailable("timeout", "no time was left to send the request");
    if (!call.write) error.outcome = "not_applied";
    else if (inDoubt && error.outcome === "not_applied") error.outcome = "unknown";
    throw error;
  }

  #aborted(signal: AbortSignal | undefined): AbortError {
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

/** Sends one request, and reads its body. A long body may take until the deadline if it flows. */
async function exchange(
  fetch: Fetch,
  url: string,
  init: RequestInit,
  limits: { silenceMs: number; deadline: number; signals: Signals },
): Promise<[Response, Uint8Array]> {
  const attempt = new AbortController();
  const unsubscribe = onAbort(limits.signals, () => attempt.abort());
  let heard = now();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const check = () => {
    const left = Math.min(heard + limits.silenceMs, limits.deadline) - now();
    if (left > 0) timer = setTimeout(check, Math.ceil(left));
    else attempt.abort(new Error("no response in time"));
  };
  check();
  try {
    const { signal } = attempt;
    const response = await fetch(url, { ...init, signal, redirect: "manual", cache: "no-store" });
    const reader = response.body?.getReader();
    const chunks: Uint8Array[] = [];
    for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
      chunks.push(part.value);
      heard = now();
    }
    return [response, concat(chunks)];
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}
