// What the dialogs of the Access page promise, and what a caller with a JWT sees. With
// COPYCAT_SHOTS=DIRECTORY, the tests also take pictures.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import { after, afterEach, before, describe, test } from "node:test";
import { inspect, WIDE } from "./axe.mjs";
import { browser, Cluster, close, fromDisk, PATIENCE, until, watched } from "./harness.mjs";
import { longTest } from "./tiers.mjs";
import { assertQuiet, user } from "./user.mjs";
import { typist } from "./without-pointer.mjs";

const WORKER = { sessions: true, rules: [{ prefix: "", keys: "write", locks: "write" }] };

/** An issuer of JWTs on loopback, which publishes its keys unless it is down. */
class Issuer {
  pairs = [];
  isDown = false;

  async start() {
    this.server = http.createServer((request, response) => {
      const discovery = { issuer: this.url, jwks_uri: `${this.url}/keys` };
      response.writeHead(this.isDown ? 503 : 200, { "Content-Type": "application/json" });
      response.end(JSON.stringify(request.url === "/keys" ? this.jwks() : discovery));
    });
    await once(this.server.listen(0, "127.0.0.1"), "listening");
    this.url = `http://127.0.0.1:${this.server.address().port}`;
    this.addKey();
  }

  addKey() {
    this.pairs.push(generateKeyPairSync("ed25519"));
  }

  jwks() {
    const jwk = (pair, n) => ({ ...pair.publicKey.export({ format: "jwk" }), kid: `key-${n}` });
    return { keys: this.pairs.map(jwk) };
  }

  /** Returns a JWT of ten minutes, signed with the newest key. */
  jwt(claims) {
    const header = { alg: "EdDSA", kid: `key-${this.pairs.length - 1}` };
    const exp = Math.floor(Date.now() / 1000) + 600;
    const parts = [header, { iss: this.url, aud: "copycat", sub: "ada", exp, ...claims }];
    const text = parts.map((it) => Buffer.from(JSON.stringify(it)).toString("base64url")).join(".");
    const signature = sign(null, Buffer.from(text), this.pairs.at(-1).privateKey);
    return `${text}.${signature.toString("base64url")}`;
  }
}

describe("tokens, roles and issuers", { timeout: 900_000 }, () => {
  const issuer = new Issuer();
  const tabs = [];
  let cluster, chrome, context, root, me, hands, faults;
  const send = (secret, method, path, body, id = 1) =>
    cluster.call(id, method, `/v1/${path}`, body && JSON.stringify(body), {
      Authorization: `Bearer ${secret}`,
      "Content-Type": "application/json",
    });
  const status = async (...request) => (await send(...request)).status;
  async function call(...request) {
    const answer = await send(...request);
    assert.ok(answer.status < 300, answer.text);
    return answer.json;
  }
  const admin = (...request) => call(root.token, ...request);
  const issue = (name, role, more) =>
    admin("POST", "auth/tokens", { name, roles: [role], ...more });
  const bind = (team, role) => issue(team, role, { issuer: "corp", claims: { team } });
  const keepAlive = (secret, session) => status(secret, "POST", `sessions/${session}/keep-alive`);
  const row = (table, hasText, { page } = me) =>
    page.getByRole("grid", { name: table }).getByRole("row").filter({ hasText });
  const secretShown = ({ page }) => page.getByRole("region", { name: "Secret" }).innerText();
  const open = (token) => me.go(`access?id=${token.id}`).then(() => me.says("h2", "Rights of"));

  /** Opens a session that holds a lock and an ephemeral key of this name. */
  const work = (secret, name, timeout) =>
    // On a busy machine, a short session may end before it has both.
    until(`the session ${name}`, async () => {
      const { session } = await call(secret, "POST", "sessions", { name, timeout });
      await call(secret, "PUT", `locks/${name}?session=${session}`);
      await call(secret, "PUT", `kv/${name}?session=${session}&ephemeral`, 1);
      return session;
    });
  /** Returns whether the lock and the key of such a session exist. */
  const holds = async (name) => [
    (await admin("GET", "locks")).locks.some(({ lock }) => lock === name),
    (await status(root.token, "GET", `kv/${name}`)) === 200,
  ];

  async function signIn(secret, to, id = 1) {
    const tab = await watched(context, [cluster.url(1), cluster.url(2)]);
    await tab.page.goto(`${cluster.url(id)}/#/${to}`);
    await tab.page.getByLabel("Token", { exact: true }).fill(secret);
    await tab.page.keyboard.press("Enter");
    await tab.page.locator(".pill .badge.ok").waitFor();
    tabs.push(tab);
    return user(tab.page);
  }

  before(async () => {
    [cluster, chrome] = await Promise.all([Cluster.start([], 1), browser(), issuer.start()]);
    await cluster.join(2, "reserve");
    const enable = () => cluster.call(1, "POST", "/v1/auth", '{"enabled":true}');
    root = await until("tokens", () => enable().then(({ json }) => json.token && json));
    await admin("PUT", "auth/roles/worker", WORKER);
    await admin("PUT", "auth/issuers/corp", { url: issuer.url, audience: "copycat" });
    context = await chrome.newContext({ viewport: WIDE });
    context.setDefaultTimeout(PATIENCE);
    await fromDisk(context);
    me = await signIn(root.token, "access");
    ({ faults } = tabs.pop());
    hands = typist(me.page);
  });
  after(async () => {
    issuer.server?.close();
    await Promise.all([chrome?.close(), cluster?.stop()]);
  });
  afterEach(async () => {
    issuer.isDown = false;
    const others = tabs.splice(0);
    for (const { page } of others) await close(page);
    await me.page.keyboard.press("Escape");
    // The next test then finds the page with fresh data.
    await me.go("keys");
    await me.says("h1", "Keys");
    assertQuiet([...faults.splice(0), ...others.flatMap((tab) => tab.faults)]);
  });

  test("the last admin's rotation needs the grace that the dialog names", async () => {
    await open(root);
    await me.press("Rotate");
    await me.says("dialog small", "1m for the last admin");
    await me.page.getByLabel(/^Grace/).fill("59s");
    await me.press("Rotate", me.dialog);
    await me.says("dialog [role=alert]", "auth_conflict");
    await me.page.getByLabel(/^Grace/).fill("1m");
    await me.press("Rotate", me.dialog);
    root.token = await secretShown(me);
    await me.confirm("Done");
    assert.equal(await me.page.evaluate(() => sessionStorage.token), root.token);
  });

  test("a revoked token's sessions last until they time out or are expired", async () => {
    const token = await issue("leaked", "worker");
    const session = await work(token.token, "lasting", "10m");
    await hands.find("leak", `Token ${token.id}, leaked`);
    await hands.use(me.button("Revoke"));
    await me.says("dialog", /keep their locks and ephemeral keys until they time out.*lasting/s);
    await me.shoot("revoke-token");
    await hands.reach(me.button("Revoke", me.dialog));
    await work(token.token, "brief", "2s");
    await hands.keys("Enter");
    await hands.outlasts(me.button("Rotate"));
    assert.equal(await keepAlive(token.token, session), 401);
    await me.go(`sessions?session=${session}`);
    await row("Sessions", /lasting.*no token/).waitFor();
    await me.says(".detail .caution", "The token that opened it is gone");
    await inspect(me.page, "no-token");
    await until("the timeout", async () => !(await holds("brief")).includes(true));
    assert.deepEqual(await holds("lasting"), [true, true]);
    await me.press("Expire");
    await me.confirm("Expire session");
    assert.deepEqual(await holds("lasting"), [false, false]);
  });

  test("a reserve says that it does not know the tokens of sessions", async () => {
    const token = await issue("remote", "worker");
    await work(token.token, "remote-job", "10m");
    const far = await signIn(root.token, "sessions", 2);
    await row("Sessions", /remote-job.*unknown/, far).waitFor();
    await far.go(`access?id=${token.id}`);
    await far.press("Revoke");
    await far.says("dialog .caution", "cannot list all of its sessions");
  });

  test("a JWT with two tokens keeps its session when one is revoked", async () => {
    const [first] = [await bind("red", "worker"), await bind("blue", "worker")];
    const jwt = issuer.jwt({ team: ["red", "blue"] });
    const session = await work(jwt, "of-two", "10m");
    await me.go("access");
    await row("Tokens", /red.*JWT worker/).click();
    await me.press("Revoke");
    await me.says("dialog", "A JWT that also matches another token keeps");
    await me.confirm("Revoke");
    assert.equal(await status(root.token, "GET", `auth/tokens/${first.id}`), 404);
    assert.equal(await keepAlive(jwt, session), 200);
    await call(jwt, "PUT", "kv/by-jwt", 1);
    assert.equal((await admin("GET", "kv/by-jwt?meta")).changed_by, "blue", "without a name claim");
  });

  test("a rotation keeps the sessions of programs that switch in time", async () => {
    const token = await issue("rotated", "worker", { ttl: "2d" });
    const session = await work(token.token, "switches", "10m");
    await open(token);
    await hands.use(me.button("Rotate"));
    await me.says("dialog", "A program that switches to it within the grace keeps its sessions");
    await hands.keys("Enter");
    const second = await secretShown(me);
    await hands.keys("Escape");
    await hands.isAt(me.button("Rotate"));
    for (const secret of [token.token, second]) assert.equal(await keepAlive(secret, session), 200);
    const { expires_in_ms: left } = await admin("GET", `auth/tokens/${token.id}`);
    assert.equal(Math.round(left / 86_400_000), 2, "it keeps its end");

    await me.press("Rotate");
    await me.page.getByLabel(/^Grace/).fill("0s");
    await me.says("dialog .caution", "Every program that uses the old secret is refused at once.");
    await inspect(me.page, "rotate");
    await work(second, "stays-behind", "2s");
    await me.press("Rotate", me.dialog);
    const third = await secretShown(me);
    assert.equal(await keepAlive(second, session), 401);
    assert.equal(await keepAlive(third, session), 200);
    await until("the timeout", async () => !(await holds("stays-behind")).includes(true));
    assert.deepEqual(await holds("switches"), [true, true]);
  });

  test("a rotation of the own token survives a late reply, but not a lost one", async () => {
    const token = await issue("own", "admin", { ttl: "30d" });
    const owner = await signIn(token.token, `access?id=${token.id}`);
    const { page } = owner;
    const isRefusal = (it) => it.url().endsWith("/auth/self") && it.status() === 401;
    const rotate = async (deliver) => {
      const forward = async (route) => deliver(route, await route.fetch());
      await page.route(/rotate$/, forward, { times: 1 });
      await owner.press("Rotate");
      await page.getByLabel(/^Grace/).fill("0s");
      await owner.says("dialog .caution", "If the reply is lost, you are signed out too.");
      await owner.press("Rotate", owner.dialog);
    };
    await rotate(async (route, response) => {
      // The page asks again only after it has handled the first refusal.
      for (const _ of [1, 2]) await page.waitForResponse(isRefusal);
      await route.fulfill({ response });
    });
    assert.equal((await call(await secretShown(owner), "GET", "auth/self")).id, token.id);
    await owner.confirm("Done");
    await owner.says(".pill", "live");
    await rotate((route) => route.abort());
    await owner.says(".sign-in", "Your token was revoked or has expired.");
  });

  test("a role and a token that are made by keyboard do what their forms say", async () => {
    const field = (name) => me.dialog.getByLabel(name).last();
    await me.go("access");
    await hands.use(me.button("New role"));
    await hands.write(field(/^Name/), "shop");
    for (const [prefix, right] of [["shop/", "w"], ["shop/prices/", "r"]]) {
      await hands.write(field(/^Prefix/), prefix);
      await hands.keys("Tab", right, "Tab", right);
      await hands.use(me.button("Add a rule"));
    }
    await hands.use(me.button("Remove"));
    await hands.isAt(me.button("Add a rule"));
    await me.says("dialog .caution", "Taking a lock also needs the right to open sessions.");
    await hands.use(me.button("Create"));
    await me.says(".roles dt", "shop");
    await hands.use(me.button("New token"));
    await hands.write(field(/^Name/), "till");
    await hands.reach(me.dialog.getByRole("checkbox", { name: "shop" }));
    await hands.keys("Space");
    await hands.use(me.button("Create"));
    const secret = await secretShown(me);
    await hands.use(me.button("Done"));
    await hands.isAt(me.button("New token"));
    await row("Tokens", /till.*any.*never/).click();
    await me.says(".facts div", /Last used\s*no use seen/);
    await me.press("Close");
    const listed = await send(root.token, "GET", "auth/tokens");
    assert.ok(![listed.text, await me.page.content()].join().includes(secret));

    assert.equal(await status(secret, "PUT", "kv/shop/open", 1), 201);
    assert.equal((await admin("GET", "kv/shop/open?meta")).changed_by, "till");
    assert.equal(await status(secret, "PUT", "kv/shop/prices/tea", 1), 403);
    assert.equal(await status(secret, "PUT", "locks/shop%2Ftill?ttl=1m"), 403);
    await hands.use(me.button("Actions for the role shop"));
    await hands.keys("Enter");
    await me.says("dialog", "The change applies at once to its tokens: till.");
    await hands.reach(field("May open sessions"));
    await hands.keys("Space");
    await hands.use(me.button("Save"));
    await me.dialog.waitFor({ state: "detached" });
    await call(secret, "PUT", "locks/shop%2Ftill?ttl=1m");
  });

  longTest("each right to the cluster allows what its hint says", async () => {
    await admin("PUT", "auth/roles/changing", {});
    const { token } = await issue("changing", "changing");
    await me.go("access");
    const requests = ["GET cluster", "GET sessions", "POST snapshots", "GET auth/tokens"];
    for (const [right, hint, allowed] of [
      ["backup", "Take and download backups", ["POST snapshots"]],
      ["read", "See members", ["GET cluster", "GET sessions"]],
      ["admin", "Manage members", requests],
      ["none", "No access", []],
    ]) {
      await me.choose("Actions for the role changing", "Edit");
      await me.dialog.getByLabel(/^Cluster/).selectOption(right);
      await me.says("dialog small", hint);
      await me.confirm("Save");
      for (const request of requests) {
        const isAllowed = (await status(token, ...request.split(" "))) !== 403;
        assert.equal(isAllowed, allowed.includes(request), `${right}: ${request}`);
      }
      const shown = me.page.locator(".roles dt:text-is('changing') + dd .tag");
      const words = { backup: "take backups", none: "" }[right] ?? `${right} cluster`;
      await until("its rights", async () => (await shown.allInnerTexts()).join() === words);
    }
  });

  longTest("a token gets the TTL and the rate of its form", async () => {
    await me.go("access");
    await me.press("New token");
    await me.page.getByLabel(/^Name/).fill("slow");
    await me.page.getByRole("checkbox", { name: "worker" }).check();
    await me.page.getByLabel(/^TTL/).fill("90d");
    await me.page.getByLabel(/^Requests per second/).fill("1");
    await me.press("Create");
    const secret = await secretShown(me);
    const { expires_in_ms: left } = await call(secret, "GET", "auth/self");
    assert.equal(Math.round(left / 86_400_000), 90);
    await until("its limit", async () => (await status(secret, "GET", "auth/self")) === 429);
    assert.equal(await status(secret, "GET", "auth/self", undefined, 2), 200);
  });

  longTest("a role and an issuer are deleted only if no token needs them", async () => {
    await admin("PUT", "auth/roles/spare", {});
    await admin("PUT", "auth/issuers/spare", { url: `${issuer.url}/spare`, audience: "copycat" });
    const token = await issue("needy", "spare", { issuer: "spare", claims: { sub: "x" } });
    await me.go("access");
    for (const kind of ["role", "issuer"]) {
      await me.choose(`Actions for the ${kind} spare`, "Delete");
      await me.says("dialog [role=alert]", "needy");
      await me.confirm("Cancel");
      assert.equal(await status(root.token, "DELETE", `auth/${kind}s/spare`), 409);
    }
    await admin("DELETE", `auth/tokens/${token.id}`);
    for (const kind of ["role", "issuer"]) {
      await me.choose(`Actions for the ${kind} spare`, "Delete");
      await me.confirm("Delete");
      assert.equal(await status(root.token, "GET", `auth/${kind}s/spare`), 404);
    }
  });

  test("an issuer loses its given keys only if that is chosen", async () => {
    const jwks = issuer.jwks();
    await admin("PUT", "auth/issuers/pods", { url: `${issuer.url}/pods`, audience: "a", jwks });
    const saved = () => admin("GET", "auth/issuers/pods");
    await hands.find("pods", "Issuer pods");
    await hands.isAt(me.button("Actions for the issuer pods"));
    await hands.keys("Enter", "Enter");
    await me.says("dialog .caution", "Saving replaces the 1 key that it was given");
    assert.ok(await me.button("Save").isDisabled());
    await inspect(me.page, "given-keys");
    await hands.write(me.dialog.getByLabel(/^Keys/), JSON.stringify(jwks));
    await me.confirm("Save");
    assert.partialDeepStrictEqual(await saved(), { fetched: false, keys: 1 });
    await me.choose("Actions for the issuer pods", "Edit");
    await me.page.getByLabel("Discard the given keys").check();
    await me.confirm("Save");
    assert.equal((await saved()).fetched, true);
    await me.shoot("access");
  });

  test("the account of a JWT says where its roles come from, and when it ends", async () => {
    await bind("green", "worker");
    const ada = await signIn(issuer.jwt({ team: "green" }), "keys");
    await ada.press("Signed in as green");
    await ada.says("dialog", "Your roles are those of the tokens that its claims match.");
    await ada.shoot("account");
    await ada.says("dialog .facts div", /Expires\s*in \d+ min/);
  });

  test("an outage of the issuer is named, and the page goes on after it", async () => {
    await bind("ops", "admin");
    const ada = await signIn(issuer.jwt({ team: "ops" }), "members");
    issuer.isDown = true;
    issuer.addKey();
    // This is what a renewal does. The servers do not have the key of the new JWT.
    await ada.page.evaluate(async (jwt) => {
      const { keepSecret, token } = await import("/ui/lib/token.js");
      keepSecret(jwt);
      token.onRenewed();
    }, issuer.jwt({ team: "ops" }));
    const reason = "The server works, but cannot reach your issuer";
    await ada.says(".notice", reason);
    const base = "import('/ui/lib/token.js').then(({ token }) => token.base)";
    assert.equal(await ada.page.evaluate(base), "", "it has not left its server");
    await ada.page.reload();
    await ada.says(".notice", reason);
    await ada.button("Sign out").waitFor();
    await inspect(ada.page, "issuer-outage");
    issuer.isDown = false;
    await ada.says(".health", "1 of 1");
  });
});
