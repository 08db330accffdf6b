// Every page in both themes and three sizes, and the frames of an election, into
// target/screenshots. Look at them. An argument is a pattern for the names of the pictures.

import { mkdirSync } from "node:fs";
import { browser, fromDisk, furnish, sleep } from "./harness.mjs";
import { Delayed, load } from "./scenes.mjs";

const OUT = process.env.COPYCAT_SHOTS || "../../target/screenshots";
const ONLY = new RegExp(process.argv[2] || "");
const SIZES = { wide: [1440, 900], narrow: [360, 780], "4k": [3840, 2160] };

mkdirSync(OUT, { recursive: true });
const flags = ["--segment-size", "2097152", "--largest-entry", "1500000"];
const cluster = await Delayed.start([...flags, "--election-timeout", "1500ms"]);
const chrome = await browser();
const context = await chrome.newContext();
await fromDisk(context);
const page = await context.newPage();
page.on("pageerror", (e) => console.error(e));
const go = (to) => page.evaluate((hash) => void (location.hash = hash), `#/${to}`);
const post = (path, body, headers, method = "POST") =>
  cluster.call(cluster.alive(), method, path, JSON.stringify(body), headers);

async function shoot(name, address, prepare) {
  for (const [size, [width, height]] of Object.entries(SIZES)) {
    for (const theme of ["light", "dark"].filter((one) => ONLY.test(`${name}-${size}-${one}`))) {
      await page.setViewportSize({ width, height });
      await go(`${address}&theme=${theme}`);
      await prepare?.();
      await page.locator("main h1").waitFor();
      await sleep(1000);
      await page.screenshot({ path: `${OUT}/${name}-${size}-${theme}.png` });
    }
  }
}

const { sessions } = await furnish(cluster);
const [a, , scheduler, , odd] = sessions;
await post(`/v1/sessions/${odd}`, undefined, {}, "DELETE");
await post(`/v1/locks/ledger?session=${a}`, undefined, {}, "DELETE");
const loading = load(150, (n) => {
  const url = cluster.url([...cluster.processes.keys()][n % cluster.processes.size]);
  const kind = Math.random();
  if (kind < 0.3) return ["PUT", `${url}/v1/kv/load/${n % 50}?timeout=1s`, "x".repeat(500)];
  const consistency = kind < 0.85 ? "linearizable" : "lease";
  return ["GET", `${url}/v1/kv/app/users/0001?timeout=1s&consistency=${consistency}`];
});
try {
  await sleep(12000);
  const [dead, killed] = [await cluster.leader(), Date.now()];
  await cluster.kill(dead);
  const next = await cluster.leader();
  const id = cluster.ids.find((one) => one !== dead && one !== next);
  await sleep(4000);
  cluster.run(dead);
  await sleep(6000);
  await cluster.call(id, "POST", "/v1/snapshots");
  await sleep(3000);
  await post("/v1/cluster/leader", { member: dead });
  await page.goto(cluster.url(id));
  await sleep(16000);
  await shoot("overview", "overview?");
  await shoot("elections", "elections?");
  await shoot("past", `overview?at=${killed + 3000}`);
  await page.setViewportSize({ width: 1440, height: 900 });
  for (let second = -3; second < 11 && ONLY.test("film"); second += 1) {
    await go(`overview?at=${killed + second * 1000}&zoom=${killed - 8000}-${killed + 14000}`);
    await sleep(100);
    await page.screenshot({ path: `${OUT}/film-${second + 13}.png` });
  }
  await shoot("members", `members?if=${dead}-active-dead`);
  await shoot("log", "log?from=500");
  for (const [pool, host] of [[16, "db-1"], [48, "db-1"], [64, "db-2"]]) {
    const value = { host: `${host}.internal`, pool, tls: true };
    const type = { "Content-Type": "application/json" };
    await post(`/v1/kv/app/database?session=${scheduler}`, value, type, "PUT");
  }
  await cluster.put("app/banner", "Maintenance at 22:00", "&ttl=1h");
  await cluster.put("app/owner", "10.0.0.7:80", `&session=${scheduler}&ephemeral`);
  for (const name of ["region", "replicas", "schema"]) await cluster.put(`app/${name}`, "3");
  await shoot("keys", "keys?prefix=app/&key=app/database&history=1");
  await shoot("tail", "tail?source=log");
  cluster.delays[next] = 4;
  await shoot("lens", "lens?", () => page.getByRole("button", { name: "Trace a write" }).click());
  cluster.delays = {};
  await shoot("reads", "lens?key=app/database");
  for (const n of [1, 2, 3])
    await cluster.lock("reports", await cluster.session(`exporter-${n}`, `${n}0m`), "&queue");
  await cluster.lock("ledger", a, "&queue");
  await sleep(2000);
  await shoot("sessions", `sessions?session=${a}`);
  await shoot("locks", "locks?lock=invoices");
  await post(`/v1/sessions/${a}`, undefined, {}, "DELETE");
  loading.stop();
  const { token } = (await post("/v1/auth", { enabled: true })).json;
  const admin = { Authorization: `Bearer ${token}` };
  for (const [name, ttl] of Object.entries({ billing: "2d", search: "30d", deploy: "90d" })) {
    const rules = [{ prefix: `${name}/`, keys: "write" }, { prefix: "app/", keys: "read" }];
    await post(`/v1/auth/roles/${name}`, { rules, sessions: true }, admin, "PUT");
    const { json } = await post("/v1/auth/tokens", { name, roles: [name], ttl }, admin);
    await post("/v1/kv/app/database", 0, { Authorization: `Bearer ${json.token}` }, "PUT");
  }
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.keyboard.press("Enter");
  await sleep(1500);
  await shoot("access", "access?");
  for (const other of [dead, next]) await cluster.kill(other);
  await sleep(4000);
  await page.locator(".alarms > button").click();
  await shoot("noquorum", "members?");
} finally {
  loading.stop();
  await chrome.close();
  await cluster.stop();
}
console.log(`screenshots: in ${OUT}`);
