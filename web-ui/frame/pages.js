// The list of pages. Each is loaded when it is first shown.

import { mustStay } from "../lib/draft.js";
import { html, useLayoutEffect } from "../lib/html.js";
import { changed, hasKeys, live } from "../lib/live.js";
import { pageAt } from "../lib/peers.js";
import { files } from "../lib/renew.js";
import { isOpen, mayVisit } from "../lib/rights.js";
import { instead } from "../lib/route.js";
import { token } from "../lib/token.js";

/**
 * `letter` follows `g` on the keyboard. `keys` marks pages that need keys and locks, and `timed`
 * those that can show the past.
 */
export const PAGES = [
  { id: "overview", title: "Overview", letter: "o", timed: true },
  { id: "members", title: "Members", letter: "m", timed: true },
  { id: "elections", title: "Elections", letter: "e", timed: true },
  { id: "log", title: "Raft log", letter: "g", timed: true },
  { id: "keys", title: "Keys", letter: "k", keys: true },
  { id: "sessions", title: "Sessions", letter: "s" },
  { id: "locks", title: "Locks", letter: "l", keys: true },
  { id: "lens", title: "Requests", letter: "n", keys: true },
  { id: "top", title: "Top", letter: "p", keys: true },
  { id: "tail", title: "Events", letter: "t", timed: true },
  { id: "access", title: "Access", letter: "a" },
];

/** @type {Record<string, any>} */
const loaded = {};

/** Returns the pages that this cluster has and the caller may see. */
export function pages() {
  if (live.phase === "replay") return PAGES.filter((p) => p.timed);
  return PAGES.filter((p) => (!p.keys || hasKeys()) && mayVisit(p.id));
}

/** @param {{id: string}} page */
async function load({ id }) {
  loaded[id] ??= (await import(`../pages/${id}.js`).catch(() => ({}))).default;
  files.areMissing ||= !loaded[id];
  changed();
}

/** Returns the component of a page, once it is loaded. @param {string} id */
export function usePage(id) {
  // An unsaved edit outlasts the right to its page.
  const page = (mustStay() ? PAGES : pages()).find((p) => p.id === id);
  useLayoutEffect(() => {
    if (page) void load(page);
    else if (pages().length) instead(pages()[0].id);
    // With a token, the page outlives the server that has its files.
    if (!isOpen() && live.phase === "live") pages().forEach(load);
  }, [id, live.phase, page]);
  return page && loaded[id];
}

/** Stands for a page that is not loaded. Only the server in the address may send its files. */
export function MissingPage() {
  if (!files.areMissing || !token.base) return "Loading the page.";
  return html`
    This page was not loaded before its server stopped answering.${" "}
    <a href=${pageAt(`${token.base}/`)}>Open it at server ${live.state.server.id}</a>, and sign in
    again.
  `;
}
