// Every view comes back by itself: after an outage, a partition, a restore, the join of a member,
// and a failover over TLS and behind a proxy.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { forward, serve } from "../kit/node/relay.mjs";
import { alarm, browser, Cluster, close, dashboard, fromDisk, sleep, until } from "./harness.mjs";
import { longTest } from "./tiers.mjs";
import { Delayed } from "./scenes.mjs";
import { user } from "./user.mjs";

const LIMIT = { timeout: 600_000 };
const copycat = (...words) =>
  execFileSync(process.env.COPYCAT_BINARY, words, { encoding: "utf8", stdio: "pipe" }).trim();

const VIEWS = [
  "keys",
  "keys?view=changes",
  "keys?filter=mark",
  "keys?key=latest",
  "tail?source=keys",
  "tail?source=log",
  "sessions",
  "locks",
];

async function start(t, Kind, ...how) {
  const [cluster, chrome] = await Promise.all([Kind.start(...how), browser()]);
  t.after(() => Promise.all([chrome.close(), cluster.stop()]));
  return { cluster, chrome, ui: dashboard(cluster, chrome, []) };
}

/** Writes a name that each of the views has. */
async function mark(cluster, name) {
  await until("a write", () => cluster.put(name, "v"));
  await cluster.put("latest", name);
  await cluster.lock(name, await cluster.session(name));
}

longTest("all views outlast failed reads, an outage and a restore", LIMIT, async (t) => {
  const { cluster, ui } = await start(t, Cluster, [], 1);
  await mark(cluster, "mark-first");
  const { context, page: first } = await ui.look(1);
  await close(first);
  const users = [];
  for (const view of VIEWS) {
    users.push(user(await context.newPage()));
    await users.at(-1).page.goto(`${cluster.url(1)}/#/${view}`);
    await ui.live(users.at(-1).page);
  }
  const allShow = async (name) => {
    for (const [at, { page }] of users.entries()) {
      // These two are read only once, and the tails show only what is new.
      if (/changes|filter/.test(VIEWS[at])) await page.getByText("mark-first").first().waitFor();
      else await until(VIEWS[at], () => mark(cluster, name).then(() => isShown(page, name)));
      await page.locator("main .trouble").waitFor({ state: "detached" });
    }
  };
  const isShown = (page, name) => sleep(500).then(() => page.getByText(name).count());

  const data = /\/v1\/(kv|changes|history|log|sessions|locks)/;
  await context.route(data, (route) => route.abort());
  await users[1].page.reload();
  await users[2].page.reload();
  await mark(cluster, "mark-missed");
  const written = Date.now();
  for (const { says } of users) await says("main .trouble", "does not answer");
  await sleep(2000);
  await context.unroute(data);
  await allShow("mark-failed");
  const row = users[4].page.getByRole("row").filter({ hasText: "mark-missed" });
  const shown = Date.parse(`${new Date().toDateString()} ${await row.locator("time").innerText()}`);
  assert.ok(shown <= written, "a change has the time of its write");

  await cluster.kill(1);
  await users[0].says(".pill", "no answer");
  cluster.run(1);
  await allShow("mark-restarted");

  const [file, directory] = ["backup", "server-1"].map((name) => join(cluster.directory, name));
  copycat("snapshot", "save", file, "--endpoint", cluster.url(1));
  await mark(cluster, "mark-lost");
  await users[0].says("main", "mark-lost");
  await cluster.kill(1);
  rmSync(directory, { recursive: true });
  const flags = ["--data", directory, "--id", "1", "--bootstrap", `1=${cluster.peer(1)}`];
  copycat("snapshot", "restore", file, ...flags);
  cluster.run(1);
  await until("the restored cluster", () => mark(cluster, "mark-restored").then(() => true));
  await users[1].press("Refresh");
  await users[1].says("main", "mark-restored");
  for (const at of [1, 2]) [users[at], VIEWS[at]] = [users[0], VIEWS[0]];
  await allShow("mark-restored");
  for (const { page } of users) assert.equal(await page.getByText("mark-lost").count(), 0);
});

test("figures are unknown after a restart without a quorum", LIMIT, async (t) => {
  const { cluster, ui } = await start(t, Cluster);
  await mark(cluster, "mark");
  const me = user((await ui.look(1)).page);
  await me.says(".numbers", /Keys2Sessions1/);
  await Promise.all([2, 3].map((id) => cluster.kill(id)));
  await alarm(me.page, "No quorum");
  await me.says(".numbers", /Keys2Sessions1/);
  await cluster.kill(1);
  cluster.run(1);
  await me.says(".numbers", /Keys–Sessions–Locks, waits– · –/);
  await me.shoot("unknown");
  for (const [view, text] of Object.entries({ sessions: "– sessions", locks: "All locks" })) {
    await me.go(view);
    await me.says("main", new RegExp(`${text}.*Not available`, "s"));
  }
  cluster.run(2);
  await me.says("main", "1 lock");
});

test("a page reaches members that join after it has loaded", LIMIT, async (t) => {
  const { cluster, chrome, ui } = await start(t, Cluster, [], 1);
  await cluster.put("draft", "v");
  const me = user(await chrome.newPage());
  await fromDisk(me.page.context());
  await me.page.goto(`${cluster.url(1)}/#/keys?key=draft`);
  await me.press("Edit");
  await me.page.locator("textarea").fill("unsaved");
  for (const id of [2, 3]) await cluster.join(id, "active");
  await me.says(".health", "3 of 3");
  await sleep(3000);
  assert.equal(await me.page.locator("textarea").inputValue(), "unsaved");
  const reloaded = me.page.waitForEvent("load");
  await me.press("Save");
  await reloaded;
  await ui.live(me.page);
  await cluster.kill(1);
  await me.says(".health", "2 of 3");
  await me.says(".detail pre", "unsaved");
});

longTest("both sides of a partition tell the truth, and heal", LIMIT, async (t) => {
  const { cluster, ui } = await start(t, Delayed, ["--election-timeout", "1500ms"]);
  await cluster.put("split", "before");
  const [leader, all] = [await cluster.leader(), cluster.ids.map((id) => cluster.url(id))];
  const other = cluster.ids.find((id) => id !== leader);
  const look = async (id) => user((await ui.look(id, "#/keys?key=split", {}, all)).page);
  const [few, most] = [await look(leader), await look(other)];
  await few.press("Edit");
  await few.page.locator("textarea").fill("minority");
  const heal = cluster.partition(leader);
  await alarm(few.page, /No quorum.*this browser, server . answers, server . answers/);
  await most.says(".health", "2 of 3 voters");
  await most.press("Edit");
  await most.page.locator("textarea").fill("majority");
  await most.press("Save");
  await most.says(".detail pre", "majority");
  await few.press("Save");
  await few.sees(few.page.locator(".detail .trouble"));
  await few.shoot("partition");
  heal();
  for (const side of [few, most]) await side.says(".health", "3 of 3 voters");
  await few.press("Save");
  await few.says("dialog .diff", /majority.*minority/s);
});

test("a page with a token fails over, over TLS", LIMIT, async (t) => {
  const certs = mkdtempSync(join(tmpdir(), "copycat-certs-"));
  t.after(() => rmSync(certs, { recursive: true }));
  copycat("cert", "init", certs, "--host", "127.0.0.1");
  const { cluster, chrome } = await start(t, Cluster, ["--tls", certs]);
  const at = (id) => ["--endpoint", cluster.url(id), "--tls", certs];
  const secret = await until("tokens", () => copycat("auth", "enable", ...at(1)));
  const context = await chrome.newContext({ ignoreHTTPSErrors: true });
  const me = user(await context.newPage());
  await me.page.goto(`${cluster.url(1)}/#/keys?create=typed`);
  await me.page.getByLabel("Token", { exact: true }).fill(secret);
  await me.press("Sign in");
  await me.says(".health", "3 of 3");
  await me.page.locator("textarea").fill("before the failover");
  await cluster.kill(1);
  await me.says(".health", "2 of 3");
  await me.press("Create");
  await me.says(".detail pre", "before the failover");
  assert.equal(copycat("get", "typed", "--token", secret, ...at(2)), "before the failover");
});

for (const takesTurns of [false, true]) {
  const acts = takesTurns ? "takes turns" : "fails over";
  test(`a page behind a proxy that ${acts}`, LIMIT, async (t) => {
    const { cluster, chrome } = await start(t, Cluster, ["--public-url", "http://127.0.0.1/below"]);
    let turn = 0;
    const proxy = await serve((...exchange) => {
      const ids = [...cluster.processes.keys()];
      if (ids.length === 0) return exchange[1].destroy();
      turn += Number(takesTurns);
      // A proxy passes on the end of a stream.
      const passEnd = (reply) => void reply.on("error", () => exchange[1].destroy());
      delete exchange[0].headers.origin;
      forward(cluster.url(ids[turn % ids.length]), exchange, passEnd);
    });
    t.after(() => proxy[Symbol.dispose]());
    const me = user(await chrome.newPage());
    const origins = new Set();
    me.page.on("request", (request) => origins.add(new URL(request.url()).origin));
    await me.page.goto(`${proxy.url}/below/#/keys?create=typed`);
    await me.page.locator("textarea").fill("behind a proxy");
    await me.says(".health", "3 of 3");
    await cluster.kill(Number(/\d/.exec(await me.page.locator(".through").innerText())[0]));
    await me.says(".health", "2 of 3");
    await me.press("Create");
    await me.says(".detail pre", "behind a proxy");
    await me.go("overview");
    await me.says(".events", /is leader|is unavailable/);
    await me.says(".numbers", /Requests\/s\d.*Keys1/);
    assert.deepEqual([...origins], [proxy.url]);
  });
}
