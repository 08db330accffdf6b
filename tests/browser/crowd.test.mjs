// The dashboard with 200,000 keys, 10,000 sessions and 2,000 locks, under 2,000 writes a second.
// Outside of the campaign, it has a twentieth of each.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Cluster, LONG, browser, dashboard, sleep, until, visit } from "./harness.mjs";
import { PAGES, crowd, load, usePage } from "./scenes.mjs";

const SHARE = LONG ? 1 : 0.05;
const RATE = Number(process.env.COPYCAT_RATE || 2000 * SHARE);
const MINUTES = Number(process.env.COPYCAT_MINUTES || 30);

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

  test("every page draws only the rows in sight", async () => {
    await page.locator(PAGES.overview).first().waitFor();
    for (const to of Object.keys(PAGES)) {
      const rows = await usePage(page, to, LONG ? 3000 : 0);
      assert.ok(rows < 120, `${to} has ${rows} rows`);
      if (to === "sessions") await page.waitForURL(/filter=o\+12/);
    }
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

  // The rest takes half an hour, and belongs to the campaign.
  if (!LONG) return;

  test("memory stays flat", async () => {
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
