import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { chromium } from "playwright-core";
import { cluster, forward, serve } from "./harness.js";

const PAGE = '<script type="importmap">{"imports":{"copycat-client":"/index.js"}}</script>';

test("the package works in Chromium from another origin, without a bundler", async () => {
  using site = await serve(({ url = "" }, response) => {
    if (url.startsWith("/v1/")) return response.writeHead(302, { location: "/" }).end();
    const isScript = /^\/[\w-]+\.js$/.test(url);
    response.setHeader("content-type", isScript ? "text/javascript" : "text/html");
    return response.end(isScript ? readFileSync(`node_modules/copycat-client/dist${url}`) : PAGE);
  });
  await using server = await cluster(`--allow-origin=${site.url}`);
  using caching = await serve((...exchange) =>
    forward(server.url, exchange, ({ headers }) => {
      headers["cache-control"] = "max-age=3600";
    }),
  );
  await using browser = await chromium.launch({ executablePath: process.env.COPYCAT_CHROMIUM });
  const page = await browser.newPage();
  await page.goto(site.url);

  const inPage = async (endpoints: string[]) => {
    const { Client } = await import("copycat-client");
    const [client, cached, moved] = endpoints.map((endpoint) => new Client(endpoint));
    const key = Uint8Array.of(255, 0, 47);
    const reads = [];
    for (const byte of [200, 201]) {
      await client.put(key, Uint8Array.of(byte));
      reads.push((await cached.get(key))?.value.join());
    }
    const watch = client.watch(key);
    await watch.next();
    const lock = await client.elect("tab", "first");
    await lock.put(key, key);
    const watched = (await watch.next()).value?.changes[0].value?.join();
    const sum = `${await lock.add("sum", 2n ** 63n - 1n)}`;
    const rival = await client.lock("tab", { waitMs: 0 }).catch((error) => error.name);
    const redirect = await moved.put(key, "").catch((error) => error.code);
    await client.push("jobs/", "paint");
    const job = await client.claim("jobs/");
    await job?.finish();
    reads.push(`${job?.value.length} ${(await client.list("jobs/")).length}`);
    await client.close();
    const leader = await cached.leader("tab");
    return { reads, watched, sum, rival, redirect, leader, lost: lock.lost.aborted };
  };
  assert.deepEqual(await page.evaluate(inPage, [server.url, caching.url, site.url]), {
    reads: ["200", "201", "5 0"],
    watched: "255,0,47",
    sum: "9223372036854775807",
    rival: "LockHeld",
    redirect: "redirect",
    leader: null,
    lost: true,
  });
});

test("the example page follows a key with a token, and shows markup as text", async () => {
  const html = readFileSync(`${process.env.COPYCAT_SOURCES}/../../../examples/web/watch.html`);
  using site = await serve((_, to) => to.setHeader("content-type", "text/html").end(html));
  await using server = await cluster(`--allow-origin=${site.url}`);
  const enabled = await fetch(`${server.url}/v1/auth`, { method: "POST", body: '{"enabled":true}' });
  const { token } = await enabled.json();
  const headers = { authorization: `Bearer ${token}` };
  await using browser = await chromium.launch({ executablePath: process.env.COPYCAT_CHROMIUM });
  const page = await browser.newPage();
  await page.goto(site.url);
  for (const [label, text] of Object.entries({ Server: server.url, Key: "a&b", Token: token })) {
    await page.getByLabel(label).fill(text);
  }
  await page.getByRole("button").click();
  for (const body of [undefined, "<b>one</b>", "two", undefined]) {
    await fetch(`${server.url}/v1/kv/a%26b`, { method: body ? "PUT" : "DELETE", headers, body });
    await page.getByText(body ?? "(no such key)").waitFor();
  }
  await fetch(`${server.url}/v1/kv/a%26b`, { method: "PUT", headers, body: "last" });
  await page.getByText("last").waitFor();
  await server[Symbol.asyncDispose]();
  await page.getByText("May be out of date").waitFor();
});
