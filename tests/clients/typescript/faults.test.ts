// Faults that the shared scenarios leave out, or that are particular to JavaScript.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { after, test } from "node:test";
import { Client, LockHeld } from "copycat-client";
import { aborted, cluster, firstToken, forward, script, serve, textOf, until } from "./harness.js";

const server = await cluster();
const direct = new Client(server.url);
await direct.put("ready", "yes");
after(() => direct.close().then(server[Symbol.asyncDispose]));

test("redirects and foreign successes are errors", async () => {
  for (const status of [200, 204, 301, 302, 303, 307, 308, 404]) {
    using proxy = await serve(({ url }, response) => {
      response.writeHead(status, { location: server.url + url }).end("{}");
    });
    await using client = new Client(proxy.url);
    const code = status > 300 && status < 400 ? "redirect" : "bad_reply";
    await assert.rejects(client.put("moved", "x"), { code, status });
    await assert.rejects(client.get("moved"), { code, outcome: "not_applied" });
  }
  assert.equal(await direct.get("moved"), null);
});

test("a write whose reply breaks off or stalls is applied once", async () => {
  let attempts = 0;
  using proxy = await serve((request, response) =>
    forward(server.url, [request, response], ({ headers }) => {
      if (++attempts > 2) return false;
      return response.writeHead(200, headers).write("{", () => attempts > 1 || response.destroy());
    }),
  );
  await using client = new Client(proxy.url, { attemptTimeoutMs: 300 });
  assert.deepEqual([await client.add("once"), await direct.add("once", 0)], [1n, 1n]);
  assert.ok(attempts > 2);
});

test("errors tell whether a write was sent", async () => {
  const stop = new AbortController();
  const { signal } = stop;
  using silent = await serve(() => stop.abort());
  await using client = new Client(silent.url);
  await assert.rejects(client.add("n", 1, { signal }), { code: "aborted", outcome: "unknown" });
  await assert.rejects(client.add("n", 1, { signal }), { code: "aborted", outcome: "not_applied" });
  await using hasty = new Client(silent.url, { timeoutMs: 500 });
  await assert.rejects(hasty.add("n"), { name: "Unavailable", outcome: "unknown" });

  // The second endpoint ends the call, so that no deadline can cut an attempt short.
  using refusing = await serve((_, response) => response.writeHead(403).end());
  silent[Symbol.dispose]();
  await using refused = new Client([silent.url, refusing.url], { attemptTimeoutMs: 30_000 });
  await assert.rejects(refused.add("n"), { status: 403, outcome: "not_applied" });
});

test("a Retry-After beyond the timeout ends the call, and spares the other servers", async () => {
  for (const pause of ["3600", new Date(Date.now() + 3_600_000).toUTCString()]) {
    using proxy = await serve((_, to) => to.writeHead(429, { "retry-after": pause }).end());
    await using client = new Client([proxy.url, server.url], { attemptTimeoutMs: 30_000 });
    await assert.rejects(client.add("n"), { status: 429, outcome: "not_applied" });
  }
});

test("a caller with a short deadline gets past a frozen endpoint", async () => {
  const stop = new AbortController();
  let asked = 0;
  using frozen = await serve(() => ++asked && setTimeout(() => stop.abort(), 300));
  await using client = new Client([frozen.url, server.url], { attemptTimeoutMs: 30_000 });
  await assert.rejects(client.get("ready", { signal: stop.signal }), { code: "aborted" });
  for (const _ of "abc") assert.equal(textOf(await client.get("ready")), "yes");
  assert.equal(asked, 1);
});

test("an abort that crosses the grant leaks no lock", async () => {
  const stop = new AbortController();
  using proxy = await serve((request, response) =>
    forward(server.url, [request, response], () => request.method === "PUT" && stop.abort()),
  );
  await using client = new Client(proxy.url);
  const options = { signal: stop.signal, ttlMs: 3_600_000 };
  await assert.rejects(client.lock("crossed", options), { name: "AbortError" });
  await until(async () => !(await direct.leader("crossed")));
});

test("a lock that is cut off is lost, and its delay applies", async () => {
  let isCut = false;
  using proxy = await serve((...exchange) => isCut || forward(server.url, exchange));
  await using client = new Client(proxy.url);
  const lock = await client.lock("cut", { ttlMs: 2000, lockDelayMs: 600_000 });
  isCut = true;
  await aborted(lock.lost);
  await until(async () => !(await direct.leader("cut")));
  await assert.rejects(direct.lock("cut", { waitMs: 0 }), LockHeld);
});

test("a blocked event loop or a suspension cannot hide a loss", async () => {
  const code = `
    const blocked = await client.lock("blocked", { ttlMs: 1000 });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 950);
    const seen = [blocked.lost.aborted];
    const suspended = await client.lock("suspended");
    seen.push(suspended.lost.aborted);
    const { now } = Date;
    Date.now = () => now() + 60_000;
    console.log([...seen, suspended.lost.aborted].join());`;
  assert.equal(await script(code, { COPYCAT_ENDPOINT: server.url }), "true,false,true");
});

test("closing ends locks, waits and watches, and leaves Node nothing to wait for", async (t) => {
  // A TLS handshake with this endpoint never ends.
  const mute = createServer((socket) => socket.on("error", () => {}).resume());
  await once(mute.listen(0, "127.0.0.1"), "listening");
  t.after(() => mute.close());
  const code = `
    const lock = await client.lock("closed", { ttlMs: 3_600_000 });
    const watch = client.watch("closed");
    await watch.next();
    const pops = Array.from({ length: 12 }, () => client.pop("closed/", { waitMs: Infinity }));
    const waits = [client.lock("closed"), ...pops].map((it) => it.catch(({ code }) => code));
    const last = watch.next();
    await client.put("other", "");
    await Promise.all([client.close(), client.close(), lock.release()]);
    waits.push(client.get("other").catch(({ code }) => code));
    console.log([...new Set(await Promise.all(waits)), (await last).done].join());
    const busy = () => process.getActiveResourcesInfo().filter((it) => /TCP|Timeout/.test(it));
    for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate);
    console.log(busy().join());`;
  const endpoints = `https://127.0.0.1:${(mute.address() as AddressInfo).port},${server.url}`;
  assert.equal(await script(code, { COPYCAT_ENDPOINT: endpoints }), "closed,true");
  assert.equal(await direct.leader("closed"), null);
});

test("an unusable COPYCAT_TOKEN_FILE is an error, unless a token is given", async () => {
  const code = `for (const file of ["missing", "/dev/null", "/dev/zero", "package-lock.json"]) {
      process.env.COPYCAT_TOKEN_FILE = file;
      await new Client().get("ready").catch(({ message }) => console.log(message));
    }
    await new Client(undefined, { token: "" }).get("ready");`;
  const errors = await script(code, { COPYCAT_ENDPOINT: server.url });
  assert.equal(errors.match(/COPYCAT_TOKEN_FILE/g)?.length, 4, errors);
});

test("COPYCAT_CA and COPYCAT_TOKEN open a secured cluster", async () => {
  const { token, flag } = firstToken();
  await using secure = await cluster(flag, "--tls");
  const { ca, url } = secure;
  const variables = { COPYCAT_ENDPOINT: new URL(url).host, COPYCAT_CA: ca, COPYCAT_TOKEN: token };
  assert.equal(await script('console.log(String(await client.add("n")))', variables), "1");
  for (const [options, code] of [
    [{ ca }, "unauthenticated"],
    [{ token }, "certificate"],
    [{ token, ca: "missing.crt" }, "certificate"],
    [{ token, ca: "package.json" }, "certificate"],
  ] as const) {
    await using client = new Client(url, { ...options, attemptTimeoutMs: 30_000 });
    await assert.rejects(client.add("n"), { code, outcome: "not_applied" });
  }
});
