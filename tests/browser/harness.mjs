// Real servers, a real browser, and what both are asked.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { Cluster as Servers } from "../kit/node/cluster.mjs";
import { PATIENCE, sleep, until } from "../kit/node/wait.mjs";

export { PATIENCE, sleep, until };
export { LONG } from "./tiers.mjs";

const CHROMIUM = process.env.COPYCAT_CHROMIUM || "/usr/bin/chromium-headless-shell";

export class Cluster extends Servers {
  /** A server that joins the others; it is none of those that are looked after. */
  async join(id, type) {
    this.run(id, ["--join", this.ids.map((i) => this.peer(i)).join(","), "--type", type]);
    await until(`server ${id} to be a member`, async () =>
      (await this.get(1, "/v1/cluster")).members.some((m) => m.id === id),
    );
  }

  /** Returns a member's id and address, as an alarm has them. */
  located(id) {
    return `${id} (${new URL(this.url(id)).host})`;
  }

  signal(id, name) {
    this.processes.get(id).kill(name);
  }

  async get(id, path) {
    const answer = await fetch(this.url(id) + path);
    if (!answer.ok) throw new Error(`${path}: ${answer.status} ${await answer.text()}`);
    return answer.json();
  }

  async call(id, method, path, body, headers = {}) {
    const answer = await fetch(this.url(id) + path, { method, body, headers });
    const text = await answer.text();
    return {
      status: answer.status,
      headers: answer.headers,
      text,
      json: (answer.headers.get("content-type") || "").includes("json") ? JSON.parse(text) : null,
    };
  }

  async put(key, value, query = "") {
    const { status, text, json } = await this.call(
      this.alive(),
      "PUT",
      `/v1/kv?key=${encodeURIComponent(key)}${query}`,
      value,
    );
    if (status >= 300) throw new Error(`PUT ${key}: ${text}`);
    return json;
  }

  async session(name, timeout = "10m") {
    const { json } = await this.call(
      this.alive(),
      "POST",
      "/v1/sessions",
      JSON.stringify({ name, timeout }),
    );
    return json.session;
  }

  async lock(name, session, query = "") {
    return (
      await this.call(
        this.alive(),
        "PUT",
        `/v1/locks/${encodeURIComponent(name)}?session=${session}${query}`,
      )
    ).json;
  }

  alive() {
    return [...this.processes.keys()][0];
  }

  /** The leader that a majority names. */
  async leader() {
    return until("a leader", async () => {
      const views = await Promise.all(
        [...this.processes.keys()].map((id) => this.get(id, "/v1/cluster").catch(() => ({}))),
      );
      const named = views.map((v) => v.leader).filter(Boolean);
      const isNamed = (id) => named.filter((n) => n === id).length > this.ids.length / 2;
      return named.find((id) => this.processes.has(id) && isNamed(id));
    });
  }
}

export async function browser() {
  const flags = [
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
  ];
  // Files that a test serves count as coming from afar, and such a page may not ask this machine.
  if (process.env.COPYCAT_UI) flags.push("--disable-features=LocalNetworkAccessChecks");
  // A directory of its own for each launch is what playwright makes.
  return chromium.launch({ executablePath: CHROMIUM, headless: true, args: flags });
}

/**
 * A page on which nothing may go wrong unseen: errors in its console, and requests to anywhere but
 * where it may go.
 * @param {string[]} allowed origins
 */
export async function watched(context, allowed) {
  const page = await context.newPage();
  page.setDefaultTimeout(PATIENCE);
  const faults = [];
  page.on("console", (message) => {
    if (message.type() === "error" || message.type() === "warning")
      faults.push(`console: ${message.text()} (${message.location().url})`);
  });
  page.on("pageerror", (e) => faults.push(`error: ${e}`));
  page.on("request", (request) => {
    const url = new URL(request.url());
    if (!allowed.includes(url.origin)) faults.push(`asked ${request.url()}`);
  });
  return { page, faults };
}

/**
 * Ways into the dashboard of a cluster that runs; `open` holds the contexts that are to be closed.
 */
export function dashboard(cluster, chrome, open) {
  const live = (page) => page.locator(".pill .badge.ok", { hasText: "live" }).waitFor();
  return {
    live,
    /** A page at a server, live. It may leave that only if `others` are all the other members. */
    async look(id, hash = "", options = {}, others = []) {
      const context = await chrome.newContext({
        viewport: { width: 1440, height: 900 },
        ...options,
      });
      open.push(context);
      await fromDisk(context);
      const allowed = [cluster.url(id), ...others];
      if (!cluster.ids.every((one) => allowed.includes(cluster.url(one)))) await stay(context);
      const { page, faults } = await watched(context, allowed);
      await page.goto(`${cluster.url(id)}/${hash}`);
      await live(page);
      return { page, faults, context };
    },
    follower: async () => {
      const leader = await cluster.leader();
      return cluster.ids.find((id) => id !== leader);
    },
    /** What a menu offers, chosen. */
    choose: async (page, label, text) => {
      await page.getByRole("button", { name: label }).click();
      await page.getByRole("menuitem", { name: text }).click();
    },
    row: (page, table, text) =>
      page.getByRole("grid", { name: table }).getByRole("row").filter({ hasText: text }),
  };
}

/** Hides the other members. On a busy machine, a page might leave a server that is late. */
function stay(context) {
  return context.addInitScript(() => {
    const { fetch } = window;
    window.fetch = (url, ...rest) => (/livez$/.test(url) ? Promise.reject() : fetch(url, ...rest));
  });
}

/**
 * Leaves the dashboard, and closes its page. While a page reloads itself, Chromium drops a request
 * to close it, and `page.close()` then waits for ever (crbug.com/536385539).
 */
export async function close(page) {
  await until("an empty page", () => page.goto("about:blank").then(() => true));
  await page.close();
}

/** Shows an address of the dashboard. */
export const visit = (page, to) => page.evaluate((hash) => void (location.hash = hash), `#/${to}`);

/** Reports a test that cannot run here, and returns the reason. Throws if CI is set. */
export function skip(reason) {
  console.log(`skipped: browser: ${reason}`);
  if (process.env.CI) throw new Error("CI is set, so nothing may be skipped");
  return reason;
}

/** Waits for an alarm in the strip, also behind a worse one, and returns its item. */
export async function alarm(page, hasText) {
  const item = page.locator(".alarms li", { hasText }).first();
  await until(`the alarm ${hasText}`, async () => {
    await page.evaluate(() => document.querySelector(".alarms [aria-expanded=false]")?.click());
    return item.count();
  });
  return item;
}

/** Everything that a page can show, in one cluster. */
export async function furnish(cluster) {
  const put = (key, value, query) => cluster.put(key, value, query);
  await put("app/config/database", '{"host":"db-1.internal","pool":16,"tls":true}');
  await put("app/config/features", '{"search":true,"export":false}');
  for (let i = 1; i <= 40; i += 1)
    await put(`app/users/${String(i).padStart(4, "0")}`, `user number ${i}`);
  await put("notes/readme", "A value of two lines,\nwith ünïcödé and 🐈.");
  await put("jobs/cleanup", "runs at night", "&ttl=30m");
  await put("<script>window.pwned=1</script>", "<img src=x onerror=window.pwned=1>");
  await cluster.call(1, "PUT", "/v1/kv?key=raw/%FF%00%01", Buffer.from([0, 255, 1, 2, 128, 200]));
  await cluster.call(
    1,
    "PUT",
    "/v1/kv?key=app/config/database",
    '{"host":"db-1.internal","pool":32,"tls":true}',
    { "Content-Type": "application/json" },
  );
  const names = ["billing-worker-1", "billing-worker-2", "scheduler", "api-gateway", "<b>bold</b>"];
  const sessions = [];
  for (const name of names) sessions.push(await cluster.session(name, "30m"));
  const [a, b, c, d, e] = sessions;
  await cluster.call(1, "PUT", `/v1/kv?key=services/web-1&session=${d}&ephemeral`, "10.0.0.7:80");
  await cluster.lock("invoices", a);
  await cluster.lock("invoices", b, "&queue");
  await cluster.lock("invoices", e, "&queue");
  await cluster.lock("ledger", b);
  await cluster.lock("nightly", c);
  await cluster.lock("nightly", d, "&queue");
  await cluster.lock("reports", d, "&mode=shared");
  await cluster.lock("reports", e, "&mode=shared");
  await cluster.lock("ledger", a, "&queue");
  return { sessions };
}

/**
 * While the dashboard is being worked on: its files from the disk, instead of those in the binary.
 */
export async function fromDisk(context) {
  const place = process.env.COPYCAT_UI;
  if (!place) return;
  await context.route(/\/(ui\/.*)?(\?.*)?$/, async (route) => {
    const { pathname } = new URL(route.request().url());
    const path = join(place, pathname.slice("/ui/".length));
    // The server completes the page itself.
    return pathname !== "/" && existsSync(path) ? route.fulfill({ path }) : route.continue();
  });
}
