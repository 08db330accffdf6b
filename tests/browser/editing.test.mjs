// Blockers, the editor, long names, search, and the forms for roles and tokens. With
// COPYCAT_SHOTS=DIRECTORY, the tests also take pictures.

import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import { blockers } from "../../web-ui/lib/graph.js";
import { jsonError, spacedLike } from "../../web-ui/pages/keys/json.js";
import { pretty } from "../../web-ui/pages/keys/value.js";
import { inspect, NARROW, WIDE } from "./axe.mjs";
import { browser, Cluster, dashboard, until, visit } from "./harness.mjs";

test("the JSON check agrees with the parser, and indenting is reversible", () => {
  const sample = ' {"a": [1, -0.50e+3,true , null,[ ],{}],"a":{"b\\"":"\\u00e9 🐈, [\\\\"}}\r\n';
  const edits = ["", ...'{}[],:"\\0-.ex \n\t\u00a0\u2028'];
  for (let at = 0; at < sample.length; at += 1) {
    for (const rest of [at, at + 1, sample.length].map((from) => sample.slice(from))) {
      for (const text of edits.map((edit) => sample.slice(0, at) + edit + rest)) {
        if (jsonError(text)) assert.throws(() => JSON.parse(text), text);
        else assert.doesNotThrow(() => JSON.parse(text), text);
        if (pretty(text)) assert.equal(spacedLike(pretty(text), text), text);
      }
    }
  }
  assert.match(jsonError('[\r\n"🐈" 1]').message, /line 2, column 5: expected a comma or ]/);
  assert.equal(jsonError("[".repeat(100000)).at, 100000);
  assert.equal(spacedLike('{\n"a":1,\n"b":[2,3]}', '{"a": 1}\n'), '{"a": 1, "b": [2, 3]}\n');
});

test("the freed waiters follow from permits, the queue's order, upgrades and delays", () => {
  const freed = (...locks) => blockers(locks, []).map((t) => `${t.root.session}: ${t.frees}`);
  const claims = (all, first) => all.map((permits, i) => ({ session: first + i, permits }));
  const five = (held, wanted) => ({ limit: 5, holders: claims(held, 1), queue: claims(wanted, 7) });
  assert.deepEqual(freed(five([2, 3], [2])), ["1: 1", "2: 1"]);
  assert.deepEqual(freed(five([2, 2], [4, 1])), ["1: 0", "2: 0"]);
  assert.deepEqual(freed(five([1, 3], [4, 2, 5, 1])), ["2: 2", "1: 0"]);
  assert.deepEqual(freed({ ...five([3], [4]), delays: claims([2], 5) }), ["1: 0"]);
  const holders = [1, 2].map((session) => ({ session, mode: "shared" }));
  assert.deepEqual(freed({ holders, queue: [{ session: 2, mode: "exclusive" }] }), ["1: 1"]);
});

describe("locks, keys and access", { timeout: 900_000 }, () => {
  let cluster, chrome, page, faults, ui;
  const says = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  const button = (name) => page.getByRole("button", { name, exact: true });
  const value = async (key) => (await fetch(`${cluster.url(1)}/v1/kv/${key}`)).text();
  const area = () => page.locator("textarea");
  const retype = async (from, to) => area().fill((await area().inputValue()).replace(from, to));
  const save = (name = "Save") => button(name).click().then(() => button("Edit").waitFor());

  async function edit(key, text, type = "application/json") {
    await cluster.call(1, "PUT", `/v1/kv/${key}`, text, { "Content-Type": type });
    await visit(page, `keys?key=${key}`);
    await says(".detail h2", key);
    await button("Edit").click();
  }

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "5s"], 1);
    chrome = await browser();
    ui = dashboard(cluster, chrome, []);
    const permissions = ["clipboard-read", "clipboard-write"];
    ({ page, faults } = await ui.look(1, "", { permissions }));
    page.on("dialog", (question) => question.accept());
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });
  afterEach(() => assert.deepEqual(faults.splice(0).filter((f) => !/load resource/.test(f)), []));

  test("the links of earlier releases work, and so do the titles", async () => {
    const old = { lens: "Requests", log: "Raft log", tail: "Events" };
    const titles = { requests: "Requests", "raft-log": "Raft log", events: "Events" };
    for (const [address, title] of Object.entries({ ...old, ...titles })) {
      await visit(page, `${address}?filter=kept&from=1`);
      await says("h1", title);
      await says(".side [aria-current]", title);
      if (title === "Raft log") await says("h2", "Entries from 1");
      else assert.equal(await page.locator(".filter").last().inputValue(), "kept");
    }
  });

  test("blockers count permits", async () => {
    for (const [name, permits] of Object.entries({ large: 3, small: 1, waiter: 4 }))
      await cluster.lock("pool", await cluster.session(name), `&limit=5&permits=${permits}&queue`);
    await visit(page, "locks");
    await says(".blockers .table-row", /large.*holds 3 of 5.*ending session \d+ frees 1/);
    await says(".blockers .table-row", /small.*holds 1 of 5.*alone frees nobody/);
  });

  test("a leader's value is shown, and nobody is told to end its session", async () => {
    const [first, second] = [await cluster.session("mail-1"), await cluster.session("mail-2")];
    const take = (name, session, body) =>
      cluster.call(1, "PUT", `/v1/locks/${name}?session=${session}&queue`, body);
    await take("mail", first, "<b>10.0.0.7:25</b>");
    await take("mail", second, "10.0.0.8:25");
    await take("raw", second, Buffer.from([255, 0, 1]));
    await visit(page, "locks");
    await says("[aria-label=Locks] .table-row", /raw.*ff ?00 ?01/i);
    await ui.row(page, "Locks", /leader mail-1.*<b>10.0.0.7:25/).click();
    await says(".detail", /Elected leader.*<b>10.0.0.7:25<\/b>.*standby.*mail-2/);
    assert.equal(await ui.row(page, "Blockers", "mail").count(), 0);
    for (const session of [first, second]) await take("spool", session);
    await says(".blockers .table-row", /mail-1.*blocks 1elected leader: revoke only/);
    await inspect(page, "locks");
  });

  test("JSON is edited indented, and only the edit changes its bytes", async () => {
    const text = '{"id":9007199254740993, "2":1.10,"1":"\\u00e9 ,","1":1e999,"pool":16}\n';
    await edit("compact", text);
    assert.match(await area().inputValue(), /^{\n {2}"id": 9007199254740993,\n/);
    await retype("16", "32");
    await save();
    assert.equal(await value("compact"), text.replace("16", "32"));
    await edit("tabs", '{\r\n\t"a": [1,2]\r\n}');
    await retype("2", "3");
    await save();
    assert.equal(await value("tabs"), '{\r\n\t"a": [1,3]\r\n}');
  });

  test("invalid JSON is located, and saved only on demand", async () => {
    for (const type of ["application/json", "text/plain"]) {
      await edit(type, '{"a":1,"enabled":true}', type);
      await retype("true", "yes");
      await says(".detail [role=alert]", "Invalid JSON at line 3, column 14: expected a value");
      await button("Save").click();
      assert.equal(await area().evaluate((e) => e.value.slice(e.selectionStart)), "yes\n}");
      if (type === "text/plain") await inspect(page, "invalid");
      assert.equal(await value(type), '{"a":1,"enabled":true}');
      await save("Save anyway");
      assert.match(await value(type), /"enabled": yes/);
    }
    await visit(page, "keys?create=fresh");
    await area().fill('{"a":1,}');
    await button("Create").click();
    await says(".detail [role=alert]", "line 1, column 8");
    assert.match(await value("fresh"), /key_not_found/);
    await save("Create anyway");
    assert.equal(await value("fresh"), '{"a":1,}');
  });

  test("Keep mine saves, but never over a version that was not shown", async () => {
    await edit("contested", '{"by":"nobody"}');
    await retype("nobody", "me");
    await cluster.put("contested", '{"by":"second"}');
    await button("Save").click();
    await says("dialog .diff .out", '"by": "second"');
    await cluster.put("contested", '{"by":"third"}');
    await button(/^Keep mine/).click();
    await says("dialog .diff .out", '"by": "third"');
    await save(/^Keep mine/);
    assert.equal(await value("contested"), '{"by":"me"}');
  });

  test("long names look different wherever they differ", async () => {
    const filler = "production-payments-gateway-".repeat(2);
    const ends = ["east", "west"].flatMap((zone) => [1, 2].map((n) => `${zone}-${filler}pod${n}`));
    const names = ends.map((end) => `long/${filler}${end}-${filler}config`);
    const session = await cluster.session("long");
    for (const name of names) await cluster.put(name, "x").then(() => cluster.lock(name, session));
    /** Returns the characters of each cell that are not clipped. */
    const legible = (cells) =>
      cells.map((cell) => {
        const [walker, range] = [document.createTreeWalker(cell, 4), document.createRange()];
        let text = "";
        for (let node = walker.nextNode(); node; node = walker.nextNode()) {
          const edges = [cell, node.parentNode].map((e) => e.getBoundingClientRect().right);
          for (let i = 0; i < node.length; i += 1) {
            range.setStart(node, i);
            range.setEnd(node, i + 1);
            if (range.getBoundingClientRect().right <= Math.min(...edges) + 1) text += node.data[i];
          }
        }
        return text;
      });
    const check = async (table, address, column = "first") => {
      if (address) await visit(page, address);
      const cells = ui.row(page, table, filler).locator(`[role=gridcell]:${column}-child`);
      for (const size of [NARROW, WIDE]) {
        await page.setViewportSize(size);
        await until(`distinct names in ${table}`, async () => {
          const texts = await cells.evaluateAll(legible);
          const marks = texts.flatMap((it) => /(eas|wes)\D*(\d)/.exec(it)?.slice(1).join() ?? []);
          return !assert.equal(new Set(marks).size, 4, texts.join());
        });
      }
    };
    await check("Keys", "keys?prefix=long/");
    await inspect(page, "names");
    await check("Locks", "locks?filter=long/");
    await cluster.call(1, "DELETE", "/v1/kv?prefix=long/");
    await check("Recently deleted keys", "keys?view=deleted");
    await visit(page, "tail?source=keys&prefix=long/");
    await until("the stream", async () => {
      await cluster.put(names[0], "x");
      return ui.row(page, "Events", filler).count();
    });
    for (const name of names) await cluster.put(name, "x");
    await check("Events", null, "last");
    for (const end of ends) await cluster.session(filler + end);
    await check("Sessions", "sessions");
  });

  test("search finds substrings, and says when it stops early", async () => {
    for (const key of ["app/db/Primary-host", "zone/primary"]) await cluster.put(key, "found");
    await visit(page, "keys?prefix=rimary");
    await page.getByRole("link", { name: "names that contain it" }).click();
    await says(".panel", /2 matches.*Search complete/);
    for (let batch = 0; batch < 10; batch += 1) {
      const put = (_, i) => ({ command: { put: { key: `many/${batch}/${i}`, value: "" } } });
      const body = JSON.stringify(Array.from({ length: 1000 }, put));
      await until("a batch", async () => {
        return (await cluster.call(1, "POST", "/v1/commands", body)).status === 200;
      });
    }
    await page.keyboard.press("Control+k");
    await page.getByRole("combobox").fill("primary");
    await says("dialog", /Key app\/db\/Primary-host.*stopped early, after 10,000 keys/);
    await inspect(page, "palette");
    await page.getByRole("option").filter({ hasText: "search further" }).click();
    await says(".panel", /1 match.*stopped early, after 10,000 keys/);
    await inspect(page, "search");
    await button("Search further").click();
    await says(".panel", /2 matches.*Search complete.*zone\/primary/);
    const json = { code: "too_many_requests", detail: "slow down" };
    await page.route(/cursor=/, (route) => route.fulfill({ status: 429, json }), { times: 1 });
    await page.getByLabel("Name contains").fill("zone");
    await says(".panel", /Slow down.*stopped early, after 1,000 keys.*No matches so far/);
    await button("Search further").click();
    await says(".panel", /1 match.*Search complete/);
  });

  describe("with tokens", () => {
    let admin;
    const send = (token, method, path, body) =>
      cluster.call(1, method, path, body, { Authorization: `Bearer ${token}` });
    const role = async (name) => (await send(admin, "GET", `/v1/auth/roles/${name}`)).json;
    const field = (name) => page.getByRole("dialog").getByLabel(new RegExp(`^${name}`)).last();
    const submit = (verb) =>
      button(verb).click().then(() => page.getByRole("dialog").waitFor({ state: "detached" }));
    const secret = () => page.getByRole("region", { name: "Secret" }).innerText();
    const begin = (kind, name) =>
      button(`New ${kind}`).click().then(() => field("Name").fill(name));
    const signIn = async (token) => {
      await page.getByLabel("Token", { exact: true }).fill(token);
      await button("Sign in").click();
    };

    before(async () => {
      admin = (await cluster.call(1, "POST", "/v1/auth", '{"enabled":true}')).json.token;
      await signIn(admin);
      await page.getByRole("link", { name: "Access" }).click();
    });

    test("a role is created, and is not replaced by accident", async () => {
      await begin("role", "../web");
      await says("dialog [role=alert]", "A name has");
      await field("Name").fill("web");
      await field("Prefix").fill("app/");
      assert.ok(await button("Create").isDisabled());
      await field("Keys").selectOption("write");
      await button("Add a rule").click();
      await field("Prefix").fill("jobs/");
      await field("Locks").selectOption("write");
      await field("May open sessions").check();
      await inspect(page, "role");
      await submit("Create");
      await begin("role", "web");
      await page.keyboard.press("Enter");
      await says("dialog [role=alert]", "already exists");
      await submit("Cancel");
      const rules = [{ prefix: "app/", keys: "write" }, { prefix: "jobs/", locks: "write" }];
      assert.deepEqual(await role("web"), { name: "web", rules, sessions: true, cluster: "none" });
    });

    test("a rule with a star is refused, and the form says why", async () => {
      await begin("role", "starred");
      await field("Prefix").fill("app/secret/*");
      await field("Keys").selectOption("none");
      await button("Create").click();
      await says("dialog [role=alert]", "is not a wildcard");
      await submit("Cancel");
      assert.equal((await role("starred")).status, 404);
    });

    test("a role is edited with its prefixes intact, and deleted", async () => {
      const binary = { prefix: "/wA=", prefix_encoding: "base64", locks: "none" };
      const rules = [{ prefix: "50%fee\n/", keys: "read" }, binary];
      await send(admin, "PUT", "/v1/auth/roles/odd", JSON.stringify({ rules }));
      const stored = await role("odd");
      await ui.choose(page, "Actions for the role odd", "Edit");
      await field("Cluster").selectOption("read");
      await submit("Save");
      assert.deepEqual(await role("odd"), { ...stored, cluster: "read" });
      await inspect(page, "access");
      await ui.choose(page, "Actions for the role odd", "Delete");
      await submit("Delete");
      assert.equal((await role("odd")).status, 404);
    });

    test("a token's secret is shown once and stored nowhere", async () => {
      await begin("token", "web-1");
      await field("web").check();
      await field("Requests").fill("many");
      assert.ok(await button("Create").isDisabled());
      await field("Requests").fill("100");
      await field("TTL").fill("soon");
      await button("Create").click();
      await says("dialog [role=alert]", /ttl/i);
      await field("TTL").fill("90d");
      await inspect(page, "token");
      await page.route(/auth\/tokens$/, (route) =>
        route.request().method() === "POST" ? route.abort() : route.fallback(),
      );
      await button("Create").click();
      await says("dialog [role=alert]", "No secret arrived");
      await page.unroute(/auth\/tokens$/);
      await button("Create").click();
      const token = await secret();
      // Pages without TLS cannot use the clipboard API.
      await page.evaluate(() => Object.assign(navigator.clipboard, { writeText: null }));
      await button("Copy secret").click();
      await says("dialog [role=status]", "Copied");
      assert.equal(await page.evaluate(() => navigator.clipboard.readText()), token);
      await inspect(page, "secret");
      await submit("Done");
      await ui.row(page, "Tokens", /web-1.*web100in 90 d/).waitFor();
      const kept = await page.evaluate(() =>
        JSON.stringify([sessionStorage, localStorage, document.cookie, location, history.state]),
      );
      assert.ok(!(kept + (await page.content())).includes(token));
      assert.equal((await send(token, "PUT", "/v1/kv/app/new", "x")).status, 201);
      assert.equal((await send(token, "PUT", "/v1/kv/other", "x")).status, 403);
    });

    test("a role may take backups and nothing else", async () => {
      await begin("role", "nightly");
      await field("Cluster").selectOption("backup");
      await submit("Create");
      await says(".roles", "take backups");
      await begin("token", "cron");
      await field("nightly").check();
      await button("Create").click();
      const token = await secret();
      await until("a snapshot", async () => {
        return (await send(token, "POST", "/v1/snapshots")).status < 300;
      });
      for (const path of ["/v1/cluster", "/v1/kv/app/new"])
        assert.equal((await send(token, "GET", path)).status, 403);
      await submit("Done");
      await button("Sign out").click();
      await signIn(token);
      await says("main", "may only take backups");
    });
  });
});
