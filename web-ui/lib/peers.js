// The other members, as this browser can reach them.

import { isUnsaved } from "./draft.js";
import { changed, live } from "./live.js";
import { isOpen } from "./rights.js";
import { ROOT } from "./root.js";
import { href, route } from "./route.js";
import { token } from "./token.js";

/** Time limit in milliseconds for another member to answer a probe. */
export const PROBE = 1000;

/** Returns the origins that a document's security policy allows. @param {string} head its HTML */
export const allowedIn = (head) => /name="members" content="([^"]*)"/.exec(head)?.[1].split(" ");
const ALLOWED = allowedIn(globalThis.document?.head.innerHTML ?? "") ?? [];

/** Returns false for a member that is newer than the page. @param {{url: string}} other */
export const mayAsk = ({ url }, allowed = ALLOWED) => allowed.includes(url.slice(0, -1));
const askable = () => others().filter((other) => mayAsk(other));

const knownCluster = () => live.newerCluster ?? live.state?.cluster;

/** Behind a tunnel or a proxy, the members' addresses may lead to strangers, or nowhere. */
function isAtMember() {
  const clusters = [live.state.cluster, knownCluster()];
  return clusters.flatMap((it) => it.members).some((m) => m.http === location.host);
}

/**
 * Returns the pages of the other members, the leader's first.
 * @returns {{id: number, url: string, isAvailable: boolean}[]}
 */
export function others() {
  if (!live.state || ROOT) return [];
  const { server } = live.state;
  const cluster = knownCluster();
  // Behind a proxy that ends TLS, the members do not speak it. The proxy has another port.
  const port = `:${location.port || 443}`;
  const direct = cluster.members.some((/** @type {any} */ m) => m.http?.endsWith(port));
  if (location.protocol !== "http:" && !direct) return [];
  const members = cluster.members.filter((/** @type {any} */ m) => m.id !== server.id && m.http);
  members.sort(
    (/** @type {any} */ a, /** @type {any} */ b) =>
      Number(b.id === cluster.leader) - Number(a.id === cluster.leader),
  );
  const { protocol } = location;
  return members.map((/** @type {any} */ m) => ({
    id: m.id,
    url: `${protocol}//${m.http}/`,
    isAvailable: m.status === "available",
  }));
}

/**
 * Returns the URL of the current page at another member.
 * @param {string} url @param {number} [from]
 */
export function pageAt(url, from) {
  const { page, params } = route();
  return (
    url +
    href(page, { ...Object.fromEntries(params), left: from === undefined ? null : String(from) })
  );
}

/** Across origins, a page only learns whether there is a response. @param {string} url */
async function probe(url) {
  const signal = AbortSignal.timeout(PROBE);
  await fetch(`${url}livez`, { mode: "no-cors", cache: "no-store", signal });
  return url;
}

/** Looks for another member that is alive. @returns {Promise<string | null>} its page */
export function living() {
  return Promise.any(askable().map(({ url }) => probe(url))).catch(() => null);
}

/**
 * Returns the page of a member that is newer than this page and was last known to be available.
 * The security policy forbids a probe, but not a visit. A token would not go along, so its user
 * decides.
 */
export function unprobed() {
  const found = others().find((other) => other.isAvailable && !mayAsk(other));
  return found && isOpen() && isAtMember() && navigator.onLine ? found.url : null;
}

/** Asks each other member whether it is alive. */
export async function probeAll() {
  const asked = askable().map(async ({ id, url }) => [id, await probe(url).catch(() => "")]);
  live.probes = Object.fromEntries((await Promise.all(asked)).map(([id, url]) => [id, !!url]));
  changed();
}

/**
 * Goes on at another member, or offers to if something unsaved would be lost.
 * @param {string} url @param {() => void} reconnect @returns {boolean} true if it goes on there
 */
export function move(url, reconnect) {
  const { server } = live.state;
  if (!isOpen()) {
    // The token must stay in this tab, so the page stays and sends its requests elsewhere.
    if (!isAtMember()) return false;
    token.base = new URL(url).origin;
    live.movedFrom = String(server.id);
    reconnect();
  } else if (isUnsaved()) {
    live.offer = pageAt(url, server.id);
    changed();
    return false;
  } else if (document.querySelector("dialog .has-acted")) {
    // The user has yet to learn what became of an action.
    return false;
  } else {
    location.replace(pageAt(url, server.id));
  }
  return true;
}
