// People sign in through an OpenID provider, and the pages name them. With
// COPYCAT_SHOTS=DIRECTORY, the tests also take pictures.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { BINARY } from "../kit/node/cluster.mjs";
import { WIDE, inspect } from "./axe.mjs";
import { Cluster, PATIENCE, browser, fromDisk, until, watched } from "./harness.mjs";
import { CLIENT_ID, Provider, REFUSAL } from "./provider.mjs";
import { assertQuiet, user } from "./user.mjs";

/** @typedef {import("playwright-core").Page} Page */

const ALICE = "<b>alice</b>@example.com";
const PEOPLE = {
  alice: { email: ALICE, groups: ["web", "ops"] },
  bob: { email: "bob@example.com", groups: ["admins"] },
  carol: { email: "carol@example.com", groups: ["interns"] },
  stranger: { email: "stranger@example.com", groups: [] },
};
const KEY = "keys?key=app/mode";
/** The lifetime of a JWT that a test outlasts. It must suffice to begin a draft. */
const BRIEF_S = 12;

const run = promisify(execFile);

/** A server with tokens, and a provider whose groups they are bound to. */
class Company {
  /** @param {string} [certs] a directory of certificates, for TLS */
  async start(certs) {
    const tls = certs && {
      cert: readFileSync(join(certs, "server.crt")),
      key: readFileSync(join(certs, "server.key")),
    };
    this.cluster = await Cluster.start(certs ? ["--tls", certs] : [], 1);
    this.url = this.cluster.url(1);
    this.provider = await Provider.start(`${this.url}/`, PEOPLE, tls);
    this.flags = ["--endpoint", this.url, ...(certs ? ["--tls", certs] : [])];
    this.secret = (await this.admin("auth enable")).trim();
    await this.admin("put app/mode old");
    await this.admin("auth role put web --keys app/=write --locks app-=write --sessions");
    await this.admin("auth role put ops --cluster read");
    await this.putIssuer("--name-claim email --sign-in");
    for (const [group, role] of Object.entries({ web: "web", ops: "ops", admins: "admin" }))
      await this.bind(group, role);
  }

  /** Runs a command of the command line. @param {string} line */
  async admin(line) {
    const env = { ...process.env, COPYCAT_TOKEN: this.secret };
    return (await run(BINARY, [...line.split(" "), ...this.flags], { env })).stdout;
  }

  /** @param {string} flags */
  putIssuer(flags) {
    const { url } = this.provider;
    return this.admin(`auth issuer put corp --url ${url} --audience ${CLIENT_ID} ${flags}`.trim());
  }

  /** @param {string} group @param {string} role */
  bind(group, role) {
    const binding = `--issuer corp --claim groups=${group}`;
    return this.admin(`auth token create ${group} --role ${role} ${binding}`);
  }

  async stop() {
    this.provider?.stop();
    await this.cluster?.stop();
  }
}

/** Fills in the provider's login page. @param {Page} page @param {string} login */
async function logIn(page, login) {
  await page.getByLabel("Login").fill(login);
  await page.getByRole("button", { name: "Log in" }).click();
}

/** @param {Page} page */
const storage = (page) => page.evaluate(() => JSON.stringify([sessionStorage, localStorage]));
/** @param {Page} page */
const bearer = (page) => page.evaluate(() => sessionStorage.getItem("token"));

describe("signing in through an issuer", { timeout: 1_200_000 }, () => {
  const company = new Company();
  let provider;
  let chrome;
  const tabs = [];

  /** Opens a page in a browser that the provider does not know yet. @param {string} to */
  async function open(to, at = company) {
    // Chromium takes further CAs only from the user's database.
    const context = await chrome.newContext({ viewport: WIDE, ignoreHTTPSErrors: true });
    context.setDefaultTimeout(PATIENCE);
    await fromDisk(context);
    const { page, faults } = await watched(context, [at.url, at.provider.url]);
    tabs.push({ context, faults });
    await page.goto(`${at.url}/#/${to}`);
    return user(page);
  }

  /** @param {string} login @param {string} to */
  async function signedIn(login, to, at = company) {
    const person = await open(to, at);
    await person.press("Sign in with corp");
    await logIn(person.page, login);
    await person.button(`Signed in as ${PEOPLE[login].email}`).waitFor();
    return person;
  }

  /** @param {ReturnType<typeof user>} person @param {string} text */
  async function draft({ page, press }, text) {
    await press("Edit");
    await page.locator("textarea").fill(text);
    await until("a draft", () =>
      page.evaluate("import('/ui/lib/draft.js').then((it) => it.isUnsaved())"),
    );
  }

  /** @param {ReturnType<typeof user>} person @param {string} text */
  async function save(person, text) {
    await person.press("Save");
    await person.says(".said", "is at version");
    assert.equal((await company.admin("get app/mode")).trim(), text);
  }

  /** Waits until the server refuses a JWT. @param {string} jwt */
  function ended(jwt) {
    const { exp } = JSON.parse(Buffer.from(jwt.split(".")[1], "base64url"));
    const headers = { Authorization: `Bearer ${jwt}` };
    const status = async () => (await fetch(`${company.url}/v1/auth/self`, { headers })).status;
    return until("the JWT's end", async () => Date.now() > exp * 1000 && (await status()) === 401);
  }

  before(async () => {
    await company.start();
    provider = company.provider;
    chrome = await browser();
  });
  after(async () => {
    await chrome?.close();
    await company.stop();
  });
  afterEach(async () => {
    provider.reset();
    const closed = tabs.splice(0);
    for (const { context } of closed) await context.close();
    assertQuiet(closed.flatMap((tab) => tab.faults));
  });

  test("a person signs in, stays through a reload, and signs out", async () => {
    const alice = await open(KEY);
    const { page } = alice;
    await alice.button("Sign in with corp").waitFor();
    await inspect(page, "sign-in-issuer");
    await alice.press("Sign in with corp");
    await logIn(page, "alice");
    await alice.says(".detail pre", "old");
    assert.equal(page.url(), `${company.url}/#/${KEY}`);
    await page.reload();
    await alice.press(`Signed in as ${ALICE}`);
    await alice.says("dialog .facts div", /Tokens\s*(web, ops|ops, web)/);
    await alice.says("dialog .facts div", /Issuer\s*corp/);
    await inspect(page, "person");
    await page.keyboard.press("Escape");
    await alice.press("Sign out");
    await alice.says(".notice", "You are signed out.");
    assert.equal(await storage(page), "[{},{}]");
    await until("the end of the refresh token", () => provider.revocations === 1);
    await page.reload();
    await alice.button("Sign in with corp").waitFor();
    assert.deepEqual(provider.grants, ["authorization_code"]);
  });

  test("keys, the history, sessions and locks name the person", async () => {
    const alice = await signedIn("alice", KEY);
    const headers = { Authorization: `Bearer ${await bearer(alice.page)}` };
    const call = (method, path, body) => company.cluster.call(1, method, path, body, headers);
    const author = `${ALICE} via web`;
    await draft(alice, "named");
    await save(alice, "named");
    await alice.says(".detail .facts", author);
    await alice.page.getByRole("link", { name: "History" }).click();
    await alice.says(".versions", `by ${author}`);
    await call("PUT", "/v1/kv/app/brief", "x");
    await call("DELETE", "/v1/kv/app/brief");
    await alice.go("keys?prefix=app/");
    for (const list of ["Recent changes", "Recently deleted"]) {
      await alice.page.getByRole("radio", { name: list }).click();
      await alice.page.getByRole("grid", { name: list }).getByText(author).first().waitFor();
      await alice.shoot(`person-${list}`);
    }
    const sessions = [];
    for (const name of ["deploy", undefined]) {
      const { json } = await call("POST", "/v1/sessions", JSON.stringify({ name, timeout: "10m" }));
      await call("PUT", `/v1/locks/app-deploy?session=${json.session}&queue`);
      sessions.push(json.session);
    }
    await alice.go("locks?lock=app-deploy");
    await alice.says("ul.holders", `deploy (${sessions[0]}) of ${ALICE}`);
    await alice.says("ol.holders", `session ${sessions[1]} of ${ALICE}`);
    await inspect(alice.page, "person-locks");
    await alice.go("sessions");
    await alice.says("[aria-label=Sessions] .table-row", author);
    await alice.shoot("person-sessions");
    await alice.go(`sessions?session=${sessions[0]}`);
    await alice.says(".detail .facts", ALICE);
  });

  test("a refresh token renews the JWT unnoticed", async () => {
    provider.lifetimeS = BRIEF_S;
    const alice = await signedIn("alice", KEY);
    await draft(alice, "renewed");
    await ended(await bearer(alice.page));
    await save(alice, "renewed");
    assert.equal(provider.callbacks.length, 1);

    // The next JWT ends while the page is not loaded.
    const jwt = await bearer(alice.page);
    await alice.page.goto(`${company.url}/ui/icon.svg`);
    await ended(jwt);
    await alice.page.goto(`${company.url}/#/${KEY}`);
    await alice.says(".detail pre", "renewed");
    assert.equal(provider.callbacks.length, 1);
  });

  test("without a refresh token, the provider's session renews it while that lasts", async () => {
    provider.lifetimeS = BRIEF_S / 2;
    provider.givesRefreshTokens = false;
    const alice = await signedIn("alice", KEY);
    await until("a second JWT", () => provider.grants.length > 1);
    await alice.page.locator(".detail pre").waitFor();
    assert.equal(alice.page.url(), `${company.url}/#/${KEY}`);
    await alice.page.context().clearCookies();
    await alice.says(".sign-in .trouble", "Your sign-in at corp has ended");
    assert.equal(await storage(alice.page), "[{},{}]");
  });

  test("without a refresh token, a draft waits for a login in another window", async () => {
    provider.lifetimeS = BRIEF_S;
    provider.givesRefreshTokens = false;
    const alice = await signedIn("alice", KEY);
    await draft(alice, "not lost");
    await alice.says(".notice", "Sign in to save");
    await alice.button("Sign in with corp").waitFor();
    await inspect(alice.page, "sign-in-draft");
    provider.reset();
    const context = alice.page.context();
    await context.clearCookies();
    const opened = context.waitForEvent("page");
    await alice.press("Sign in with corp");
    const other = await opened;
    await logIn(other, "alice");
    await until("the window to close", () => other.isClosed());
    await save(alice, "not lost");
  });

  test("an open dialog outlasts a failed renewal", async () => {
    provider.lifetimeS = BRIEF_S;
    const bob = await signedIn("bob", "access");
    await bob.press("New role");
    await bob.page.getByLabel(/^Name/).fill("half-written");
    provider.isTokenEndpointDown = true;
    await bob.press("Sign in with corp");
    await bob.says("dialog .trouble", "The issuer corp answered with status 503");
    await inspect(bob.page, "sign-in-dialog");
    provider.reset();
    await bob.press("Sign in with corp");
    await bob.page.getByRole("dialog", { name: "Sign in again" }).waitFor({ state: "detached" });
    await bob.page.locator("main .trouble").first().waitFor({ state: "detached" });
    await bob.confirm("Create");
    await bob.says(".roles dt", "half-written");
  });

  test("the dialog of the Members page outlasts a sign-in", async () => {
    provider.lifetimeS = BRIEF_S / 2;
    const bob = await signedIn("bob", "members");
    await bob.choose("Change server 1", "Remove");
    const removal = bob.page.locator("dialog", { hasText: "Remove server 1" });
    await removal.waitFor();
    provider.isTokenEndpointDown = true;
    await bob.says("dialog", "Your sign-in has ended.");
    provider.reset();
    await bob.press("Sign in with corp");
    await bob.page.getByRole("dialog", { name: "Sign in again" }).waitFor({ state: "detached" });
    await removal.getByText("No voter would be left.").waitFor();
  });

  test("a person's account says when the JWT ends, and that it is renewed", async () => {
    provider.lifetimeS = 600;
    const alice = await signedIn("alice", KEY);
    await alice.press(`Signed in as ${ALICE}`);
    await alice.says("dialog .facts div", /Expires\s*in \d+ min.*, unless it is renewed/);
  });

  test("a forged or replayed callback signs nobody in", async () => {
    const alice = await signedIn("alice", KEY);
    const [used] = provider.callbacks;
    /** @param {ReturnType<typeof user>} person @param {string | URL} url @param {string} text */
    const isRefused = async ({ page, says }, url, text) => {
      await page.goto(String(url));
      await says(".sign-in .trouble", text);
      assert.equal(new URL(page.url()).search, "");
      assert.equal(await bearer(page), null);
    };
    await alice.page.goto(used);
    await alice.press("Sign out");
    await alice.page.context().clearCookies();
    await isRefused(alice, used, "was not started in this tab");

    // A code that nobody has redeemed, and that belongs to another browser's attempt.
    provider.isTokenEndpointDown = true;
    await alice.press("Sign in with corp");
    await logIn(alice.page, "alice");
    await alice.says(".sign-in .trouble", "status 503");
    provider.isTokenEndpointDown = false;
    const foreign = new URL(provider.callbacks.at(-1));
    const victim = await open(KEY);
    await isRefused(victim, `${company.url}/?error=x&error_description=Call+us`, "not started");
    await victim.press("Sign in with corp");
    await victim.page.getByLabel("Login").waitFor();
    await isRefused(victim, foreign, "was not started in this tab");
    const state = await victim.page.evaluate(() => JSON.parse(sessionStorage.login).attempt.state);
    foreign.searchParams.set("state", state);
    await isRefused(victim, foreign, "invalid_grant");
    assert.deepEqual(provider.grants, ["authorization_code"]);
  });

  test("refusals of the provider and of the server are shown as text", async () => {
    const stranger = await open(KEY);
    await stranger.press("Sign in with corp");
    await stranger.press("Refuse");
    await stranger.says(".trouble", `refused the sign-in: ${REFUSAL} (access_denied)`);
    await stranger.press("Sign in with corp");
    const refusal = stranger.page.waitForResponse(
      (it) => it.status() === 401 && "authorization" in it.request().headers(),
    );
    await logIn(stranger.page, "stranger");
    await stranger.says(".trouble", (await (await refusal).json()).detail);
    await inspect(stranger.page, "sign-in-refused");
    assert.equal(await storage(stranger.page), "[{},{}]");
  });

  test("a person whose only token is revoked is signed out", async () => {
    await company.bind("interns", "web");
    const carol = await signedIn("carol", KEY);
    const [, id] = /^(\d+)\s+interns/m.exec(await company.admin("auth token list"));
    await company.admin(`auth token revoke ${id}`);
    await carol.says(".sign-in .trouble", "unauthenticated");
    assert.equal(await storage(carol.page), "[{},{}]");
    assert.deepEqual(provider.grants, ["authorization_code", "refresh_token"]);
  });

  test("an admin turns sign-in on, and uses it on the same page", async () => {
    await company.putIssuer("");
    const bob = await open("access");
    await bob.page.getByLabel("Token", { exact: true }).fill(company.secret);
    assert.equal(await bob.button("Sign in with corp").count(), 0);
    await bob.press("Sign in");
    await bob.choose("Actions for the issuer corp", "Edit");
    await bob.page.getByLabel(/^Name claim/).fill("email");
    await bob.page.getByLabel("Offer it on the sign-in page").check();
    await bob.says("dialog .note", `${company.url}/`);
    await inspect(bob.page, "issuer-dialog");
    await bob.confirm("Save");
    await bob.says(".issuers dd", /names by email\s*sign-in/);
    await bob.press("Sign out");
    await bob.press("Sign in with corp");
    await logIn(bob.page, "bob");
    await bob.button("Signed in as bob@example.com").waitFor();
    // The policy of the first document did not have the issuer.
    const [tab] = tabs;
    assert.ok(tab.faults.some((fault) => /Content Security Policy/.test(fault)));
    tab.faults = tab.faults.filter((fault) => !fault.includes("openid-configuration"));
  });

  test("a person signs in over TLS", async (t) => {
    const certs = mkdtempSync(join(tmpdir(), "copycat-certs-"));
    t.after(() => rmSync(certs, { recursive: true }));
    await run(BINARY, ["cert", "init", certs, "--host", "127.0.0.1", "--host", "localhost"]);
    // The server fetches the provider's keys.
    process.env.SSL_CERT_FILE = join(certs, "ca.crt");
    const secured = new Company();
    t.after(() => secured.stop());
    await secured.start(certs);
    const bob = await signedIn("bob", KEY, secured);
    const policy = (await bob.page.reload()).headers()["content-security-policy"];
    const allowed = /connect-src ([^;]*)/.exec(policy)[1].split(" ");
    assert.deepEqual(allowed.sort(), ["'self'", secured.url, secured.provider.url]);
    await bob.says(".detail pre", "old");
  });
});
