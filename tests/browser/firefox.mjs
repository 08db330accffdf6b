// The main tasks, in Debian's Firefox. Playwright can drive only its own build of Firefox.
// biome-ignore-all lint/performance/useDomNodeTextContent: only visible text counts.

import assert from "node:assert/strict";
import { test } from "node:test";
import puppeteer from "puppeteer-core";
import { Cluster, furnish, PATIENCE, until, visit } from "./harness.mjs";

test("the main tasks work in Firefox", { timeout: 900_000 }, async (t) => {
  const cluster = await Cluster.start(["--election-timeout", "2s"]);
  t.after(() => cluster.stop());
  await furnish(cluster);
  const firefox = await puppeteer.launch({
    browser: "firefox",
    executablePath: process.env.COPYCAT_FIREFOX,
    defaultViewport: { width: 1440, height: 900 },
  });
  t.after(() => firefox.close());
  const page = await firefox.newPage();
  page.setDefaultTimeout(PATIENCE);
  const errors = [];
  page.on("pageerror", (error) => errors.push(String(error)));
  // The page redraws its elements, so each step finds its own anew.
  const inPage = (what, find, ...given) => until(what, () => page.evaluate(find, ...given));
  const has = (selector, text) => document.querySelector(selector)?.innerText.includes(text);
  const says = (selector, text) => inPage(text, has, selector, text);
  const centre = (within, name) => {
    const all = [...document.querySelectorAll(`${within} :is(a, button:enabled)`)];
    const box = all.find((it) => it.textContent.trim() === name).getBoundingClientRect();
    return [box.x + box.width / 2, box.y + box.height / 2];
  };
  const press = async (name, within = "main") =>
    page.mouse.click(...(await inPage(name, centre, within, name)));
  const confirm = async (verb) => {
    await press(verb, "dialog footer");
    await inPage("the dialog to close", () => !document.querySelector("dialog"));
  };
  const shoot = (name) =>
    process.env.COPYCAT_SHOTS &&
    page.screenshot({ path: `${process.env.COPYCAT_SHOTS}/firefox-${name}.png` });
  const value = async (key) => (await cluster.call(2, "GET", `/v1/kv/${key}`)).text;

  await page.goto(cluster.url(1));
  await says(".health", "3 of 3");
  const titles = () => [...document.querySelectorAll("nav.side a")].map((it) => it.innerText);
  for (const title of await page.evaluate(titles)) {
    await press(title, "nav.side");
    await says("h1", title);
    await shoot(title);
  }

  await cluster.put("app/a.yaml", "a: 1\nb: 1\nc: 1\n");
  await visit(page, "keys?key=app/a.yaml");
  await press("Edit");
  await page.keyboard.type("new: 1\n");
  await cluster.put("app/a.yaml", "a: 1\nb: 1\nc: 2\n");
  await shoot("editor");
  await press("Save");
  await confirm("Merge and save");
  await says(".said", "is at version");
  assert.equal(await value("app/a.yaml"), "new: 1\na: 1\nb: 1\nc: 2\n");

  await visit(page, "keys?prefix=app/users/");
  await says(".crumbs", "users");
  await press("Folder ▾");
  await press("Delete", ":popover-open");
  await confirm("Delete");
  await says(".notice", "Deleted 40 keys");
  await press("Undo");
  await confirm("Undo");
  assert.equal(await value("app/users/0040"), "user number 40");

  await page.keyboard.press("/");
  await says("dialog", "Search");
  await page.keyboard.type("nightly\n");
  await press("Revoke", ".detail");
  await confirm("Revoke");
  await says(".detail .holders", "api-gateway");

  await cluster.kill(1);
  await says(".health", "2 of 3");
  assert.deepEqual(errors, []);
});
