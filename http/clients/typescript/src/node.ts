// Node's global fetch can neither take a CA nor close its connections. Undici, which implements
// it, can do both. Browsers never load this module.

import { X509Certificate } from "node:crypto";
import { setMaxListeners } from "node:events";
import { createReadStream } from "node:fs";
import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { buffer } from "node:stream/consumers";
import { Agent, fetch, type RequestInit } from "undici";
import type { Connector } from "./connector.js";
import { CopycatError } from "./errors.js";

const TOKEN_FILE_BYTES = 4096;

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

/** Reads the token in a file. The errors omit the path, because it may be the token by mistake. */
export async function readToken(file: string): Promise<string> {
  const path = file.replace(/^~(?=\/)/, () => homedir());
  const data = await buffer(createReadStream(path, { end: TOKEN_FILE_BYTES })).catch(({ code }) => {
    throw new CopycatError("unauthenticated", `cannot read COPYCAT_TOKEN_FILE: ${code}`);
  });
  const encoding = data[0] === 0xff ? "utf-16le" : data[0] === 0xfe ? "utf-16be" : "utf-8";
  const text = new TextDecoder(encoding).decode(data).trim();
  const token = text.replace(/^["']|["']$/g, "");
  if (data.length <= TOKEN_FILE_BYTES && /^[!-~]+$/.test(token)) return token;
  throw new CopycatError("unauthenticated", "COPYCAT_TOKEN_FILE must name a file with one token");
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
