// The caller's rights, by the server's rules. They only decide what the page offers: the server
// checks every request. Names and prefixes are given as they stand in a URL.

import { Problem, named, percent, unpercent } from "./api.js";

/** @typedef {"keys" | "locks"} Space */
/** @typedef {"read" | "write"} Right */

/** @type {Record<string, number>} */
const RANKS = { none: 0, read: 1, write: 2, admin: 2 };

export const caller = {
  /** @type {any} The answer of `/v1/auth/self`. Null while nobody is signed in. */
  self: { enabled: false },
};

/** Returns true if tokens are off, so that everybody has all rights. */
export function isOpen() {
  return caller.self?.enabled === false;
}

/** @param {"read" | "admin"} right */
export function mayCluster(right) {
  return isOpen() || RANKS[caller.self?.cluster] >= RANKS[right];
}

export function mayHaveSessions() {
  return isOpen() || Boolean(caller.self?.sessions);
}

/**
 * Returns the rules of each role, the longest prefix first.
 * @param {Space} space @returns {{id: string, rank: number}[][]}
 */
function roles(space) {
  return (caller.self?.rights || []).map((/** @type {{rules: any[]}} */ role) =>
    role.rules
      .filter((rule) => rule[space])
      .map((rule) => ({ id: named(rule, "prefix").id, rank: RANKS[rule[space]] }))
      .sort((a, b) => b.id.length - a.id.length),
  );
}

/**
 * Checks the right to one name. Within a role the longest prefix decides, and the best role counts.
 * @param {Right} right @param {Space} space @param {string} name
 */
export function may(right, space, name) {
  if (isOpen()) return true;
  const id = percent(unpercent(name));
  const deciding = roles(space).map((rules) => rules.find((rule) => id.startsWith(rule.id)));
  return deciding.some((rule) => rule && rule.rank >= RANKS[right]);
}

/**
 * Returns a name for each set of rules that can apply below a prefix.
 * @param {Space} space @param {string} prefix
 */
function samples(space, prefix) {
  const id = percent(unpercent(prefix));
  const all = roles(space).flatMap((rules) => rules.map((rule) => rule.id));
  return [id, ...all.filter((other) => other.startsWith(id))];
}

/** Checks the right to some name below a prefix. @param {Right} right @param {Space} space */
export function maySome(right, space, prefix = "") {
  return samples(space, prefix).some((name) => may(right, space, name));
}

/** Checks the right to all names below a prefix. @param {Right} right @param {Space} space */
export function mayAll(right, space, prefix = "") {
  return samples(space, prefix).every((name) => may(right, space, name));
}

/** Returns the error of a request that is not sent for lack of a right. @param {string} action */
export function forbidden(action) {
  return new Problem(403, { code: "forbidden", detail: `your token may not ${action}` });
}

/** Returns true if the live tail may show this source. @param {string} source */
export function mayTail(source) {
  if (source === "keys") return maySome("read", "keys");
  return mayCluster(source === "log" ? "admin" : "read");
}

/** @param {string} page */
export function mayVisit(page) {
  if (page === "access") return !isOpen() && mayCluster("admin");
  if (page === "keys" || page === "lens") return maySome("read", "keys");
  if (page === "locks") return maySome("read", "locks");
  if (page === "sessions") return mayCluster("read") || mayHaveSessions();
  if (page === "tail") return mayTail("cluster") || mayTail("keys");
  return mayCluster(page === "log" ? "admin" : "read");
}
