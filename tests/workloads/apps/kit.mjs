// What the clients in Node share: their phases, their pace, and the records of ../journal.py.

import { createHash } from "node:crypto";
import { existsSync, openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

export { sleep };
export const { WHO } = process.env;
export const urls = process.env.COPYCAT_ENDPOINT.split(",");
/** The endpoints in three orders, so that each server is the first of one client. */
export const orders = urls.map((_, n) => [...urls.slice(n), ...urls.slice(0, n)]);
export const times = (length, make) => Array.from({ length }, (_, n) => make(n));
export const digest = (value) => createHash("sha256").update(value).digest("hex");

const journal = openSync("journal.log", "a");
export let isRunning = true;
// This timer also keeps the process alive after its work.
setInterval(() => {
  isRunning = !existsSync("stop");
}, 200);

export function note(...fields) {
  writeSync(journal, `${fields.map((it) => String(it).replace(/\s+/g, " ")).join("\t")}\n`);
}

export async function phase(name) {
  while (!existsSync(name)) await sleep(200);
}

/** Runs the tasks that `start` returns. */
export async function serve(start) {
  note("Mark", WHO, "ready");
  await phase("go");
  await Promise.all(start());
  note("Mark", WHO, "done");
}

/** Takes turns until the run stops. A late client drops turns. */
export async function every(periodMs, turn) {
  for (let n = 0, due = performance.now() + Math.random() * periodMs; isRunning; n++) {
    if (due > performance.now()) await sleep(due - performance.now());
    await turn(n);
    due = Math.max(due + periodMs, performance.now() - 1000);
  }
}

/** Records a call, with its result or its error. */
export async function call(verb, key, value, make) {
  const begin = Date.now();
  const [outcome, result] = await make().then(
    (result) => ["ok", result ?? ""],
    (error) => {
      if (/Lost$/.test(error.name)) note("Alarm", WHO, "lease expired", `${key}: ${error}`);
      if (!error.outcome) note("Alarm", WHO, "error without outcome", `${verb} ${key}: ${error}`);
      return [error.outcome ?? "unknown", error];
    },
  );
  note("Call", WHO, verb, key, value, begin / 1000, Date.now() / 1000, outcome, result, "");
}

export function count(keys, name) {
  const key = `app/counts/${name}`;
  return call("add", key, 1, () => keys.add(key));
}

export async function holding(name, lease, token, work) {
  note("Hold", WHO, "enter", name, token);
  try {
    await work();
  } finally {
    note("Hold", WHO, "leave", name, token);
    if (lease.lost.aborted) note("Alarm", WHO, "lease expired", `${name}: ${lease.lost.reason}`);
  }
}
