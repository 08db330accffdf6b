// Hooks that redraw components.

import { useCallback, useLayoutEffect, useReducer, useRef, useState } from "./html.js";
import { live, subscribe } from "./live.js";

/** Redraws the component whenever data arrives. */
export function useLive() {
  const [, draw] = useReducer((/** @type {number} */ n) => n + 1, 0);
  useLayoutEffect(() => subscribe(() => draw(undefined)), []);
  return live;
}

/**
 * Returns a message, and a function that shows one for a time.
 * @param {number} ms
 */
export function useMessage(ms) {
  const [message, setMessage] = useState("");
  const timer = useRef(/** @type {ReturnType<typeof setTimeout> | undefined} */ (undefined));
  // An effect would stop the old timer only after the next paint, when it may have fired.
  const say = (/** @type {string} */ text) => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setMessage(""), ms);
    setMessage(text);
  };
  return /** @type {const} */ ([message, useCallback(say, [ms])]);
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
