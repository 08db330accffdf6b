// Daily work on configuration: the editor, merges, old versions, folders, and who is busy. With
// COPYCAT_SHOTS=DIRECTORY, the tests also take pictures.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { endedLike } from "../../web-ui/pages/keys/area.js";
import { tokens } from "../../web-ui/pages/keys/syntax.js";
import { inspect, WIDE } from "./axe.mjs";
import { browser, Cluster, dashboard, until, visit } from "./harness.mjs";

const service = (n) =>
  `  service-${n}:   # tier ${n % 3}\n    image: "app:1.${n}"\n    replicas: ${n}\n`;
const SERVICES = Array.from({ length: 41 }, (_, n) => service(n));
const YAML = `log_level: info\nservices:\n${SERVICES.join("")}`;

test("each line keeps its ending, and colours keep the text", () => {
  assert.equal(endedLike("a\nnew\nB\nc\nd", "a\r\nb\r\nc\rd"), "a\r\nnew\r\nB\r\nc\rd");
  for (const language of ["json", "yaml", "settings", "text"]) {
    for (const line of [...YAML.split("\n"), '{"a\\"": [1, "', "[a]", "a = 'b # c"])
      assert.equal(tokens(line, language).reduce((all, it) => all + it.text, ""), line);
  }
});

describe("configuration", { timeout: 900_000 }, () => {
  let cluster, chrome, page, faults, ui;
  const says = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  const button = (name, within = page) => within.getByRole("button", { name, exact: true }).last();
  const confirm = async (verb) => {
    await button(verb, page.getByRole("dialog")).click();
    await page.getByRole("dialog").waitFor({ state: "detached" });
  };
  const undo = () => button("Undo", page.locator(".notice")).click().then(() => confirm("Undo"));
  const bytes = async (key) => Buffer.from(await (await fetch(url(key))).arrayBuffer());
  const url = (key) => `${cluster.url(1)}/v1/kv/${key}`;
  const keys = async (prefix) =>
    (await cluster.get(1, `/v1/kv?prefix=${prefix}`)).items.map((it) => `${it.key}=${it.value}`);
  const area = () => page.locator("textarea");
  const retype = async (from, to) => area().fill((await area().inputValue()).replace(from, to));
  const save = (name = "Save") => button(name).click().then(() => button("Edit").waitFor());
  const choose = (prefix, verb) =>
    visit(page, `keys?prefix=${prefix}`).then(() => ui.choose(page, "Folder actions", verb));
  const file = (name, contents) => {
    const path = join(cluster.directory, name);
    mkdirSync(join(path, ".."), { recursive: true });
    writeFileSync(path, contents);
    return path;
  };

  async function edit(key, text) {
    await cluster.put(key, text);
    await visit(page, `keys?key=${key}`);
    await says(".detail h2", key);
    await button("Edit").click();
  }

  before(async () => {
    cluster = await Cluster.start(["--election-timeout", "5s"], 1);
    chrome = await browser();
    ui = dashboard(cluster, chrome, []);
    ({ page, faults } = await ui.look(1, "", { viewport: WIDE }));
  });
  after(async () => {
    await chrome?.close();
    await cluster?.stop();
  });
  afterEach(() => assert.deepEqual(faults.splice(0).filter((f) => !/load resource/.test(f)), []));

  test("the editor is wide, has numbers and colours, and warns of broken YAML", async () => {
    await edit("app/services.yaml", YAML);
    await says(".paint .is-name", "log_level");
    await says(".paint .is-comment", "# tier 0");
    const [field, main] = [await area().boundingBox(), await page.locator("main").boundingBox()];
    assert.ok(field.width > main.width * 0.85 && field.height > 350, JSON.stringify(field));
    await area().evaluate((e) => e.scrollTo(0, e.scrollHeight));
    await says(".line-numbers", "125");
    await retype("replicas: 1\n", "replicas: 1: 2\n");
    await page.getByRole("link", { name: "History" }).click();
    await says(".versions", "current");
    await page.getByRole("link", { name: "Value" }).click();
    await button("Save").click();
    await says(".detail [role=alert]", "Invalid YAML at line 8");
    await inspect(page, "editor");
    assert.equal(String(await bytes("app/services.yaml")), YAML);
    await save("Save anyway");
    assert.match(String(await bytes("app/services.yaml")), /replicas: 1: 2/);
  });

  test("saving changes no other byte", async () => {
    const text = "\ufeffa = 1  \r\n\tb = old\nc = \u00a0\0\r\rno end";
    await edit("app/odd.conf", text);
    await retype("old", "new");
    await save();
    assert.deepEqual(await bytes("app/odd.conf"), Buffer.from(text.replace("old", "new")));
  });

  test("a conflict shows both changes, and merges them", async () => {
    await edit("app/shared.yaml", YAML);
    await retype("info", "debug");
    const theirs = YAML.replace("replicas: 40", "replicas: 0");
    await cluster.put("app/shared.yaml", theirs);
    await button("Save").click();
    await says("dialog .diff", /debug.*are unchanged.*replicas: 0.*replicas: 40/s);
    for (const diff of await page.locator("dialog .diff").all())
      assert.ok(await diff.evaluate((e) => e.scrollHeight <= e.clientHeight));
    await inspect(page, "conflict");
    await save("Merge and save");
    assert.equal(String(await bytes("app/shared.yaml")), theirs.replace("info", "debug"));
  });

  test("a folder is copied, renamed and deleted, and each is undone", async () => {
    for (const key of ["from/a", "from/b/<c>", "onto/a", "fromage"]) await cluster.put(key, key);
    const all = async () => [...(await keys("from")), ...(await keys("onto"))];
    const start = await all();
    const moved = ["fromage=fromage", "onto/a=from/a", "onto/b/<c>=from/b/<c>"];
    for (const [verb, preview, wanted] of [
      ["Copy", /creates 1 key, overwrites 1 and\s+deletes 0/, [...start.slice(0, 2), ...moved]],
      ["Rename", /creates 1 key, overwrites 1 and\s+deletes 2/, moved],
      ["Delete", /overwrites 0 and\s+deletes 2/, start.slice(2)],
    ]) {
      await choose("from/", verb);
      if (verb !== "Delete") await page.getByLabel("New folder").fill("onto");
      await says("dialog", preview);
      if (verb === "Rename") await inspect(page, "rename");
      assert.deepEqual(await all(), start);
      await confirm(verb);
      assert.deepEqual(await all(), wanted);
      if (verb === "Rename") await inspect(page, "renamed");
      await undo();
      assert.deepEqual(await all(), start);
    }
  });

  test("a key that changes after the preview is left alone", async () => {
    for (const key of ["race/a", "race/b"]) await cluster.put(key, "seen");
    await choose("race/", "Delete");
    await says("dialog", /deletes 2/);
    await cluster.put("race/b", "unseen");
    await confirm("Delete");
    await says(".notice", "Left out 1 key");
    assert.deepEqual(await keys("race/"), ["race/b=unseen"]);
  });

  test("files are imported, and an export is imported again", async () => {
    await cluster.put("in/extra", "x");
    await choose("in/", "Import");
    await page.getByLabel("A file").setInputFiles(file("broken.yaml", "a: 1\nb: c: d\n"));
    await says("dialog", /line 2/i);
    await page.getByLabel("A file").setInputFiles(file("a.yaml", "db:\n  v: 1.10\n  on: [no]\n"));
    await page.getByLabel("Delete the keys").check();
    await says("dialog", /creates 2 keys.*deletes 1/s);
    await inspect(page, "import");
    // A hotfix after the preview is never reverted unseen.
    await cluster.put("in/extra", "hotfix");
    await button("Import", page.getByRole("dialog")).click();
    await says("dialog", /have changed since the last preview/);
    await says("dialog", /creates 2 keys.*deletes 1/s);
    assert.deepEqual(await keys("in/"), ["in/extra=hotfix"]);
    await confirm("Import");
    assert.deepEqual(await keys("in/"), ['in/db/on=["no"]', "in/db/v=1.10"]);
    await undo();
    assert.deepEqual(await keys("in/"), ["in/extra=hotfix"]);

    const picture = Buffer.from([137, 0, 255]);
    await choose("in/", "Import");
    await page.getByLabel("Or a folder").setInputFiles(join(file("d/img/a", picture), "../.."));
    await confirm("Import");
    await choose("in/", "Export");
    await says("dialog", "2 keys");
    const [download] = await Promise.all([page.waitForEvent("download"), confirm("Download")]);
    const exported = file(download.suggestedFilename(), readFileSync(await download.path()));
    await cluster.call(1, "DELETE", "/v1/kv/in/img/a");
    await choose("in/", "Import");
    await page.getByLabel("Delete the keys").check();
    const cut = readFileSync(exported, "utf8").split("\n")[0];
    await page.getByLabel("A file").setInputFiles(file("cut.ndjson", cut));
    await says("dialog", "not known to be a complete export");
    await inspect(page, "import-cut");
    await page.getByLabel("A file").setInputFiles(exported);
    await says("dialog", /creates 1 key, overwrites 0/);
    await confirm("Import");
    assert.deepEqual(await bytes("in/img/a"), picture);
  });

  test("a large folder is imported without its leftovers, and says what is broken", async () => {
    await cluster.put("big/gone", "x");
    for (let n = 0; n < 5; n += 1) file(`big/${n}`, "x".repeat(1_000_000));
    file("big/0~", "old");
    await choose("big/", "Import");
    await page.getByLabel("Delete the keys").check();
    await page.getByLabel("Or a folder").setInputFiles(join(file("big/a.json", "{"), ".."));
    await says("dialog", /creates 6 keys.*deletes 1.*a.json is stored as plain.*not atomic/s);
    const button = page.getByRole("dialog").getByRole("button", { name: "Import", exact: true });
    assert.ok(await button.isDisabled());
    await page.getByLabel("Write it in steps").check();
    await confirm("Import");
    const { items } = await cluster.get(1, "/v1/kv?prefix=big/&values=none");
    assert.equal(items.map((it) => it.key.slice(4)).join(), "0,1,2,3,4,a.json");
  });

  test("a counter is at the top, and floods neither the changes nor old versions", async () => {
    const { configuration } = await cluster.get(1, "/v1/cluster/settings");
    const budget = JSON.stringify({ configuration, history_bytes: 262144 });
    assert.equal((await cluster.call(1, "PUT", "/v1/cluster/settings", budget)).status, 200);
    for (const value of ["yesterday", "today"]) await cluster.put("site/motto", value);
    await visit(page, "top");
    await until("the counter", async () => {
      for (let n = 0; n < 40; n += 1) await cluster.put("site/<hits>", String(n));
      return ui.row(page, "Busiest keys", "site/<hits>").count();
    });
    await ui.row(page, "Busiest addresses", "127.0.0.1").waitFor();
    await ui.row(page, "Largest prefixes", "app/").waitFor();
    await inspect(page, "top");
    await visit(page, "keys?prefix=site/&view=changes");
    await says(".table-row", /hits.*\+\d+ earlier/s);
    assert.ok((await page.locator(".table-row", { hasText: "hits" }).count()) <= 4);

    for (let n = 0; n < 40; n += 1) await cluster.put("site/<hits>", "9".repeat(10000));
    await visit(page, "keys?key=site/motto&history=1");
    await says(".versions", /yesterday.*today/s);
    await inspect(page, "versions");
    await button("Restore").click();
    await confirm("Restore");
    assert.equal(String(await bytes("site/motto")), "yesterday");
  });
});
