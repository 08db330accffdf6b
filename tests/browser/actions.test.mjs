// Every action on a desktop and a phone: while it is slow, when it fails, and when its response is
// lost. With COPYCAT_SHOTS=DIRECTORY, it takes pictures.

import assert from "node:assert/strict";
import { test } from "node:test";
import { NARROW, WIDE } from "./axe.mjs";
import { browser, Cluster, close, dashboard, LONG, until, watched } from "./harness.mjs";
import { assertQuiet, user } from "./user.mjs";

const FAILURE = { code: "disk_full", detail: "the disk is full", outcome: "not_applied" };

/** Each action prepares itself, and returns its button, and what it says once it is done. */
function actions({ page, go, press, choose, says }, api) {
  const put = (key, value = "v") => api("PUT", `kv/${key}`, value);
  const session = async () => (await api("POST", "sessions", '{"timeout":"10m"}')).session;
  const key = async (name, more = "") => {
    await put(name, "old");
    await put(name, "new");
    await go(`keys?key=${name}${more}`);
    await says(".detail h2", name);
  };
  const folder = async (verb) => {
    await Promise.all([1, 2].map((n) => put(`${verb}/${n}`)));
    await go(`keys?prefix=${verb}/`);
    await says(".crumbs", verb);
    await choose("Folder actions", verb);
  };
  const moving = (verb) => async () => {
    await folder(verb);
    await page.getByLabel("New folder").fill(`${verb}-to`);
    return [verb, `2 keys from ${verb}/`];
  };
  const lock = async (name, query, verb) => {
    await api("PUT", `locks/${name}?${query}`);
    if (name === "awaited") await api("PUT", `locks/${name}?queue&session=${await session()}`);
    await go(`locks?lock=${name}`);
    await says(".detail h2", name);
    await press(verb, page.locator(".detail"));
    return verb;
  };
  const address = (to, verb, done) => () => go(to).then(() => [verb, done]);
  return {
    async create() {
      await go("keys?create=fresh");
      return ["Create", "was created"];
    },
    async save() {
      await key("saved");
      await press("Edit");
      return ["Save", "is at version"];
    },
    async delete() {
      await key("deleted");
      await press("Delete");
      return ["Delete", "is deleted"];
    },
    async restore() {
      await key("restored", "&history=1");
      await press("Restore");
      return ["Restore", "is at version"];
    },
    async undo() {
      await key("undone", "&history=1");
      await press("Undo");
      return ["Undo", "restored 1 key"];
    },
    copy: moving("Copy"),
    rename: moving("Rename"),
    clear: () => folder("Delete").then(() => ["Delete", "Deleted 2 keys"]),
    async import() {
      await folder("Import");
      const file = { name: "a.env", mimeType: "text/plain", buffer: Buffer.from("A=1\n") };
      await page.getByLabel("A file").setInputFiles(file);
      return ["Import", "Imported 1 key"];
    },
    revoke: async () => [await lock("held", "ttl=10m", "Revoke"), "was taken from"],
    remove: async () => [await lock("awaited", "ttl=10m", "Remove from queue"), "no longer waits"],
    delay: async () => [await lock("delayed", "ttl=1s&lock_delay=1h", "End delay"), "is over"],
    async expire() {
      await go(`sessions?session=${await session()}`);
      await press("Expire");
      return ["Expire session"];
    },
    snapshot: address("log?do=snapshot", "Take snapshot"),
    compact: address("log?do=minor", "Compact"),
    demote: address("members?do=passive 3", "Change"),
    async role() {
      await go("access");
      await press("New role");
      await page.getByLabel("Name", { exact: true }).fill("team");
      return ["Create"];
    },
    async token() {
      await press("New token");
      await page.getByLabel(/^Name/).fill("job");
      await page.getByRole("checkbox", { name: "team" }).check();
      return ["Create"];
    },
    async revocation() {
      await page.getByRole("link", { name: /^job/ }).click();
      await press("Revoke");
      return ["Revoke"];
    },
    async deletion() {
      await go("access");
      await choose("Actions for the role team", "Delete");
      return ["Delete"];
    },
  };
}

/** Lets the next write of a page wait for a decision. Previews pass. */
async function holding(page) {
  const held = [];
  let isArmed = false;
  await page.route(/\/v1\//, (route) => {
    const request = route.request();
    const isDry = /dry_run/.test(request.url() + request.postData());
    if (!isArmed || request.method() === "GET" || isDry) return route.fallback();
    isArmed = false;
    held.push(route);
  });
  return async (act) => {
    isArmed = true;
    await act();
    return until("the write", () => held.pop());
  };
}

for (const viewport of LONG ? [WIDE, NARROW] : [NARROW]) {
  test(`each action tells the truth at ${viewport.width} px`, { timeout: 900_000 }, async (t) => {
    const cluster = await Cluster.start(["--election-timeout", "3s"]);
    const chrome = await browser();
    t.after(() => Promise.all([chrome.close(), cluster.stop()]));
    const { context, page: first } = await dashboard(cluster, chrome, []).look(1, "", { viewport });
    await close(first);
    const enable = () => cluster.call(1, "POST", "/v1/auth", '{"enabled":true}');
    const token = await until("tokens", async () => (await enable()).json.token);
    const headers = { Authorization: `Bearer ${token}` };
    const api = async (method, path, body) =>
      (await cluster.call(1, method, `/v1/${path}`, body, headers)).json;
    const { page, faults } = await watched(context, [cluster.url(1)]);
    await page.goto(cluster.url(1));
    await page.getByLabel("Token", { exact: true }).fill(token);
    const me = user(page);
    await me.press("Sign in");
    await me.says(".health", "3 of 3");
    const hold = await holding(page);

    for (const [name, prepare] of Object.entries(actions(me, api))) {
      await t.test(name, async () => {
        const [verb, done] = await prepare();
        const place = /^(create|save)$/.test(name) ? page.locator(".detail") : me.dialog;
        const slow = await hold(() => me.press(verb, place));
        assert.ok(await me.button(/…$/, place).isDisabled(), "it shows that it is busy");
        for (const way of await place.getByRole("button", { name: /^(Cancel|Discard)$/ }).all())
          assert.ok(await way.isDisabled());
        for (const _ of [1, 2, 3]) await page.keyboard.press("Escape");
        await slow.fulfill({ status: 507, json: FAILURE });
        await me.sees(place.getByRole("alert").filter({ hasText: "The disk is full" }));
        await me.shoot(`failed-${name}`);

        const lost = await hold(() => me.press(verb, place));
        assert.ok((await lost.fetch()).ok());
        await lost.abort();
        if (done) await me.says(".said, .notice", done);
        else if (name === "demote") await me.says("[aria-label=Members], dialog", /is not known/);
        else await me.sees(place.getByRole("alert").filter({ hasText: /not known|No secret/ }));
        if (!done) await me.confirm("Cancel");
        if (/^(copy|rename|clear|import)$/.test(name))
          await me.press("Close", page.locator(".notice"));
        assertQuiet(faults);
      });
    }
  });
}
