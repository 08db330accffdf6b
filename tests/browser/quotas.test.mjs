// Quotas, a save that meets a touch, and the times of entries around an outage.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { alarm, browser, Cluster, close, dashboard, sleep, until, visit } from "./harness.mjs";

let cluster;
let chrome;
let ui;

before(async () => {
  // A stall must not end a term before the recording has a frame of it.
  const flags = ["--election-timeout", "4s"];
  [cluster, chrome] = await Promise.all([Cluster.start(flags, 1), browser()]);
  ui = dashboard(cluster, chrome, []);
});
after(() => Promise.all([chrome.close(), cluster.stop()]));

test("quotas show in the overview, the alarms and the log", async () => {
  const set = (quota) => cluster.call(1, "PUT", "/v1/quotas", JSON.stringify(quota));
  await set({ bytes: 2048 });
  const { index } = (await set({ prefix: "<b>/", keys: 1 })).json;
  await cluster.put("<b>/a", "12345");
  const { page, faults } = await ui.look(1);
  await alarm(page, "The limit on keys under one prefix is reached.");
  await ui.row(page, "Limits", /keys under one prefix.*1 of 1/).waitFor();
  await page.locator(".quotas", { hasText: "10 B of 2.0 KiB" }).waitFor();
  await page.getByRole("link", { name: "Prefixes and tokens" }).click();
  await ui.row(page, "Quotas", /Keys under "<b>\/".*1 of 1/).waitFor();
  await visit(page, `log?from=${index}`);
  await ui.row(page, "Entries", "set quota <b>/ · bytes none · keys 1").waitFor();
  assert.deepEqual(faults, []);
  await close(page);
});

test("a save and a restore keep a touch that comes just before their put", async () => {
  await cluster.put("kept", "first");
  const { page } = await ui.look(1, "#/keys?key=kept&history=1");
  let touch = null;
  await page.route(/v1\/kv/, async (route) => {
    if (touch && route.request().method() === "PUT") {
      await cluster.call(1, "POST", `/v1/kv/kept?touch&ttl=${touch}ms`);
      touch = null;
    }
    await route.continue();
  });
  const button = (name, within = page) => within.getByRole("button", { name, exact: true }).last();
  const kept = async () => {
    const { value, ttl_ms } = await cluster.get(1, "/v1/kv/kept?meta");
    return [value, ttl_ms];
  };
  await button("Edit").click();
  await page.locator("textarea").fill("second");
  touch = 3600000;
  await button("Save").click();
  await button("Edit").waitFor();
  assert.deepEqual(await kept(), ["second", 3600000]);
  await page.getByRole("link", { name: "History" }).click();
  await page.locator(".versions li:first-child", { hasText: "current" }).waitFor();
  await button("Restore").click();
  touch = 7200000;
  await button("Restore", page.getByRole("dialog")).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(await kept(), ["first", 7200000]);
  await close(page);
});

test("entries before and after an outage have their wall times", async () => {
  const write = async (key) => {
    const [from, { index }, to] = [Date.now(), await cluster.put(key, "x"), Date.now()];
    const path = `/v1/cluster/history?after=${to}`;
    await until("its frame", async () => (await cluster.get(1, path)).frames.length > 1);
    return { key, index, from, to };
  };
  const early = await write("early");
  await cluster.kill(1);
  await sleep(3000);
  cluster.run(1);
  await cluster.ready(1);
  const late = await write("late");
  const { page } = await ui.look(1, `#/log?from=${early.index}`, { timezoneId: "UTC" });
  for (const { key, from, to } of [early, late]) {
    const cell = ui.row(page, "Entries", `put ${key}`).locator("time", { hasNotText: "≥" });
    const text = (await cell.innerText()).slice(-12);
    const day = (ms) => new Date(ms).toISOString().slice(0, 11);
    const times = [from - 1000, to + 1000].map((ms) => Date.parse(`${day(ms)}${text}Z`));
    assert.ok(times.some((ms) => from - 1000 < ms && ms < to + 1000), `${key} at ${text}`);
  }
});
