// Clusters with a slow network, a load, and a crowd.

import { Agent, request } from "node:http";
import { delay } from "../kit/node/relay.mjs";
import { Cluster, sleep } from "./harness.mjs";

/**
 * A cluster with a proxy before each peer port. `delays[id]` holds back what that server gets, for
 * some milliseconds or until a promise is kept.
 */
export class Delayed extends Cluster {
  delays = {};

  line(id) {
    return [...super.line(id, this.peer(id + 5)), "--advertise-peer", this.peer(id)];
  }

  prepare() {
    const port = (id) => Number(this.peer(id).split(":")[1]);
    const hold = (id) => (this.delays[id] > 0 ? sleep(this.delays[id]) : this.delays[id]);
    // A connection begins with a greeting, which has the sender's address.
    const crosses = (id, first) =>
      this.cut && (id === this.cut.id || first.includes(this.cut.peer));
    for (const id of this.ids)
      delay(port(id), port(id + 5), (first) => (crosses(id, first) ? this.cut.healed : hold(id)));
  }

  /** Cuts a server off from the others in both directions. Returns a function that ends that. */
  partition(id) {
    let heal;
    this.cut = { id, peer: this.peer(id), healed: new Promise((done) => (heal = done)) };
    return () => {
      this.cut = undefined;
      heal();
    };
  }
}

/**
 * Sends requests at a steady rate, whatever the answers are. Returns a count and a way to stop.
 * @param {(n: number) => [string, string, string?]} make the method, URL and body of the nth
 */
export function load(rate, make) {
  const agent = new Agent({ keepAlive: true, maxSockets: 64 });
  const start = performance.now();
  const state = { sent: 0, open: 0, done: 0 };
  const timer = setInterval(() => {
    for (; state.sent < ((performance.now() - start) * rate) / 1000; state.sent += 1) {
      if (state.open > rate) continue;
      const [method, url, body] = make(state.sent);
      state.open += 1;
      request(url, { agent, method }, (answer) => (state.done += answer.resume().statusCode < 300))
        .on("error", () => {})
        .on("close", () => (state.open -= 1))
        .end(body);
    }
  }, 10);
  state.stop = () => {
    clearInterval(timer);
    agent.destroy();
  };
  return state;
}

/** Fills a cluster with this share of 200,000 keys, 10,000 sessions, 2,000 locks, 500 waiters. */
export async function crowd(cluster, share) {
  const id = await cluster.leader();
  const each = async (count, lanes, run) => {
    let next = 0;
    const lane = async () => {
      while (next < count * share) await run(next++);
    };
    await Promise.all(Array.from({ length: lanes }, lane));
  };
  await each(200, 1, async (batch) => {
    const commands = Array.from({ length: 1000 }, (_, i) => ({
      command: { put: { key: `many/${String(batch * 1000 + i).padStart(6, "0")}`, value: "v" } },
    }));
    const answer = await cluster.call(id, "POST", "/v1/commands", JSON.stringify(commands));
    if (answer.status !== 200) throw new Error(answer.text);
  });
  const sessions = [];
  await each(10000, 32, async (n) => (sessions[n] = await cluster.session(`crowd ${n}`, "2h")));
  await each(2000, 32, (n) => cluster.lock(`job ${n}`, sessions[n]));
  await each(500, 32, (n) => cluster.lock(`job ${Math.floor(n / 15)}`, sessions[n + 5], "&queue"));
}

/** Each page, and an element that shows that its data has arrived. */
export const PAGES = {
  members: ".seat",
  elections: ".lane",
  log: ".strip",
  keys: ".key-cell",
  sessions: "[aria-label=Sessions] .table-row",
  "keys?prefix=many/": ".key-cell",
  locks: ".twig",
  lens: ".bar-form",
  "tail?source=log": "[aria-label=Events] .table-row",
  overview: ".key",
};

/**
 * Opens one of PAGES, stays for some milliseconds, and types into its filter. Returns its number of
 * rows.
 */
export function usePage(page, to, stay) {
  return page.evaluate(async ([to, ready, stay]) => {
    const painted = () => new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
    location.hash = `#/${to}`;
    do await painted();
    while (!document.querySelector(ready));
    await new Promise((done) => setTimeout(done, stay));
    const rows = document.querySelectorAll(".table-row").length;
    const field = document.querySelector("main input:not([type])");
    field?.focus();
    for (const letter of field ? "o 12" : "") {
      await new Promise((done) => setTimeout(done, stay / 20));
      document.execCommand("insertText", false, letter);
      await painted();
    }
    return rows;
  }, [to, PAGES[to], stay]);
}
