// Host names that are slow to resolve, or have addresses that do not work.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:net";
import { after, type TestContext, test } from "node:test";
import { Client } from "copycat-client";
import { cluster } from "./harness.js";

const server = await cluster();
const { port } = new URL(server.url);
after(() => server[Symbol.asyncDispose]());

async function call(t: TestContext, addresses: string[], delayMs: number) {
  const found = addresses.map((address) => ({ address, family: 4 }));
  t.mock.method(dns, "lookup", (_: string, __: object, done: (...all: unknown[]) => void) => {
    setTimeout(done, delayMs, null, found);
  });
  await using client = new Client(`http://localhost:${port}`, { attemptTimeoutMs: 500 });
  assert.equal(await client.add(t.name), 1n);
}

test("a lookup may outlast an attempt", (t) => call(t, ["127.0.0.1"], 1500));

test("addresses that refuse or answer nothing are passed", async (t) => {
  const silent = createServer((it) => it.unref()).listen(Number(port), "127.0.0.2");
  await once(silent.unref(), "listening");
  await call(t, ["127.0.0.2", "127.0.0.3", "127.0.0.1"], 0);
});
