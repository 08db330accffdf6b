// One cluster through the loss of a member, of its quorum, of all servers, and of its backups.

import assert from "node:assert/strict";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { alarm, browser, Cluster, dashboard, sleep, until, visit } from "./harness.mjs";
import { longTest } from "./tiers.mjs";

/** The error that a displayed time may have, and an outage that is longer, in milliseconds. */
const SLACK = 2200;
const OUTAGE = 4000;

class BackedUp extends Cluster {
  prepare() {
    this.target = join(this.directory, "backups");
    this.flags.push("--backup-to", this.target, "--backup-every", "3s");
  }
}

let cluster;
let chrome;
let ui;
const open = [];

before(async () => {
  [cluster, chrome] = await Promise.all([BackedUp.start(["--election-timeout", "2s"]), browser()]);
  ui = dashboard(cluster, chrome, open);
});
afterEach(() => Promise.all(open.splice(0).map((context) => context.close())));
after(() => Promise.all([chrome.close(), cluster.stop()]));

const says = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const frames = async (id, from) =>
  (await cluster.get(id, `/v1/cluster/history?after=${from}`)).frames;
const events = async (id, from) => (await frames(id, from)).flatMap((frame) => frame.events);
const kill = (ids) => Promise.all(ids.map((id) => cluster.kill(id)));

/** Waits until all running servers have recorded the present. */
async function recorded() {
  const now = Date.now();
  for (const id of cluster.processes.keys())
    await until("new frames", async () => (await frames(id, now)).length > 2);
}

async function restart(ids) {
  for (const id of ids) cluster.run(id);
  await Promise.all(ids.map((id) => cluster.ready(id)));
}

/** Writes a key and takes a lock of this name. */
async function act(name) {
  const session = await until("a session", () => cluster.session(name));
  const from = Date.now();
  await until("the lock", async () => (await cluster.lock(name, session)).token);
  const { index } = await until("the key", () => cluster.put(name, "x", "&ttl=30m"));
  return { name, index, from, to: Date.now() };
}

test("a restarted member does not repeat that it missed its heartbeats", async () => {
  const away = await ui.follower();
  const isMissed = (e) => e.member === away && e.status === "unavailable";
  const feed = async (id) => (await cluster.get(id, "/v1/cluster/events")).events;
  const isSnapshot = (e) => e.member === away && e.type === "snapshot";
  const { reason } = await until("a snapshot", async () => {
    await cluster.call(away, "POST", "/v1/snapshots");
    return (await feed(away)).findLast(isSnapshot);
  });
  await cluster.kill(away);
  const killed = Date.now();
  await until("its absence", async () => (await feed(cluster.alive())).some(isMissed));
  await restart([away]);
  await recorded();
  assert.deepEqual((await feed(away)).filter(isMissed), []);
  const isRepeated = (e) => isSnapshot(e) && e.reason === reason && e.time_ms > killed;
  assert.deepEqual((await events(away, killed)).filter(isRepeated), []);
  const { page } = await ui.look(cluster.alive(), "#/tail");
  await page.locator(".table-row").first().waitFor();
  await visit(page, `tail?filter=server ${away} has missed its heartbeats`);
  const others = page.locator(".table-body .table-row", { hasNotText: /heartbeats|gap/ });
  await others.first().waitFor({ state: "detached" });
  for (const row of await ui.row(page, "Events", "heartbeats").all()) {
    await row.click();
    assert.notEqual(JSON.parse(await page.locator(".entry").innerText()).seen_by, away);
  }
});

test("without a quorum, expiry is paused, and each server shows the outage later", async () => {
  await act("survivor");
  const { page } = await ui.look(1, "#/sessions");
  await ui.row(page, "Sessions", /survivor.*min/).waitFor();
  await kill([2, 3]);
  await ui.row(page, "Sessions", /survivor.*paused/).waitFor();
  await page.locator(".is-stale").waitFor();
  for (const link of await page.locator(".side a").all()) {
    await link.click();
    await says(page, "h1", await link.innerText());
    await says(page, ".notice", /Data may be stale[\s\S]*expiry is paused/);
  }
  await visit(page, "keys?key=survivor");
  await says(page, ".detail pre", "x");
  await says(page, ".table-row", /survivor.*expiry paused/);
  await recorded();
  await visit(page, "sessions");
  await restart([2, 3]);
  await ui.row(page, "Sessions", /survivor.*min/).waitFor();
  await page.getByText("Data may be stale").waitFor({ state: "detached" });
  await recorded();
  const turn = async (type) => (await events(1, 0)).findLast((e) => e.type === type).time_ms;
  const [lost, back] = [await turn("quorum_lost"), await turn("quorum_restored")];
  const isShaded = (plot) =>
    [...plot.querySelectorAll(".shade.outage")].some((it) => it.offsetWidth > plot.offsetWidth / 2);
  for (const name of ["Overview", "Elections"]) {
    await visit(page, `${name.toLowerCase()}?zoom=${lost}-${back}`);
    await says(page, "h1", name);
    await page.locator(".plot .shade.outage").first().waitFor();
    for (const plot of await page.locator(".plot").all())
      await until("its shade", () => plot.evaluate(isShaded));
  }
  await visit(page, "sessions");

  // The page loads its last two minutes first. Fewer put the outage before them without a wait.
  await page.route(/lib\/tape\.js/, async (route) => {
    const source = await (await route.fetch()).text();
    const body = source.replace("FIRST = 120000", "FIRST = 1000");
    assert.notEqual(body, source);
    await route.fulfill({ body, contentType: "text/javascript" });
  });
  await page.reload();
  await page.locator(".track .reign.none:not(.outage)").first().waitFor();
  for (const tab of [page, (await ui.look(2)).page]) {
    await tab.locator(".track .outage").first().waitFor();
    await visit(tab, "tail?filter=quorum");
    // Server 2 has seen the outage's end if it was back before server 3.
    const reason = tab === page ? "server 1 reaches only 1 of 3" : "(no leader|server 2) reaches";
    await says(tab, ".table-body", new RegExp(`Quorum lost: ${reason}.*Quorum restored`));
    await visit(tab, `overview?at=${Math.round((lost + back) / 2)}`);
    await alarm(tab, tab === page ? "No quorum" : /No quorum.*nothing could be written/);
  }
});

longTest("times and ages follow the wall clock although log time stood still", async () => {
  const early = await act("early");
  await recorded();
  await kill(cluster.ids);
  // Without its recording, this server has to learn the earlier lags from the others.
  rmSync(join(cluster.directory, "server-3", "0000000001-0000.tmp"));
  await sleep(OUTAGE);
  cluster.run(3);
  await until("the first server", () => cluster.get(3, "/v1/server"));
  const { page } = await ui.look(3, "#/locks", { timezoneId: "UTC" });
  // It serves no reads yet, which must not look like an empty cluster.
  await says(page, "[aria-label=Locks]", "Not available.");
  await restart([1, 2]);
  const late = await act("late");
  await recorded();
  const text = (selector, hasText) => page.locator(selector, { hasText }).last().innerText();
  const isNear = ({ from, to }, ms) => from - SLACK < ms && ms < to + SLACK;
  const heldFor = async (deed) => {
    await visit(page, `locks?lock=${deed.name}`);
    await says(page, ".detail h2", deed.name);
    await until(`the age of ${deed.name}`, async () => {
      const shown = await text(".holders li", deed.name);
      const [, min = 0, s = 0] = /for (?:(\d+) min ?)?(?:([\d.]+) s)?/.exec(shown);
      return isNear(deed, Date.now() - min * 60000 - s * 1000);
    });
  };
  for (const deed of [early, late]) {
    await heldFor(deed);
    for (const [address, selector, hasText] of [
      [`keys?key=${deed.name}&history=1`, ".versions li", "current"],
      [`log?from=${deed.index}`, ".table-row", `put ${deed.name}`],
    ]) {
      await visit(page, address);
      const [clock] = /\d\d:\d\d:\d\d/.exec(await text(selector, hasText));
      const on = (ms) => Date.parse(`${new Date(ms).toISOString().slice(0, 11)}${clock}Z`);
      const times = [deed.from - SLACK, deed.to + SLACK].map(on);
      assert.ok(times.some((ms) => isNear(deed, ms)), `${address}: ${clock}`);
    }
  }
  // A token without a right to the cluster gets no recording.
  await page.route(/auth\/self/, async (route) => {
    const response = await route.fetch();
    const rights = [{ rules: [{ prefix: "", locks: "read" }] }];
    const token = { enabled: true, name: "app", cluster: "none", rights };
    await route.fulfill({ response, json: { ...(await response.json()), ...token } });
  });
  await page.reload();
  await says(page, ".health", "No right");
  for (const deed of [early, late]) await heldFor(deed);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("the overview has sizes against their quotas, and the state of the backups", async () => {
  const limit = () => cluster.call(1, "PUT", "/v1/quotas", '{"bytes":1048576}');
  await until("the quota", async () => (await limit()).status === 200);
  await until("the key", () => cluster.put("large", "x".repeat(200 * 1024)));
  const { page, faults } = await ui.look(1);
  await says(page, ".chart", /Data size.*used \d00 KiB.*quota 1.0 MiB/);
  await says(page, ".chart", /Memory for data.*used [\d.]+ .iB.*quota [\d.]+ .iB/);
  await says(page, ".backups", /Last good backup.*s ago/);
  await until("a file in place of the target", () => {
    renameSync(cluster.target, `${cluster.target}-${Date.now()}`);
    writeFileSync(cluster.target, "");
    return true;
  });
  await alarm(page, /backup.* The last good one is .* old/);
  await says(page, ".backups .caution", /attempts? failed/);
  await until("another key", () => cluster.put("unsaved", "x"));
  await says(page, ".backups", /would lose.*the last \d.* of changes/);
  await says(page, ".backups .caution", /cannot write changes/);
  rmSync(cluster.target);
  await page.locator(".backups .badge.ok").waitFor();
  await says(page, ".backups", /would lose\s*nothing/);
  assert.deepEqual(faults, []);
});
