// Tabs that cannot reload themselves while members join, and whose only known server then dies.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { browser, Cluster, fromDisk, PATIENCE, until } from "./harness.mjs";
import { user } from "./user.mjs";

/** Runs in the page. A headless tab is never hidden, and would sleep only after 30 s. */
function pretendHidden() {
  Object.defineProperty(document, "hidden", { get: () => sessionStorage.hidden === "yes" });
  const { setTimeout } = window;
  window.setTimeout = (run, ms) => {
    if (ms !== 30000 || sessionStorage.slept) return setTimeout(run, ms);
    return setTimeout(() => {
      run();
      sessionStorage.slept = "yes";
    });
  };
}

describe("after members have joined", { concurrency: true }, () => {
  let chrome;
  before(async () => {
    chrome = await browser();
  });
  after(() => chrome.close());

  async function start(t) {
    const cluster = await Cluster.start(["--election-timeout", "1s"], 1);
    t.after(() => cluster.stop());
    await cluster.put("greeting", "hello");
    return cluster;
  }

  async function open(cluster, secret) {
    const context = await chrome.newContext();
    context.setDefaultTimeout(PATIENCE);
    await fromDisk(context);
    await context.addInitScript(pretendHidden);
    const me = user(await context.newPage());
    await me.page.goto(`${cluster.url(1)}/#/keys?key=greeting`);
    if (secret) {
      await me.page.getByLabel("Token", { exact: true }).fill(secret);
      await me.press("Sign in");
    }
    await me.says(".detail", "hello");
    return me;
  }

  const setHidden = ({ page }, value) =>
    until("the tab's visibility", () =>
      page.evaluate((hidden) => {
        sessionStorage.hidden = hidden;
        return document.dispatchEvent(new Event("visibilitychange"));
      }, value),
    );

  async function hide(me) {
    await setHidden(me, "yes");
    await until("its sleep", () => me.page.evaluate(() => sessionStorage.slept));
  }

  /** Waits until a tab has read that there are three voters. */
  const learns = ({ page }) =>
    page.waitForResponse(async (response) => {
      if (!response.url().endsWith("/v1/dashboard")) return false;
      if (!response.headers()["content-type"].includes("json")) return false;
      const { members } = (await response.json()).state.cluster;
      return members.filter((m) => m.type === "active" && m.status === "available").length === 3;
    });

  const reloads = ({ page }) =>
    until("a policy with the new members", async () => {
      const allowed = await page.locator("meta[name=members]").getAttribute("content");
      return allowed.trim().split(" ").length === 3;
    });

  test("a tab that was hidden, paused or in a dialog fails over", async (t) => {
    const cluster = await start(t);
    const tabs = await Promise.all([1, 2, 3].map(() => open(cluster)));
    const [hidden, paused, asking] = tabs;
    await hide(hidden);
    await paused.press("Pause updates");
    await asking.page.keyboard.press("?");
    await asking.dialog.waitFor();
    for (const id of [2, 3]) await cluster.join(id, "active");
    await Promise.all([reloads(hidden), learns(paused), asking.says(".health", "3 of 3")]);
    await hidden.says(".health", "3 of 3");
    await paused.says(".notice", "Paused by you");
    assert.ok(await asking.dialog.isVisible());

    await cluster.kill(1);
    await setHidden(hidden, "no");
    await paused.press("Resume updates");
    for (const { says } of tabs) {
      await says(".notice", "Server 1 did not answer");
      await says(".detail", "hello");
    }
  });

  test("with a token, a hidden tab fails over, and a paused one offers the members", async (t) => {
    const cluster = await start(t);
    const { token } = (await cluster.call(1, "POST", "/v1/auth", '{"enabled":true}')).json;
    const [hidden, paused] = await Promise.all([1, 2].map(() => open(cluster, token)));
    await hide(hidden);
    await paused.press("Pause updates");
    // After its reload, the hidden tab gets all pages but one.
    const late = [];
    await hidden.page.route(/pages\/top\.js/, (route) => late.push(route));
    for (const id of [2, 3]) cluster.run(id, ["--join", cluster.peer(1)]);
    await Promise.all([reloads(hidden), learns(paused)]);
    await hidden.says(".health", "3 of 3");
    await hidden.says(".detail", "hello");
    await until("the request for that page", () => late.length > 0);

    await cluster.kill(1);
    await late.at(-1).abort();
    await setHidden(hidden, "no");
    await paused.press("Resume updates");
    await hidden.says(".notice", "Server 1 did not answer");
    await hidden.says(".detail", "hello");
    await hidden.go("top");
    await hidden.page.getByRole("link", { name: "Open it at server" }).click();
    await hidden.button("Sign in").waitFor();
    await paused.page.getByRole("link", { name: "Try server 3" }).click();
    await paused.button("Sign in").waitFor();
  });
});
