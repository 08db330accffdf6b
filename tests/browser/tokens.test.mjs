// The dashboard with tokens on. A page that gets a 403, throws, or puts a secret into a URL fails
// its test. With COPYCAT_SHOTS=DIRECTORY, the tests with axe also take pictures.

import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, afterEach, before, describe, test } from "node:test";
import { caller, may, mayAll, maySome } from "../../web-ui/lib/rights.js";
import { flaws } from "./axe.mjs";
import { Cluster, LONG, PATIENCE, browser, close, fromDisk, furnish, until } from "./harness.mjs";

const ROLES = {
  reader: { cluster: "read", rules: [{ prefix: "", keys: "read", locks: "read" }] },
  writer: {
    sessions: true,
    rules: [
      { prefix: "app/", keys: "read" },
      { prefix: "app/config/", keys: "write" },
      { prefix: "app/users/002", keys: "none" },
      { prefix: "inv", locks: "write" },
    ],
  },
  notes: { rules: [{ prefix: "notes/", keys: "write" }] },
  monitor: { cluster: "read" },
  nothing: {},
};
const KEY = "keys?prefix=app/config/&key=app/config/database";
/** Each page with its address, and an element that shows that its data has arrived. */
const PAGES = {
  Overview: ["overview", ".key"],
  Members: ["members", ".table-row"],
  Elections: ["elections", "h1"],
  "Raft log": ["log?from=1", "[aria-label=Entries] .table-row"],
  Keys: [KEY, ".detail :is(.value, .trouble)"],
  Sessions: ["sessions?session=SESSION", ".detail .facts"],
  Locks: ["locks?lock=invoices", ".holders"],
  Requests: ["lens?key=app/config/database", ".lens > :last-child :is(pre, .trouble)"],
  Events: ["tail?source=log", ".choice"],
  Access: ["access", ".roles dt"],
};
const ACTIONS = /^(Change|Compact|Snapshot|New key|Edit|Delete|Expire|Revoke|Remove from queue)/;
/** The pages of each role, with their actions. */
const OFFERS = {
  admin:
    "Overview; Members: Change; Elections; Raft log: Compact, Snapshot; " +
    "Keys: New key, Edit, Delete; Sessions: Expire; Locks: Revoke, Remove from queue; " +
    "Requests; Events; Access",
  reader: "Overview; Members; Elections; Keys; Sessions; Locks; Requests; Events",
  writer: "Keys: New key, Edit, Delete; Sessions: Expire; Locks; Requests; Events",
  notes: "Keys; Requests; Events",
  ...(LONG && { monitor: "Overview; Members; Elections; Sessions; Events" }),
};

describe("the dashboard with tokens", { timeout: 1_200_000 }, () => {
  let cluster;
  let chrome;
  let context;
  let session;
  const tokens = {};
  const secrets = [];
  const faults = [];

  const send = (token, method, path, body, id = 1) =>
    cluster.call(id, method, path, body && JSON.stringify(body), {
      "Content-Type": "application/json",
      ...(token && { Authorization: `Bearer ${token.token}` }),
    });
  /** Repeats a call that an election interrupts. */
  const call = (token, method, path, body) =>
    until(`${method} ${path}`, async () => {
      const { status, text, json } = await send(token, method, path, body);
      assert.ok(status < 300 || (method === "DELETE" && status === 404), text);
      if (json?.token) secrets.push(json.token);
      return json || {};
    });
  const admin = (...request) => call(tokens.admin, ...request);
  const issue = (name, more) => admin("POST", "/v1/auth/tokens", { name, roles: [name], ...more });
  const revoke = (token) => admin("DELETE", `/v1/auth/tokens/${token.id}`);
  const button = (page, name) => page.getByRole("button", { name, exact: true });
  const shows = (page, text) => page.getByText(text).first().waitFor();
  const live = (page) => page.locator(".pill .badge.ok").waitFor();
  const go = (page, to) => page.evaluate((hash) => void (location.hash = hash), `#/${to}`);
  const stored = (page) => page.evaluate(() => JSON.stringify([sessionStorage, localStorage]));

  async function signIn(page, token) {
    await page.getByLabel("Token", { exact: true }).fill(token.token);
    await button(page, "Sign in").click();
  }

  async function tab(token, to = "", id = 1) {
    const page = await context.newPage();
    await page.goto(`${cluster.url(id)}/#/${to}`);
    if (token) await signIn(page, token).then(() => live(page));
    return page;
  }

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "2s"]);
    chrome = await browser();
    context = await chrome.newContext({ viewport: { width: 1280, height: 720 } });
    context.setDefaultTimeout(PATIENCE);
    await fromDisk(context);
    context.on("weberror", (e) => faults.push(e.error().stack));
    context.on("response", (r) => r.status() === 403 && faults.push(`403: ${r.url()}`));
    context.on("request", (r) => secrets.some((s) => r.url().includes(s)) && faults.push(r.url()));
    await furnish(cluster);
    // This page stays open for the first test.
    await live(await tab(null, "members"));
    tokens.admin = await call(null, "POST", "/v1/auth", { enabled: true });
    for (const [name, role] of Object.entries(ROLES)) {
      await admin("PUT", `/v1/auth/roles/${name}`, role);
      tokens[name] = await issue(name);
    }
    ({ session } = await call(tokens.writer, "POST", "/v1/sessions", { timeout: "30m" }));
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });
  afterEach(async () => {
    for (const page of context.pages()) await close(page);
    assert.deepEqual(faults.splice(0), []);
  });

  test("an open page asks for a token, keeps it to itself, and forgets it", async () => {
    const [page] = context.pages();
    await shows(page, "Tokens were turned on.");
    await signIn(page, { token: "wrong" });
    await shows(page, "unknown, revoked or expired");
    await signIn(page, tokens.reader);
    await live(page);
    await page.reload();
    await button(page, "Signed in as reader").waitFor();
    assert.equal(page.url(), `${cluster.url(1)}/#/members`);
    assert.equal(
      await button(page, "Copy as curl").first().getAttribute("title"),
      `curl ${cluster.url(1)}/v1/cluster -H "Authorization: Bearer $COPYCAT_TOKEN"`,
    );
    assert.ok(!(await page.content()).includes(tokens.reader.token));
    await button(page, "Sign out").click();
    await shows(page, "You are signed out.");
    assert.equal(await stored(page), "[{},{}]");
    await signIn(page, tokens.nothing);
    await shows(page, "Your token has no rights.");
  });

  test("the page judges names as the server does", async () => {
    const rules = [
      { prefix: "", keys: "read" },
      { prefix: "app", keys: "none" },
      { prefix: "app/users/0021", keys: "write" },
      { prefix: "ww==", prefix_encoding: "base64", keys: "none" },
    ];
    await admin("PUT", "/v1/auth/roles/odd", { rules });
    const token = await issue("odd", { roles: ["odd", "writer"] });
    caller.self = await call(token, "GET", "/v1/auth/self");
    const allows = async (method, query) => {
      const { status } = await until("a verdict", async () => {
        const answer = await send(token, method, `/v1/kv?${query}`);
        return answer.status < 500 && answer;
      });
      return status !== 403;
    };
    const names = "a app apps app%2f app/config/x app/users/002 app/users/0021x %C3%A4 %C4 inv";
    for (const name of names.split(" ")) {
      assert.equal(may("read", "keys", name), await allows("GET", `key=${name}`), name);
      assert.equal(may("write", "keys", name), await allows("DELETE", `key=${name}`), name);
      assert.equal(maySome("read", "keys", name), await allows("GET", `prefix=${name}`), name);
      assert.equal(mayAll("write", "keys", name), await allows("DELETE", `prefix=${name}`), name);
    }
  });

  for (const [role, expected] of Object.entries(OFFERS)) {
    test(`${role} is offered only what it may do`, async () => {
      const page = await tab(tokens[role]);
      const titles = await page.locator(".side a").allInnerTexts();
      const found = [];
      for (const [title, [to, ready]] of Object.entries(PAGES)) {
        await go(page, to.replace("SESSION", session));
        if (!titles.includes(title)) {
          await page.waitForURL((url) => url.hash === `#/${titles[0].toLowerCase()}`);
          continue;
        }
        await page.locator(`main:has(h1:text-is("${title}")) ${ready}`).first().waitFor();
        const texts = await page.locator("main button:visible").allInnerTexts();
        const actions = [...new Set(texts.flatMap((text) => text.match(ACTIONS)?.[0] ?? []))];
        found.push(actions.length ? `${title}: ${actions.join(", ")}` : title);
      }
      assert.equal(found.join("; "), expected);
      await page.keyboard.press("/");
      await page.getByRole("combobox").fill("zzz");
      await shows(page, "No matches.");
      await page.getByRole("combobox").fill("log");
      await page.getByRole("dialog").getByText(role === "admin" ? "Log" : "No matches").waitFor();
    });
  }

  test("a writer creates and follows keys below its prefix", async () => {
    const page = await tab(tokens.writer, "keys?create=1");
    await page.getByLabel("Key", { exact: true }).fill("app/other");
    await shows(page, "may not write this key");
    assert.ok(await button(page, "Create").isDisabled());
    await page.getByLabel("Key", { exact: true }).fill("app/config/new");
    await button(page, "Create").click();
    await page.locator(".facts div", { hasText: /Changed by\s*writer/ }).waitFor();
    await admin("PUT", "/v1/kv/app/config/new", "from elsewhere");
    await shows(page, "from elsewhere");
    await go(page, "tail");
    await until("a change in the tail", async () => {
      for (const key of ["hidden", "app/seen"]) await admin("PUT", `/v1/kv/${key}`, 1);
      return page.getByText("app/seen").count();
    });
    assert.equal(await page.getByText("hidden").count(), 0);
    await go(page, "tail?prefix=notes/");
    await shows(page, "may not read keys with this prefix");
  });

  test("the log names tokens, and a backup is downloaded", async () => {
    await admin("POST", "/v1/snapshots");
    const { id } = await issue("nothing");
    await until("the entry", async () => (await admin("GET", "/v1/server")).applied_index >= id);
    const page = await tab(tokens.admin, `log?from=${id}`);
    const row = page.getByRole("row").filter({ hasText: "a change of roles or tokens" }).first();
    assert.match(await row.innerText(), new RegExp(`access\\s+${tokens.admin.id}\\s`));
    const download = page.waitForEvent("download");
    await button(page, "Backup").click();
    const file = await download;
    assert.match(file.suggestedFilename(), /^copycat-\d+\.backup$/);
    const headers = { Authorization: `Bearer ${tokens.admin.token}` };
    const direct = await fetch(`${cluster.url(1)}/v1/snapshots/latest?stored`, { headers });
    assert.ok(readFileSync(await file.path()).equals(Buffer.from(await direct.arrayBuffer())));
  });

  test("only tabs of one token share a stream, and revocation ends them", async () => {
    const streams = new Set();
    context.on("request", (r) => r.headers().accept === "text/event-stream" && streams.add(r));
    for (const end of ["requestfinished", "requestfailed"])
      context.on(end, (r) => streams.delete(r));
    const token = await issue("reader");
    const same = [await tab(token, "members"), await tab(token, "members")];
    const other = await tab(tokens.monitor, "members");
    await until("one stream for each token", () => {
      const senders = new Set([...streams].map((r) => r.headers().authorization));
      return streams.size === 2 && senders.size === 2;
    });
    await revoke(token);
    for (const page of same) {
      await shows(page, "revoked or has expired");
      assert.equal(await stored(page), "[{},{}]");
      assert.ok(await page.evaluate("import('/ui/lib/live.js').then((m) => !m.live.state)"));
    }
    await live(other);
  });

  test("an edit outlasts its token, and a page follows a change of its role", async () => {
    await admin("PUT", "/v1/auth/roles/changing", ROLES.notes);
    const token = await issue("changing");
    const page = await tab(token, "keys?key=notes/readme");
    await button(page, "Edit").click();
    await page.locator("textarea").fill("not lost");
    await until("a draft", () =>
      page.evaluate("import('/ui/lib/draft.js').then((m) => m.isUnsaved())"),
    );
    await revoke(token);
    await shows(page, "Sign in to save");
    assert.ok(await button(page, "Save").isDisabled());
    await signIn(page, await issue("changing"));
    await button(page, "Save").click();
    await page.locator("pre", { hasText: "not lost" }).waitFor();
    await admin("PUT", "/v1/auth/roles/changing", ROLES.reader);
    await page.locator(".health", { hasText: "voters" }).waitFor();
    await shows(page, "not lost");
    assert.equal(await button(page, "Edit").count(), 0);
  });

  for (const theme of LONG ? ["light", "dark"] : ["light"]) {
    test(`axe finds nothing, ${theme}`, async () => {
      const page = await tab(null, `${KEY}&theme=${theme}`);
      const check = async (name, text) => {
        await shows(page, text);
        assert.deepEqual(await flaws(page, name), []);
        const place = process.env.COPYCAT_SHOTS;
        if (place) await page.screenshot({ path: `${place}/${name}-${theme}.png` });
      };
      await signIn(page, { token: "wrong" });
      await check("sign-in", "unknown, revoked or expired");
      await signIn(page, tokens.writer);
      await check("writer", "db-1.internal");
      await page.setViewportSize({ width: 360, height: 720 });
      await button(page, "Signed in as writer").click();
      await check("rights", "longest prefix");
      const access = await tab(tokens.admin, `access?theme=${theme}`);
      await access.locator(".roles dt").first().waitFor();
      for (const width of LONG ? [360, 720, 1440, 3840] : [360]) {
        await access.setViewportSize({ width, height: Math.max(450, (width * 9) / 16) });
        await until("no flaw", async () => !assert.deepEqual(await flaws(access, width), []));
      }
    });
  }

  test("Access shows rights, ends and the refusals of all servers, and revokes", async () => {
    const token = await issue("brief", { roles: ["notes"], ttl: "1h" });
    const page = await tab(tokens.admin, "access");
    const rows = (name) => page.getByRole("grid", { name }).locator(".table-row");
    await until("the refusal at another server", async () => {
      await send(token, "PUT", "/v1/kv/not/mine", 1, 2);
      return rows("Refusals").filter({ hasText: /2PUT .*not.mine403 forbiddenbrief/ }).count();
    });
    await rows("Tokens").first().filter({ hasText: /brief.*in (59 min|1 h)/ }).waitFor();
    await page.getByRole("grid", { name: "Tokens" }).press("ArrowDown");
    await page.keyboard.press("Enter");
    await shows(page, "Rights of brief");
    assert.equal(await page.locator(".roles dd").innerText(), "write keys notes/…");
    await button(page, "Revoke").press("Enter");
    await button(page.getByRole("dialog"), "Revoke").press("Enter");
    await until("its end", async () => (await send(token, "GET", "/v1/auth/self")).status === 401);
    await go(page, "sessions");
    await rows("Sessions").filter({ hasText: new RegExp(`session ${session}.*writer`) }).waitFor();
  });

  test("Access warns of a token in use, and rotates it and its own", async () => {
    const token = await issue("ending", { roles: ["admin"], ttl: "2h" });
    const page = await tab(token, `access?id=${token.id}`);
    await shows(page, "The token ending is in use and expires in");
    await shows(page, "Last used");
    await button(page, "Rotate").click();
    await page.getByLabel(/^Grace/).fill("0s");
    await page.getByLabel(/^TTL/).fill("90d");
    assert.deepEqual(await flaws(page), []);
    await button(page.getByRole("dialog"), "Rotate").click();
    const rotated = { token: await page.getByRole("region", { name: "Secret" }).innerText() };
    await button(page, "Done").click();
    assert.equal((await send(token, "GET", "/v1/auth/self")).status, 401);
    assert.equal((await call(rotated, "GET", "/v1/auth/self")).id, token.id);
    await page.getByRole("row").filter({ hasText: /ending.*in (89|90) d/ }).waitFor();
    await page.getByText("The token ending is in use").waitFor({ state: "detached" });
    await revoke(token);
  });

  test("Access manages issuers, and binds a token to one", async () => {
    const page = await tab(tokens.admin, "access");
    const dialog = page.getByRole("dialog");
    const key = generateKeyPairSync("ed25519").publicKey.export({ format: "jwk" });
    await button(page, "New issuer").click();
    await page.getByLabel("Name", { exact: true }).fill("ci");
    await page.getByLabel(/^URL/).fill("https://ci.example/<b>");
    await page.getByLabel(/^Audience/).fill("copycat");
    await dialog.getByLabel(/^Keys/).fill("{");
    await shows(page, "The keys are not like");
    await dialog.getByLabel(/^Keys/).fill(JSON.stringify({ keys: [key] }));
    await button(dialog, "Create").click();
    await shows(page, "https://ci.example/<b>");
    await shows(page, "1 key given");
    await button(page, "New token").click();
    await page.getByLabel(/^Name/).fill("bound");
    await page.getByRole("checkbox", { name: "notes" }).check();
    await page.getByLabel("Logs in with").selectOption("a JWT of ci");
    await page.getByLabel(/^Claims/).fill("sub=repo:a=b\n team = x\n");
    await button(dialog, "Create").click();
    await page.getByRole("link", { name: /^bound/ }).click();
    await shows(page, "Claims: sub=repo:a=b, team=x");
    assert.deepEqual([await button(page, "Rotate").count(), await flaws(page)], [0, []]);
    await button(page, "Actions for the issuer ci").click();
    await page.getByRole("menuitem", { name: "Delete" }).click();
    await shows(page, "These tokens are still bound to it: bound.");
    await revoke((await admin("GET", "/v1/auth/tokens")).tokens.at(-1));
    await button(dialog, "Delete").click();
    await shows(page, "0 issuers");
  });

  test("a page with a token goes on through another server", async () => {
    const id = (await admin("GET", "/v1/cluster")).leader === 2 ? 3 : 2;
    const [page, blind] = [await tab(tokens.admin, "log", id), await tab(tokens.notes, "keys", id)];
    await page.evaluate("import('/ui/pages/keys.js').then(() => {})");
    await cluster.kill(id);
    await shows(page, `Server ${id} did not answer.`);
    await go(page, "keys?create=moved");
    await button(page, "Create").click();
    await shows(page, "Key moved was created.");
    assert.equal(new URL(page.url()).origin, cluster.url(id), "the token stays in its tab");
    const from = async (Origin) => (await cluster.call(1, "GET", "/v1/kv", null, { Origin })).json;
    assert.equal((await from(cluster.url(id))).code, "unauthenticated");
    assert.equal((await from(cluster.url(9))).code, "foreign_origin");
    // A token without a right to the cluster knows no other member.
    await shows(blind, "This page keeps trying.");
    cluster.run(id);
    await live(blind);
  });

  test("a page returns to the last survivor after its restart", async () => {
    const page = await tab(tokens.admin, "members");
    const says = (text) => until(text, async () => text.test(await page.innerText("body")));
    await says(/3 of 3/);
    await Promise.all([2, 1].map((id) => cluster.kill(id)));
    await says(/via\s+server 3/);
    await cluster.kill(3);
    await says(/no answer/);
    cluster.run(3);
    await live(page);
    for (const id of [1, 2]) cluster.run(id);
    await until("a leader", async () => (await send(tokens.admin, "PUT", "/v1/kv/up")).json.index);
  });

  test("a page opens up when tokens are turned off", async () => {
    const page = await tab(tokens.notes);
    await admin("POST", "/v1/auth", { enabled: false });
    await page.getByRole("link", { name: "Raft log", exact: true }).waitFor();
    await live(page);
    assert.equal(await button(page, "Sign out").count(), 0);
    const { json } = await cluster.call(1, "GET", "/v1/kv", null, { Origin: cluster.url(2) });
    assert.equal(json.code, "foreign_origin", "without tokens, a member's page is foreign again");
    assert.equal(await stored(page), "[{},{}]");
  });
});
