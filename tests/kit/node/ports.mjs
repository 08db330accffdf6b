// Ports below those that the system gives to connections, so a stopped server keeps its own.

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

export const HOST = "127.0.0.1";
const BLOCK = 20;

/** Returns the first of 20 free ports. Keeping its UDP port makes other tests skip the block. */
export async function freePorts() {
  for (let first = 11_000 + (process.pid % 200) * BLOCK; first < 16_000; first += BLOCK) {
    try {
      await once(createSocket("udp4").unref().bind(first, HOST), "listening");
      for (let port = first; port < first + BLOCK; port++) {
        const probe = createServer().listen(port, HOST);
        await once(probe, "listening");
        await once(probe.close(), "close");
      }
      return first;
    } catch {}
  }
  throw new Error("no free ports");
}
