// The outages of the cluster, as the events `quorum_lost` and `quorum_restored`.

/** The error that the start of an outage may have, in milliseconds. */
const ERROR = 2000;

/** @param {any} event */
export function isOfQuorum(event) {
  return event.type === "quorum_lost" || event.type === "quorum_restored";
}

/**
 * Replaces the events that a server has recorded about its own quorum by those of the outages on
 * which the members agree. A recording of release 0.6.0 or earlier has only the former.
 * @param {any[]} events in order of time @param {any} state of the last frame
 */
export function withOutages(events, state) {
  const since = state?.outages?.since_ms;
  if (!since) return events;
  /** @type {{term: number, from_ms: number}[]} */
  const tenures = Object.values(state.tenures);
  tenures.sort((a, b) => a.from_ms - b.from_ms);
  /** @param {string} type @param {number} time_ms @param {string} reason */
  const turn = (type, time_ms, reason) => {
    const term = tenures.findLast((tenure) => tenure.from_ms <= time_ms)?.term;
    return { id: `${type} ${time_ms}`, time_ms, type, term, seen_by: state.id, reason };
  };
  const restored = (/** @type {number} */ time_ms) =>
    turn("quorum_restored", time_ms, "a leader reaches a majority");
  const losses = events.filter((e) => e.type === "quorum_lost");
  const all = events.filter((e) => !isOfQuorum(e) || e.time_ms < since);
  if (all.findLast(isOfQuorum)?.type === "quorum_lost") all.push(restored(since));
  for (const { from_ms, until_ms = Infinity } of state.outages.list) {
    const seen = losses.find((e) => from_ms - ERROR <= e.time_ms && e.time_ms < until_ms);
    all.push(turn("quorum_lost", from_ms, seen?.reason ?? "no leader reaches a majority"));
    if (until_ms < Infinity) all.push(restored(until_ms));
  }
  return all.sort((a, b) => a.time_ms - b.time_ms);
}

/**
 * Returns the times without a quorum. Events also have those that no frame shows.
 * @param {any[]} events @param {number} end the end of an outage that lasts
 * @returns {{from: number, to: number}[]}
 */
export function outages(events, end) {
  const turns = events.filter(isOfQuorum);
  return turns.flatMap((e, i) =>
    e.type === "quorum_lost" ? [{ from: e.time_ms, to: turns[i + 1]?.time_ms ?? end }] : [],
  );
}
