// Compares the rate of the TypeScript package with that of bare undici, and the rate of a client
// whose first endpoint is frozen with that of one without, and the rate of claims from a long queue
// with that from a shorter one. Rounds are interleaved.
//
//   tests/clients/typescript/run BINARY TARBALL DIRECTORY install
//   node DIRECTORY/clients.js http://127.0.0.1:8700 [ROUNDS]
//
// It overwrites the key `bench` and the keys below `bench/`.
// `copycat dev --servers 1 --durability never` hides the least cost.

import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { Client, txn } from "copycat-client";
import { request } from "undici";

type Call = () => Promise<unknown>;

const [endpoint, roundsText = "15"] = process.argv.slice(2);
const rounds = Number(roundsText);
if (!endpoint || !(rounds >= 1)) throw new Error("usage: clients.js ENDPOINT [ROUNDS]");
const CALLS = 320;
const WARM_UP_ROUNDS = 3;
const value = "v".repeat(100);

async function rate(call: Call, callers: number, calls: number): Promise<number> {
  const start = performance.now();
  let left = calls;
  const caller = async () => {
    while (left-- > 0) await call();
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return calls / (performance.now() - start);
}

async function compare(name: string, callers: number, first: Call, second: Call, calls = CALLS) {
  const ratios: number[] = [];
  for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
    const rates = [0, 0];
    for (const side of round % 2 ? [0, 1] : [1, 0]) {
      rates[side] = await rate(side ? second : first, callers, calls);
    }
    if (round >= 0) ratios.push(rates[0] / rates[1]);
  }
  ratios.sort((a, b) => a - b);
  const at = (share: number) => ratios[Math.floor(ratios.length * share)].toFixed(2);
  console.log(`${name}, ${callers} at once: median ${at(0.5)}, quartiles ${at(0.25)} ${at(0.75)}`);
}

async function bare(init?: { method: "PUT"; body: string }) {
  const { statusCode, body } = await request(`${endpoint}/v1/kv/bench`, init);
  if (statusCode >= 300) throw new Error(await body.text());
  return init ? body.json() : body.arrayBuffer();
}

await using client = new Client(endpoint);
const get = () => client.get("bench");
const put = () => client.put("bench", value);
for (const callers of [1, 16]) {
  await compare("put / bare undici", callers, put, () => bare({ method: "PUT", body: value }));
  await compare("get / bare undici", callers, get, bare);
}

/** Fills a queue, and returns a call that finishes one job and adds another. */
async function queueOf(length: number): Promise<Call> {
  const prefix = `bench/${length}/`;
  const put = (at: number) => txn.put(`${prefix}${1e6 + at}`, value);
  const puts = Array.from({ length }, (_, at) => put(at));
  while (puts.length) await client.transaction([], puts.splice(0, 125));
  let next = length;
  return async () => {
    const job = await client.claim(prefix);
    if (!job) throw new Error(`${prefix} has no job`);
    await job.finish(undefined, { operations: [put(next++)] });
  };
}

const [long, short] = [await queueOf(100_000), await queueOf(10_000)];
await compare("claims with 100,000 jobs / with 10,000", 1, long, short, CALLS / 8);
await client.deletePrefix("bench/");

// Like a stopped process, this server accepts connections and never answers.
const frozen = createServer((socket) => socket.on("error", () => {}).resume());
await once(frozen.listen(0, "127.0.0.1").unref(), "listening");
await using behind = new Client([`127.0.0.1:${(frozen.address() as AddressInfo).port}`, endpoint]);
const start = performance.now();
await behind.get("bench");
console.log(`first call past a frozen endpoint: ${Math.round(performance.now() - start)} ms`);
await compare("later calls / no frozen endpoint", 1, () => behind.get("bench"), get);
