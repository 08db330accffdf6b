import { type CallOptions, type PutOptions, writeOf } from "./keys.js";
import type { Lease } from "./lease.js";
import { bytes, checked, type Data } from "./values.js";

export interface SessionOptions extends CallOptions {
  /** The session expires after this long without a keep-alive, 15 s by default. */
  ttlMs?: number;
  /** A name for people to read. Defaults to the host, the process id and the program. */
  name?: string;
}

/** A session for ephemeral keys. It is kept alive until it is closed. */
export class Session {
  readonly id: number;
  readonly #lease: Lease;

  constructor(lease: Lease) {
    this.id = lease.id;
    this.#lease = lease;
  }

  /** Aborted before the server can expire the session, and when it is closed. */
  get lost(): AbortSignal {
    return this.#lease.lost;
  }

  /** Sets a key that is deleted when the session ends. Returns its version. */
  async put(key: Data, value: Data, options: Omit<PutOptions, "ttlMs"> = {}): Promise<number> {
    const params = { key: checked(key), session: this.id, ephemeral: "" };
    const call = writeOf(params, options, bytes(value));
    return (await this.#lease.send<{ version: number }>("PUT", "kv", call)).body.version;
  }

  /** Ends the session, or leaves it to expire if no server answers. It never throws. */
  close(): Promise<void> {
    return this.#lease.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
