// The outages of the timeline and of saved incidents, compared with the writes that failed.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { alarm, browser, Cluster, dashboard, LONG, sleep, until, visit } from "./harness.mjs";

/** The error that an outage may have, and the age at which frames are rolled up, in ms. */
const TOLERANCE = 2000;
const ELEVEN_MINUTES = 660_000;
const SEEDS = LONG ? [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12] : [1, 2];

let cluster;
let chrome;
let ui;
let writer;
let isWriting = true;
const open = [];
/** @type {{sent: number, ended: number, ok: boolean}[]} */
const writes = [];
/** A moment at which the cluster worked, while the only witness of its outage was down. */
let unwitnessed;

async function write() {
  for (let turn = 0; isWriting; turn += 1) {
    const running = [...cluster.processes.keys()];
    const id = running[turn % running.length] ?? 1;
    const sent = Date.now();
    const answer = await cluster.call(id, "PUT", "/v1/kv/x?timeout=300ms", "x").catch(() => null);
    writes.push({ sent, ended: Date.now(), ok: answer?.status < 300 });
    await sleep(100);
  }
}

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start(["--election-timeout", "1s"]), browser()]);
  ui = dashboard(cluster, chrome, open);
  writer = write();
});
afterEach(() => Promise.all(open.splice(0).map((context) => context.close())));
after(async () => {
  isWriting = false;
  await Promise.all([writer, chrome.close(), cluster.stop()]);
});

const frames = async (id, from = 0) =>
  (await cluster.get(id, `/v1/cluster/history?after=${from}`)).frames;

/** Waits until each running server has recorded two more frames. */
async function recorded() {
  const now = Date.now();
  for (const id of cluster.processes.keys())
    await until("new frames", async () => (await frames(id, now)).length >= 2);
}

/** Kills those of the servers that run, starts the others, and waits for the effect on writes. */
async function toggle(ids) {
  const turn = (id) => (cluster.processes.has(id) ? cluster.kill(id) : cluster.run(id));
  await Promise.all(ids.map(turn));
  const now = Date.now();
  if (cluster.processes.size >= 2) {
    await until("a write", () => writes.some((it) => it.ok && it.sent > now));
    await recorded();
  } else {
    await until("an outage", () => writes.at(-1).sent > now + TOLERANCE + 500);
  }
}

const startAll = () => toggle(cluster.ids.filter((id) => !cluster.processes.has(id)));

/** Returns the pauses between good writes, each with the earliest and latest start and end. */
function pauses() {
  const good = writes.flatMap((it, at) => (it.ok ? [at] : []));
  return good.slice(1).map((next, i) => ({
    from: [writes[good[i]].sent, writes[good[i] + 1].ended],
    to: [writes[next - 1].sent, writes[next].ended],
  }));
}

/** Checks that each outage is a pause of the writes, and each long pause an outage. */
function compare(where, outages, tolerance) {
  const isWithin = (ms, [first, last]) => first - tolerance <= ms && ms <= last + tolerance;
  const agree = ({ from, to }, pause) => isWithin(from, pause.from) && isWithin(to, pause.to);
  const all = pauses();
  const long = all.filter((pause) => pause.to[0] - pause.from[1] > tolerance);
  const context = `${where}: ${JSON.stringify({ outages, long })}`;
  for (const outage of outages)
    assert.ok(all.some((pause) => agree(outage, pause)), `a false outage in ${context}`);
  for (const pause of long)
    assert.ok(outages.some((outage) => agree(outage, pause)), `a missing outage in ${context}`);
  assert.ok(outages.length > 0, context);
}

async function savedIncident(page) {
  const download = page.waitForEvent("download");
  await ui.choose(page, "Incident", "Save incident");
  return readFileSync(await (await download).path());
}

function outagesOf(incident) {
  const { events } = JSON.parse(gunzipSync(incident));
  const turns = events.filter((e) => e.type.startsWith("quorum_"));
  return turns.flatMap((e, i) =>
    e.type === "quorum_lost" ? [{ from: e.time_ms, to: turns[i + 1]?.time_ms }] : [],
  );
}

async function timeline(page) {
  const drawn = page.locator(".track .outage");
  const titles = await drawn.evaluateAll((all) => all.map((it) => it.title));
  const today = new Date().toISOString().slice(0, 10);
  const parse = (text) => Date.parse(`${text.includes(" ") ? text : `${today} ${text}`}Z`);
  return titles.map((title) => {
    const [, from, to] = /from (.*) to (.*)/.exec(title);
    return { from: parse(from), to: parse(to) };
  });
}

/** Checks the timeline and an incident of each member. `lateness` is that of the recorders. */
async function checkMembers(lateness) {
  const tolerance = TOLERANCE + lateness;
  for (const id of cluster.ids) {
    const { page } = await ui.look(id, "#/elections?utc=1");
    const buffer = await savedIncident(page);
    const outages = outagesOf(buffer);
    compare(`the incident of server ${id}`, outages, tolerance);
    await page.locator(".track .outage").nth(outages.length - 1).waitFor({ state: "attached" });
    compare(`the timeline of server ${id}`, await timeline(page), tolerance);
    const file = { name: "incident", mimeType: "application/gzip", buffer };
    await page.locator("input[type=file]").setInputFiles(file);
    await page.locator(".pill", { hasText: "replay" }).waitFor();
    assert.deepEqual(await timeline(page), outages);
    // A server may know of an outage from before its first frame, which has no moment to show.
    const [first] = JSON.parse(gunzipSync(buffer)).frames;
    const middles = outages.map(({ from, to }) => Math.round((from + to) / 2));
    for (const middle of middles.filter((ms) => ms >= first.time_ms)) {
      await show(page, middle);
      await alarm(page, /No quorum|No leader/);
      await page.locator(".health .badge.bad").waitFor();
    }
    await show(page, unwitnessed);
    assert.doesNotMatch(await page.locator(".alarms").innerText(), /No quorum/);
    await page.close();
  }
}

async function show(page, ms) {
  await visit(page, `elections?utc=1&at=${ms}`);
  await page.locator(".when", { hasText: new Date(ms).toISOString().slice(11, 19) }).waitFor();
}

/** The most by which a recorder was late. A quiet machine is allowed nothing. */
let lateness = 0;

test("each member shows the outages that a writer saw, in any order of kills", async () => {
  await recorded();
  await toggle([1, 3]);
  await cluster.kill(2);
  await toggle([1, 3]);
  unwitnessed = writes.findLast((it) => it.ok).sent;
  await until("more writes", () => writes.at(-1).sent > unwitnessed + (LONG ? 40_000 : TOLERANCE));
  await toggle([2]);
  for (const seed of SEEDS) {
    let state = seed * 7919;
    const below = (n) => {
      state = (state * 48271) % 2147483647;
      return state % n;
    };
    for (let step = 0; step < (LONG ? 5 : 2); step += 1) {
      const chosen = 1 + below(7);
      if (LONG) await sleep(below(1000));
      await toggle(cluster.ids.filter((id) => chosen & (1 << (id - 1))));
    }
    await startAll();
  }
  const all = (await Promise.all(cluster.ids.map((id) => frames(id)))).flat();
  // The first frame of a run covers up to two seconds.
  if (!LONG) lateness = Math.max(0, ...all.map((frame) => frame.span_ms - 2000));
  await checkMembers(lateness);
});

test("they stay the same when the frames are rolled up", async () => {
  await recorded();
  await toggle(cluster.ids);
  isWriting = false;
  await writer;
  for (const it of writes) {
    it.sent -= ELEVEN_MINUTES;
    it.ended -= ELEVEN_MINUTES;
  }
  unwitnessed -= ELEVEN_MINUTES;
  for (const id of cluster.ids) {
    const path = join(cluster.directory, `server-${id}`, "0000000001-0000.tmp");
    const earlier = (ms) => String(ms - ELEVEN_MINUTES);
    writeFileSync(path, readFileSync(path, "utf8").replace(/\b\d{13}\b/g, earlier));
  }
  isWriting = true;
  writer = write();
  await startAll();
  for (const id of cluster.ids)
    assert.ok((await frames(id)).some((frame) => frame.span_ms > 2500), "no frame is rolled up");
  await checkMembers(lateness);
});
