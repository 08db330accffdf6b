// One request on a connection of undici. Its `fetch` would take several times the CPU.

import type { Dispatcher } from "undici";
import type { Attempt, Head, Outgoing } from "./connector.js";
import { concat } from "./values.js";

/** A request that can be aborted before it has a connection, which undici's own cannot. */
export class Dispatch implements Attempt, Dispatcher.DispatchHandlers {
  readonly result: Attempt["result"];
  readonly #head = { status: 0, headers: new Map<string, string>() };
  readonly #chunks: Uint8Array[] = [];
  #resolve!: (result: [Head, Uint8Array]) => void;
  #reject!: (reason: Error) => void;
  #cancel?: (reason: Error) => void;
  #reason?: Error;

  constructor(
    readonly path: string,
    readonly request: Outgoing,
    readonly onProgress: () => void,
  ) {
    this.result = new Promise((resolve, reject) => {
      [this.#resolve, this.#reject] = [resolve, reject];
    });
  }

  start(dispatcher: Dispatcher): void {
    const { method, body } = this.request;
    const headers = { ...this.request.headers };
    // A value gets the same type as with `fetch`.
    if (typeof body === "string") headers["content-type"] ??= "text/plain;charset=UTF-8";
    const options = { path: this.path, method: method as Dispatcher.HttpMethod, headers, body };
    dispatcher.dispatch(options, this);
  }

  abort(reason: Error): void {
    this.#reason = reason;
    this.#cancel?.(reason);
    this.#reject(reason);
  }

  onConnect(cancel: (reason: Error) => void): void {
    if (this.#reason) cancel(this.#reason);
    else this.#cancel = cancel;
  }

  onHeaders(status: number, fields: Buffer[]): boolean {
    this.#head.status = status;
    for (let at = 0; at < fields.length; at += 2) {
      const name = String(fields[at]).toLowerCase();
      this.#head.headers.set(name, fields[at + 1]?.toString("latin1") ?? "");
    }
    return true;
  }

  onData(chunk: Buffer): boolean {
    // The chunk is a view of all that was read from the socket.
    this.#chunks.push(new Uint8Array(chunk));
    this.onProgress();
    return true;
  }

  onComplete(): void {
    this.#resolve([this.#head, concat(this.#chunks)]);
  }

  onError(error: Error): void {
    this.#reject(error);
  }
}
