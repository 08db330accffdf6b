// The cost of the dashboard with 200,000 keys, 10,000 sessions and 2,000 locks: the CPU time of its
// server for each page, and the bytes of a first load. It fails if one is above its limit.

import assert from "node:assert/strict";
import { Cluster, browser, sleep } from "./harness.mjs";
import { crowd, load } from "./scenes.mjs";

/** Seconds for each page. The longest interval at which a page reads is 15 s. */
const SECONDS = Number(process.env.COPYCAT_COST_SECONDS || 15);
const PAGES = "overview members log keys keys?prefix=load/ sessions locks lens tail?source=log";

const cluster = await Cluster.start(["--election-timeout", "3s"]);
const chrome = await browser();
let writes;
try {
  await crowd(cluster, 1);
  const id = await cluster.leader();
  // Enough to make each page read again, and too little to hide its cost.
  writes = load(10, (n) => ["PUT", `${cluster.url(id)}/v1/kv/load/${n % 20}`, "x"]);
  const measure = async () => {
    await sleep(3000);
    const before = cluster.usage(id);
    await sleep(SECONDS * 1000);
    return ((cluster.usage(id) - before) / SECONDS) * 100;
  };
  const alone = await measure();
  console.log(`without a page: ${alone.toFixed(2)} % of a core`);
  const costs = [];
  let page = await chrome.newPage();
  for (const name of PAGES.split(" ")) {
    await page.goto(`${cluster.url(id)}/#/${name}`);
    costs.push((await measure()) - alone);
    console.log(`${name}: ${costs.at(-1).toFixed(2)} % more`);
  }
  await page.close();

  // By now the server has the two minutes of history that a first page reads.
  page = await chrome.newPage();
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Network.enable");
  let wire = 0;
  devtools.on("Network.loadingFinished", (e) => (wire += e.encodedDataLength));
  await page.goto(cluster.url(id));
  await page.locator(".key").first().waitFor();
  await sleep(1000);
  const ms = await page.evaluate(() => performance.getEntriesByName("copycat-shown")[0].startTime);
  console.log(`first page: ${wire} bytes on the wire, shown after ${ms.toFixed(0)} ms`);
  assert.ok(wire > 0 && wire < 150_000 && Math.max(...costs) < 1);
} finally {
  writes?.stop();
  await chrome.close();
  await cluster.stop();
}
