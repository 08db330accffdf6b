// The frame, its menus, dialogs and notices, with key presses only.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { assertQuiet, user } from "./user.mjs";

let cluster;
let chrome;

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start([], 1), browser()]);
});
after(() => Promise.all([chrome.close(), cluster.stop()]));

test("the main tasks need no pointer, and the focus keeps its place", async (t) => {
  for (const key of ["app/a", "app/b"]) await cluster.put(key, "v");
  const { page, faults } = await dashboard(cluster, chrome, []).look(1);
  const { says, button, dialog, shoot } = user(page);
  const main = page.locator("main");
  const exists = async (key) => (await cluster.call(1, "GET", `/v1/kv/${key}`)).status === 200;

  const press = async (...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  const hasFocus = (target) =>
    until(`the focus on ${target}`, () => target.evaluate((it) => it === document.activeElement));
  const isPlaced = () => page.evaluate(() => document.activeElement !== document.body);
  const placeOfFocus = (it) => it.compareDocumentPosition(document.activeElement);
  /** Presses Tab or Shift-Tab until an element has the focus. */
  const reach = async (target) => {
    for (let tabs = 0; tabs < 60; tabs += 1) {
      const place = await target.evaluate(placeOfFocus);
      if (place === 0) return;
      await press(place & 4 ? "Shift+Tab" : "Tab");
    }
    assert.fail(`${target} cannot be reached`);
  };
  const use = async (target) => {
    await reach(target);
    await press("Enter");
    assert.ok(await isPlaced(), `${target} drops the focus`);
  };
  const step = (name, run) =>
    t.test(name, async () => {
      await press("Escape");
      await run();
    });

  await step("the skip link, the list of pages, and their shortcuts", async () => {
    await press("Tab", "Enter");
    await hasFocus(main);
    for (const link of await page.locator(".side a").all()) {
      await use(link);
      await says("h1", await link.innerText());
    }
    await press("?");
    await dialog.waitFor();
    const shortcuts = await dialog.locator("dt").evaluateAll((all) =>
      all.map((it) => [it.textContent, it.nextElementSibling.textContent]),
    );
    await press("Escape");
    const ofPages = shortcuts.filter(([keys]) => keys.startsWith("g"));
    assert.equal(ofPages.length, await page.locator(".side a").count());
    for (const [keys, title] of ofPages) {
      await press(...keys);
      await says("h1", title);
      await hasFocus(main);
    }
  });

  await step("a dialog keeps the focus and the page, and gives the focus back", async () => {
    await press("g", "g");
    await use(button("Snapshot"));
    await dialog.waitFor();
    for (const key of ["Tab", "Shift+Tab"].flatMap((it) => Array(7).fill(it))) {
      await press(key);
      assert.ok(await dialog.evaluate((it) => it.contains(document.activeElement)), key);
    }
    await press("Escape");
    await hasFocus(button("Snapshot"));

    const held = [];
    await page.route(/v1\/snapshots\?/, (route) => held.push(route));
    await press("Enter");
    await use(button("Take snapshot"));
    await until("the write", () => held.length === 1);
    await press("g", "k", "Control+k");
    await held[0].fulfill({ status: 507, json: { code: "disk_full", detail: "the disk is full" } });
    await says("dialog", "The disk is full");
    await hasFocus(button("Take snapshot"));
    await press("Enter");
    await until("the second write", () => held.length === 2);
    await held[1].continue();
    await says(".said", "is durable");
    await hasFocus(button("Snapshot"));
  });

  await step("a button that works gets the focus back", async () => {
    await press("g", "g");
    await Promise.all([page.waitForEvent("download"), use(button("Backup"))]);
    await hasFocus(button("Backup"));
  });

  await step("a table opens a row, and Close leaves the focus in the page", async () => {
    await press("g", "g");
    await reach(page.getByRole("grid", { name: "Segments" }));
    await press("ArrowDown", "Enter");
    await use(button("Close", main));
    await hasFocus(main);
  });

  await step("search leads to a dialog, whose opener is then gone", async () => {
    await press("g", "k");
    await reach(button("Find"));
    await press("/", ..."compact, minor", "Enter");
    await says("dialog", "Compact the log");
    await press("Escape");
    await hasFocus(main);
  });

  await step("a menu deletes a folder, and the notice undoes that", async () => {
    await press("g", "k");
    await reach(page.getByRole("textbox", { name: "Keys that begin with" }));
    await press(..."app/", "Enter");
    await says(".crumbs", "app");
    const menu = page.getByRole("button", { name: "Folder actions" });
    await use(menu);
    await press("Escape");
    await hasFocus(menu);
    await press("Enter", "End", "Enter");
    await use(dialog.getByRole("button", { name: "Delete", disabled: false }).last());
    await hasFocus(menu);
    assert.equal(await exists("app/a"), false);
    await use(button("Undo", page.locator(".notice")));
    await use(dialog.getByRole("button", { name: "Undo", exact: true, disabled: false }));
    await dialog.waitFor({ state: "detached" });
    assert.ok(await isPlaced());
    assert.equal(await exists("app/a"), true);
  });

  await step("pause, and the timeline", async () => {
    await press("g", "o");
    await use(button("Pause updates"));
    await says(".pill", "paused");
    await press("Space");
    await says(".pill", "live");
    await hasFocus(button("Pause updates"));
    const slider = page.getByRole("slider");
    const position = async () => Number(/at=(\d+)/.exec(page.url())?.[1] ?? Infinity);
    const moves = async (key, way) => {
      const from = await position();
      await press(key);
      await until(`a step by ${key}`, async () => Math.sign((await position()) - from) === way);
    };
    await reach(slider);
    await moves("Home", -1);
    await says(".pill", "past");
    for (const key of ["ArrowRight", "]"]) await moves(key, 1);
    for (const key of ["ArrowLeft", "["]) await moves(key, -1);
    await moves("}", 1);
    await press(".");
    await says(".pill", "live");
    await moves("{", -1);
    await moves(".", 1);
    await moves("[", -1);
    await use(button("Play"));
    await says(".pill", "live");
    await hasFocus(page.getByRole("region", { name: "Time" }));
    await use(page.getByRole("button", { name: "Incident" }));
    await Promise.all([page.waitForEvent("download"), press("Enter")]);
    await hasFocus(page.getByRole("button", { name: "Incident" }));
  });

  await step("the alarm strip, whose alarm ends under the focus", async () => {
    const sessions = [await cluster.session("one"), await cluster.session("two")];
    for (const session of sessions) await cluster.lock(`of-${session}`, session);
    await cluster.lock(`of-${sessions[0]}`, sessions[1], "&queue");
    await cluster.lock(`of-${sessions[1]}`, sessions[0], "&queue");
    const strip = page.getByRole("region", { name: "Alarms" });
    await says(".alarms", "Deadlock");
    await use(strip.getByRole("button"));
    await says(".alarms pre", "curl");
    await use(strip.locator("li", { hasText: "Deadlock" }).getByRole("link", { name: "View" }));
    await says("h1", "Locks");
    await cluster.call(1, "DELETE", `/v1/sessions/${sessions[0]}`);
    await hasFocus(strip);
    await shoot("strip-focus");
  });

  await step("Events is followed and held while rows arrive", async () => {
    await press("g", "t");
    await reach(page.getByRole("radio", { name: "Cluster" }));
    await press("ArrowRight", "ArrowRight");
    await says(".table-body", "of-");
    const table = page.getByRole("grid", { name: "Events" });
    await reach(table);
    await cluster.put("arrived", "v");
    await says(".table-body", "put arrived");
    await hasFocus(table);
    await press("End", "Enter");
    await says(".entry", "index");
    await use(button("Stop following"));
    await hasFocus(button("Follow"));
  });

  await step("without the clipboard API, a copy keeps the focus", async () => {
    await page.evaluate(() => Object.defineProperty(navigator, "clipboard", { value: undefined }));
    await press("g", "p");
    await says("h1", "Top");
    await use(page.locator(".page-head button"));
    await hasFocus(page.locator(".page-head button"));
  });
  assertQuiet(faults);
});
