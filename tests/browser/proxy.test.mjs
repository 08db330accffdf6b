// The dashboard below the path of `--public-url`, where a proxy would pass on nothing else.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, browser, until } from "./harness.mjs";

test("every page stays below the public path", async (t) => {
  const cluster = await Cluster.start(["--public-url", "http://proxy.test/below"]);
  t.after(() => cluster.stop());
  const chrome = await browser();
  t.after(() => chrome.close());
  const page = await chrome.newPage();
  const paths = new Set();
  page.on("request", (request) => paths.add(new URL(request.url()).pathname));
  await page.goto(new URL("/below", cluster.url(1)).href);
  await until("the stream", () => paths.has("/below/v1/dashboard"));
  const links = page.locator("nav a");
  await links.first().waitFor();
  for (const hash of await links.evaluateAll((all) => all.map((link) => link.hash))) {
    await page.evaluate((to) => location.assign(to), hash);
    await page.locator(`nav a[aria-current][href="${hash}"]`).waitFor();
    assert.equal(await page.locator('[href^="/v1"], [src^="/ui"]').count(), 0, hash);
  }
  await page.evaluate(() => location.assign("#/keys"));
  await until("a call of the API", () => paths.has("/below/v1/kv"));
  const outside = [...paths].filter((path) => !path.startsWith("/below"));
  assert.deepEqual(outside, []);
});
