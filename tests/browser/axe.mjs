// Checks of accessibility and layout.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { until } from "./harness.mjs";

export const WIDE = { width: 1440, height: 900 };
export const NARROW = { width: 360, height: 780 };

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** Returns the findings of axe, and the parts of the page that scroll sideways. */
export async function flaws(page, name) {
  if (await page.evaluate(() => !window.axe)) await page.evaluate(AXE);
  const found = await page.evaluate(async () => {
    const { violations } = await window.axe.run({ preload: false, resultTypes: ["violations"] });
    const parts = [...document.querySelectorAll("html, main, .table")];
    return [
      ...violations.map((v) => `${v.id}: ${v.nodes[0].html.slice(0, 200)}`),
      ...parts.filter((e) => e.scrollWidth > e.clientWidth).map((e) => `too wide: ${e.tagName}`),
    ];
  });
  return found.map((flaw) => `${name}: ${flaw}`);
}

/** Checks the page's accessibility and layout on a phone. */
export async function inspect(page, name) {
  await page.setViewportSize(NARROW);
  await until("no flaw", async () => !assert.deepEqual(await flaws(page, name), []));
  for (const size of process.env.COPYCAT_SHOTS ? [NARROW, WIDE] : []) {
    await page.setViewportSize(size);
    for (const theme of ["dark", "light"]) {
      await page.locator("html").evaluate((e, to) => e.setAttribute("data-theme", to), theme);
      const path = `${process.env.COPYCAT_SHOTS}/${name}-${size.width}-${theme}.png`;
      await page.screenshot({ path });
    }
  }
  await page.setViewportSize(WIDE);
}
