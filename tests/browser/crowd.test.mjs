// The dashboard with 200,000 keys, 10,000 sessions and 2,000 locks, under 2,000 writes a second.
// Outside of the campaign, it has a twentieth of each and no limits of time.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Cluster, LONG, browser, dashboard, sleep, until, visit, within } from "./harness.mjs";
import { crowd, load } from "./scenes.mjs";

const SHARE = LONG ? 1 : 0.05;
const RATE = Number(process.env.COPYCAT_RATE || 2000 * SHARE);
const MINUTES = Number(process.env.COPYCAT_MINUTES || 30);
/** Each page, and an element that shows that its data has arrived. */
const PAGES = {
  members: ".seat",
  elections: ".lane",
  log: ".strip",
  keys: ".key-cell",
  sessions: "[aria-label=Sessions] .table-row",
  "keys?prefix=many/": ".key-cell",
  locks: ".twig",
  lens: ".bar-form",
  "tail?source=log": "[aria-label=Events] .table-row",
  overview: ".key",
};

describe("a crowded cluster", { timeout: 3_600_000 }, () => {
  let cluster, chrome, page, faults, writes;

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "3s"]);
    await crowd(cluster, SHARE);
    const id = await cluster.leader();
    chrome = await browser();
    ({ page, faults } = await dashboard(cluster, chrome, []).look(id));
    writes = load(RATE, (n) => ["PUT", `${cluster.url(id)}/v1/kv/load/${n % 99}`, "x".repeat(200)]);
  });
  after(async () => {
    writes?.stop();
    await chrome?.close();
    await cluster?.stop();
  });

  test("every page is quick, and draws only the rows in sight", async () => {
    await page.locator(PAGES.overview).first().waitFor();
    await page.evaluate(() => {
      window.tasks = [0];
      const note = (list) => window.tasks.push(...list.getEntries().map((e) => e.duration));
      new PerformanceObserver(note).observe({ type: "longtask" });
    });
    const [start, before_, all] = [Date.now(), writes.done, []];
    for (const entry of Object.entries(PAGES)) {
      const found = await page.evaluate(async ([[to, ready], stay]) => {
        const painted = () => new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
        const begun = performance.now();
        location.hash = `#/${to}`;
        do await painted();
        while (!document.querySelector(ready));
        const [shown, strokes] = [performance.now() - begun, [0]];
        await new Promise((done) => setTimeout(done, stay));
        const rows = document.querySelectorAll(".table-row").length;
        const field = document.querySelector("main input:not([type])");
        field?.focus();
        for (const letter of field ? "o 12" : "") {
          await new Promise((done) => setTimeout(done, stay / 20));
          const pressed = performance.now();
          document.execCommand("insertText", false, letter);
          await painted();
          strokes.push(performance.now() - pressed);
        }
        const task = Math.max(0, ...window.tasks.splice(0));
        return { to, rows, shown, stroke: Math.max(...strokes), task };
      }, [entry, LONG ? 3000 : 0]);
      assert.ok(found.rows < 120, JSON.stringify(found));
      all.push(found);
      if (found.to === "sessions") await page.waitForURL(/filter=o\+12/);
    }
    const rate = ((writes.done - before_) * 1000) / (Date.now() - start);
    if (LONG) console.table(all);
    console.log(`# ${Math.round(rate)} writes a second`);
    assert.ok(!LONG || rate > 0.95 * RATE);
    for (const [what, limit] of Object.entries({ shown: 1000, task: 100, stroke: 50 }))
      within(`the slowest page, ${what}`, Math.max(...all.map((one) => one[what])), limit);
    assert.deepEqual(faults, []);
  });

  test("a list of keys goes on as it is scrolled", async () => {
    await visit(page, "keys?prefix=many/&view=list");
    const grid = page.getByRole("grid", { name: "Keys" });
    await until("a deep page", async () => {
      await grid.evaluate((g) => void (g.scrollTop = g.scrollHeight));
      return /many\/(\d+)/.exec(await grid.innerText())[1] > 20000 * SHARE;
    });
  });

  test("memory stays flat", { skip: !LONG && "it takes half an hour: make campaign" }, async () => {
    const devtools = await page.context().newCDPSession(page);
    const [samples, start] = [[], Date.now()];
    while (Date.now() - start < MINUTES * 60000) {
      for (const to of Object.keys(PAGES)) await visit(page, to).then(() => sleep(12000));
      await devtools.send("HeapProfiler.collectGarbage");
      const { usedSize } = await devtools.send("Runtime.getHeapUsage");
      const { nodes } = await devtools.send("Memory.getDOMCounters");
      const age = await page.evaluate(() => performance.now());
      samples.push({ minute: Math.round(age / 60000), kB: Math.round(usedSize / 1000), nodes });
      console.log(`# ${JSON.stringify(samples.at(-1))}`);
    }
    // The recording fills for ten minutes, and then grows by a tenth of that rate up to an hour.
    const [middle, last] = [samples[Math.floor(samples.length / 2)], samples.at(-1)];
    assert.ok(last.minute >= MINUTES, "the page was loaded anew");
    assert.ok(last.kB < middle.kB + 2000 && last.nodes < middle.nodes + 1000);
  });
});
