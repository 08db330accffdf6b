// The wall time of log entries. Log time stands still during an outage, so its lag behind the wall
// clock differs from term to term. The recording has the lag that each leader reported.

import { tape } from "./tape.js";

/** Milliseconds around a report in which its lag is right to about a second. */
const NEAR = 200000;

/**
 * Formats the time of an entry. Where the recording has no lag, the time is marked as the earliest
 * possible one.
 * @param {{index: number, term: number, time_ms: number}} entry
 * @param {(ms: number) => string} format
 */
export function dated({ index, term, time_ms }, format) {
  let [lag, isNear] = [0, false];
  for (const { state, time } of tape.frames) {
    const leader = state.servers[state.cluster.leader];
    if (leader?.role !== "leader" || leader.term !== term) continue;
    lag = leader.time_lag_ms ?? 0;
    isNear = Math.abs(time - time_ms - lag) < NEAR;
    if (leader.commit_index >= index) break;
  }
  return (isNear ? "" : "≥ ") + format(time_ms + lag);
}
