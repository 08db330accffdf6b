// Relays that lose, change or delay what passes through them.

import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { HOST } from "./ports.mjs";

/** @param {http.RequestListener} listener */
export async function serve(listener) {
  const server = http.createServer(listener).listen(0, HOST);
  await once(server, "listening");
  return {
    url: `http://${HOST}:${/** @type {net.AddressInfo} */ (server.address()).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

/**
 * Forwards a request. Its reply is passed on unless `intercept` returns true.
 * @param {string} url @param {Parameters<http.RequestListener>} exchange
 * @param {(reply: http.IncomingMessage) => unknown} intercept
 */
export function forward(url, [incoming, outgoing], intercept = () => false) {
  const headers = { ...incoming.headers, host: new URL(url).host };
  const options = { method: incoming.method, headers, agent: false };
  const upstream = http.request(url + incoming.url, options, (reply) => {
    if (intercept(reply)) reply.resume();
    else reply.pipe(outgoing.writeHead(reply.statusCode ?? 502, reply.headers));
  });
  incoming.pipe(upstream).on("error", () => outgoing.destroy());
}

/**
 * Relays TCP from one port to another. Bytes in that direction wait for what `hold` returns, which
 * gets the first bytes of their connection.
 * @param {number} from @param {number} to @param {(first: Buffer) => unknown} hold
 */
export function delay(from, to, hold) {
  const relay = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ port: to, host: HOST, noDelay: true });
    let order = Promise.resolve(true);
    /** @type {Buffer | undefined} */
    let first;
    near.on("data", (/** @type {Buffer} */ bytes) => {
      first ??= bytes;
      order = Promise.all([order, hold(first)]).then(() => far.write(bytes));
    });
    far.pipe(near);
    const end = () => [near.destroy(), far.destroy()];
    for (const socket of [near, far]) socket.on("error", end).on("close", end);
  });
  relay.listen(from, HOST).unref();
}
