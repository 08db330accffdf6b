// The pages of locks and sessions: what their dialogs promise, semaphores, ephemeral keys, and the
// view of a reserve. With COPYCAT_SHOTS=DIRECTORY, the tests also take pictures.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, afterEach, before, describe, test } from "node:test";
import { BINARY } from "../kit/node/cluster.mjs";
import { inspect, NARROW, WIDE } from "./axe.mjs";
import { browser, Cluster, dashboard, until } from "./harness.mjs";
import { assertQuiet, user } from "./user.mjs";
import { typist } from "./without-pointer.mjs";

const SHARED = "&mode=shared";
const ENDS = "Revoking this ends the deadlock.";
const LEAVES = "Revoking only this leaves a deadlock.";

describe("locks and sessions", { timeout: 900_000 }, () => {
  let cluster, chrome, ui, page, faults, me, hands;
  const call = (method, path, body) => cluster.call(1, method, `/v1/${path}`, body);
  const api = async (...request) => (await call(...request)).json;
  const status = async (...request) => (await call(...request)).status;
  const ask = (name, session, query = "") => cluster.lock(name, session, `&queue${query}`);
  const holders = async (name) => (await api("GET", `locks/${name}`)).holders.map((h) => h.session);
  const own = (key, session) => cluster.put(key, "v", `&session=${session}&ephemeral`);
  const detail = (title) => me.says(".detail h2", title);
  const open = (name) => me.go(`locks?lock=${name}`).then(() => detail(name));
  const claim = (hasText) => page.locator(".detail li", { hasText });
  const card = (hasText) => page.locator(".deadlock li", { hasText });
  async function sessions(...names) {
    const ids = [];
    for (const name of names) ids.push(await cluster.session(name));
    return ids;
  }

  before(async () => {
    [cluster, chrome] = await Promise.all([Cluster.start([], 1), browser()]);
    await cluster.join(2, "reserve");
    ui = dashboard(cluster, chrome, []);
    ({ page, faults } = await ui.look(1, "#/locks", {}, [cluster.url(2)]));
    me = user(page);
    hands = typist(page);
  });
  after(() => Promise.all([chrome?.close(), cluster?.stop()]));
  afterEach(async () => {
    await page.keyboard.press("Escape");
    await me.go("overview");
    await page.setViewportSize(WIDE);
    for (const { session } of (await api("GET", "sessions")).sessions)
      await call("DELETE", `sessions/${session}`);
    assertQuiet(faults);
  });

  test("a queue of twelve is in view, with its positions", async () => {
    const names = Array.from({ length: 13 }, (_, n) => `worker-${n}`);
    for (const session of await sessions(...names)) await ask("busy", session);
    await open("busy");
    await me.says(".blockers", "blocks 12");
    await me.shoot("queue");
    for (const n of [1, 12]) await me.sees(claim(new RegExp(`^${n}\\.worker-${n} `)));
    await inspect(page, "queue");
  });

  test("a revoked holder is told and fenced, and the first waiter follows", async () => {
    const [holder, next] = await sessions("holder", "next");
    const { token } = await ask("job", holder);
    await ask("job", next);
    await hands.find("job", "Lock job");
    await hands.use(me.button("Revoke", claim("holder")));
    await me.says("dialog", `next (${next}) is first in the queue. It gets it at once.`);
    await hands.use(me.button("Revoke", me.dialog));
    await me.says(".said", "was taken from");
    assert.deepEqual(await holders("job"), [next]);
    assert.match((await call("GET", `sessions/${holder}/events`)).text, /lock_lost/);
    const write = `kv/result?session=${holder}`;
    assert.equal((await api("PUT", `${write}&lock=job&token=${token}`)).code, "lock_token_stale");
    assert.equal(await status("PUT", write), 201);
    await hands.outlasts(claim("holder"));
    await hands.use(me.button("Close"));
    await hands.outlasts(page.locator(".detail"));
  });

  test("a semaphore shows its permits, and a revocation says whether enough are free", async () => {
    const [large, small, waiter] = await sessions("large", "small", "waiter");
    await ask("pool", large, "&limit=5&permits=3");
    await ask("pool", small, "&limit=5&permits=1");
    await ask("pool", waiter, "&limit=5&permits=4");
    await open("pool");
    await ui.row(page, "Locks", /4 of 5 taken large/).waitFor();
    await me.says(".detail .hint", "semaphore, 4 of 5 taken");
    await me.press("Revoke", claim("small"));
    await me.says("dialog", /loses 1 permit of pool.*It still has to wait for others/s);
    await me.shoot("semaphore");
    await me.confirm("Revoke");
    assert.deepEqual(await holders("pool"), [large]);
    await claim("small").waitFor({ state: "detached" });
    await me.press("Revoke", claim("large"));
    await me.says("dialog", /loses 3 permits of pool.*It gets it at once/s);
    await me.confirm("Revoke");
    assert.deepEqual(await holders("pool"), [waiter]);
  });

  test("a deadlock of shared holders says which revocation ends it", async () => {
    const readers = await sessions("reader-1", "reader-2", "reader-3");
    const [writer] = await sessions("writer");
    await ask("index", writer);
    for (const reader of readers) await ask("table", reader, SHARED);
    for (const reader of readers) await ask("index", reader);
    await ask("table", writer);
    const isDeadlocked = async () => Boolean((await api("GET", "locks/table")).deadlock);
    await me.go("locks");
    await card(/reader-1.*holds table/).getByText(LEAVES).waitFor();
    await inspect(page, "deadlock");
    await me.press("Revoke", card(/reader-1.*holds table/));
    await me.says("dialog .caution", LEAVES);
    await me.confirm("Revoke");
    assert.ok(await isDeadlocked());
    await card(/reader-2.*holds table/).waitFor();
    await me.press("Revoke", card(/writer.*holds index/));
    await me.says("dialog", ENDS);
    await me.confirm("Revoke");
    assert.ok(!(await isDeadlocked()));
    assert.deepEqual(await holders("index"), [readers[0]]);
  });

  test("a semaphore is in a deadlock only if no holder can free a permit", async () => {
    const [first, second, owner] = await sessions("first", "second", "owner");
    await ask("ledger", owner);
    for (const session of [first, second, owner]) await ask("slots", session, "&limit=2");
    await ask("ledger", first);
    await me.go("locks");
    await me.says(".blockers .table-row", /second.*blocks 2.*frees 2/);
    assert.equal(await page.locator(".deadlock").count(), 0);

    await ask("ledger", second);
    await me.says(".deadlock h2", "Deadlock of 2 sessions");
    await me.go("sessions");
    await ui.row(page, "Sessions", /owner.*deadlock/).waitFor();
    await me.go("locks");
    await card("holds slots").getByText(ENDS).waitFor();
    await me.press("Revoke", card("holds slots"));
    await me.confirm("Revoke");
    assert.ok((await holders("slots")).includes(owner));
    await page.locator(".deadlock").waitFor({ state: "detached" });
  });

  test("a deadlock does not blame a semaphore whose permit will be free", async () => {
    const [left, right, other] = await sessions("left", "right", "other");
    for (const session of [left, other, right]) await ask("a-slots", session, "&limit=2");
    await ask("x", left);
    await ask("y", right);
    await ask("x", right);
    await ask("y", left);
    await me.go("locks");
    await card(/left.*holds x and/).getByText(ENDS).waitFor();
    assert.equal(await card("a-slots").count(), 0);
  });

  test("a session of one call ends with its hold or its wait, and with its keys", async () => {
    const { session: holder } = await api("PUT", "locks/once?ttl=10m&lock_delay=1h");
    const waiting = api("PUT", "locks/once?ttl=10m&wait=5m");
    const waiter = await until("the waiter", async () => (await api("GET", "locks/once")).queue[0]);
    await own("of-holder", holder);
    await own("of-waiter", waiter.session);
    await open("once");
    await me.press("Remove from queue");
    await me.says("dialog", /session ends too.*of-waiter/s);
    await me.confirm("Remove from queue");
    assert.equal((await waiting).code, "waiter_removed");
    await me.press("Revoke");
    await me.says("dialog", /Nobody else waits.*ends too.*of-holder.*skips its lock delay/s);
    await me.confirm("Revoke");
    for (const key of ["of-holder", "of-waiter"])
      assert.equal(await status("GET", `kv/${key}`), 404);
    for (const id of [holder, waiter.session])
      assert.equal(await status("GET", `sessions/${id}`), 410);
    assert.ok((await api("PUT", "locks/once?ttl=10m")).token);
  });

  test("the end of a lock delay lets a waiter in only if it fits", async () => {
    const [waiter] = await sessions("waiter");
    for (const _ of [1, 2]) await api("PUT", `locks/late?ttl=1s&lock_delay=1h${SHARED}`);
    await ask("late", waiter);
    await open("late");
    const delays = page.getByRole("button", { name: "End delay" });
    for (const [left, fate, granted] of [
      [2, "still has to wait", []],
      [1, "gets it at once", [waiter]],
    ]) {
      await until("the delays", async () => (await delays.count()) === left);
      await hands.use(delays.first());
      await me.says("dialog", fate);
      await hands.use(me.button("End delay", me.dialog));
      await me.dialog.waitFor({ state: "detached" });
      assert.deepEqual(await holders("late"), granted);
    }
  });

  test("Expire deletes ephemeral keys and skips the lock delay, as it says", async () => {
    const options = JSON.stringify({ name: "guarded", timeout: "10m", lock_delay: "1h" });
    const { session } = await api("POST", "sessions", options);
    await ask("device", session);
    await own("services/guarded", session);
    await page.setViewportSize(NARROW);
    await me.go("sessions");
    await ui.row(page, "Sessions", "guarded").waitFor();
    const table = page.getByRole("grid", { name: "Sessions" });
    await hands.reach(table);
    await hands.keys("ArrowDown", "Enter");
    // On a phone, the session replaces the list that had the focus.
    await hands.outlasts(table);
    await me.says(".detail .facts", /Lock delay\s*1 h/);
    await hands.use(me.button("Expire"));
    await me.says("dialog", /1 lock and 1 key.*services\/guarded.*skips its lock delay of 1 h/s);
    await me.shoot("expire");
    await hands.use(me.button("Expire session"));
    await hands.outlasts(page.locator(".detail"));
    assert.equal(await status("GET", "kv/services/guarded"), 404);
    assert.equal((await api("POST", `sessions/${session}/keep-alive`)).code, "session_expired");
    assert.ok((await api("PUT", "locks/device?ttl=10m")).token);
  });

  test("a command waits again after Expire, and exits once it is removed", async (t) => {
    await ask("cron", ...(await sessions("holder")));
    const line = ["lock", "cron", "--wait", "5m", "--endpoint", cluster.url(1), "--", "true"];
    const command = spawn(BINARY, line, { stdio: "ignore" });
    t.after(() => command.kill("SIGKILL"));
    const waiter = async () => (await api("GET", "locks/cron")).queue[0]?.session;
    const first = await until("its wait", waiter);
    await me.go(`sessions?session=${first}`);
    await me.press("Expire");
    await me.says("dialog .caution", "It also leaves the queue of cron");
    await me.confirm("Expire session");
    await until("its next wait", async () => (await waiter()) > first);
    await open("cron");
    await me.press("Remove from queue");
    await me.confirm("Remove from queue");
    await until("its exit", () => command.exitCode !== null);
    assert.notEqual(command.exitCode, 0, "it has not run its program");
    assert.equal(await waiter(), undefined);
  });

  test("a reserve shows the time that a session has left, and follows the locks", async (t) => {
    const session = await cluster.session("ageing", "10m");
    const { page: tab, context } = await ui.look(2, "#/sessions");
    t.after(() => context.close());
    await ui.row(tab, "Sessions", /ageing.*9 min \d+ s/).waitFor();
    await user(tab).go("locks");
    await user(tab).says("h2", "0 locks");
    await ask("fresh", session);
    await ui.row(tab, "Locks", "fresh").waitFor();
  });
});
