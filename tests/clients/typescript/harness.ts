// Real servers, and stand-ins for proxies in front of them.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { text } from "copycat-client";
import { BINARY, Cluster } from "testkit/cluster.mjs";

export { forward, serve } from "testkit/relay.mjs";

export const textOf = (item: { value: Uint8Array } | null | undefined) =>
  item && text(item.value);
export const aborted = async (signal: AbortSignal) => signal.aborted || once(signal, "abort");

/** Unlike the wait of the kit, this fails at the first error. */
export async function until(condition: () => unknown) {
  for (const end = Date.now() + 60_000; !(await condition()); await sleep(20)) {
    assert.ok(Date.now() < end, `never true: ${condition}`);
  }
}

/** Runs Node, which must exit by itself and without a warning. Returns its output. */
export async function node(flags: string[], variables: Record<string, string>) {
  const options = { env: { ...process.env, ...variables }, timeout: 60_000 };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, flags, options);
  assert.equal(stderr, "");
  return stdout.trim();
}

export function script(code: string, variables: Record<string, string>) {
  const head = 'import { Client } from "copycat-client"; const client = new Client();';
  return node(["--input-type=module", "-e", head + code], variables);
}

export async function cli(...args: string[]) {
  return (await promisify(execFile)(BINARY, args)).stdout.trim();
}

/** Returns a first admin token, and the flag that gives it to a server. */
export function firstToken() {
  const token = `ct_${randomBytes(24).toString("hex")}`;
  const file = resolve(mkdtempSync("token-"), "admin.token");
  writeFileSync(file, token);
  return { token, flag: `--admin-token-file=${file}` };
}

/** Starts a cluster of one. A last flag of `--tls` gets new certificates. */
export async function cluster(...flags: string[]) {
  if (flags.at(-1) === "--tls") {
    const certs = resolve(mkdtempSync("tls-"), "certs");
    await cli("cert", "init", certs, "--host=127.0.0.1");
    flags.push(certs);
  }
  const it = await Cluster.start(["--durability=never", ...flags], 1);
  const stop = () => it.stop();
  return { url: it.url(1), ca: it.ca, log: () => it.log(1), [Symbol.asyncDispose]: stop };
}
