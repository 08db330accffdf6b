// Live events: of the cluster, of keys, and of the log. Gaps are reported.

import { get, named } from "./api.js";
import { entryInWords } from "./commands.js";
import { isOfElections, sentence } from "./events.js";
import { live } from "./live.js";

/** Maximum number of rows that are kept. */
export const KEPT = 2000;

/**
 * @typedef {object} Row
 * @property {string} id
 * @property {number | null} time
 * @property {{term: number, time_ms: number}} [logged] present if `time` is log time
 * @property {string} what
 * @property {string} text
 * @property {string} index
 * @property {any} data
 */

/** @param {any} e @returns {Row} */
export function feedRow(e) {
  return {
    id: `${e.seen_by} ${e.id}`,
    time: e.time_ms,
    what: isOfElections(e) ? e.type.replaceAll("_", " ") : e.type,
    text: sentence(e),
    index: String(e.term ?? ""),
    data: e,
  };
}

/** @param {any} entry @returns {Row} */
function entryRow(entry) {
  return {
    id: String(entry.index),
    time: entry.time_ms,
    logged: { term: entry.term, time_ms: entry.time_ms },
    what: entry.kind.replaceAll("_", " "),
    text: entryInWords(entry),
    index: String(entry.index),
    // Thousands of large values would fill the memory.
    data: entry.bytes > 4096 ? { ...entry, command: "(large: see the log)" } : entry,
  };
}

/** @param {string} id @param {string} text @returns {Row} */
export function gapRow(id, text) {
  return { id: `gap ${id}`, time: null, what: "gap", text, index: "", data: null };
}

/**
 * The rows so far, and the index after which the next ones follow. A stream or a long poll would
 * occupy one of the browser's six connections, so the page polls.
 * @typedef {{rows: Row[], after: number | null, isBusy: boolean}} Tail
 */

/** @type {Tail} */
export const EMPTY = { rows: [], after: null, isBusy: false };

/** Returns the index after which another page finds the same rows. @param {Tail} tail */
export function startOf({ rows, after }) {
  const first = rows.find((row) => row.index);
  return first ? Number(first.index) - 1 : after;
}

/** @param {Tail} tail @param {Row[]} rows @param {number | null} after @returns {Tail} */
function extended(tail, rows, after) {
  const isBusy = rows.length > 0;
  return { rows: isBusy ? [...tail.rows, ...rows].slice(-KEPT) : tail.rows, after, isBusy };
}

/**
 * Adds the changes of the keys with a prefix.
 * @param {string} prefix as in a URL @param {Tail} tail @param {AbortSignal} signal
 */
export async function followKeys(prefix, tail, signal) {
  const query = `prefix=${prefix}&values=none`;
  const after = tail.after === null ? "" : `&after=${tail.after}`;
  const page = await get(`/v1/changes?${query}&limit=1000${after}`, signal).catch((e) =>
    e.code === "changes_trimmed" ? null : Promise.reject(e),
  );
  const gap = gapRow(after, `changes after ${tail.after} are no longer kept, and are left out`);
  if (!page) return extended(tail, [gap], null);
  /** @type {any[]} */
  const changes = page.changes;
  // Only the history has the times. If it is off, or far ahead, they stay unknown.
  const path = `/v1/history?${query}&limit=${Math.min(1000, changes.length + 100)}`;
  const past = changes.length > 0 && (await get(path, signal).catch(() => null));
  const times = new Map(past?.versions?.map((/** @type {any} */ it) => [it.index, it.time_ms]));
  const rows = changes.map((change, place) => ({
    id: `${change.index} ${place}`,
    time: times.get(change.index) ?? null,
    what: change.type,
    text: named(change, "key").text,
    index: String(change.index),
    data: change,
  }));
  return extended(tail, rows, page.index);
}

/**
 * Returns a gap for the entries of a range, unless it is empty.
 * @param {number} after @param {number} last @param {string} reason
 */
function skipped(after, last, reason) {
  if (last <= after) return [];
  const which = last === after + 1 ? `entry ${last} is` : `entries ${after + 1} to ${last} are`;
  return [gapRow(String(after), `${which} left out: ${reason}`)];
}

/**
 * Adds the committed entries of this server's log. If they come too fast, some are skipped.
 * @param {Tail} tail @param {AbortSignal} signal
 */
export async function followLog(tail, signal) {
  const last = live.state.server.commit_index;
  // An address may have the index of another cluster, which this one would not reach.
  const isAhead = tail.rows.length === 0 && (tail.after ?? 0) > last;
  const seen = tail.after === null || isAhead ? Math.max(0, last - 50) : tail.after;
  const after = last - seen > 1000 ? last - 200 : seen;
  const page = await get(`/v1/log/entries?from=${after + 1}&limit=200`, signal);
  // Another leader may replace the others.
  const entries = page.entries.filter((/** @type {any} */ entry) => entry.index <= last);
  const rows = skipped(seen, after, "too many to follow");
  const absent = `not in the log of server ${live.state.server.id}`;
  for (const [at, entry] of entries.entries()) {
    const previous = entries[at - 1]?.index ?? after;
    rows.push(...skipped(previous, entry.index - 1, absent), entryRow(entry));
  }
  return extended(tail, rows, entries.at(-1)?.index ?? after);
}
