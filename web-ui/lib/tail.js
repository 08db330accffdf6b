// Live events: of the cluster, of keys, and of the log. Gaps are reported.

import { Problem, ask, get, named } from "./api.js";
import { entryInWords } from "./commands.js";
import { isOfElections, sentence } from "./events.js";
import { serverNow } from "./live.js";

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
 * Interval of the polls in milliseconds, and the shorter one while there are events. A stream or a
 * long poll would occupy one of six connections.
 */
const EVERY = 1000;
const SOON = 250;

/**
 * Reports changes of the keys with a prefix, until it is stopped.
 * @param {string} prefix as in a URL
 * @param {(rows: Row[]) => void} onRows
 * @param {(text: string) => void} onEnd
 * @param {AbortSignal} signal
 */
export async function watchKeys(prefix, onRows, onEnd, signal) {
  const path = `/v1/changes?prefix=${prefix}&values=none`;
  const first = await get(path).catch((e) => (e.body?.retryable ? null : Promise.reject(e)));
  let seen = first?.index ?? null;
  while (!signal.aborted) {
    const call = { path: seen === null ? path : `${path}&after=${seen}` };
    const got = await ask(call, { signal }).catch((e) => e);
    if (signal.aborted) return;
    if (got instanceof Problem && got.code === "changes_trimmed") {
      onRows([gapRow(String(seen), `changes after ${seen} came too fast and are left out`)]);
      seen = null;
    } else if (got instanceof Problem && got.body.outcome !== "unknown" && !got.body.retryable) {
      return onEnd(`The tail has ended (${got.code.replaceAll("_", " ")}).`);
    }
    const changes = got.json?.changes || [];
    if (changes.length) onRows(changes.map(changeRow));
    seen = got.json?.index ?? seen;
    await new Promise((done) => setTimeout(done, changes.length ? SOON : EVERY));
  }
}

/** @param {any} change @param {number} place in its page @returns {Row} */
function changeRow(change, place) {
  return {
    id: `${change.index} ${place}`,
    time: serverNow(),
    what: change.type,
    text: named(change, "key").text,
    index: String(change.index),
    data: change,
  };
}

/**
 * Follows this server's log from its end. If entries arrive faster than they can be shown, some are
 * skipped.
 * @param {(rows: Row[]) => void} onRows @param {AbortSignal} signal @param {() => boolean} wanted
 */
export async function followLog(onRows, signal, wanted) {
  let next = Math.max(1, (await get("/v1/server")).log.last_index - 50);
  while (!signal.aborted) {
    if (wanted()) {
      const page = await get(`/v1/log/entries?from=${next}&limit=200`);
      if (signal.aborted) return;
      const rows = page.entries.map(entryRow);
      if (page.entries.length) next = page.entries.at(-1).index + 1;
      const { log } = await get("/v1/server");
      if (log.last_index - next > 1000) {
        rows.push(
          gapRow(
            String(next),
            `entries ${next} to ${log.last_index - 200} came too fast and are left out`,
          ),
        );
        next = log.last_index - 199;
      }
      if (rows.length) onRows(rows);
    }
    await new Promise((done) => setTimeout(done, 1000));
  }
}
