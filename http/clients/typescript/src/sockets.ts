// Node's connections, which follow changes of the credentials and of the servers' addresses.

import { isDeepStrictEqual } from "node:util";
import { type Connector, type Credentials, type Fetch, type Send, sendWith } from "./connector.js";
import { type Certificates, isReplaceable, latest, readCertificates, readToken } from "./files.js";
import { Names } from "./names.js";
import { Pool } from "./pool.js";
import { now } from "./time.js";

type Route = { pool?: Pool; failures: number; reconnected: number };

export function connect(credentials: Credentials, given?: Fetch): Connector {
  return new Sockets(credentials, given);
}

class Sockets implements Connector {
  token: string;
  isTokenRenewable = false;
  changed = 0;
  readonly #routes = new Map<string, Route>();
  readonly #names: Names;
  #certificates?: Certificates;
  #refreshed = -Infinity;
  #reading?: Promise<void>;

  constructor(
    readonly credentials: Credentials,
    readonly given?: Fetch,
  ) {
    this.token = credentials.token;
    this.#names = new Names(credentials.endpoints);
  }

  refresh(since: number): Promise<void> | undefined {
    if (this.#refreshed >= since) return undefined;
    this.#reading ??= this.#read().finally(() => {
      this.#reading = undefined;
    });
    // A read that was already under way may have missed the change.
    return this.#reading.then(() => this.refresh(since));
  }

  async #read(): Promise<void> {
    const [{ tokenFile, ca, tls }, began] = [this.credentials, now()];
    if (tokenFile) {
      const token = await latest(tokenFile, this.token, readToken);
      this.isTokenRenewable ||= await isReplaceable(tokenFile);
      if (token !== this.token) this.changed = now();
      this.token = token;
    }
    if (ca && !this.given) {
      const found = await latest(ca, this.#certificates, (path) => readCertificates(path, tls));
      if (!isDeepStrictEqual(found, this.#certificates)) {
        this.#certificates = found;
        this.changed = now();
        this.#routes.forEach(retire);
      }
    }
    this.#refreshed = began;
  }

  senderFor(endpoint: string): Send {
    if (this.given) return sendWith(this.given, endpoint);
    const route = this.#routes.get(endpoint) ?? { failures: 0, reconnected: 0 };
    this.#routes.set(endpoint, route);
    route.pool ??= new Pool(endpoint, this.#certificates, this.#names.lookupFrom(route.failures));
    return route.pool.send;
  }

  // Connections that stay open would never notice that the name has other addresses.
  reconnect(endpoint: string, sent: number): void {
    const route = this.#routes.get(endpoint);
    if (!route || sent < route.reconnected) return;
    // A server that answers other requests is slow, and new connections would not help.
    if (route.pool && route.pool.heard > sent) return;
    route.failures++;
    retire(route);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#routes.values()].map(({ pool }) => pool?.destroy()));
  }
}

/** Closes the connections of a route once their requests have ended. */
function retire(route: Route): void {
  route.pool?.retire();
  route.pool = undefined;
  route.reconnected = now();
}
