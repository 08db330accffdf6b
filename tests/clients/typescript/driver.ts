// The driver for tests/clients/scenarios/run.py, which describes the protocol.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, CopycatError, type Item, type Lock, text } from "copycat-client";

type Request = Record<"op" | "key" | "value" | "prefix" | "name", string> &
  Record<"amount" | "ttl" | "wait", number>;

await using client = new Client();
let lock: Lock | undefined;
const view = new Map<string, Uint8Array>();
const held = () => lock ?? assert.fail("no lock was taken");
const textOf = (item: Item | null) => item && text(item.value);

async function follow(prefix: string) {
  for await (const update of client.watch(prefix)) update.apply(view);
}

const operations: Record<string, (request: Request) => unknown> = {
  put: async ({ key, value }) => void (await client.put(key, value)),
  get: ({ key }) => client.get(key).then(textOf),
  add: ({ key, amount }) => client.add(key, amount).then(Number),
  push: async ({ prefix, value }) => void (await client.push(prefix, value)),
  pop: ({ prefix }) => client.pop(prefix).then(textOf),
  async lock({ name, ttl }) {
    lock = await client.lock(name, { ttlMs: ttl * 1000 });
    return lock.token;
  },
  fenced_put: async ({ key, value }) => void (await held().put(key, value)),
  lost: ({ wait }) => sleep(wait * 1000, false, { signal: held().lost }).catch(() => true),
  unlock: () => held().release(),
  watch: ({ prefix }) => void follow(prefix),
  view: () => Object.fromEntries([...view].map(([key, value]) => [key, text(value)])),
};

for await (const line of createInterface({ input: process.stdin })) {
  const request: Request = JSON.parse(line);
  try {
    console.log(JSON.stringify({ ok: (await operations[request.op](request)) ?? null }));
  } catch (error) {
    if (!(error instanceof CopycatError)) throw error;
    console.log(JSON.stringify({ error: error.code, outcome: error.outcome }));
  }
}
