// The watchers of the TypeScript package, each on a group of 100 keys.
//   watchers.mjs FIRST-GROUP END-GROUP

import { Client, text } from "copycat-client";
import { note, orders, serve } from "./kit.mjs";

const clients = orders.map((urls) => new Client(urls));

async function follow(who, updates) {
  for await (const { reset, index, changes } of updates) {
    if (reset) note("Alarm", who, "watch ended", `it had to list again at ${index}`);
    for (const change of reset ? [] : changes) {
      note("Event", who, text(change.key), change.index);
      note("Seen", text(change.key), change.index, text(change.value));
    }
  }
  throw new Error("its iterator is exhausted");
}

async function watch(group) {
  const [who, prefix] = [`node-${group}`, `app/data/${group}/`];
  const updates = clients[group % 3].watch(prefix);
  await updates.next();
  note("Watch", who, prefix);
  follow(who, updates).catch((error) => note("Alarm", who, "watch ended", error));
}

const [first, end] = process.argv.slice(2).map(Number);
for (let group = first; group < end; group++) await watch(group);
await serve(() => []);
