// Plain REST calls, with the retries that the manual describes and no client package.

import { randomUUID } from "node:crypto";
import dns from "node:dns/promises";
import { readFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { createSecureContext } from "node:tls";
import { sleep, urls } from "./kit.mjs";

const secureContext = createSecureContext({ ca: readFileSync(process.env.COPYCAT_CA) });
// Like a caching resolver, it looks up each name once.
const found = new Map();
function lookup(name, { all }, done) {
  if (!found.has(name)) found.set(name, dns.lookup(name));
  found.get(name).then((it) => (all ? done(null, [it]) : done(null, it.address, it.family)), done);
}
const agent = new Agent({ keepAlive: true, secureContext, lookup });
const bearer = () => `Bearer ${readFileSync(process.env.COPYCAT_TOKEN_FILE, "utf8")}`;
let authorization = bearer();
setInterval(() => (authorization = bearer()), 1000).unref();

function send(url, options, body) {
  return new Promise((resolve, reject) => {
    const sent = request(url, { agent, ...options }, (response) => {
      const parse = (pieces) => JSON.parse(Buffer.concat(pieces));
      response.toArray().then(parse).then(resolve, reject);
    });
    sent.on("timeout", () => sent.destroy(new Error("no response")));
    // Node doubles that timeout during a handshake, which would outlast a session.
    const connecting = setTimeout(() => sent.destroy(new Error("no connection")), 10_000);
    for (const event of ["finish", "close"]) sent.on(event, () => clearTimeout(connecting));
    sent.on("error", reject).end(body);
  });
}

/** Returns a function that makes one call at a time, beginning at one of the servers. */
export function caller(first) {
  const name = randomUUID();
  let [at, writes] = [first, 0];
  return async (method, path, body, timeout = 5000) => {
    const headers = { authorization };
    if (method !== "GET") headers["idempotency-key"] = `${name};copycat-seq=${++writes}`;
    for (const end = Date.now() + 60_000; ; at++) {
      const url = `${urls[at % urls.length]}/v1/${path}`;
      const lost = (error) => ({ code: error.message, retryable: true });
      const answer = await send(url, { method, headers, timeout }, body).catch(lost);
      if (!answer.code) return answer;
      console.error(new Date(), url, answer.code);
      // A paused server may yet pass on a poll that this caller has given up.
      if (!(answer.retryable || answer.code === "superseded") || Date.now() > end) {
        throw Object.assign(new Error(JSON.stringify(answer)), { outcome: "unknown" });
      }
      await sleep(200);
    }
  };
}
