// The one way in which views read data. It reads again after a failure, a failover, an election, a
// restore and each action of the page, so no view needs a recovery of its own.

import { Problem } from "./api.js";
import { useEffect, useRef, useState } from "./html.js";
import { epoch, isFresh, live, subscribe } from "./live.js";

/** Time in milliseconds after which a read is repeated that has failed for a passing reason. */
const RETRY = 1500;
/** The state arrives every half second, so a read that is nearly due goes with it. */
const EARLY = 250;

/**
 * Loads data. It is read again only while the page is visible and live.
 * @template T
 * @param {(signal: AbortSignal, before: T | undefined, isMore: boolean) => Promise<T>} load gets
 * its previous result, and whether it is to extend that
 * @param {any[]} about the values that the data depends on
 * @param {{every?: number, quiet?: boolean}} [options] every: interval in ms; quiet: only if
 * something was committed since
 */
export function useAsked(load, about, { every = Infinity, quiet = false } = {}) {
  /** @typedef {{data?: T, problem: Problem | null, busy: boolean, at: number, of: any[]}} State */
  const subject = [...about, live.cluster];
  /** @type {State} */
  const nothing = { problem: null, busy: true, at: 0, of: subject };
  const [kept, setState] = useState(nothing);
  const latest = useRef({ load, every });
  latest.current = { load, every };
  const start = useRef(/** @type {(isMore: boolean) => void} */ (() => {}));
  useEffect(() => {
    let state = nothing;
    let last = { stop: new AbortController(), epoch: "", commit: 0, isMore: false, ended: 0 };
    // A table asks for more only once, and a read from the start may be under way or come between.
    let wantsMore = false;
    const read = async (/** @type {boolean} */ isMore) => {
      wantsMore ||= isMore;
      if (isMore && state.busy) return;
      last.stop.abort();
      const [stop, commit] = [new AbortController(), live.state?.server.commit_index];
      last = { stop, epoch: epoch(), commit, isMore, ended: Infinity };
      state = { ...state, busy: true };
      if (isMore) setState(state);
      const result = await latest.current.load(stop.signal, state.data, isMore).then(
        (data) => ({ data, problem: null, at: performance.now() }),
        (e) => ({ problem: Problem.of(e) }),
      );
      if (stop.signal.aborted) return;
      last.ended = performance.now();
      state = { ...state, ...result, busy: false };
      setState(state);
      if (isMore) wantsMore = false;
      else if (wantsMore && !state.problem) void read(true);
    };
    const unsubscribe = subscribe(() => {
      if (document.hidden || !isFresh()) return;
      const waited = performance.now() - last.ended + EARLY;
      // A reserve has no commit index, so it cannot tell whether something has changed.
      const isIdle = quiet && last.commit > 0 && live.state.server.commit_index === last.commit;
      if (epoch() !== last.epoch) void read(false);
      else if (state.problem?.mayPass) void (waited > RETRY && read(last.isMore));
      else if (waited > latest.current.every && !isIdle) void read(false);
    });
    start.current = read;
    void read(false);
    return () => {
      last.stop.abort();
      unsubscribe();
    };
  }, subject);
  const { of, ...state } = kept.of.every((it, at) => it === subject[at]) ? kept : nothing;
  return {
    ...state,
    loading: state.data === undefined && !state.problem,
    refresh: () => start.current(false),
    more: () => start.current(true),
  };
}
