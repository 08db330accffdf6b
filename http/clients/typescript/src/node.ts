// Node's global fetch can neither take a CA nor close its connections. Undici, which implements
// it, can do both. Browsers never load this module.

import { X509Certificate } from "node:crypto";
import { setMaxListeners } from "node:events";
import { readFile } from "node:fs/promises";
import { Agent, fetch, type RequestInit } from "undici";
import { CopycatError } from "./errors.js";
import type { Connector } from "./settings.js";

export async function connect(caFile: string | undefined): Promise<Connector> {
  // Destroying an agent misses the sockets that are still connecting, and they keep Node running.
  const sockets = new AbortController();
  setMaxListeners(0, sockets.signal);
  const options = { ca: caFile ? await readCa(caFile) : undefined, signal: sockets.signal };
  const dispatcher = new Agent({ connect: options });
  return {
    fetch: (url, init) =>
      fetch(url, { ...(init as RequestInit), dispatcher }) as unknown as Promise<Response>,
    async close() {
      await dispatcher.destroy();
      sockets.abort();
    },
  };
}

async function readCa(file: string): Promise<string> {
  try {
    const pem = await readFile(file, "utf8");
    new X509Certificate(pem); // TLS would silently ignore an invalid file.
    return pem;
  } catch (cause) {
    throw new CopycatError("certificate", `cannot read a PEM certificate from ${file}: ${cause}`);
  }
}
