// Real servers, and stand-ins for proxies in front of them.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type RequestListener, request } from "node:http";
import type { AddressInfo } from "node:net";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { text } from "copycat-client";

export const textOf = (item: { value: Uint8Array } | null | undefined) =>
  item && text(item.value);
export const aborted = async (signal: AbortSignal) => signal.aborted || once(signal, "abort");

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
  return (await promisify(execFile)(process.env.COPYCAT_BINARY ?? "", args)).stdout.trim();
}

/** Starts a cluster of one, on other ports if the first are taken. */
export async function cluster(...flags: string[]) {
  const binary = process.env.COPYCAT_BINARY ?? assert.fail("COPYCAT_BINARY is not set");
  for (let attempt = 1; ; attempt++) {
    const cwd = resolve(mkdtempSync("cluster-"));
    const address = `127.0.0.1:${18_600 + Math.floor(Math.random() * 400)}`;
    const all = ["dev", "--servers=1", "--durability=never", `--http=${address}`, ...flags];
    const child = spawn(binary, all, { cwd });
    const exited = once(child, "close");
    process.once("exit", () => child.kill("SIGKILL"));
    let log = "";
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (part) => (log += part));
    const url = `${flags.includes("--tls") ? "https" : "http"}://${address}`;
    const stop = async () => {
      child.kill("SIGKILL");
      await exited;
      rmSync(cwd, { recursive: true });
    };
    await until(() => child.exitCode !== null || log.includes(url));
    const ca = join(cwd, "copycat-certs/ca.crt");
    if (child.exitCode === null) return { url, ca, log: () => log, [Symbol.asyncDispose]: stop };
    await stop();
    assert.ok(attempt < 5, log);
  }
}

export async function serve(listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

type Exchange = Parameters<RequestListener>;

/** Forwards a request. Its reply is passed on unless `intercept` returns true. */
export function forward(
  url: string,
  [incoming, outgoing]: Exchange,
  intercept: (reply: IncomingMessage) => unknown = () => false,
) {
  const headers = { ...incoming.headers, host: new URL(url).host };
  const options = { method: incoming.method, headers, agent: false };
  const upstream = request(url + incoming.url, options, (reply) => {
    if (intercept(reply)) reply.resume();
    else reply.pipe(outgoing.writeHead(reply.statusCode ?? 502, reply.headers));
  });
  incoming.pipe(upstream).on("error", () => outgoing.destroy());
}
