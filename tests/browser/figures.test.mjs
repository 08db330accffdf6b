// No figure that a server cannot know passes for a known one: at a reserve member, without a
// quorum, and after a restart. The figures are not listed. Whatever the leader of a healthy cluster
// shows as something must not become nothing, unless a pattern here says that it truly is.

import assert from "node:assert/strict";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { alarm, browser, Cluster, dashboard, furnish, LONG, until } from "./harness.mjs";

const RESERVE = 4;
const PATHS = ["server", "cluster", "dashboard", "server/limits", "server/history"];
/** The figures of pages and of the API that may truly be zero, whatever the leader has shown. */
const TRUE_ZEROS = [
  // The positions of a server in its own log, and the size of what it has applied.
  /server\.(log\.|disks\.|time_ms|\w+_index)|history\.\w+_index/,
  /(Applied|applied|Durable|Voted for)$/,
  // The load of the moment.
  /Requests\/s|Failed, |per second|^Top, Busiest|^Requests, .*rows|\.operations\./,
  /\.(lag|lag_ms|heard_ms|time_lag_ms)$|Lag behind|, Lag$|: Lag$/,
  /limits\.\w*(connection|inbox|wait|queue|request|reply|replies)\w*\.used/,
];
const NOTHING =
  /(?<![\d.,:\w-])0(?![\d.,:\w])|\b(none|never|nothing|nobody|off|no (?!leader|target)\w+)\b/i;

/** Only server 3 has a backup target. */
class BackedUp extends Cluster {
  line(id) {
    this.target = join(this.directory, "backups");
    return [...super.line(id), ...(id === 3 ? ["--backup-to", this.target] : [])];
  }
}

let cluster;
let chrome;
let ui;
let healthy;
let sessions;
/** The time since which a change has been in no backup. */
let unsaved;
const open = [];

before(async () => {
  [cluster, chrome] = await Promise.all([BackedUp.start(["--election-timeout", "2s"]), browser()]);
  ui = dashboard(cluster, chrome, open);
  ({ sessions } = await furnish(cluster));
  await cluster.join(RESERVE, "reserve");
  const backup = async (id) => (await cluster.get(id, "/v1/server")).backup;
  await until("a backup of everything", async () => (await backup(1)).last);
  await until("the last changes", async () => (await backup(1)).unsaved_ms === 0);
  await until("a file in place of the target", () => {
    renameSync(cluster.target, `${cluster.target}-${Date.now()}`);
    writeFileSync(cluster.target, "");
    return true;
  });
  await cluster.put("unsaved", "x");
  unsaved = Date.now();
  const leader = await cluster.leader();
  await until("an unsaved change", async () => (await backup(leader)).unsaved_ms > 0);
  healthy = await figuresAt(leader);
});
afterEach(() => Promise.all(open.splice(0).map((context) => context.close())));
after(() => Promise.all([chrome.close(), cluster.stop()]));

/** Returns the texts of a page that may be figures, each with a name. It runs in the page. */
function textsOfPage() {
  const words = (element) => (element?.textContent ?? "").replace(/\s+/g, " ").trim();
  const nameOf = (element) => {
    if (element.matches("dd")) return words(element.previousElementSibling);
    if (element.matches(".key b")) return words(element.parentElement).replace(words(element), "");
    const row = element.closest("[role=row]");
    if (!row) return element.className || element.tagName;
    const titles = element.closest("[role=grid]").querySelectorAll("[role=columnheader]");
    return `${words(row.firstElementChild)}, ${words(titles[[...row.children].indexOf(element)])}`;
  };
  const texts = [];
  const parts = "dd, [role=gridcell], .key b, h2, .hint, .bar-label";
  for (const element of document.querySelectorAll(`main :is(${parts})`)) {
    const panel = element.closest(".panel, .card");
    const title = words(panel?.querySelector("h2")).replace(/[\d–][\d.,]*/g, "#");
    const place = panel?.ariaLabel ?? title.replace(/s\b/g, "");
    texts.push([`${place}: ${nameOf(element)}`, words(element)]);
  }
  // A table without rows says why.
  for (const grid of document.querySelectorAll("main [role=grid]")) {
    const rows = grid.querySelector("[role=gridcell]:not(:only-child)");
    const isUnknown = /not available/i.test(words(grid.parentElement));
    texts.push([`${grid.ariaLabel}: rows`, rows ? "1" : isUnknown ? "–" : "0"]);
  }
  return texts;
}

/** Returns the numbers in JSON, each with its path. Items are named by their id or limit. */
function numbersOf(json, path) {
  if (typeof json === "number") return [[path, String(json)]];
  if (!json || typeof json !== "object") return [];
  const nameOf = (key, item) => (Array.isArray(json) && (item?.id ?? item?.limit?.name)) || key;
  return Object.entries(json).flatMap(([key, it]) => numbersOf(it, `${path}.${nameOf(key, it)}`));
}

/** Returns all figures of the pages and of the API of a server, by name. */
async function figuresAt(id) {
  const now = Date.now();
  const points = async () => (await cluster.get(id, `/v1/server/history?after=${now}`)).points;
  await until("two frames", async () => (await points()).length >= 2);
  const figures = [];
  for (const path of PATHS) {
    const json = await cluster.get(id, `/v1/${path}`);
    figures.push(...numbersOf(json.points?.at(-1) ?? json, path));
  }
  const { page } = await ui.look(id, "#/overview?limits=all&quotas=all");
  // A server that has not caught up makes each read wait for all of its timeout.
  if (!(await cluster.get(id, "/v1/cluster")).leader)
    await page.route(/\/v1\/(kv|sessions|locks|top)/, (route) => {
      const url = new URL(route.request().url());
      url.searchParams.set("timeout", "1s");
      return route.continue({ url: url.href });
    });
  for (const link of await page.locator(".side a").all()) {
    const name = await link.innerText();
    if (name !== "Overview") await link.click();
    await page.getByRole("heading", { level: 1, name }).waitFor();
    const main = page.locator("main");
    await until(`${name} to load`, async () => !/loading/i.test(await main.innerText()));
    assert.doesNotMatch(await main.innerText(), /\b(NaN|undefined|null|Infinity)\b|∞/, name);
    const texts = await page.evaluate(textsOfPage);
    figures.push(...texts.map(([label, text]) => [`${name}, ${label}`, text]));
  }
  await page.close();
  return new Map(figures);
}

async function assertNoFalseZero(id) {
  const figures = await figuresAt(id);
  const shared = [...figures].filter(([name]) => healthy.has(name));
  assert.ok(shared.length > 100, `only ${shared.length} figures are compared`);
  const wasSomething = (name) => !NOTHING.test(healthy.get(name)) && healthy.get(name) !== "–";
  const zeros = shared
    .filter(([name, text]) => NOTHING.test(text) && wasSomething(name))
    .filter(([name]) => !TRUE_ZEROS.some((pattern) => pattern.test(name)));
  assert.deepEqual(zeros.map(([name, text]) => `${name} = ${text}, not ${healthy.get(name)}`), []);
}

test("an incident has addresses and backup locations, but no keys, values or locks", async () => {
  const { page } = await ui.look(1);
  await alarm(page, "Deadlock");
  const download = page.waitForEvent("download");
  await ui.choose(page, "Incident", "Save incident");
  const text = String(gunzipSync(readFileSync(await (await download).path())));
  for (const part of [cluster.peer(2), cluster.target, "billing-worker-1"])
    assert.ok(text.includes(part), part);
  assert.doesNotMatch(text, /app\/config|db-1\.internal|user number|invoices|ledger/);
});

test("a reserve member shows no false zero", () => assertNoFalseZero(RESERVE));

test("a server without a quorum shows no false zero", async () => {
  await Promise.all([2, 3, RESERVE].map((id) => cluster.kill(id)));
  await until("no leader", async () => !(await cluster.get(1, "/v1/cluster")).leader);
  await assertNoFalseZero(1);
});

test("a restarted server shows no false zero", async () => {
  await cluster.kill(1);
  cluster.run(1);
  await assertNoFalseZero(1);
});

test("after an outage, sessions have their full timeout, and unsaved time is kept", async () => {
  if (LONG) await until("73 unsaved seconds", () => Date.now() - unsaved > 73_000);
  const started = Date.now();
  for (const id of [2, 3]) cluster.run(id);
  await Promise.all(cluster.ids.map((id) => cluster.ready(id)));
  const session = await until("a session", () => cluster.get(1, `/v1/sessions/${sessions[2]}`));
  assert.ok(session.keep_alive_age_ms <= Date.now() - started);
  const { page } = await ui.look(1);
  const risk = await until("the time at risk", async () => {
    const text = await page.locator(".backups dd").nth(1).innerText();
    assert.ok(!/nothing/.test(text));
    return /unknown|the last (?:(\d+) min ?)?(?:([\d.]+) s)?/.exec(text);
  });
  const [text, minutes = 0, seconds = 0] = risk;
  const shown = minutes * 60_000 + seconds * 1000;
  assert.ok(text === "unknown" || shown > started - unsaved - 1000, text);
});

test("if the only server with a target is down, the alarm says so", async () => {
  const { page } = await ui.look(1);
  await alarm(page, "Check the target");
  await cluster.kill(3);
  await alarm(page, `Start server ${cluster.located(3)}: it has a backup target`);
  await page.getByText("Check the target").waitFor({ state: "detached" });
});
