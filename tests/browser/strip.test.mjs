// The incident strip names each trouble with its time and cure, and is empty when it is over.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { Cluster, alarm, browser, dashboard, skip, until, visit } from "./harness.mjs";

const MOUNTS = spawnSync("unshare", ["-rm", "mount", "-t", "tmpfs", "x", "/tmp"]).status === 0;

/** Server 1 has a small disk of its own. */
class Cramped extends Cluster {
  line(id) {
    const mount = 'mount -t tmpfs -o size=200m x "$0" && exec "$@"';
    const wrapper = id === 1 && MOUNTS ? ["unshare", "-rm", "sh", "-c", mount, this.directory] : [];
    return [...wrapper, ...super.line(id)];
  }
}

describe("the incident strip", { timeout: 600_000 }, () => {
  let cluster, chrome, page;
  const post = (path, body) => cluster.call(1, "POST", path, JSON.stringify(body));

  /** Waits for the alarm of something that has just happened. Returns a wait for its end. */
  async function raised(title, cure) {
    const item = await alarm(page, new RegExp(`${title}.* since \\d[-\\d: ]+.*${cure}`, "i"));
    return () => item.waitFor({ state: "detached" });
  }

  before(async () => {
    const sizes = ["--segment-size", "2097152", "--largest-entry", "1500000"];
    cluster = await Cramped.start(["--election-timeout", "2s", "--session-events", "16", ...sizes]);
    chrome = await browser();
    ({ page } = await dashboard(cluster, chrome, []).look(1, "#/log"));
    await page.getByText("No alarm").waitFor();
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });

  test("a lost quorum, and the requests that failed", async () => {
    await Promise.all([cluster.kill(2), cluster.kill(3)]);
    const over = await raised("No quorum", "Start or reconnect 1 of servers 2 .* and 3");
    assert.match(await page.title(), /^✕ /);
    assert.match(await page.locator("link[rel=icon]").getAttribute("href"), /bad/);
    await cluster.call(1, "PUT", "/v1/kv/lost?timeout=100ms", "x");
    await raised("1 of 1 request failed", "The Requests page lists");
    for (const id of [2, 3]) cluster.run(id);
    await over();
    for (const id of cluster.ids) await cluster.ready(id);
  });

  test("a transfer", async () => {
    const member = (await cluster.leader()) === 2 ? 1 : 2;
    await until("it", async () => (await post("/v1/cluster/leader", { member })).json.leader);
    await raised(`transferred to server ${member}`, "Nothing needs");
  });

  test("a session that expired", async () => {
    const path = `/v1/sessions/${await cluster.session("sleeper", "1s")}`;
    await until("its end", async () => (await cluster.call(1, "GET", path)).status === 410);
    await raised("keep-alive: sleeper", "longer timeout");
  });

  test("a paused member", async () => {
    cluster.signal(3, "SIGSTOP");
    const resume = () => cluster.signal(3, "SIGCONT");
    await (await raised("Server 3 .*does not answer", "paused").finally(resume))();
  });

  test("a deadlock, which the offered command cures", async () => {
    const [a, b] = [await cluster.session("a"), await cluster.session("b")];
    for (const [name, session] of [["x", a], ["y", b], ["y", a], ["x", b]])
      await cluster.lock(name, session, "&queue");
    const over = await raised("Deadlock", "Revoke");
    const command = await (await alarm(page, "Deadlock")).locator("pre").innerText();
    const [, , method, url] = command.split(" ");
    await fetch(url, { method });
    await over();
  });

  test("a resync, whose session is listed first", async () => {
    const path = `/v1/sessions/${await cluster.session("slow reader", "1h")}`;
    await post(`${path}/watches`, { prefix: "w/" });
    for (let i = 0; i < 18; i += 1) await cluster.put(`w/${i}`, "x");
    const over = await raised("dropped for slow reader", "poll its events");
    await visit(page, "sessions");
    await page.locator(".table-row:first-child", { hasText: /slow reader.*resync/ }).waitFor();
    await post(`${path}/keep-alive`, { event_index: (await cluster.get(1, path)).event_index });
    await over();
  });

  test("a full disk", { skip: !MOUNTS && skip("no file system can be mounted") }, async () => {
    const disk = join(`/proc/${cluster.processes.get(1).pid}/root`, cluster.directory);
    const { bavail, bsize } = statfsSync(disk);
    spawnSync("fallocate", ["-l", String(bavail * bsize - 3e6), join(disk, "ballast")]);
    await until("the server to notice", async () => {
      if ((await cluster.get(1, "/v1/cluster")).members[0].disk_full) return true;
      await cluster.call(2, "PUT", `/v1/kv/big/${Math.random()}`, "x".repeat(300000));
    });
    const over = await raised("The disk of server 1 .*is full", "copycat doctor");
    rmSync(join(disk, "ballast"));
    await over();
  });

  test("nothing is left when all is over", async () => {
    await page.getByText("No alarm").waitFor();
    await until("a calm title", async () => /^Sessions/.test(await page.title()));
  });
});
