// The Events page keeps its rows, or marks where some are missing.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { user } from "./user.mjs";

let cluster;
let chrome;
let ui;
const open = [];

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start(["--election-timeout", "2s"]), browser()]);
  ui = dashboard(cluster, chrome, open);
});
afterEach(() => Promise.all(open.splice(0).map((context) => context.close())));
after(() => Promise.all([chrome.close(), cluster.stop()]));

const put = (key) => until("a write", () => cluster.put(key, "v"));

/** Writes a key until the page shows it, because a tail begins at its first read. */
const follows = ({ page }, key) =>
  until(`a row of ${key}`, () => put(key).then(() => page.getByRole("row").getByText(key).count()));

test("rows that are held belong to their source and prefix", async () => {
  const me = user((await ui.look(1, "#/tail?source=keys&prefix=held/")).page);
  const { page } = me;
  await follows(me, "held/first");
  await ui.row(page, "Events", "held/first").first().click();
  await me.press("Stop following");
  await put("held/second");
  await me.says(".hint", /held, [1-9]\d* new/);
  assert.equal(await ui.row(page, "Events", "held/second").count(), 0);

  await page.getByPlaceholder("prefix").fill("other/");
  await page.keyboard.press("Enter");
  await follows(me, "other/first");
  assert.equal(await page.locator("main").getByText("held/first").count(), 0);

  await me.press("Stop following");
  await page.getByRole("radio", { name: "Cluster" }).check();
  await me.says(".table-body", "term");
  assert.equal(await ui.row(page, "Events", "other/first").count(), 0);
});

test("a failover keeps the rows, and has those that were written meanwhile", async () => {
  const id = await ui.follower();
  const all = cluster.ids.map((one) => cluster.url(one));
  const look = async (query) => user((await ui.look(id, `#/tail?${query}`, {}, all)).page);
  const tails = [await look("source=keys&filter=moved/"), await look("source=log&filter=moved/")];
  const feed = await look("source=cluster&filter=may have");
  for (const me of tails) await follows(me, "moved/ready");
  await put("moved/before");
  for (const me of tails) await me.says(".table-body", "moved/before");

  await cluster.kill(id);
  await put("moved/during");
  // A new tail of the log begins with the last 50 entries.
  for (let n = 0; n < 60; n += 1) await put("unrelated");
  for (const me of tails) {
    await me.says(".notice", "did not answer");
    await put("moved/after");
    await me.says(".table-body", /moved\/before.*moved\/during.*moved\/after/);
    assert.equal(await me.page.locator(".gap").count(), 0);
  }
  await feed.says(".table-row", new RegExp(`gap.*server ${id} may have recorded events`));

  await tails[0].page.reload();
  await tails[0].says(".table-body", /moved\/before.*moved\/during.*moved\/after/);
});
