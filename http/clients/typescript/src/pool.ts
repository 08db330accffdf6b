// Node's global fetch can neither take a CA nor close its connections, and it may use a proxy from
// the environment. So each endpoint gets an agent of undici, which implements that fetch.

import dns from "node:dns";
import type { LookupFunction, Socket } from "node:net";
import { Agent, buildConnector, fetch, type RequestInit } from "undici";
import type { Fetch } from "./connector.js";
import type { Certificates } from "./files.js";

const unwanted = () => new Error("no request waits for this connection");

export class Pool {
  readonly agent: Agent;
  // Neither an abort nor the end of the agent stops these sockets, and they keep Node running.
  readonly #connecting = new Set<Socket>();
  #requests = 0;

  constructor(certificates: Certificates | undefined, failures: number) {
    // NODE_TLS_REJECT_UNAUTHORIZED must not override a CA.
    const trust = certificates && { ...certificates, rejectUnauthorized: true };
    const open = buildConnector({ ...trust, lookup: lookupFrom(failures) });
    this.agent = new Agent({
      connect: (options, done) => {
        if (!this.#requests) return done(unwanted(), null);
        const socket = open(options, (...result) => {
          this.#connecting.delete(socket);
          done(...result);
        }) as unknown as Socket;
        this.#connecting.add(socket);
      },
    });
  }

  readonly fetch: Fetch = async (url, init) => {
    this.#requests++;
    try {
      const response = await fetch(url, { ...(init as RequestInit), dispatcher: this.agent });
      return response as unknown as Response;
    } finally {
      if (!--this.#requests) for (const socket of this.#connecting) socket.destroy(unwanted());
    }
  };
}

/** Resolves names, and begins with another of their addresses after each failure. */
function lookupFrom(failures: number): LookupFunction {
  return (host, options, done) =>
    dns.lookup(host, options, (error, found, family) => {
      if (error || !Array.isArray(found)) return done(error, found, family);
      const first = failures % found.length;
      done(null, [...found.slice(first), ...found.slice(0, first)]);
    });
}
