// Half of the watchers: each has a session, which only its long polls keep alive.
//   pollers.mjs FIRST-GROUP END-GROUP

import { note, serve } from "./kit.mjs";
import { caller } from "./rest.mjs";

async function follow(who, ask, session) {
  for (let after = 0; ; ) {
    const path = `sessions/${session}/events?wait=10s&after=${after}`;
    const page = await ask("GET", path, "", 13_000);
    after = page.event_index;
    for (const { events } of page.batches) {
      for (const { type, key, version, value } of events) {
        if (type !== "put") throw new Error(`it got ${type}`);
        note("Event", who, key, version);
        note("Seen", key, version, value);
      }
    }
  }
}

const [first, end] = process.argv.slice(2).map(Number);
for (let group = first; group < end; group++) {
  const [who, prefix, ask] = [`poller-${group}`, `app/data/${group}/`, caller(group)];
  const { session } = await ask("POST", "sessions", "{}");
  await ask("POST", `sessions/${session}/watches`, JSON.stringify({ prefix, values: true }));
  note("Watch", who, prefix);
  follow(who, ask, session).catch((error) => note("Alarm", who, "watch ended", error));
}
await serve(() => []);
