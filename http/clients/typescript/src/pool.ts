// Node's global fetch can neither take a CA nor close its connections, and it may use a proxy from
// the environment. So each endpoint gets a pool of undici, which implements that fetch.

import type { Socket } from "node:net";
import { createSecureContext } from "node:tls";
import { buildConnector, Pool as Connections } from "undici";
import type { Send } from "./connector.js";
import { Dispatch } from "./dispatch.js";
import type { Certificates } from "./files.js";
import type { Lookup } from "./names.js";
import { now } from "./time.js";

// A TLS handshake blocks the event loop for milliseconds. Hundreds at once would make healthy
// requests time out, and each of those would need another handshake.
const HANDSHAKES = 4;
// The requests that wait for a turn are told of progress at most this often.
const TELL_MS = 20;

const unwanted = () => new Error("no request waits for this connection");

export class Pool {
  readonly #connections: Connections;
  readonly #basePath: string;
  // Neither an abort nor the end of the pool stops these sockets, and they keep Node running.
  readonly #connecting = new Set<Socket>();
  readonly #waiting = new Set<Dispatch>();
  #running = 0;
  #open = 0;
  #told = 0;
  #isRetired = false;
  #isAdmitting = false;
  /** The time of the last response that was no server error. */
  heard = -Infinity;

  constructor(endpoint: string, certificates: Certificates | undefined, lookup: Lookup) {
    const { origin, pathname } = new URL(endpoint);
    this.#basePath = pathname.replace(/\/$/, "");
    // NODE_TLS_REJECT_UNAUTHORIZED must not override a CA.
    const secureContext = certificates && createSecureContext(certificates);
    const trust = secureContext && { secureContext, rejectUnauthorized: true };
    // Turns are counted in connections, so a connection carries one request at a time.
    const open = buildConnector({ ...trust, lookup, allowH2: false });
    this.#connections = new Connections(origin, {
      connect: (options, done) => {
        if (!this.#running) return done(unwanted(), null);
        const socket = open(options, (...result) => {
          this.#connecting.delete(socket);
          if (result[1]) {
            this.#open++;
            socket.once("close", () => this.#open--);
            // A frozen server still accepts connections, but completes no handshake.
            if (options.protocol === "https:") this.#progress();
          }
          done(...result);
          this.#admit();
        }) as unknown as Socket;
        this.#connecting.add(socket);
      },
    });
  }

  readonly send: Send = (target, request, onProgress) => {
    const attempt = new Dispatch(this.#basePath + target, request, onProgress);
    attempt.result.then(
      ([{ status }]) => this.#end(attempt, status < 500),
      () => this.#end(attempt, false),
    );
    this.#waiting.add(attempt);
    this.#admit();
    return attempt;
  };

  /** Closes the connections once their requests have ended. */
  retire(): void {
    this.#isRetired = true;
    this.#tidy();
  }

  destroy(): Promise<void> {
    return this.#connections.destroy();
  }

  // Undici frees a connection one turn of the event loop after its response.
  #admit(): void {
    if (this.#isAdmitting || !this.#waiting.size) return;
    this.#isAdmitting = true;
    setImmediate(() => {
      this.#isAdmitting = false;
      for (const attempt of this.#waiting) {
        if (this.#running >= this.#open + HANDSHAKES) break;
        this.#waiting.delete(attempt);
        this.#running++;
        attempt.start(this.#connections);
      }
    });
  }

  #end(attempt: Dispatch, wasServed: boolean): void {
    if (!this.#waiting.delete(attempt)) this.#running--;
    if (wasServed) {
      this.heard = now();
      this.#progress();
    }
    this.#admit();
    this.#tidy();
  }

  // Waiting for a turn at a server that answers is no silence of that server.
  #progress(): void {
    if (now() < this.#told + TELL_MS) return;
    this.#told = now();
    for (const attempt of this.#waiting) attempt.onProgress();
  }

  #tidy(): void {
    if (this.#running || this.#waiting.size) return;
    for (const socket of this.#connecting) socket.destroy(unwanted());
    if (this.#isRetired) void this.destroy();
  }
}
