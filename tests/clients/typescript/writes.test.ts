import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Client, LockLost, txn } from "copycat-client";
import { cli, cluster, forward, script, serve, textOf, until } from "./harness.js";

const server = await cluster();
const direct = new Client(server.url);
after(() => direct.close().then(server[Symbol.asyncDispose]));

test("bursts and short-lived clients do not fill the idempotency table", async () => {
  await using small = await cluster();
  await cli("cluster", "settings", "--idempotency-keys=512", `--endpoint=${small.url}`);
  const burst = (client: Client, length: number) =>
    Promise.all(Array.from({ length }, () => client.add("n")));
  await using first = new Client(small.url, { timeoutMs: 60_000 });
  await using second = new Client(small.url, { timeoutMs: 60_000 });
  await Promise.all([burst(first, 600), burst(second, 300)]);
  for (let round = 0; round < 30; round++) {
    await using brief = new Client(small.url);
    await burst(brief, 20);
  }
  assert.equal(await first.add("n", 0), 1500n);
});

test("the last write is acknowledged when idle, at close and at exit", async () => {
  let [written, acknowledged] = ["", ""];
  // It never answers an acknowledgement, which must hold up neither close nor exit for long.
  using proxy = await serve((request, response) => {
    if (request.method === "POST") return request.on("data", (part) => (acknowledged += part));
    written = `${request.headers["idempotency-key"]}`;
    return forward(server.url, [request, response]);
  });
  for (const end of ["", "await client.close(); process.exit()"]) {
    const code = `for (const key of "ab") await client.put(key, ""); ${end}`;
    await script(code, { COPYCAT_ENDPOINT: proxy.url });
    assert.match(written, /^typescript:[0-9a-f]{32};copycat-seq=2$/);
    await until(() => acknowledged.includes(written));
  }
  await using client = new Client(proxy.url, { attemptTimeoutMs: 300 });
  await client.put("a", "");
  await until(() => acknowledged.includes(written));
});

test("update loses no increment, keeps the key's attributes, and is fenced", async () => {
  const increment = async (item?: { value: Uint8Array }) => `${Number(textOf(item) ?? 0) + 1}`;
  await Promise.all(Array.from({ length: 20 }, () => direct.update("count", increment)));
  assert.equal(textOf(await direct.get("count")), "20");

  await using session = await direct.session();
  await using lock = await direct.lock("update");
  await session.put("ephemeral", "1");
  await direct.put("brief", "1", { ttlMs: 600_000, contentType: "text/csv" });
  for (const key of ["ephemeral", "brief"]) {
    const meta = async () => (await fetch(`${server.url}/v1/kv/${key}?meta`)).json();
    const before = await meta();
    const version = await lock.update(key, increment);
    const after = await meta();
    assert.ok(after.changed_at_ms >= before.changed_at_ms);
    assert.deepEqual(after, { ...before, value: "2", version, changed_at_ms: after.changed_at_ms });
  }
  await direct.update("ephemeral", increment, { ttlMs: 600_000 });
  const timed = await (await fetch(`${server.url}/v1/kv/ephemeral?meta`)).json();
  assert.deepEqual([timed.session, timed.ttl_ms], [session.id, 600_000]);
  await assert.rejects(lock.update("count", () => lock.release().then(() => "")), LockLost);
  await assert.rejects(direct.update("count", () => undefined as never), TypeError);
});

test("a version that would set no condition is refused, as is an empty prefix", async () => {
  const version = (await direct.get("absent"))?.version;
  await assert.rejects(direct.put("absent", "", { version }), /TypeError.*update\(\)/);
  await assert.rejects(direct.put("absent", "", 7 as never), TypeError);
  assert.equal(await direct.get("absent"), null);
  assert.throws(() => txn.put("absent", "", { version: 0 } as never), /versionIs/);
  await direct.put("kept", "1");
  await assert.rejects(direct.delete("kept", { version }), TypeError);
  await assert.rejects(direct.deletePrefix(""), { code: "bad_request" });
  await assert.rejects(direct.pop(""), { code: "bad_request" });
  assert.equal(textOf(await direct.get("kept")), "1");
});

test("a lock that ended before its retry is taken anew", async () => {
  const gone = { code: "session_expired", outcome: "not_applied" };
  for (const isRevoked of [true, false]) {
    let puts = 0;
    await using client = new Client(server.url, {
      async fetch(url, init) {
        if (init.method !== "PUT" || puts++) return fetch(url, init);
        if (!isRevoked) return Response.json(gone, { status: 410 });
        const { session } = await (await fetch(url, init)).json();
        await fetch(`${server.url}/v1/sessions/${session}`, { method: "DELETE" });
        throw new Error("cut off");
      },
    });
    await using lock = await client.lock("anew", { ttlMs: 300_000 });
    await lock.put("anew", "fenced");
  }
});

test("a star in a prefix is text", async () => {
  for (const key of ["star*1", "star2"]) await direct.put(key, key);
  assert.deepEqual((await direct.list("star*")).map(textOf), ["star*1"]);
});

test("update outlives the session of its key", async () => {
  const session = await direct.session({ ttlMs: 300_000 });
  await session.put("orphan", "1");
  await direct.update("orphan", async (item) => {
    await session.close();
    return item ? "old" : "new";
  });
  assert.equal(textOf(await direct.get("orphan")), "new");
});
