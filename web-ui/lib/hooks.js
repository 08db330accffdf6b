// Hooks that redraw components.

import { useLayoutEffect, useReducer, useRef, useState } from "./html.js";
import { live, subscribe } from "./live.js";

/** Redraws the component whenever data arrives. */
export function useLive() {
  const [, draw] = useReducer((/** @type {number} */ n) => n + 1, 0);
  useLayoutEffect(() => subscribe(() => draw(undefined)), []);
  return live;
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
