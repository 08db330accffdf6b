// The names of sessions, from which servers detect deadlocks.

import assert from "node:assert/strict";
import { hostname } from "node:os";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "copycat-client";
import { cluster, script, until } from "./harness.js";

const server = await cluster();
const direct = new Client(server.url);
after(() => direct.close().then(server[Symbol.asyncDispose]));

const api = async (path: string) => (await fetch(`${server.url}/v1/${path}`)).json();
const holder = async (name: string) => (await api(`locks/${name}`)).holders[0];
const own = `${hostname()}:${process.pid} names.test.js`;

test("a name tells the process, and the locks that the task still holds", async () => {
  await using other = new Client(server.url);
  assert.equal((await api(`sessions/${(await other.session()).id}`)).name, own);
  await using outer = await direct.lock("outer");
  await other.semaphore("middle", 2);
  await sleep(1);
  await other.elect("inner", "");
  await outer.release();
  await other.lock("last");
  const [b, c, d] = await Promise.all(["middle", "inner", "last"].map(holder));
  assert.match(c.name, new RegExp(`\\(within \\d+,${b.session}\\)$`));
  assert.equal(d.name, `${own} (within ${b.session},${c.session})`);
});

test("independent tasks are not within each other's locks", async () => {
  await using client = new Client(server.url);
  const task = async (name: string) => void (await client.lock(name));
  for (const name of ["first", "second"]) {
    void task(name);
    await client.leader(name, { waitMs: Infinity });
    await sleep(50);
    assert.equal((await holder(name)).name, own);
  }
});

test("any program's name fits", async () => {
  const code = `process.argv[1] = "\\n\\ud800" + "😀".repeat(200);
    for (const name of ["x", "y"]) await client.lock(name, { ttlMs: 600_000 });
    process.exit();`;
  await script(code, { COPYCAT_ENDPOINT: server.url });
  assert.match((await holder("y")).name, / __😀+ \(within \d+\)$/u);
});

test("locks that are taken in opposite orders are reported", async () => {
  await using client = new Client(server.url);
  const task = async (first: string, second: string) => {
    await client.lock(first);
    await client.leader(second, { waitMs: Infinity });
    await client.lock(second);
  };
  void Promise.allSettled([task("a", "b"), task("b", "a")]);
  await until(async () => (await api("locks/a")).deadlock);
});
