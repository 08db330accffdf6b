import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Job, text, txn } from "copycat-client";
import { aborted, cluster, forward, script, serve, textOf, until } from "./harness.js";

const server = await cluster();
const direct = new Client(server.url);
after(() => direct.close().then(server[Symbol.asyncDispose]));

const claimed = async (...args: Parameters<Client["claim"]>) =>
  (await direct.claim(...args)) ?? assert.fail("no job");

test("a job is claimed, given back, and finished once", async () => {
  const large = "\0".repeat(2 ** 20);
  const key = text(await direct.push("one/", large));
  const first = await claimed("one/");
  for (const waitMs of [0, 100]) assert.equal(await direct.claim("one/", { waitMs }), undefined);
  const waiting = claimed("one/", { waitMs: Infinity });
  await first.release();
  await using job = await waiting;
  assert.ok(text(job.key) === key && text(job.value) === large);
  await assert.rejects(first.finish(), { name: "ClaimLost" });
  await job.finish(large, { operations: [txn.add("finished")] });
  await assert.rejects(job.finish(), { name: "ClaimLost" });
  assert.ok(textOf(await direct.get(`done/${key}`)) === large);
  const left = await Promise.all([key, `leases/${key}`, "finished"].map((it) => direct.get(it)));
  assert.deepEqual(left.map(textOf), [null, null, "1"]);
  for (const prefix of ["", "d", "leases/"]) await assert.rejects(direct.claim(prefix), RangeError);
  await assert.rejects(direct.claim("one/", { ttlMs: 15 }), RangeError);
});

test("a dead worker's job passes on, and a live claim is renewed until it is taken", async () => {
  const lease = `leases/${text(await direct.push("dead/", "x"))}`;
  const dies = 'process.exit((await client.claim("dead/", { ttlMs: 2000 })) ? 0 : 1)';
  await script(dies, { COPYCAT_ENDPOINT: server.url });
  let job!: Job;
  // A stall of the machine can cost a claim, so it is enough that one outlives its TTL.
  await until(async () => {
    job = await claimed("dead/", { waitMs: Infinity, ttlMs: 5000 });
    await sleep(5500);
    await using rival = await direct.claim("dead/");
    if (job.lost.aborted) return false;
    assert.equal(rival, undefined);
    return true;
  });
  await direct.delete(lease);
  const next = await claimed("dead/", { ttlMs: 600_000 });
  await aborted(job.lost);
  await direct.put(lease, "another's");
  await assert.rejects(next.finish("late"), { name: "ClaimLost", outcome: "not_applied" });
  await Promise.all([job.release(), next.release()]);
  assert.equal(textOf(await direct.get(lease)), "another's");
});

test("a claim gets past claimed jobs and leftover leases", async () => {
  const keys = Array.from({ length: 1500 }, (_, at) => `far/${1000 + at}`);
  const puts = keys.flatMap((it) => [it, `leases/${it}`, `leases/${it}x`]);
  const all = [...puts, "far/3000"].map((key) => txn.put(key, key));
  while (all.length) await direct.transaction([], all.splice(0, 125));
  assert.equal(textOf(await claimed("far/")), "far/3000");
});

test("contending workers finish each job once, with few lost races", async () => {
  let transactions = 0;
  await using client = new Client(server.url, {
    attemptTimeoutMs: 30_000,
    fetch(url, init) {
      if (url.includes("transactions")) transactions++;
      return fetch(url, init);
    },
  });
  await Promise.all(Array.from({ length: 120 }, () => direct.push("crowd/", "")));
  const work = async () => {
    for (let job = await client.claim("crowd/"); job; job = await client.claim("crowd/")) {
      await job.finish(undefined, { operations: [txn.add("crowd")] });
    }
  };
  await Promise.all(Array.from({ length: 30 }, work));
  assert.equal(await direct.add("crowd", 0), 120n);
  assert.ok(transactions < 120 * 8, `${transactions}`);
});

for (const method of ["pop", "claim"] as const) {
  test(`a ${method} that is aborted or closed at any step loses nothing`, async () => {
    const prefix = `${method}/`;
    await direct.push(prefix, Uint8Array.of(255), { contentType: "a/b", ttlMs: 3_600_000 });
    const state = async () => {
      const { items } = await (await fetch(`${server.url}/v1/kv?prefix=${prefix}`)).json();
      return [{ ...items[0], version: 0, created_index: 0 }, await direct.list(`leases/${prefix}`)];
    };
    const before = await state();
    for (const how of ["abort", "abort and drop", "close", "close and drop"]) {
      for (let step = 0; step < (method === "pop" ? 4 : 8); step++) {
        const stop = new AbortController();
        let left = step;
        const strike = (drop: () => void) => {
          if (left--) return;
          if (how.startsWith("abort")) stop.abort();
          else void client.close();
          if (how.endsWith("drop")) drop();
        };
        using proxy = await serve((request, response) => {
          strike(() => response.destroy());
          if (response.destroyed) return;
          forward(server.url, [request, response], () => strike(() => response.destroy()));
        });
        const client = new Client(proxy.url);
        const options = { signal: stop.signal, waitMs: Infinity, ttlMs: 600_000 };
        await assert.rejects(client[method](prefix, options), { name: "AbortError" });
        await client.close();
        assert.deepEqual(await state(), before, `${how} at step ${step}`);
      }
    }
  });
}

test("a pop that is aborted in an outage ends, and puts its item back later", async () => {
  await direct.push("late/", "x");
  let isCut = true;
  using proxy = await serve((...exchange) => forward(server.url, exchange, () => isCut));
  const client = new Client(proxy.url, { attemptTimeoutMs: 200 });
  const stop = new AbortController();
  const pop = client.pop("late/", { signal: stop.signal });
  await until(async () => !(await direct.list("late/")).length);
  stop.abort();
  await assert.rejects(pop, { code: "aborted", outcome: "unknown" });
  isCut = false;
  await client.close();
  assert.equal(textOf(await direct.pop("late/")), "x");
});

test("a pop in doubt is not repeated once the servers may have forgotten it", async () => {
  await direct.push("forgotten/", "x");
  const code = `const { now } = Date;
    let deletes = 0;
    const cut = async (url, init) => {
      if (init.method !== "DELETE" || deletes++) return fetch(url, init);
      Date.now = () => now() + 31_000;
      throw new Error("cut off");
    };
    const pop = new Client(undefined, { fetch: cut }).pop("forgotten/", { waitMs: Infinity });
    console.log(await pop.catch(({ outcome }) => outcome), deletes);`;
  assert.equal(await script(code, { COPYCAT_ENDPOINT: server.url }), "unknown 1");
});

test("an unlimited claim or lock goes on after a write that stayed in doubt", async () => {
  await direct.push("doubt/", "x");
  const code = `const seen = new Set();
    const cut = async (url, init) => {
      if (!/(transactions|sessions)($|[?])/.test(url) || seen.has(url)) return fetch(url, init);
      seen.add(url);
      const { now } = Date;
      Date.now = () => now() + 31_000;
      throw new Error("cut off");
    };
    const patient = new Client(undefined, { fetch: cut });
    await (await patient.claim("doubt/", { waitMs: Infinity })).release();
    await (await patient.lock("doubt")).release();
    console.log(seen.size);`;
  assert.equal(await script(code, { COPYCAT_ENDPOINT: server.url }), "2");
});

test("a job that was replaced since its claim is not finished", async () => {
  const key = await direct.push("replaced/", "old");
  const job = await claimed("replaced/");
  await direct.put(key, "new");
  await assert.rejects(job.finish(), { name: "ClaimLost" });
  await job.release();
  assert.equal(textOf(await claimed("replaced/")), "new");
});

const refusal = (status: number) =>
  new Response('{"code":"refused","outcome":"not_applied"}', { status });

test("a claim waits for space", async () => {
  await direct.push("full/", "x");
  let refusals = 2;
  await using client = new Client(server.url, {
    fetch: async (url, init) =>
      url.includes("transactions") && refusals-- > 0 ? refusal(507) : fetch(url, init),
  });
  await assert.rejects(client.claim("full/"), { status: 507 });
  assert.equal(textOf(await client.claim("full/", { waitMs: Infinity })), "x");
});

test("an aborted pop waits for space, and warns if it cannot put its item back", async () => {
  const key = text(await direct.push("back/", "x"));
  const warned = once(process, "warning", { signal: AbortSignal.timeout(120_000) });
  for (const last of [0, 403]) {
    const stop = new AbortController();
    let status = 507;
    await using client = new Client(server.url, {
      attemptTimeoutMs: 300,
      async fetch(url, init) {
        if (init.method === "DELETE") stop.abort();
        return init.method === "PUT" && status ? refusal(status) : fetch(url, init);
      },
    });
    await assert.rejects(client.pop("back/", { signal: stop.signal }), { code: "aborted" });
    status = last;
    await client.close();
    assert.equal(textOf(await direct.get(key)), last ? null : "x");
  }
  assert.match(`${await warned}`, new RegExp(key));
});

test("an aborted claim is no attempt", async () => {
  await direct.push("uncounted/", "x");
  const options = { ttlMs: 300_000, maxAttempts: 2 };
  for (const attempt of [1, 2]) {
    const stop = new AbortController();
    let transactions = 0;
    const client = new Client(server.url, {
      async fetch(url, init) {
        const response = await fetch(url, init);
        // The first one takes the lease, and the second counts the attempt.
        if (url.includes("transactions") && ++transactions === 2) stop.abort();
        return response;
      },
    });
    const claim = client.claim("uncounted/", { ...options, signal: stop.signal });
    await assert.rejects(claim, { code: "aborted" });
    await client.close();
    await using job = await claimed("uncounted/", options);
    assert.equal(job.attempt, attempt);
  }
});

test("a failing job waits behind the others, and is then set aside", async () => {
  const bad = "failing/".padEnd(4094, "a");
  for (const key of [bad, "failing/b"]) await direct.put(key, "x", { contentType: "text/x-job" });
  const [options, seen] = [{ retryDelayMs: 100_000, maxAttempts: 3 }, [] as number[]];
  const drain = async () => {
    for (;;) {
      await using job = await direct.claim("failing/", options);
      if (!job) return;
      seen.push(job.attempt);
      if (text(job.key) !== bad) await job.finish();
    }
  };
  await drain();
  assert.deepEqual(seen, [1, 2, 1]);
  // The Python package has the same name for this lease.
  assert.ok(await direct.delete(`${`leases/${bad}`.slice(0, 4080)}29f5ad0ef69e87b4`));
  await drain();
  assert.deepEqual(seen, [1, 2, 1, 3]);
  assert.equal((await direct.list("dead/failing/"))[0]?.contentType, "text/x-job");
  assert.deepEqual([await direct.list("failing/"), await direct.list("leases/failing/")], [[], []]);
});

test("a free lock takes one request", async () => {
  await using own = await cluster();
  const seen: string[] = [];
  using relay = await serve((...exchange) => {
    seen.push(`${exchange[0].method} ${exchange[0].url?.split(/[/?]/)[2]}`);
    return forward(own.url, exchange);
  });
  await using client = new Client(relay.url, { attemptTimeoutMs: 30_000 });
  const lock = await client.lock("l", { ttlMs: 600_000 });
  await lock.update("k", () => "v");
  await lock.release();
  const expected = "PUT locks, GET kv, PUT kv, DELETE sessions";
  assert.equal(seen.filter((it) => !it.includes("ack")).join(", "), expected);
});
