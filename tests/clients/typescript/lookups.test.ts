// Host names that resolve slowly or not at all, or have addresses that do not work.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:net";
import { after, type TestContext, test } from "node:test";
import { Client } from "copycat-client";
import { cluster, forward, serve } from "./harness.js";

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

test("known addresses are used when a lookup fails at once", async (t) => {
  let lookups = 0;
  // It closes each connection, so each request needs a lookup.
  using proxy = await serve((request, response) => {
    response.setHeader("connection", "close");
    response.once("finish", () => request.socket.end());
    return forward(server.url, [request, response]);
  });
  const real = dns.lookup;
  t.mock.method(dns, "lookup", (host: string, how: object, done: (...all: unknown[]) => void) => {
    if (host !== "localhost") real(host, how, done);
    else if (lookups++) setImmediate(done, new Error("refused"));
    else setImmediate(done, null, [{ address: "127.0.0.1", family: 4 }]);
  });
  await using client = new Client(`http://localhost:${new URL(proxy.url).port}`);
  for (let sum = 1n; lookups < 3 && sum < 100n; sum++) assert.equal(await client.add(t.name), sum);
  assert.ok(lookups >= 3);
});

test("a token goes to another machine in clear text only on request", async () => {
  for (const [endpoint, token, expected] of [
    ["db.test:80", "t", "https://db.test:80"],
    ["127.0.0.1.test:1", "t", "https://127.0.0.1.test:1"],
    ["http://db.test:1", "t", "http://db.test:1"],
    ["db.test:1", "", "http://db.test:1"],
    ["localhost:1", "t", "http://localhost:1"],
    ["[::1]:1", "t", "http://[::1]:1"],
  ]) {
    let origin = "";
    const fetch = async (url: string) => {
      origin = new URL(url).origin;
      return new Response("", { status: 400 });
    };
    await using client = new Client(endpoint, { token, fetch });
    await assert.rejects(client.get("a"));
    assert.equal(origin, expected);
  }
});
