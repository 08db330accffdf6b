// The current page and its parameters. They are all in the URL's hash, so that they survive a
// reload, a bookmark, and the loss of the server.

import { mayLeave } from "./draft.js";

/** @typedef {{page: string, params: URLSearchParams}} Route */

/** Titles that also work as addresses. Links use the ids, which servers of all releases know. */
const ALIASES = new Map(Object.entries({ requests: "lens", "raft-log": "log", events: "tail" }));

/** @param {string} hash @returns {Route} */
function parse(hash) {
  const [page, query] = hash.replace(/^#\/?/, "").split("?");
  return { page: ALIASES.get(page) || page || "overview", params: new URLSearchParams(query) };
}

/** Returns the displayed route. The address changes earlier, before `guard` can ask. */
export function route() {
  return parse(current || location.hash);
}

/** Parameters that are kept when the page changes. */
const KEPT = ["theme", "utc", "at", "span", "zoom"];
/** Parameters whose changes create no history entry. */
const QUIET = ["theme", "utc", "left", "do", "filter"];

/**
 * Returns the hash of a page.
 * @param {string} page @param {Record<string, string | null | undefined>} [params]
 */
export function href(page, params = {}) {
  const query = new URLSearchParams();
  const before = route().params;
  for (const name of KEPT) {
    const value = before.get(name);
    if (value) query.set(name, value);
  }
  for (const [name, value] of Object.entries(params)) {
    if (value !== null && value !== undefined && value !== "") query.set(name, value);
    else query.delete(name);
  }
  const text = query.toString();
  return `#/${page}${text ? `?${text}` : ""}`;
}

/**
 * Returns the place that a draft belongs to. The draft is lost when the place changes.
 * @param {string} hash
 */
function placeOf(hash) {
  const { page, params } = parse(hash);
  return JSON.stringify([page, params.get("key"), params.get("create")]);
}

/**
 * The hash of the displayed page. After a step back that is not yet allowed, it differs from the
 * address.
 */
let current = "";

/** @param {string} hash @param {boolean} [quiet] creates no history entry */
export function step(hash, quiet = false) {
  if (hash === location.hash || (placeOf(hash) !== placeOf(location.hash) && !mayLeave())) return;
  if (quiet) history.replaceState(null, "", hash);
  else history.pushState(null, "", hash);
  current = location.hash;
  dispatchEvent(new HashChangeEvent("hashchange"));
}

/** @param {string} page @param {Record<string, string | null | undefined>} [params] */
export function go(page, params) {
  step(href(page, params));
}

/**
 * Returns the hash of the current page with some parameters changed.
 * @param {Record<string, string | null | undefined>} changes
 */
export function here(changes) {
  const { page, params } = route();
  return href(page, { ...Object.fromEntries(params), ...changes });
}

/**
 * Changes some parameters of the current page.
 * @param {Record<string, string | null | undefined>} changes
 * @param {boolean} [quiet] creates no history entry
 */
export function change(changes, quiet) {
  step(here(changes), quiet || Object.keys(changes).every((name) => QUIET.includes(name)));
}

/**
 * Notes in the address how far a view has got, for a reload or a failover. Nothing is redrawn.
 * @param {Record<string, string>} changes
 */
export function remember(changes) {
  // A new address may be waiting for its event.
  if (current !== location.hash || here(changes) === current) return;
  history.replaceState(null, "", here(changes));
  current = location.hash;
}

/** Shows another page instead of the current one, which does not exist. @param {string} page */
export function instead(page) {
  step(href(page), true);
}

/**
 * Asks before a link, a step back or a typed address loses unsaved changes. Must be called once,
 * before all other listeners are added.
 */
export function guard() {
  current = location.hash;
  addEventListener("hashchange", (e) => {
    if (placeOf(current) === placeOf(location.hash) || mayLeave()) {
      current = location.hash;
      return;
    }
    e.stopImmediatePropagation();
    history.pushState(null, "", current);
  });
  document.addEventListener("click", (e) => {
    const link = e.target instanceof Element ? e.target.closest("a") : null;
    const hash = link?.getAttribute("href");
    if (
      !hash?.startsWith("#/") ||
      e.button ||
      e.ctrlKey ||
      e.metaKey ||
      e.shiftKey ||
      e.altKey ||
      e.defaultPrevented
    )
      return;
    e.preventDefault();
    step(hash);
  });
}
