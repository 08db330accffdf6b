// The manual's ways to install the package, from a copy of its folder.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { cluster } from "./harness.js";

const PROGRAM = `import { Client, type Job, txn } from "copycat-client";
async function main() {
  const client = new Client();
  await client.transaction([], [txn.put("jobs/1", "abc")]);
  const job: Job | undefined = await client.claim("jobs/");
  console.log(job?.value.length);
  await client.close();
}
main();`;
const BOTH = `import("copycat-client").then((it) =>
  assert.deepStrictEqual({ ...it }, { ...require("copycat-client") }))`;

const server = await cluster();
const home = mkdtempSync(join(tmpdir(), "copycat npm "));
after(() => server[Symbol.asyncDispose]().then(() => rmSync(home, { recursive: true })));
const filter = (path: string) => !/\/(dist|node_modules)$/.test(path);
cpSync(process.env.COPYCAT_SOURCES ?? "", join(home, "source"), { recursive: true, filter });

for (const way of ["folder", "tarball"]) {
  test(`installed from the ${way}, the package loads and has types`, () => {
    const cwd = join(home, way);
    const env = { ...process.env, COPYCAT_ENDPOINT: server.url, NODE_ENV: "production" };
    const run = (program: string, ...args: string[]) =>
      execFileSync(program, args, { cwd, env, encoding: "utf8", stdio: "pipe" }).trim();
    mkdirSync(cwd);
    writeFileSync(join(cwd, "package.json"), "{}");
    const from = way === "folder" ? "../source" : `./${run("npm", "pack", "-s", "../source")}`;
    // This is the oldest supported compiler. The newest has no node10 resolution.
    run("npm", "install", "--prefer-offline", "--no-audit", from, "typescript@5.2.2");
    run("node", "-e", BOTH);
    writeFileSync(join(cwd, "main.ts"), PROGRAM);
    const modes =
      way === "folder" ? { node16: "node16" } : { bundler: "es2020", node10: "commonjs" };
    for (const [resolution, module] of Object.entries(modes)) {
      const flags = `--strict --skipDefaultLibCheck --target es2020 --module ${module} main.ts`;
      run("node_modules/.bin/tsc", "--moduleResolution", resolution, ...flags.split(" "));
    }
    assert.equal(run("node", "main.js"), "3");
  });
}
