// Uses the servers named in the arguments through npm's etcd3.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError } from "etcd3";

const client = new Etcd3({ hosts: process.argv.slice(2) });
after(() => client.close());

test("a namespace lists, counts and deletes its keys", async () => {
  const space = client.namespace("space/");
  await space.put("a").value("1");
  await space.put("b").value("2");
  assert.deepEqual(await space.getAll().strings(), { a: "1", b: "2" });
  assert.equal((await space.delete().all()).deleted, "2");
  assert.equal(await space.getAll().count(), 0);
});

test("concurrent transactions lose no increment", async () => {
  const add = async (tx) => tx.put("sum").value(((await tx.get("sum").number()) ?? 0) + 1);
  await Promise.all(Array.from({ length: 8 }, () => client.stm({ retries: 8 }).transact(add)));
  assert.equal(await client.get("sum").number(), 8);
});

test("a watch sees the end of a lease", async () => {
  const lease = client.lease(60);
  await lease.put("leased").value("here");
  assert.equal((await lease.keepaliveOnce()).TTL, "60");
  const id = await lease.grant();
  const watcher = await client.watch().key("leased").withPreviousKV().create();
  const [[, previous]] = await Promise.all([once(watcher, "delete"), lease.revoke()]);
  assert.equal(String(previous.value), "here");
  await watcher.cancel();
  await assert.rejects(client.put("leased").lease(id).exec(), EtcdLeaseInvalidError);
});

test("a lock has one holder", async () => {
  const lock = () => client.lock("lock");
  await lock().do(() => assert.rejects(lock().acquire(), EtcdLockFailedError));
  assert.equal(await lock().do(() => "free"), "free");
});

test("the next candidate wins when the leader resigns", async () => {
  const election = client.election("vote");
  const first = election.campaign("first");
  await once(first, "elected");
  const second = election.campaign("second");
  const elected = once(second, "elected");
  assert.equal(await election.leader(), "first");
  await first.resign();
  await elected;
  assert.equal(await election.leader(), "second");
  await second.resign();
});
