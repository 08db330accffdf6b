// The merge of two edits, beside `git merge-file`.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { mergeParts } from "../../web-ui/lib/diff.js";
import { namesTwice } from "../../web-ui/pages/keys/twice.js";
import { LONG } from "./tiers.mjs";

const SEEDS = LONG ? 4000 : 200;

/** Returns a text with repeated lines, and two edits of it. */
function texts(seed) {
  let state = Math.imul(seed + 1, 0x9e3779b1);
  const below = (n) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * n);
  };
  const [kinds, rare, length] = [2 + below(6), below(4), below([8, 30, 300][below(3)])];
  const line = () => (below(4) < rare ? `line ${below(1e4)}\n` : `- action: ${below(kinds)}\n`);
  const lines = (count) => Array.from({ length: count }, line);
  const base = lines(length);
  const edited = (from, edits) => {
    const all = [...from];
    for (let n = 0; n < edits; n += 1) {
      const [at, most] = [below(all.length + 1), below(8) ? 3 : 25];
      const added = below(3) ? lines(below(most)) : all.slice(below(length)).slice(0, below(most));
      all.splice(at, below(most), ...added);
    }
    return all;
  };
  const common = edited(base, below(3) ? 0 : 1);
  const all = [base, edited(common, below(4)), edited(common, 1 + below(3))];
  const isOpen = below(5) === 0;
  return all.map((it) => it.join("")).map((text) => (isOpen && below(8) ? text.trimEnd() : text));
}

test("a merge is that of git merge-file, and so is a conflict", (t) => {
  const cwd = mkdtempSync(join(tmpdir(), "copycat-merge-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: "1" };
  let merged = 0;
  for (let seed = 0; seed < SEEDS; seed += 1) {
    const [base, mine, theirs] = texts(seed);
    for (const [name, text] of Object.entries({ base, mine, theirs }))
      writeFileSync(join(cwd, name), text);
    const words = ["merge-file", "-p", "mine", "base", "theirs"];
    const { status, stdout, error } = spawnSync("git", words, { cwd, env, encoding: "utf8" });
    assert.ifError(error);
    const { parts } = mergeParts(base, mine, theirs);
    const isClean = parts.every((part) => typeof part === "string");
    assert.equal(isClean ? parts.join("") : null, status === 0 ? stdout : null, `seed ${seed}`);
    merged += Number(status === 0);
  }
  assert.ok(merged > SEEDS / 4 && merged < (SEEDS * 3) / 4, `${merged} merges`);
});

test("a name that both edits add is found in each language", () => {
  const json = (...names) => JSON.stringify({ a: names.map((name) => ({ name })) }, null, 2);
  for (const [merged, wanted] of [
    ["a:\n  x: 1\n  y: 1\n  x: 2\nb:\n  y: 1\n", ["x"]],
    ["- action: allow\n  port: 1\n- action: allow\n  port: 2\n", []],
    ["list:\n- name: web\n  port: 1\n- name: db\n- name: web\n", ["name: web"]],
    ["A=1\nB=2\nexport A=3\n# B=4\n", ["A"]],
    ["[a]\nx = 1\n[b]\nx = 1\n[[c]]\nx = 1\n[[c]]\nx = 1\n[a]\n", ["[a]"]],
    ['{\n  "a": 1,\n  "b": {\n    "a": 2\n  },\n  "a": 3\n}', ["a"]],
    [json("x", "y"), []],
    [json("x", "y", "x"), ["name: x"]],
  ])
    assert.deepEqual(namesTwice(merged, []), wanted, merged);
  assert.deepEqual(namesTwice("a=1\na=2\nb=1\n", ["a=1\na=2\n"]), []);
});
