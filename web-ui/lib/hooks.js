// Hooks that connect components to data.

import { Problem } from "./api.js";
import { useCallback, useEffect, useLayoutEffect, useReducer, useRef, useState } from "./html.js";
import { isFresh, live, subscribe } from "./live.js";

/** Redraws the component whenever data arrives. */
export function useLive() {
  const [, draw] = useReducer((/** @type {number} */ n) => n + 1, 0);
  useLayoutEffect(() => subscribe(() => draw(undefined)), []);
  return live;
}

/**
 * Loads data, and reloads it while the page is visible and not paused.
 * @template T
 * @param {(signal: AbortSignal, before: T | undefined) => Promise<T>} load receives its previous
 * result
 * @param {any[]} about the values that the data depends on
 * @param {{
 *   every?: number,
 *   quiet?: boolean,
 * }} [options] every: interval in ms; quiet: only reload if something was committed since
 * @returns {{
 *   data: T | undefined,
 *   problem: Problem | null,
 *   loading: boolean,
 *   refresh: () => void,
 *   at: number,
 * }}
 */
export function useAsked(load, about, { every = 0, quiet = false } = {}) {
  const [state, setState] = useState(
    /** @type {any} */ ({ data: undefined, problem: null, loading: true, at: 0 }),
  );
  const [round, again] = useReducer((/** @type {number} */ n) => n + 1, 0);
  const seen = useRef(-1);
  const interval = useRef(every);
  interval.current = every;
  const kept = useRef(/** @type {T | undefined} */ (undefined));
  useEffect(() => {
    kept.current = undefined;
    setState((/** @type {any} */ s) => ({ ...s, data: undefined, problem: null, loading: true }));
  }, about);
  useEffect(() => {
    const stop = new AbortController();
    /** @type {ReturnType<typeof setTimeout>} */
    let timer;
    const step = async (/** @type {boolean} */ first) => {
      const commit = live.state?.server.commit_index;
      const idle = quiet && commit === seen.current && !first;
      if (first || (!document.hidden && isFresh() && !idle)) {
        try {
          const data = await load(stop.signal, kept.current);
          if (stop.signal.aborted) return;
          kept.current = data;
          seen.current = commit;
          setState({ data, problem: null, loading: false, at: performance.now() });
        } catch (e) {
          if (stop.signal.aborted) return;
          const problem =
            e instanceof Problem ? e : new Problem(0, { code: "fault", detail: String(e) });
          setState((/** @type {any} */ s) => ({ ...s, problem, loading: false }));
        }
      }
      if (every && !stop.signal.aborted) timer = setTimeout(() => step(false), interval.current);
    };
    void step(true);
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [...about, round]);
  return { ...state, refresh: useCallback(() => again(undefined), []) };
}

/** Returns a reference for an element, and the element's width in pixels. */
export function useWidth() {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(800);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry.contentRect.width));
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return /** @type {const} */ ([ref, width]);
}

/** Returns the size of the type relative to that on a laptop. It follows `html` in style.css. */
export function scale() {
  return Math.max(14, Math.min(26, innerWidth * 0.0045 + 8.5)) / 15;
}
