// A function that gives a client its token, and the times at which it is called. All requests share
// one call, and go on meanwhile if the last JWT is still valid.

import { CopycatError, Unavailable } from "./errors.js";
import { expiry, renewalTime } from "./jwt.js";
import { warn } from "./platform.js";
import { now, type Signals, sleep } from "./time.js";

export type GetToken = () => string | Promise<string>;

// These are the pauses between calls whose tokens no server accepts.
const FIRST_PAUSE_MS = 1000;
const LONGEST_PAUSE_MS = 4000;
// A call that takes longer no longer holds up the next one.
const HUNG_MS = 60_000;

type RunningCall = { hungAt: number; ended: AbortController };

export class TokenFunction {
  readonly #get: GetToken;
  #token = "";
  #failure?: { cause: unknown };
  /** The time of the wall clock from which a request starts the next call. */
  #due = Infinity;
  /** The time before which a refusal starts no call. */
  #notBefore = 0;
  /** The pause after the next call. */
  #pauseMs = 0;
  #running?: RunningCall;

  constructor(get: GetToken) {
    this.#get = get;
  }

  /** The result of the last call that succeeded, which is empty before the first. */
  get latest(): string {
    return this.#token;
  }

  /** Returns the reason why there is no token yet. */
  error(): CopycatError {
    if (!this.#failure) return new Unavailable("timeout", "the token function has not returned");
    // The message of the cause may hold a secret.
    const { cause } = this.#failure;
    const kind = cause instanceof Error ? cause.name : typeof cause;
    const detail = `the token function failed with ${kind}`;
    return new CopycatError("unauthenticated", detail, "not_applied", { cause });
  }

  /** Starts a call if one is due. Waits for it only if there is no valid token. */
  async prepare(deadline: number, signals: Signals): Promise<void> {
    if (!this.#token) return this.renew("", deadline, signals);
    if (this.#due > Date.now()) return;
    this.#beginCall();
    if (expiry(this.#token) <= Date.now()) await this.#awaitCall(deadline, signals);
  }

  /** Calls the function, unless the refused token is replaced already or it is too early. */
  async renew(refused: string, deadline: number, signals: Signals): Promise<void> {
    if (refused !== this.#token) return;
    if (this.#notBefore <= now()) this.#beginCall();
    await this.#awaitCall(deadline, signals);
  }

  /** Ends the pauses if a server has accepted the newest token. */
  accept(token: string): void {
    if (token !== this.#token) return;
    this.#notBefore = 0;
    this.#pauseMs = FIRST_PAUSE_MS;
  }

  #beginCall(): void {
    if (this.#running && now() < this.#running.hungAt) return;
    this.#running = { hungAt: now() + HUNG_MS, ended: new AbortController() };
    void this.#call(this.#running);
  }

  async #awaitCall(deadline: number, signals: Signals): Promise<void> {
    if (!this.#running) return;
    const { hungAt, ended } = this.#running;
    await sleep(Math.min(deadline, hungAt) - now(), [...signals, ended.signal]);
  }

  async #call(call: RunningCall): Promise<void> {
    const result = await this.#fetch().catch((cause: unknown) => ({ cause }));
    if (this.#running !== call) return;
    const hadFailed = Boolean(this.#failure);
    if (typeof result === "string") this.#token = result;
    this.#failure = typeof result === "string" ? undefined : result;
    if (this.#failure && !hadFailed && this.#token) warn(this.error().message);
    this.#due = renewalTime(this.#token);
    this.#notBefore = now() + Math.max(this.#pauseMs, this.#token ? 0 : FIRST_PAUSE_MS);
    this.#pauseMs = Math.min(Math.max(this.#pauseMs * 2, FIRST_PAUSE_MS), LONGEST_PAUSE_MS);
    this.#running = undefined;
    call.ended.abort();
  }

  async #fetch(): Promise<string> {
    const result: unknown = await this.#get.call(undefined);
    if (typeof result === "string" && /^[!-~]+$/.test(result.trim())) return result.trim();
    throw new TypeError("the token function must return one token, as a string");
  }
}
