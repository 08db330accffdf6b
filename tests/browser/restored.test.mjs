// Every page of a restored cluster, whose indexes, versions, ids and fencing tokens have 16 digits.
// With COPYCAT_SHOTS=DIRECTORY, it takes pictures.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { browser, Cluster, dashboard, furnish, LONG, visit } from "./harness.mjs";

const WIDTHS = LONG ? [1440, 1024, 768, 360] : [1440, 360];

async function restore(cluster) {
  const [file, data] = ["backup", "server-1"].map((name) => join(cluster.directory, name));
  const snapshot = (...line) => execFileSync(process.env.COPYCAT_BINARY, ["snapshot", ...line]);
  snapshot("save", file, "--endpoint", cluster.url(1));
  await cluster.kill(1);
  rmSync(data, { recursive: true });
  const flags = `--id 1 --bootstrap 1=${cluster.peer(1)} --skip 1888888888888000`;
  snapshot("restore", file, "--data", data, ...flags.split(" "));
  cluster.run(1);
  await cluster.ready(1);
}

/** Runs in the page. Returns each long number, with its flaw if it has one. */
async function longNumbers() {
  // Tables and names learn their widths, and are then drawn again.
  for (let frame = 0; frame < 4; frame += 1) await new Promise(requestAnimationFrame);
  const flawOf = (range, parent) => {
    const box = range.getBoundingClientRect();
    const isSplit = [...range.getClientRects()].some((it) => it.top > box.top + 1);
    if (isSplit) return "is split";
    for (let around = parent; around; around = around.parentElement) {
      const { display, textOverflow } = getComputedStyle(around);
      const { left, right } = around.getBoundingClientRect();
      const overflows = around.scrollWidth > around.clientWidth;
      if (around.matches(".table") && overflows) return "widens its table";
      // An ellipsis leaves out an inline block whole. Only a narrow window or pane may need that.
      const isNarrow = innerWidth < 1440 || around.closest(".split.open");
      const isAtomic = getComputedStyle(parent).display === "inline-block";
      const isOnlyName = parent.matches(".roomy + *");
      if (isNarrow && isAtomic && !isOnlyName && textOverflow === "ellipsis") break;
      const end = right - (textOverflow === "ellipsis" && overflows ? 10 : 0);
      if (display !== "inline" && (box.left < left - 0.1 || box.right > end + 0.1))
        return "is clipped or overlaps";
      if (around.matches("dialog")) break;
    }
  };
  const [found, texts] = [[], document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)];
  while (texts.nextNode()) {
    const { data, parentElement: parent } = texts.currentNode;
    if (!parent.checkVisibility() || parent.closest("pre, .offscreen:not(.listed *)")) continue;
    for (const { 0: digits, index } of data.matchAll(/1,?888[\d,]{11,}\d/g)) {
      const range = new Range();
      range.setStart(texts.currentNode, index);
      range.setEnd(texts.currentNode, index + digits.length);
      found.push({ text: parent.textContent, flaw: flawOf(range, parent) });
    }
  }
  return found;
}

test("no page clips a long number, wide or narrow", async (t) => {
  const [cluster, chrome] = await Promise.all([Cluster.start([], 1), browser()]);
  t.after(() => Promise.all([chrome.close(), cluster.stop()]));
  await restore(cluster);
  const { sessions } = await furnish(cluster);
  const nameless = await cluster.session("");
  for (const lock of ["audit", "nightly"]) await cluster.lock(lock, nameless, "&queue");
  await cluster.put("services/web-2", "", `&session=${nameless}&ephemeral`);
  const { index } = (await cluster.call(1, "DELETE", "/v1/kv?prefix=app/users/")).json;
  await cluster.call(1, "POST", "/v1/snapshots");
  const { page } = await dashboard(cluster, chrome, []).look(1, "", { reducedMotion: "reduce" });
  const press = (name) => page.getByRole("button", { name }).first().click();
  const signIn = async () => {
    const { json } = await cluster.call(1, "POST", "/v1/auth", '{"enabled":true}');
    await page.getByLabel("Token", { exact: true }).fill(json.token);
    await press("Sign in");
    await page.getByRole("link", { name: "Access" }).click();
  };
  const trace = () => page.locator(".lens .facts").nth(2).waitFor().then(() => press("Trace a"));
  // Each address, an element that shows that its data has arrived, and what to do there first.
  const pages = [
    ["members?member=1", ".seat"],
    ["elections", ".lane"],
    [`log?from=${index - 12}`, ".grow .table-row"],
    ["keys?view=list", ".table-row a:has-text('api-gateway')"],
    ["keys?view=deleted&key=app/config/database&history=1", ".diff"],
    ["keys?view=list&key=services/web-1", ".detail a[href*=sessions]"],
    ["keys?view=changes", "[aria-label='Recent changes'] .table-row"],
    ["keys?view=changes", ".undo-steps", () => press("Undo")],
    ["sessions", "[aria-label=Sessions] .table-row"],
    [`sessions?session=${sessions[3]}`, ".detail .facts"],
    ["locks", ".twig"],
    ["locks?lock=invoices", ".detail .holders"],
    ["lens?key=notes/readme", ".waterfall", trace],
    ["tail?source=log", "[aria-label=Events] .table-row"],
    ["overview", ".events li"],
    ["tail", "[aria-label=Events] .table-row"],
    ["overview", ".tokens .table-row", signIn],
    [`log?from=${index}`, ".grow .table-row"],
  ];
  const [flaws, shots] = [new Set(), process.env.COPYCAT_SHOTS];
  let numbers = 0;
  for (const [n, [address, ready, prepare]] of pages.entries()) {
    await page.setViewportSize({ width: WIDTHS[0], height: 1000 });
    await visit(page, address);
    await prepare?.();
    await page.locator(ready).first().waitFor();
    for (const width of WIDTHS) {
      await page.setViewportSize({ width, height: 1000 });
      let found = await page.evaluate(longNumbers);
      // Data that has just arrived may not be laid out yet.
      if (found.some((it) => it.flaw)) found = await page.evaluate(longNumbers);
      for (const { text, flaw } of found) {
        numbers += 1;
        if (flaw) flaws.add(`${address}, ${width} px: “${text.replace(/\d/g, "0")}” ${flaw}`);
      }
      if (shots) await page.screenshot({ path: `${shots}/restored-${width}-${n}.png` });
    }
  }
  assert.equal(flaws.size, 0, [...flaws].join("\n"));
  assert.ok(numbers > 200, `only ${numbers} long numbers were seen`);
});
