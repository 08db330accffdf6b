// Most of the writes: puts of watched keys, counters, and the jobs of the queue. Four of five
// lanes make plain REST calls, and the others use the package.
//   writers.mjs WRITES-A-SECOND

import { randomBytes, randomInt } from "node:crypto";
import { Client, text } from "copycat-client";
import { call, count, digest, every, orders, serve, times } from "./kit.mjs";
import { caller } from "./rest.mjs";

const LANES = 25;
const PERIOD_MS = (2 * LANES * 1000) / Number(process.argv[2]);
const clients = orders.map((urls) => new Client(urls));
const [putters, adders] = times(2, () => times(20, caller));
const readers = times(LANES, (lane) => caller(lane + 1));

function add(lane) {
  const [name, ask] = [`node-${lane % 5}`, adders[lane]];
  const rest = { add: async (key) => (await ask("POST", `kv/${key}?add=1`)).value };
  return count(ask ? rest : clients[lane % 3], name);
}

/** Reads a key that has just changed at another server, with each consistency in turn. */
function reread(lane, turn, { key, value, version }) {
  const how = ["linearizable", "lease", `sequential&index=${version}`][turn % 3];
  const read = async () => (await readers[lane]("GET", `kv/${key}?meta&consistency=${how}`)).value;
  return call("get", key, value, read);
}

/** Each lane has its own keys in every group, so the last put of a key is known. */
async function put(lane, n) {
  const key = `app/data/${randomInt(1000)}/${lane + LANES * randomInt(100 / LANES)}`;
  const value = `${lane}-${n}`.padEnd(100, ".");
  let version;
  await call("put", key, value, async () => {
    const answer = await putters[lane]?.("PUT", `kv/${key}`, value);
    version = answer ? answer.version : await clients[lane % 3].put(key, value);
    return version;
  });
  if (version && n % 5 === 0) await reread(lane, n, { key, value, version });
}

/** A job begins with the seconds that it takes. A few outlast a claim that is not renewed. */
function push(n) {
  const job = `${n % 40 === 10 ? 20 : 1} ${randomBytes(25_000).toString("hex")}`;
  return call("push", "jobs/", digest(job), () => clients[n % 3].push("jobs/", job).then(text));
}

await serve(() => [
  ...times(LANES, (lane) => every(PERIOD_MS, (n) => put(lane, n))),
  ...times(LANES, (lane) => every(PERIOD_MS, () => add(lane))),
  // A burst has more jobs than there are workers, so the slower ones get some, too.
  every(10_000, (burst) => Promise.all(times(10, (n) => push(burst * 10 + n)))),
]);
