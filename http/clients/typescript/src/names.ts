// With one dead name server, each lookup takes 5 s and then succeeds. That is longer than an
// attempt. So a lookup outlives its callers, who get the last result while it is slow or fails.

import dns, { type LookupAddress } from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import { awhile, now } from "./time.js";

export type Lookup = LookupFunction;
type Name = { found: LookupAddress[]; running?: Promise<void>; began: number; error: Error | null };

// A lookup is awaited this long if there is an earlier result.
const PROMPT_MS = 200;

export class Names {
  readonly #all = new Map<string, Name>();

  constructor(readonly endpoints: readonly string[]) {}

  /** Returns a function that resolves names, and begins with another address after each failure. */
  lookupFrom(failures: number): Lookup {
    return (host, { all }, done) =>
      void this.#resolve(host).then(({ found, error }) => {
        const first = failures % found.length;
        const one = found[first];
        if (!one) done(error ?? new Error(`${host} has no address`), "");
        else if (all) done(null, [...found.slice(first), ...found.slice(0, first)]);
        else done(null, one.address, one.family);
      });
  }

  #refresh(host: string): Name {
    const name = this.#all.get(host) ?? { found: [], began: 0, error: null };
    this.#all.set(host, name);
    name.running ??= new Promise<void>((resolve) => {
      [name.began, name.error] = [now(), null];
      dns.lookup(host, { all: true }, (error, found) => {
        [name.error, name.found, name.running] = [error, error ? name.found : found, undefined];
        resolve();
      });
    });
    return name;
  }

  async #resolve(host: string): Promise<Name> {
    const name = this.#refresh(host);
    if (name.running) await awhile(Math.max(name.began + PROMPT_MS - now(), 0), name.running);
    if (!name.running) return name;
    // A failover must not have to wait for the other servers' names.
    for (const { hostname } of this.endpoints.map((it) => new URL(it))) {
      const isNumeric = isIP(hostname.replace(/[[\]]/g, ""));
      if (!(isNumeric || this.#all.has(hostname))) this.#refresh(hostname);
    }
    if (!name.found.length) await name.running;
    return name;
  }
}
