// One request on a connection of undici. Its `fetch` would take several times the CPU.

import type { Dispatcher } from "undici";
import type { Attempt, Head, Outgoing } from "./connector.js";
import { concat } from "./values.js";

type Controller = Dispatcher.DispatchController;
type Fields = Record<string, string | string[] | undefined>;

/** A request that can be aborted before it has a connection, which undici's own cannot. */
export class Dispatch implements Attempt, Dispatcher.DispatchHandler {
  readonly #outcome = Promise.withResolvers<[Head, Uint8Array]>();
  readonly result = this.#outcome.promise;
  readonly #chunks: Uint8Array[] = [];
  #status = 0;
  #fields: Fields = {};
  #controller?: Controller;
  #reason?: Error;

  constructor(
    readonly path: string,
    readonly request: Outgoing,
    readonly onProgress: () => void,
  ) {}

  start(dispatcher: Dispatcher): void {
    const { method, body } = this.request;
    const headers = { ...this.request.headers };
    // A value gets the same type as with `fetch`.
    if (typeof body === "string") headers["content-type"] ??= "text/plain;charset=UTF-8";
    dispatcher.dispatch({ path: this.path, method, headers, body }, this);
  }

  abort(reason: Error): void {
    this.#reason = reason;
    this.#controller?.abort(reason);
    this.#outcome.reject(reason);
  }

  onRequestStart(controller: Controller): void {
    if (this.#reason) controller.abort(this.#reason);
    else this.#controller = controller;
  }

  onResponseStart(_: Controller, status: number, fields: Fields): void {
    [this.#status, this.#fields] = [status, fields];
  }

  onResponseData(_: Controller, chunk: Buffer): void {
    // The chunk is a view of all that was read from the socket.
    this.#chunks.push(new Uint8Array(chunk));
    this.onProgress();
  }

  onResponseEnd(): void {
    const headers = { get: (name: string) => this.#fields[name]?.toString() };
    this.#outcome.resolve([{ status: this.#status, headers }, concat(this.#chunks)]);
  }

  onResponseError(_: Controller, error: Error): void {
    this.#outcome.reject(error);
  }
}
