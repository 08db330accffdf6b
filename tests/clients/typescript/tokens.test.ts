// Tokens from a function, and JWTs whose renewal is late.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type CopycatError } from "copycat-client";
import { cli, cluster, firstToken, serve, until } from "./harness.js";

const ISSUER = "https://issuer.example";
const admin = firstToken();
const server = await cluster(admin.flag);
const direct = new Client(server.url, { token: admin.token });
after(() => direct.close().then(server[Symbol.asyncDispose]));

const auth = (line: string) =>
  cli("auth", ...line.split(" "), `--endpoint=${server.url}`, `--token=${admin.token}`);
const { publicKey, privateKey } = generateKeyPairSync("ed25519");
writeFileSync("jwks.json", JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
const trust = `issuer put ci --url ${ISSUER} --audience copycat --jwks jwks.json`;
// A new cluster takes a moment to reach the feature level of issuers.
await until(() => auth(trust).then(() => true, () => false));

function jwt(sub: string, seconds: number): string {
  const claims = { iss: ISSUER, aud: "copycat", sub, exp: Date.now() / 1000 + seconds };
  const encode = (part: object) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const signed = [{ alg: "EdDSA" }, claims].map(encode).join(".");
  return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
}

const bind = (sub: string) =>
  auth(`token create ${sub} --role admin --issuer ci --claim sub=${sub}`);

function refuse(response: ServerResponse): void {
  response.writeHead(401, { "content-type": "application/problem+json" });
  response.end(JSON.stringify({ code: "unauthenticated", outcome: "not_applied" }));
}

test("requests share a call of the function, and a 401 causes one more", async () => {
  let calls = 0;
  const token = () => sleep(100, ++calls === 1 ? "ct_0" : `${admin.token}\n`);
  await using client = new Client(server.url, { token });
  await Promise.all(Array.from({ length: 8 }, () => client.add("shared")));
  assert.deepEqual([calls, await client.add("shared")], [2, 9n]);
});

test("refused tokens cause no busy loop", async () => {
  using proxy = await serve((_, response) => refuse(response));
  let calls = 0;
  await using client = new Client(proxy.url, { token: () => `t${++calls}` });
  const begun = Date.now();
  for (let n = 0; n < 20; n++) await assert.rejects(client.get("k"), { code: "unauthenticated" });
  assert.ok(calls >= 2 && calls <= 2 + (Date.now() - begun) / 1000, `${calls} calls`);
});

test("a function that fails or hangs sends nothing", async () => {
  let requests = 0;
  using proxy = await serve((_, response) => {
    requests++;
    refuse(response);
  });
  for (const token of [() => assert.fail("ct_1"), () => "", () => "a ct_1"]) {
    await using client = new Client(proxy.url, { token });
    await assert.rejects(client.put("k", ""), (error: CopycatError) => {
      assert.deepEqual([error.code, error.outcome], ["unauthenticated", "not_applied"]);
      return error.cause instanceof Error && !error.message.includes("ct_1");
    });
  }
  const token = () => new Promise<string>(() => {});
  await using client = new Client(proxy.url, { token, timeoutMs: 500 });
  await assert.rejects(client.put("k", ""), { code: "timeout", outcome: "not_applied" });
  await assert.rejects(client.get("k", { signal: AbortSignal.timeout(10) }), { code: "aborted" });
  assert.equal(requests, 0);
  assert.throws(() => new Client(proxy.url, { token, ca: "ca.crt" }), /https/);
});

test("a slow function renews a JWT before its end", async () => {
  await bind("slow");
  const ends: number[] = [];
  const leads: number[] = [];
  const token = async () => {
    leads.push(...ends.slice(-1).map((end) => end - Date.now()));
    await sleep(1200);
    ends.push(Date.now() + 6000);
    return jwt("slow", 6);
  };
  await using client = new Client(server.url, { token });
  await using lock = await client.lock("slow", { ttlMs: 3000 });
  await sleep(ends[0] + 3000 - Date.now());
  await lock.put("slow", "held");
  assert.ok(leads.length && Math.min(...leads) > 0, `${leads}`);
});

test("a late JWT ends no watch or lock, but a revocation does", async () => {
  await bind("late");
  await direct.put("late/a", "1");
  writeFileSync("late.jwt", jwt("late", 5));
  const end = Date.now() + 5000;
  const options = { timeoutMs: 1000 };
  process.env.COPYCAT_TOKEN_FILE = "late.jwt";
  await using byFile = new Client(server.url, options);
  await using unused = new Client(server.url, options);
  delete process.env.COPYCAT_TOKEN_FILE;
  const token = () => readFileSync("late.jwt", "utf8");
  await using byFunction = new Client(server.url, { ...options, token });
  const watches = [byFile.watch("late/"), byFunction.watchDocument("late/")];
  const next = () => Promise.all(watches.map((watch) => watch.next()));
  await next();
  const locks = [await byFile.lock("a", { ttlMs: 30_000 })];
  locks.push(await byFunction.lock("b", { ttlMs: 30_000 }));
  const updates = next();
  await Promise.race([updates, sleep(end + 4000 - Date.now())]);
  await assert.rejects(unused.get("k"), { name: "CopycatError", code: "unauthenticated" });

  writeFileSync("late.jwt", jwt("late", 600));
  await direct.put("late/a", "2");
  assert.ok((await updates).every(({ value }) => value));
  for (const lock of locks) await lock.put("held", "");
  await auth(`token revoke ${(await auth("token list")).match(/(\d+)\s+late/)?.[1]}`);
  for (const watch of watches) await assert.rejects(watch.next(), { code: "unauthenticated" });
});
