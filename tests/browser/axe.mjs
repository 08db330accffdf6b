// Checks of accessibility and layout.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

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
