// Turns log time into wall-clock time. Log time may stand still during an outage, so the servers
// keep a table of its lags.

import { caller } from "./rights.js";
import { tape } from "./tape.js";

/** @returns {{term: number, after_ms: number, lag_ms: number}[]} */
function lags() {
  const state = tape.frames.at(-1)?.state;
  if (!state) return caller.self?.time_lags ?? [];
  if (state.time_lags?.length) return state.time_lags;
  // The recording of an older release has only the lag of each moment.
  const lag_ms = state.servers[state.source]?.time_lag_ms ?? 0;
  return [{ term: state.cluster.term, after_ms: 0, lag_ms }];
}

/** Converts a past or future log time. @param {number} ms */
export function wallTime(ms) {
  const all = lags();
  return ms + ((all.findLast((row) => row.after_ms < ms) ?? all[0])?.lag_ms ?? 0);
}

/**
 * Formats the time of an entry. Before the table, the time is marked as the earliest possible one.
 * @param {{term: number, time_ms: number}} entry
 * @param {(ms: number) => string} format
 */
export function dated({ term, time_ms }, format) {
  const found = lags().findLast(
    (row, i, all) =>
      row.term < term ||
      (row.term === term && (row.after_ms < time_ms || all[i - 1]?.term !== term)),
  );
  return found ? format(time_ms + found.lag_ms) : `≥ ${format(time_ms)}`;
}
