// The cost of the dashboard with 200,000 keys, 10,000 sessions and 2,000 locks: the CPU time of its
// server for each page, the time to show it and to type in it, and the bytes of a first load.

import { Cluster, browser, sleep } from "./harness.mjs";
import { PAGES, crowd, load, usePage } from "./scenes.mjs";

/** Seconds for each page. The longest interval at which a page reads is 15 s. */
const SECONDS = Number(process.env.COPYCAT_COST_SECONDS || 15);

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
  let page = await chrome.newPage();
  await page.goto(cluster.url(id));
  await page.locator(PAGES.overview).first().waitFor();
  let first;
  for (const name of Object.keys(PAGES)) {
    await page.goto(`${cluster.url(id)}/#/${name}`);
    const share = await measure();
    console.log(`${name}: ${(share / alone).toFixed(2)} times the CPU (${share.toFixed(2)} %)`);
  }
  // The first page lists the members, which no crowd makes longer.
  for (const name of Object.keys(PAGES)) {
    const { shown, stroke } = await usePage(page, name, 3000);
    first ??= shown;
    const times = `${shown.toFixed(0)} ms, a keystroke ${stroke.toFixed(0)} ms`;
    console.log(`${name}: shown in ${(shown / first).toFixed(2)} times the first's (${times})`);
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
} finally {
  writes?.stop();
  await chrome.close();
  await cluster.stop();
}
