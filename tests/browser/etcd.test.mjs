// The leases and the writes of etcd clients in the dashboard.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { browser, Cluster, dashboard, visit } from "./harness.mjs";

let cluster;
let chrome;

before(async () => {
  [cluster, chrome] = await Promise.all([Cluster.start(["--etcd", "127.0.0.1:0"], 1), browser()]);
});
after(() => Promise.all([chrome.close(), cluster.stop()]));

test("a lease shows as a session, and the log describes writes without values", async () => {
  const { etcd } = await cluster.get(1, "/v1/server");
  const post = async (path, request) => {
    const body = JSON.stringify(request);
    const answer = await fetch(`${etcd}/v3/${path}`, { method: "POST", body });
    assert.equal(answer.status, 200, await answer.text());
  };
  const put = (key) => ({ key: btoa(key), value: btoa("secret") });
  await post("lease/grant", { ID: 255, TTL: 600 });
  await post("kv/put", { ...put("<b>/leader"), lease: 255 });
  await post("kv/put", { key: btoa("binary"), value: btoa("\xff\0\x01") });
  await post("kv/txn", {
    compare: [{ ...put("<b>/leader"), target: "VALUE" }],
    success: [{ request_txn: { success: [{ request_put: put("nested") }] } }],
    failure: [{ request_put: put("other") }],
  });

  const ui = dashboard(cluster, chrome, []);
  const { page, faults } = await ui.look(1, "#/sessions");
  await ui.row(page, "Sessions", "etcd lease 00000000000000ff").click();
  await page.getByRole("link", { name: "<b>/leader" }).waitFor();
  await visit(page, "log?from=1");
  for (const words of [
    /etcd lease grant.*ttl 600/,
    'etcd put <b>/leader · 6 B · lease "00000000000000ff"',
    "etcd put binary · 3 B",
    "etcd put nested · 6 B · and 1 more",
  ]) {
    await ui.row(page, "Entries", words).waitFor();
  }
  assert.equal(await page.getByText("secret").count(), 0);
  await visit(page, "overview");
  await page.locator(".charts > *", { hasText: /Requests by protocol.*etcd/s }).waitFor();
  assert.deepEqual(faults, []);
});
