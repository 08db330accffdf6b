// The past of five real servers: the scrubber, a restart, and a saved incident.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { gunzipSync } from "node:zlib";
import {
  Cluster,
  alarm,
  browser,
  close,
  dashboard,
  fromDisk,
  until,
  visit,
  watched,
} from "./harness.mjs";

const TIMED = ["overview", "members", "elections", "log", "events"];
const PARTS = ".health, .alarms, h2, .facts, .cursors, .chart .hint, [aria-rowindex='2'] a";

describe("the last hour", { timeout: 600_000 }, () => {
  let cluster, chrome, ui, page, faults, id, old, next, then, killed, file, seen;

  const open = async (tab, name) => {
    await tab.locator(".side").getByRole("link", { name }).click();
    await tab.getByRole("heading", { level: 1, name }).waitFor();
  };
  const says = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  /** Returns all figures of the recorded pages. */
  const contents = async (tab) => {
    const found = [];
    for (const name of TIMED) {
      await open(tab, name);
      found.push(await tab.locator(PARTS).allTextContents());
    }
    return found;
  };

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "2s"], 5);
    chrome = await browser();
    ui = dashboard(cluster, chrome, []);
    [old, id] = [await cluster.leader(), await ui.follower()];
    ({ page, faults } = await ui.look(id));
    file = join(cluster.directory, "incident.json.gz");
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });

  test("a follower shows the figures and the requests of all five", async () => {
    for (const at of cluster.ids) await cluster.call(at, "PUT", `/v1/kv/at/${at}`, "x");
    await until("the figures of the API", async () => {
      const { servers } = await cluster.get(id, "/v1/cluster/view?all");
      const rows = await page.locator(".table-row").allInnerTexts();
      return servers.every(({ server: s }, i) =>
        new RegExp(`^${s.id}\\s[^]*${s.role}[^]*none[^]*\\s${s.applied_index}\\s`).test(rows[i]),
      );
    });
    await says(".key", "write");
    await says(".numbers", "Keys5");
  });

  test("what-if changes nothing but the page", async () => {
    await open(page, "members");
    const supposed = (title, text) =>
      page.getByRole("row", { name: title }).locator("td:last-child", { hasText: text }).waitFor();
    const methods = new Set(["GET"]);
    page.on("request", (request) => methods.add(request.method()));
    for (const n of [1, 2]) await page.getByRole("button", { name: `Server ${n} ● up` }).click();
    await supposed("Stops without", "3 or 4 or 5");
    await ui.choose(page, "Simulated type of server 3", "passive");
    await supposed("Can write", "no");
    await page.getByRole("button", { name: "Add a server" }).click();
    await supposed("Can write", "yes");
    await page.goBack();
    await supposed("Can write", "no");
    assert.equal(methods.size, 1);
  });

  test("before a kill, every page and chart shows the old leader", async () => {
    const { points } = await cluster.get(id, "/v1/server/history");
    then = points.at(-1);
    await cluster.kill(old);
    killed = Date.now();
    next = await cluster.leader();
    await says(".health", `4 of 5 voters, can lose 1, leader ${next}`);
    await page.locator(".reign:is(.term-0, .term-1)").nth(1).waitFor();
    const at = () => Number(/at=(\d+)/.exec(page.url())?.[1]);
    await page.getByRole("slider").click({ position: { x: 0, y: 20 } });
    await until("the first frame", at);
    await until("the frame", async () => at() >= then.time_ms || page.keyboard.press("ArrowRight"));
    assert.equal(at(), then.time_ms);
    const check = async (leader) => {
      for (const name of ["keys", "sessions", "locks", "requests", ...TIMED]) {
        await open(page, name);
        await says(".health", `leader ${leader}`);
        if (/overview|members/.test(name)) await says(".table-row", `${leader}★ leader`);
        if (name === "elections") await says("h2", `led by server ${leader}`);
        if (name === "overview")
          await page.locator(".chart", { hasText: `leader ${leader}` }).nth(5).waitFor();
      }
    };
    await check(old);
    assert.equal(await page.getByText(`in term ${then.term + 1}`).count(), 0);
    await open(page, "log");
    await says(".cursors", `commit${then.commit_index}durable`);
    assert.equal(await page.getByRole("button", { name: "Compact" }).count(), 0);
    seen = await contents(page);
    const download = page.waitForEvent("download");
    await ui.choose(page, "Incident", "Save incident");
    await (await download).saveAs(file);
    await page.getByRole("button", { name: "Back to live" }).click();
    await check(next);
    assert.deepEqual(faults, []);
  });

  test("charts share a cursor, and a drag zooms all of them", async () => {
    await open(page, "elections");
    await page.locator(".lane").nth(old - 1).locator(".band.unknown").last().waitFor();
    const { x, y, width } = await page.locator(".plot").boundingBox();
    await page.mouse.move(x + width / 2, y + 20);
    await page.mouse.down();
    await page.mouse.move(x + width - 10, y + 20);
    await page.mouse.up();
    await open(page, "overview");
    await page.getByRole("link", { name: "Zoom out" }).waitFor();
    await page.locator(".plot").first().hover();
    await page.locator(".hair").nth(5).waitFor();
    await close(page);
  });

  test("the killed server still has its past, and shows the gap", async () => {
    appendFileSync(join(cluster.directory, `server-${old}`, "0000000001-0000.tmp"), '{"torn');
    await until("an absence that counts as a gap", () => Date.now() - killed > 4000);
    const started = Date.now();
    cluster.run(old);
    const points = await until("a new point", async () => {
      const history = await cluster.get(old, "/v1/server/history");
      return history.points.at(-1).time_ms > started && history.points;
    });
    ({ page } = await ui.look(old));
    await visit(page, `elections?at=${points.findLast((p) => p.time_ms < started).time_ms}`);
    await says("h2", `led by server ${old}`);
    await visit(page, `elections?at=${started}`);
    await alarm(page, `Server ${cluster.located(old)} recorded nothing.`);
  });

  test("a live dashboard opens an incident, and refuses other files", async () => {
    const incident = JSON.parse(gunzipSync(readFileSync(file)));
    const input = page.locator("input[type=file]");
    for (const [text, said] of [
      ["\x1f nonsense", "not a saved incident"],
      [JSON.stringify({ ...incident, frames: incident.frames.slice(1) }), "damaged"],
    ]) {
      await input.setInputFiles({ name: "x", mimeType: "text/plain", buffer: Buffer.from(text) });
      await says(".notice", said);
    }
    await input.setInputFiles(file);
    await says(".pill", "replay");
    assert.deepEqual(await contents(page), seen);
    await page.getByRole("button", { name: "Back to live" }).click();
    await ui.live(page);
  });

  test("a fresh browser without a cluster shows the same", async (t) => {
    await chrome.close();
    for (const one of [...cluster.processes.keys()]) await cluster.kill(one);
    const words = ["dev", "--replay", file, "--http", new URL(cluster.url(6)).host];
    const replay = spawn(process.env.COPYCAT_BINARY, words);
    t.after(() => replay.kill());
    chrome = await browser();
    const context = await chrome.newContext({ viewport: { width: 1440, height: 900 } });
    await fromDisk(context);
    ({ page, faults } = await watched(context, [cluster.url(6)]));
    await until("the replay", () => fetch(cluster.url(6)));
    await page.goto(cluster.url(6));
    assert.deepEqual(await contents(page), seen);
    await page.getByRole("button", { name: "Play", exact: true }).click();
    await says(".health", `leader ${next}`);
    assert.deepEqual(faults, []);
    const foreign = await cluster.call(6, "GET", "/v1/incident", null, { Origin: "http://a.test" });
    assert.equal(foreign.status, 403);
    writeFileSync(file, "{}");
    assert.match(String(spawnSync(process.env.COPYCAT_BINARY, words).stderr), /not an incident/);
  });
});
