// What changes under a running client: outages, credentials and addresses.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { copyFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Client } from "copycat-client";
import { cli, cluster, firstToken, forward, script, serve, textOf, until } from "./harness.js";

const server = await cluster();
const direct = new Client(server.url);
after(() => direct.close().then(server[Symbol.asyncDispose]));

function clientWith(variables: Record<string, string>, url: string) {
  Object.assign(process.env, variables);
  try {
    return new Client(url);
  } finally {
    for (const name in variables) delete process.env[name];
  }
}

test("a document is reloaded through outages and unusable states", async () => {
  let refused = -1;
  using proxy = await serve((request, response) =>
    refused-- > 0 ? response.writeHead(503).end() : forward(server.url, [request, response]),
  );
  await using client = new Client(proxy.url, { timeoutMs: 2000 });
  const deploy = (body: string) =>
    fetch(`${server.url}/v1/kv?prefix=doc&format=yaml&prune`, { method: "PUT", body });
  await assert.rejects(direct.watchDocument("doc").next(), { code: "key_not_found" });
  await deploy("db: {value: 1}");
  await until(() => client.list("doc").catch(() => false));
  const documents = client.watchDocument("doc");
  assert.deepEqual((await documents.next()).value, { db: { value: 1 } });
  await direct.put("doc/binary", Uint8Array.of(255));
  refused = 5;
  const later = documents.next();
  await until(() => refused < 0);
  await deploy("db: {value: False}");
  assert.deepEqual((await later).value, { db: { value: false } });
});

test("unlimited waits outlast an outage", async () => {
  let status = 0;
  using proxy = await serve((request, response) =>
    status ? response.writeHead(status).end() : forward(server.url, [request, response]),
  );
  await using client = new Client(proxy.url, { timeoutMs: 1000 });
  await until(() => client.list("o/").catch(() => false));
  const after = await direct.put("o/key", "old");
  status = 502;
  const forever = { waitMs: Infinity };
  const waits = Promise.all([
    client.elect("o", "new").then(() => "new"),
    client.leader("o", forever).then(textOf),
    client.pop("o/pop", forever).then(textOf),
    client.claim("o/claim", forever).then(textOf),
    client.watch("o/key", { after }).next().then(({ value }) => value?.changes.length && "new"),
  ]);
  // A long poll adds five seconds to the timeout.
  for (status of [502, 500, 503]) await Promise.race([waits, sleep(2300)]);
  status = 0;
  for (const key of ["o/pop", "o/claim", "o/key"]) await direct.put(key, "new");
  assert.deepEqual(await waits, Array(5).fill("new"));
});

test("sequential reads and watches need no leader", async () => {
  using proxy = await serve((request, response) =>
    request.url?.includes("consistency=sequential")
      ? forward(server.url, [request, response])
      : response.writeHead(400).end(),
  );
  await using client = new Client(proxy.url);
  const how = { consistency: "sequential" } as const;
  const index = await direct.put("s", "1");
  assert.equal(textOf(await client.get("s", how)), "1");
  assert.equal(await client.leader("s", how), null);
  const lists = [client.list("s", how), client.list("s", { ...how, limit: 1 })];
  for (const list of [...lists, client.history("s", how), client.diff("s", index - 1, how)]) {
    assert.equal((await list).length, 1);
  }
  const watch = client.watch("s", how);
  const reset = (await watch.next()).value ?? assert.fail();
  const copy = new Map([["old", new Uint8Array()]]);
  assert.throws(() => reset.apply(copy, () => assert.fail()));
  assert.deepEqual([...copy.keys()], ["old"]);
  reset.apply(copy);
  assert.deepEqual([...copy.keys()], ["s"]);
  const next = await direct.put("s", "2");
  assert.equal((await watch.next()).value?.changes[0].index, next);
});

test("a new token is used, but not for open sessions or writes in doubt", async () => {
  const admin = firstToken();
  await using secure = await cluster(admin.flag);
  const auth = (line: string) =>
    cli("auth", ...line.split(" "), `--endpoint=${secure.url}`, `--token=${admin.token}`);
  const revoke = async (name: string) =>
    auth(`token revoke ${(await auth("token list")).match(`(\\d+)\\s+${name}`)?.[1]}`);
  const rotate = async (name: string, role = "admin") =>
    writeFileSync("token", await auth(`token create ${name} --role ${role}`));
  let drops = false;
  using proxy = await serve((request, response) =>
    forward(secure.url, [request, response], () => drops && response.destroy()),
  );
  await using observer = new Client(secure.url, { token: admin.token });
  await using client = clientWith({ COPYCAT_TOKEN_FILE: "token" }, proxy.url);
  await assert.rejects(client.get("n"), /COPYCAT_TOKEN_FILE/);
  await rotate("first");
  const session = await client.session({ ttlMs: 600_000 });
  const holder = await observer.lock("line");
  const waiter = client.lock("line", { ttlMs: 3000 });
  drops = true;
  const add = client.add("n");
  await until(() => observer.get("n"));
  await rotate("second");
  await sleep(2000);
  drops = false;
  assert.equal(await add, 1n);
  await session.put("still", "open");
  await rotate("third");
  for (const name of ["first", "second"]) await revoke(name);
  await holder.release();
  assert.doesNotMatch(inspect([client, session, await waiter], true, 20), /ct_/);

  await auth("role put worker --keys q/=write --keys leases/q/=write --keys done/q/=write");
  await rotate("fourth", "worker");
  await revoke("third");
  const job = client.claim("q/", { waitMs: Infinity });
  await client.list("q/");
  writeFileSync("token", "");
  await sleep(1100);
  await client.push("q/", "");
  await (await job)?.finish("done");
  assert.deepEqual((await client.list("done/q/")).map(textOf), ["done"]);
});

test("a wait goes on if the token is revoked while its grant is in doubt", async () => {
  let writes = 0;
  using proxy = await serve((request, response) => {
    const turn = request.headers["idempotency-key"] && ++writes;
    if (turn === 2) {
      const problem = { code: "unauthenticated", retryable: false, outcome: "not_applied" };
      response.writeHead(401, { "content-type": "application/problem+json" });
      response.end(JSON.stringify(problem));
    } else forward(server.url, [request, response], () => turn === 1 && response.destroy());
  });
  await using client = new Client(proxy.url);
  await (await client.lock("doubt", { ttlMs: 3000 })).release();
  assert.ok(writes >= 2);
  await direct.push("doubt/", "job");
  writes = 0;
  assert.equal(textOf(await client.claim("doubt/", { ttlMs: 3000, waitMs: Infinity })), "job");
  assert.ok(writes >= 3);
});

test("a new CA is trusted, and a dropped one is not", async () => {
  await using secure = await cluster("--tls");
  const other = join(dirname(secure.ca), "../other");
  await cli("cert", "init", other, "--host=127.0.0.1");
  copyFileSync(join(other, "ca.crt"), "ca.crt");
  // With a token, the first endpoint is left out.
  const variables = { COPYCAT_TLS: ".", COPYCAT_TOKEN: "a" };
  await using client = clientWith(variables, `${server.url},${secure.url}`);
  await assert.rejects(client.add("n"), { code: "certificate" });
  copyFileSync(secure.ca, "ca.crt");
  assert.equal(await client.add("n"), 1n);
  copyFileSync(join(other, "ca.crt"), "ca.crt");
  await until(async () => (await client.get("n").catch(({ code }) => code)) === "certificate");
  assert.throws(() => clientWith(variables, server.url), /https/);
});

test("a proxy in the environment sees nothing", async () => {
  using proxy = await serve((_, response) => response.writeHead(403).end());
  const proxies = { http_proxy: proxy.url, no_proxy: "", NODE_USE_ENV_PROXY: "1" };
  const variables = { ...proxies, COPYCAT_ENDPOINT: server.url, NODE_NO_WARNINGS: "1" };
  assert.equal(await script('console.log(await client.get("none"))', variables), "null");
});

const skip = process.platform !== "linux" && "needs a second loopback address";

test("a client leaves an address that answers but cannot serve", { skip }, async (t) => {
  using good = await serve((...exchange) => forward(server.url, exchange));
  const port = Number(new URL(good.url).port);
  let addresses: string[];
  let later: string[];
  const removed = createServer((_, response) => {
    addresses = later;
    response.writeHead(503).end();
  });
  await once(removed.listen(port, "127.0.0.2"), "listening");
  t.after(() => removed.close().closeAllConnections());
  t.mock.method(dns, "lookup", (_host: string, _options: object, done: () => void) =>
    process.nextTick(done, null, addresses.map((address) => ({ address, family: 4 }))),
  );
  for (later of [["127.0.0.1"], ["127.0.0.2", "127.0.0.1"]]) {
    addresses = ["127.0.0.2"];
    await using client = new Client(`localhost:${port}`);
    assert.equal(await client.get("none"), null);
    assert.equal(addresses, later);
  }
});

test("a burst begins only a few TLS handshakes at a time", async () => {
  let sockets = 0;
  const silent = createTcpServer((socket) => {
    sockets++;
    socket.on("error", () => {}).resume();
  });
  await once(silent.listen(0, "127.0.0.1").unref(), "listening");
  const { port } = silent.address() as { port: number };
  await using client = new Client(`https://127.0.0.1:${port}`, { attemptTimeoutMs: 30_000 });
  for (let n = 0; n < 200; n++) client.get("k").catch(() => {});
  await until(() => sockets);
  await sleep(200);
  assert.ok(sockets <= 8, `${sockets} handshakes`);
});
