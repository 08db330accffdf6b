// The members' zones, and the alarm for one whose loss would stop the cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { alarm, browser, Cluster, dashboard, until } from "./harness.mjs";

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
