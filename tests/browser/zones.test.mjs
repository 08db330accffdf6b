// The members' zones, and the alarm for one whose loss would stop the cluster.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { alarm, browser, Cluster, dashboard, until } from "./harness.mjs";
import { user } from "./user.mjs";

class Zoned extends Cluster {
  zones = ["east", "west", "east"];

  line(id) {
    return [...super.line(id), "--zone", this.zones[id - 1]];
  }
}

test("a zone with the majority is named until a voter moves", { timeout: 300_000 }, async (t) => {
  const [cluster, chrome] = await Promise.all([Zoned.start(), browser()]);
  t.after(() => Promise.all([chrome.close(), cluster.stop()]));
  const { page } = await dashboard(cluster, chrome, []).look(1, "#/members");
  await alarm(page, "The loss of zone east would stop the cluster.");
  const members = page.getByLabel("Members", { exact: true }).filter({ hasText: "west" });
  assert.match(await members.innerText(), /zone.*east.*west.*east/is);

  await cluster.kill(3);
  cluster.zones[2] = "north";
  cluster.run(3);
  await until("the alarm to end", async () => {
    const text = await page.innerText("body");
    return text.includes("north") && !(await page.locator(".alarms li").count());
  });
});

test("a change of members heeds zones and priorities", { timeout: 300_000 }, async (t) => {
  class Far extends Zoned {
    zones = [..."abca"].map((letter) => `eu-central-1${letter}`);
  }
  const [cluster, chrome] = await Promise.all([Far.start(), browser()]);
  t.after(() => Promise.all([chrome.close(), cluster.stop()]));
  await cluster.join(4, "passive");
  const leader = await cluster.leader();
  const line = ["cluster", "priority", String(leader), "9", "--endpoint", cluster.url(leader)];
  await until("the priority", () => execFileSync(process.env.COPYCAT_BINARY, line));
  const me = user((await dashboard(cluster, chrome, []).look(1, "#/members")).page);
  await me.says(".health", "3 of 3");
  const zone = me.page.getByRole("grid", { name: "Members" }).getByText("eu-central-1b");
  assert.ok(await zone.evaluate((e) => e.scrollWidth <= e.clientWidth && e.clientWidth > 50));
  await me.shoot("zones");
  await me.choose("Change server 4", "Promote to active");
  await me.says("dialog .caution", "the loss of zone eu-central-1a stops the cluster");
  await me.confirm("Cancel");
  await me.choose(`Change server ${(leader % 3) + 1}`, "Transfer leadership");
  await me.says("dialog [role=alert]", `Server ${leader} has a higher priority`);
  assert.ok(await me.button("Transfer").isDisabled());
  await me.confirm("Cancel");

  await me.choose("Change server 4", "Promote to active");
  await me.confirm("Change");
  await me.says(".health", "4 of 4");
  await Promise.all([1, 4].map((id) => cluster.kill(id)));
  const write = await cluster.call(2, "PUT", "/v1/kv/lost?timeout=3s", "x");
  assert.ok(write.status >= 500, write.text);
});
