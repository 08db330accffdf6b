// Numbered idempotency keys. A server keeps the response to a writer's last write, until the next
// one replaces it or the client acknowledges it.

import { Unavailable } from "./errors.js";
import type { Identity } from "./identity.js";
import { beforeExit } from "./platform.js";
import { now, type Signals, sleep } from "./time.js";

// Further writes wait for their turn, so that a burst needs no more connections and saved responses
// than this. One acknowledgement must be able to name all writers, and takes up to 1,000.
const MOST_WRITERS = 256;
const IDLE_MS = 1000;
const LONGEST_PAUSE_MS = 600_000;

/** A name under which one write at a time is sent. */
export class Writer {
  /** The last key that was sent with each token, until it is acknowledged. */
  readonly owed = new Map<Identity, string>();
  idleSince = 0;
  readonly #name = Array.from(crypto.getRandomValues(new Uint8Array(16)), hex).join("");
  #number = 0;
  #key = "";

  nextKey(): string {
    this.#key = `typescript:${this.#name};copycat-seq=${++this.#number}`;
    return this.#key;
  }

  /** Returns a function to call if the write has left nothing to acknowledge. */
  sendsWith(bearer: Identity): () => unknown {
    const before = this.owed.get(bearer);
    this.owed.set(bearer, this.#key);
    return () => (before ? this.owed.set(bearer, before) : this.owed.delete(bearer));
  }
}

const hex = (byte: number) => byte.toString(16).padStart(2, "0");

export class Writers {
  readonly #all: Writer[] = [];
  readonly #idle: Writer[] = [];
  readonly #waiting = new Set<(writer: Writer) => void>();
  readonly #atExit = () => {
    this.#unschedule();
    void this.#acknowledge(this.#idle);
  };
  #timer?: ReturnType<typeof setTimeout>;
  #pauseMs = IDLE_MS;
  #isClosed = false;

  constructor(readonly send: (bearer: Identity, keys: string[]) => Promise<unknown>) {}

  /** Returns undefined if no writer is free before the deadline or an abort. */
  async borrow(deadline: number, signals: Signals): Promise<Writer | undefined> {
    let writer = this.#idle.pop();
    if (!writer && this.#all.length < MOST_WRITERS) {
      writer = new Writer();
      this.#all.push(writer);
    }
    if (writer) return writer;
    const served = new AbortController();
    const receive = (free: Writer) => {
      writer = free;
      served.abort(null);
    };
    this.#waiting.add(receive);
    await sleep(deadline - now(), [...signals, served.signal]);
    this.#waiting.delete(receive);
    return writer;
  }

  giveBack(writer: Writer): void {
    for (const receive of this.#waiting) {
      this.#waiting.delete(receive);
      receive(writer);
      return;
    }
    writer.idleSince = now();
    this.#idle.push(writer);
    beforeExit(this.#atExit, !this.#isClosed);
    if (this.#pauseMs > IDLE_MS) this.#unschedule();
    this.#schedule();
  }

  /** Acknowledges all writes. None of them may be retried afterwards. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#unschedule();
    beforeExit(this.#atExit, false);
    return this.#acknowledge(this.#all);
  }

  #unschedule(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#pauseMs = IDLE_MS;
  }

  #schedule(): void {
    if (this.#timer || this.#isClosed) return;
    this.#timer = setTimeout(async () => {
      const before = now() - IDLE_MS / 2;
      await this.#acknowledge(this.#idle.filter((writer) => writer.idleSince < before));
      this.#timer = undefined;
      if (this.#idle.some((writer) => writer.owed.size)) this.#schedule();
      else beforeExit(this.#atExit, false);
    }, this.#pauseMs);
    this.#timer.unref?.();
  }

  async #acknowledge(writers: Writer[]): Promise<void> {
    const bearers = new Set(writers.flatMap(({ owed }) => [...owed.keys()]));
    const sendFor = async (bearer: Identity) => {
      const keys = new Set(writers.flatMap(({ owed }) => owed.get(bearer) ?? []));
      // A refusal is final: the server is too old, or the token has ended.
      const result = await this.send(bearer, [...keys]).catch((error) => error);
      if (result instanceof Unavailable) {
        // Without growing pauses, the attempts of several clients would keep Node running.
        this.#pauseMs = Math.min(this.#pauseMs * 4, LONGEST_PAUSE_MS);
        return;
      }
      for (const { owed } of this.#all) if (keys.has(owed.get(bearer) ?? "")) owed.delete(bearer);
    };
    await Promise.all([...bearers].map(sendFor));
  }
}
