// What the dialogs of the Raft log page promise, and what all dialogs do, against real servers.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { BINARY } from "../kit/node/cluster.mjs";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { user } from "./user.mjs";

const run = promisify(execFile);
const digits = (text) => Number(/\d[\d,]*/.exec(text)[0].replaceAll(",", ""));

let cluster;
let chrome;
let me;

before(async () => {
  const flags = ["--segment-size", "2097152", "--snapshot-bytes", "1GiB", "--changes", "65536"];
  [cluster, chrome] = await Promise.all([Cluster.start(flags, 2), browser()]);
  me = user((await dashboard(cluster, chrome, []).look(1, "#/log")).page);
});
after(() => Promise.all([chrome.close(), cluster.stop()]));

/** Writes a key, and waits until server 1 has applied it. */
async function put(key, value) {
  const written = await until("a write", () => cluster.put(key, value));
  const applied = async () => (await cluster.get(1, "/v1/server")).applied_index;
  await until("server 1 to apply it", async () => (await applied()) >= written.index);
  return written;
}

const snapshotOf = async (id) => (await cluster.get(id, "/v1/server")).snapshot?.index;
const said = (hasText) => me.page.locator(".said", { hasText }).innerText();
const keys = async () =>
  (await cluster.get(1, "/v1/kv?prefix=")).items.map((it) => [it.key, it.version, it.value]);

/** Counts the entries of a kind in the segments that take no more. */
async function sealed(id, kind) {
  const { segments } = await cluster.get(id, "/v1/log");
  return segments.filter((s) => s.sealed).reduce((sum, s) => sum + s[kind], 0);
}

/** Runs the command that the open dialog shows. */
async function runCommand() {
  const command = await me.page.getByRole("region", { name: "Equivalent command" }).innerText();
  return (await run("sh", ["-c", command])).stdout;
}

test("a snapshot and the compactions do what their dialogs say, on one server", async () => {
  const kept = await put("kept", "k".repeat(1000));
  await put("deleted", "d".repeat(1000));
  const { index: tombstone } = (await cluster.call(1, "DELETE", "/v1/kv/deleted")).json;
  const { index: overwritten } = await put("churn", "o".repeat(1000));
  // These fill a segment, and push the writes above out of the history.
  for (let n = 0; n < 5; n += 1) await put("churn", "x".repeat(1000000));
  const { index } = await put("churn", "last");
  const state = await keys();
  const entryFrom = async (id, from) =>
    (await cluster.get(id, `/v1/log/entries?from=${from}&limit=1`)).entries[0];
  const entry = await entryFrom(1, kept.index);
  const has = async (id, at) => (await entryFrom(id, at)).index === at;

  const globalIndex = async () => (await cluster.get(1, "/v1/server")).global_index;
  await until("both members to have all", async () => (await globalIndex()) >= index);
  await me.press("Snapshot");
  await me.confirm("Take snapshot");
  const covered = digits(await said("is durable"));
  assert.ok(covered >= index);
  await until("the snapshot", async () => (await snapshotOf(1)) === covered);

  const compact = async (kind) => {
    await me.press(`Compact, ${kind}`);
    // A minor compaction follows each snapshot, and the server refuses another while it runs.
    await until("its turn", async () => {
      const answer = me.page.waitForResponse(/compactions/);
      await me.press("Compact", me.dialog);
      return (await answer).ok();
    });
    await me.dialog.waitFor({ state: "detached" });
    assert.deepEqual(await keys(), state);
    assert.deepEqual(await entryFrom(1, kept.index), entry);
    assert.equal(await has(1, overwritten), false);
    assert.equal(await sealed(1, "released"), await sealed(1, "tombstones"));
  };
  await compact("minor");
  assert.equal(await has(1, tombstone), true);
  await compact("major");
  assert.equal(await has(1, tombstone), false);

  assert.equal(await snapshotOf(2), undefined);
  assert.equal(await has(2, overwritten), true);

  await me.go(`tail?source=log&after=${kept.index}`);
  await me.says(".table-row", /gap.*left out: not in the log of server 1/);
});

test("the equivalent command does the same, also for a name that no browser can send", async () => {
  const { index } = await put("by/command", "v");
  await me.go("log?do=snapshot");
  await runCommand();
  await until("the snapshot", async () => (await snapshotOf(1)) >= index);
  await me.confirm("Cancel");

  const lock = `${cluster.url(1)}/v1/locks/..`;
  await run("curl", ["-f", "--path-as-is", "-X", "PUT", `${lock}?ttl=10m`]);
  const held = async () => (await cluster.get(1, "/v1/locks")).locks.flatMap((it) => it.holders);
  assert.equal((await held()).length, 1);
  await me.go("locks?lock=..");
  await me.press("Revoke");
  await me.says("dialog", "A browser cannot send this name. Use the command.");
  await runCommand();
  assert.deepEqual(await held(), []);
  await me.page.keyboard.press("Escape");
});

test("a backup ends where the page says, and an old snapshot lacks the later writes", async (t) => {
  /** Downloads a backup, restores it, and returns the value of a key there. */
  const restored = async (button, message) => {
    const [download] = await Promise.all([me.page.waitForEvent("download"), me.press(button)]);
    const other = new Cluster([], 1, cluster.first + 4);
    t.after(() => other.stop());
    const data = join(other.directory, "server-1");
    const flags = ["--data", data, "--id", "1", "--bootstrap", `1=${other.peer(1)}`];
    const end = digits(await said(message));
    await run(BINARY, ["snapshot", "restore", await download.path(), ...flags]);
    other.run(1);
    await other.ready(1);
    const { value } = await other.get(1, "/v1/kv/saved?meta");
    await other.kill(1);
    return { end, value };
  };
  const { index } = await put("saved", "first");
  await me.go("log");
  const current = await restored("Backup", "The backup ends");
  assert.equal(current.value, "first");
  assert.ok(current.end >= index);

  await put("saved", "second");
  const refusal = { status: 503, json: { code: "no_leader" } };
  await me.page.route(/snapshots\/latest(?!.*stored)/, (route) => route.fulfill(refusal));
  await me.press("Backup");
  await me.says("dialog", `ends at entry ${current.end}. It may be old, and lacks all later`);
  assert.deepEqual(await restored("Save the old snapshot", "may lack writes"), current);
});

test("a write whose response is lost is sent again, and carried out once", async () => {
  await put("once", "old");
  await me.go("keys?key=once");
  await me.press("Delete", me.page.locator(".detail"));
  let attempts = 0;
  await me.page.route(/key=once/, async (route) => {
    if (route.request().method() !== "DELETE") return route.fallback();
    attempts += 1;
    if (attempts > 1) return route.fallback();
    await route.fetch();
    await put("once", "new");
    return route.abort();
  });
  await me.confirm("Delete");
  assert.ok(attempts > 1);
  assert.equal((await cluster.get(1, "/v1/kv/once?meta")).value, "new");
});
