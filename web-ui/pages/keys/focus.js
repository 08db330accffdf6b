// Leads the keyboard between the list of keys, a key and its form, which replace each other.

import { useLayoutEffect, useRef } from "../../lib/html.js";

/**
 * If a change of the view removes or hides the focus, gives it to the open key or else to the list.
 * @param {unknown} view a value that differs for each view
 */
export function useFocusAcross(view) {
  const shown = useRef(view);
  useLayoutEffect(() => {
    if (shown.current === view) return;
    shown.current = view;
    const active = document.activeElement;
    if (active?.checkVisibility() && !active.matches("body, main, .detail")) return;
    const heading = document.querySelector(".detail h2");
    heading?.setAttribute("tabindex", "-1");
    const place = heading ?? document.querySelector(".split .table");
    if (place instanceof HTMLElement) place.focus();
  }, [view]);
}
