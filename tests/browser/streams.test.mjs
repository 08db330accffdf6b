// The API as a page's own script meets it: through the browser's cache and EventSource.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { browser, Cluster, until } from "./harness.mjs";

let cluster;
let chrome;
let page;

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start([], 2), browser()]);
  page = await chrome.newPage();
  await page.goto(`${cluster.url(1)}/livez`);
});
after(() => Promise.all([chrome.close(), cluster.stop()]));

const put = (key, value) => until("a write", () => cluster.put(key, value));
const register = () => until("a session", () => cluster.session("page"));

/** Reads through the cache, and retries during an election. */
const read = (path) =>
  until(path, () =>
    page.evaluate((url) => fetch(url).then((it) => it.status < 500 && it.text()), path),
  );

test("the cache does not change a repeated long poll", async () => {
  const { version } = await put("polled", "old");
  await put("polled", "new");
  const path = `/v1/kv/polled?wait=1s&after=${version}`;
  assert.deepEqual([await read(path), await read(path)], ["new", "new"]);
});

test("every EventSource survives a restart without a leader", async () => {
  const session = `/v1/sessions/${await register()}`;
  const watch = () => cluster.call(1, "POST", `${session}/watches`, '{"key":"k"}');
  await until("a watch", async () => (await watch()).status < 300);
  const paths = {
    changes: "/v1/changes?key=k&timeout=1s",
    events: `${session}/events?timeout=1s`,
    event: "/v1/cluster/events",
    snapshot: "/v1/dashboard",
  };
  const log = await page.evaluateHandle((all) => {
    const lines = [];
    for (const [kind, path] of Object.entries(all)) {
      const source = new EventSource(path);
      for (const type of [kind, "error"])
        source.addEventListener(type, ({ data }) => lines.push(`${kind} ${type} ${data}`));
    }
    return lines;
  }, paths);
  const heard = (pattern) =>
    until(pattern, async () => new RegExp(pattern, "m").test((await log.jsonValue()).join("\n")));
  for (const kind of ["changes", "event", "snapshot"]) await heard(`^${kind} ${kind} `);

  await Promise.all(cluster.ids.map((id) => cluster.kill(id)));
  await log.evaluate((lines) => lines.splice(0));
  cluster.run(1);
  await heard("^changes error .*retryable");
  cluster.run(2);
  await put("k", "afterwards");
  for (const kind of Object.keys(paths)) await heard(`^${kind} ${kind} `);
  await heard("^changes changes .*afterwards");
});
