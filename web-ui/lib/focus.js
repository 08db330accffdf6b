// Keeps the keyboard's place. A browser drops the focus to the body when its element is removed,
// moved, hidden or disabled. The page then gives it back, or gives it to the region around it.

const REGIONS = "[tabindex], dialog, section, .top, nav, main";
const CONTROLS = "a[href], button, input, select, textarea, summary, [tabindex]";

/** @typedef {HTMLElement[]} FocusPath An element, and then the regions around it. */

/** @type {FocusPath} Where the focus belongs. It is empty while the user has put it nowhere. */
let wanted = [];
/** @type {Element | null} The region that has the focus until the wanted element can take it. */
let substitute = null;

/** @param {Element} element */
function isUsable(element) {
  return element.checkVisibility() && !element.matches(":disabled");
}

/** @param {Element | null} element @returns {FocusPath} */
function pathOf(element) {
  if (!(element instanceof HTMLElement)) return [];
  return [element, ...pathOf(element.parentElement?.closest(REGIONS) ?? null)];
}

/** Returns true if the element has taken the focus. @param {HTMLElement} element */
function tryFocus(element) {
  if (!isUsable(element)) return false;
  if (!element.matches(CONTROLS)) element.tabIndex = -1;
  element.focus({ preventScroll: true });
  return document.activeElement === element;
}

function restore() {
  const active = document.activeElement;
  const isHeld = active && active !== document.body && isUsable(active);
  if (isHeld && active !== substitute) {
    wanted = pathOf(active);
    return;
  }
  if (wanted.length === 0) return;
  const path = wanted;
  const fallbacks = [...document.querySelectorAll("dialog"), ...document.querySelectorAll("main")];
  const taker = [...path, ...fallbacks].find(tryFocus);
  // A button is disabled while it works, and gets the focus back afterwards.
  wanted = path;
  substitute = taker === path[0] ? null : (taker ?? null);
}

/** Starts to watch the focus. */
export function keepFocus() {
  addEventListener("focusin", () => {
    wanted = pathOf(document.activeElement);
    substitute = null;
  });
  // A loss that the page has caused is repaired before this timer, so any other is the user's wish.
  addEventListener("focusout", () =>
    setTimeout(() => {
      if (document.activeElement === document.body) wanted = [];
    }),
  );
  const attributeFilter = ["disabled", "hidden", "class"];
  const changes = { subtree: true, childList: true, attributeFilter };
  new MutationObserver(restore).observe(document.body, changes);
}

/** Returns a function that sends the focus back here, once the element that has it is removed. */
export function markFocus() {
  const path = wanted.length > 0 ? wanted : pathOf(document.querySelector("main"));
  return () => {
    wanted = path;
    substitute = null;
  };
}

/** Makes Tab go round within an element. @param {KeyboardEvent} e @param {HTMLElement} within */
export function wrapTab(e, within) {
  if (e.key !== "Tab" || e.defaultPrevented) return;
  const stops = [...within.querySelectorAll(CONTROLS)]
    .filter((it) => it instanceof HTMLElement)
    .filter((it) => it.tabIndex >= 0 && isUsable(it));
  if (e.shiftKey) stops.reverse();
  if (e.target !== within && e.target !== stops.at(-1)) return;
  e.preventDefault();
  stops[0]?.focus();
}
