// Contenders for the locks, and services that stay registered for the whole run.

import { Client } from "copycat-client";
import { call, count, every, holding, note, orders } from "./kit.mjs";
import { phase, serve, sleep, times, WHO } from "./kit.mjs";

const clients = orders.map((urls) => new Client(urls));

function contend(client, name) {
  return call("lock", name, "", async () => {
    const lock = await client.lock(name);
    await holding(name, lock, lock.token, async () => {
      await count(lock, name);
      await sleep(3000);
    });
    await lock.release();
  });
}

function register(client, key) {
  return call("session", key, "", async () => {
    const session = await client.session();
    await holding(key, session, 0, async () => {
      await session.put(key, "up");
      await phase("stop");
      if (!(await client.get(key))) note("Alarm", WHO, "lease expired", key);
    });
    await session.close();
  });
}

await serve(() => [
  ...times(12, (n) => every(1000, () => contend(clients[n % 3], `lock-${n % 10}`))),
  ...clients.map((client, n) => register(client, `services/node-${n}`)),
]);
