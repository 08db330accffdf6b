// Most of the writes: puts of watched keys, counters, and the jobs of the queue.

import { randomBytes, randomInt } from "node:crypto";
import { Client, text } from "copycat-client";
import { call, count, digest, every, orders, serve, times } from "./kit.mjs";

const LANES = 25;
const PERIOD_MS = (2 * LANES * 1000) / 566;
const clients = orders.map((urls) => new Client(urls));

/** Each lane has its own keys in every group, so the last put of a key is known. */
function put(lane, n) {
  const key = `app/data/${randomInt(1000)}/${lane + LANES * randomInt(100 / LANES)}`;
  const value = `${lane}-${n}`.padEnd(100, ".");
  return call("put", key, value, () => clients[lane % 3].put(key, value));
}

/** A job begins with the seconds that it takes. A few outlast a claim that is not renewed. */
function push(n) {
  const job = `${n % 40 === 10 ? 20 : 1} ${randomBytes(25_000).toString("hex")}`;
  return call("push", "jobs/", digest(job), () => clients[n % 3].push("jobs/", job).then(text));
}

await serve(() => [
  ...times(LANES, (lane) => every(PERIOD_MS, (n) => put(lane, n))),
  ...times(LANES, (lane) => every(PERIOD_MS, () => count(clients[lane % 3], `node-${lane % 5}`))),
  // A burst has more jobs than there are workers, so the slower ones get some, too.
  every(10_000, (burst) => Promise.all(times(10, (n) => push(burst * 10 + n)))),
]);
