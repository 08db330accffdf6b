// Raft log, Events, Requests and Top at a server that does not know what they show.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { user } from "./user.mjs";

let cluster;
let chrome;
let ui;

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start([], 2), browser()]);
  ui = dashboard(cluster, chrome, []);
  await cluster.join(3, "reserve");
  for (const key of ["app/one", "app/two"]) await until("a write", () => cluster.put(key, key));
});
after(() => Promise.all([chrome.close(), cluster.stop()]));

async function look(t, id, to) {
  const { page, context } = await ui.look(id, `#/${to}`);
  t.after(() => context.close());
  return user(page);
}

test("a reserve member has no commit index, entries, state or sizes", async (t) => {
  const me = await look(t, 3, "log");
  await me.says(".cursors", /global\s*[1-9]\d*\s*applied\s*–\s*commit\s*–/);
  await me.shoot("log-reserve");
  await me.press("Snapshot");
  await me.says("dialog", "keeps no state");
  assert.ok(await me.button("Take snapshot").isDisabled());
  await me.go("tail?source=log");
  await me.says(".table-none", "is a reserve member");
  await me.go("top");
  await me.says("[aria-label='Largest prefixes']", "is a reserve member");
  await me.shoot("top-reserve");
});

test("a late read is not shown for another key", async (t) => {
  const me = await look(t, 1, "lens");
  const held = [];
  await me.page.route(/key=app%2Fone.*sequential/, (route) => held.push(route));
  await me.go("lens?key=app/one");
  await until("the last read", () => held.length);
  await me.go("lens?key=app/two");
  const value = me.page.getByRole("region", { name: "Value, sequential" });
  await value.getByText("app/two").waitFor();
  const finished = me.page.waitForEvent("requestfinished", (it) => it === held[0].request());
  await held[0].continue();
  await finished;
  await me.press("Trace a write");
  await me.says(".verdict", "bounded by");
  assert.equal(await value.innerText(), "app/two");
});

test("without a quorum and after a restart, nothing unknown is 0 or empty", async (t) => {
  const me = await look(t, 1, "top");
  await me.says("[aria-label='Largest prefixes']", "app/");
  await Promise.all([1, 2].map((id) => cluster.kill(id)));
  cluster.run(1);
  await me.says("[aria-label='Busiest locks']", "No requests at the servers that answer.");
  await me.says("[aria-label='Largest prefixes']", "Not available.");
  await me.go("log");
  await me.says(".cursors", /global\s*–.*commit\s*–\s*durable\s*[1-9]/);
  await me.go("tail?source=keys");
  await me.says(".hint", "– lines");
  await me.says(".table-none", "Not available.");
  await me.shoot("events-unknown");
  await me.page.route(/log\/entries/, (route) => route.abort());
  await me.go("log?from=1");
  await me.says("[aria-label=Entries]", "Not available.");
});
