// Builds dist/. npm runs this when it packs the folder or installs from it, and in neither case
// does it install the folder's own dependencies first.

import { execFileSync, execSync } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";

/** @param {string[]} args */
function node(...args) {
  // The output of `npm pack` must stay the name of the tarball.
  execFileSync(process.execPath, args, { stdio: ["ignore", 2, 2] });
}

/** @param {string} file */
const read = (file) => (existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : {});

const { packages } = read("package-lock.json");
const isInstalled = ["typescript", "undici", "@types/node"]
  .map((name) => `node_modules/${name}`)
  .every((path) => read(`${path}/package.json`).version === packages[path].version);
if (!isInstalled) {
  // These flags override those of the outer npm, which arrive in the environment.
  const here = "--prefix=. --global=false --location=project --dry-run=false --package-lock";
  const all = "--include=dev --include=optional --ignore-scripts --prefer-offline";
  execSync(`npm ci ${here} ${all}`, { stdio: ["ignore", 2, 2] });
}

rmSync("dist", { recursive: true, force: true });
const tsc = ["node_modules/typescript/bin/tsc", "--project", "."];
node(...tsc);
const commonjs = "--module commonjs --moduleResolution bundler --verbatimModuleSyntax false";
node(...tsc, ...commonjs.split(" "), "--outDir", "dist/cjs");
const scope = { type: "commonjs", browser: { "./node.js": false } };
writeFileSync("dist/cjs/package.json", JSON.stringify(scope));

// In Node, `import` and `require` share one copy, so that `instanceof` holds across them.
const names = Object.keys(await import("./dist/index.js")).join(", ");
writeFileSync("dist/cjs/index.mjs", `export { ${names} } from "./index.js";\n`);
writeFileSync("dist/cjs/index.d.mts", 'export * from "./index.js";\n');
