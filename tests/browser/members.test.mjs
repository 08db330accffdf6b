// What the dialogs of the Members page promise, and the figures of members that have none.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { BINARY } from "../kit/node/cluster.mjs";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { longTest } from "./tiers.mjs";
import { user } from "./user.mjs";
import { typist } from "./without-pointer.mjs";

// Each test goes on with the members that the one before has left. Server 1 has the page.
describe("changes of members", { timeout: 900_000 }, () => {
  let cluster, chrome, me, hands;
  const view = () => cluster.get(1, "/v1/cluster");
  const member = async (id) => (await view()).members.find((m) => m.id === id);
  const post = (path, body) => cluster.call(1, "POST", `/v1/cluster/${path}`, JSON.stringify(body));
  const leads = (id) => until(`leader ${id}`, async () => (await view()).leader === id);
  const fact = (name, value) => me.says(".facts div", new RegExp(`^${name}${value}$`));
  const prioritize = (id, priority) => {
    const line = ["cluster", "priority", `${id}`, `${priority}`, "--endpoint", cluster.url(1)];
    return until("the priority", () => promisify(execFile)(BINARY, line));
  };
  async function lead(id) {
    await until("the transfer", async () => {
      await post("leader", { member: id });
      return (await view()).leader === id;
    });
    await me.says(".health", `leader ${id}`);
  }

  before(async () => {
    const starting = Cluster.start(["--election-timeout", "3s"]);
    [cluster, chrome] = await Promise.all([starting, browser()]);
    me = user((await dashboard(cluster, chrome, []).look(1, "#/members")).page);
    hands = typist(me.page);
    await me.says(".health", "3 of 3");
  });
  after(() => Promise.all([chrome?.close(), cluster?.stop()]));

  test("sessions and locks outlast a transfer of the leadership", async () => {
    await lead(1);
    const session = await cluster.session("lasting");
    const { token } = await cluster.lock("kept", session);
    await hands.use(me.button("Change server 3"));
    await hands.keys("End", "ArrowUp", "Enter");
    await me.says("dialog", "Server 1 hands over to server 3. Sessions and locks go on.");
    await hands.use(me.button("Transfer"));
    await leads(3);
    await hands.isAt(me.button("Change server 3"));
    assert.equal((await cluster.get(1, `/v1/locks/kept/verify?token=${token}`)).session, session);
  });

  test("a leader that becomes a reserve hands over, and shows no figures of a log", async () => {
    await me.says(".health", "leader 3");
    await me.choose("Change server 3", "Demote to reserve");
    await me.says("dialog", /keeps no log and no state.*another server takes over/s);
    await me.confirm("Change");
    await until("another leader", async () => [1, 2].includes((await view()).leader));
    await until("an empty log", async () => !(await cluster.get(3, "/v1/server")).log.last_index);
    assert.ok(!(await cluster.get(3, "/v1/server")).sessions);
    await me.go("members?member=3");
    await fact("Type", "reserve.*");
    for (const name of ["Committed", "Durable", "Applied", "Digest", "Compared through"])
      await fact(name, "–");
  });

  test("a reserve is passive at first, and votes once it has caught up", async () => {
    await cluster.kill(3);
    await me.choose("Change server 3", "Promote to active");
    await me.says("dialog", "It is passive at first");
    await me.confirm("Change");
    assert.partialDeepStrictEqual(await member(3), { type: "passive", becoming: "active" });
    cluster.run(3);
    await me.says(".health", "3 of 3");
    await until("its state", async () => (await cluster.get(3, "/v1/server")).sessions === 1);
  });

  longTest("a server with a higher priority takes the leadership back", async () => {
    await prioritize(1, 9);
    await leads(1);
    await me.says(".health", "leader 1");
    await me.choose("Change server 2", "Transfer leadership");
    await me.says("dialog", "Run copycat cluster priority 2 9 first.");
    await me.confirm("Cancel");
    const { term } = await view();
    await post("leader", { member: 2 });
    await until("the second transfer", async () => (await view()).term >= term + 2);
    await leads(1);
  });

  test("a removed server exits, and joins again only with an empty directory", async () => {
    const exits = () => until("its exit", () => cluster.processes.get(3).exitCode !== null);
    await lead(1);
    await me.says(".health", "3 of 3");
    await hands.use(me.button("Change server 3"));
    await hands.keys("End", "Enter");
    await me.says("dialog", /The server exits.*one more failure stops the cluster/s);
    await hands.use(me.button("Remove", me.dialog));
    await exits();
    await hands.outlasts(me.button("Change server 3"));
    cluster.run(3, ["--join", cluster.peer(1)]);
    await exits();
    assert.equal(await member(3), undefined);
    rmSync(join(cluster.directory, "server-3"), { recursive: true });
    await cluster.join(3, "passive");

    await cluster.kill(2);
    assert.ok((await cluster.call(1, "PUT", "/v1/kv/stopped?timeout=1s")).status >= 500);
  });

  test("a server that has restarted without a quorum shows no commit index", async () => {
    await Promise.all([cluster.kill(1), cluster.kill(3)]);
    cluster.run(1);
    await me.go("members?member=1");
    for (const name of ["Committed", "Applied", "Digest"]) await fact(name, "–");
  });
});
