// The keys and folders below a prefix, page by page as the list is scrolled.

import { get, named } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { useRef } from "../../lib/html.js";
import { consistency, live } from "../../lib/live.js";
import { forbidden, maySome } from "../../lib/rights.js";

export const PAGE = 500;
/** Maximum number of names that are listed. */
export const MOST = 200000;

/** @typedef {{rows: any[], next: string | null, pages: number, commit: number, at: number}} List */
/** @type {List} */
const NOTHING = { rows: [], next: null, pages: 0, commit: 0, at: 0 };

/** @param {any} item */
const rowOf = (item) =>
  item.prefix === undefined
    ? { folder: false, name: named(item, "key"), item }
    : { folder: true, name: named(item, "prefix") };

/**
 * A single page is kept up to date, and has its folders first. A longer list is only marked as
 * outdated, and stays in key order, so that no row appears above those in sight.
 * @param {string} path empty for no list @param {string} prefix
 */
export function useListing(path, prefix) {
  /** @type {(signal: AbortSignal, before: List | undefined, isMore: boolean) => Promise<List>} */
  const load = async (signal, before = NOTHING, isMore = false) => {
    if (!path) return NOTHING;
    if (isMore && !before.next) return before;
    if (!maySome("read", "keys", prefix)) throw forbidden("read keys with this prefix");
    const fresh = { ...NOTHING, commit: live.state.server.commit_index, at: Date.now() };
    const list = { ...(isMore ? before : fresh), rows: isMore ? [...before.rows] : [] };
    do {
      const cursor = list.next ? `&cursor=${list.next}` : "";
      const { items, next } = await get(path + consistency() + cursor, signal);
      list.rows.push(...items.map(rowOf));
      [list.next, list.pages] = [next, list.pages + 1];
    } while (list.next && list.pages < before.pages);
    if (list.pages === 1 && !list.next) list.rows.sort((a, b) => b.folder - a.folder);
    return list;
  };
  const isLong = useRef(false);
  const asked = useAsked(load, [path], { every: isLong.current ? Infinity : 2000, quiet: true });
  const list = asked.data ?? NOTHING;
  isLong.current = list.pages > 1;
  return {
    ...list,
    problem: asked.problem,
    busy: asked.loading,
    behind: isLong.current && list.commit !== live.state.server.commit_index,
    more: () => void (list.next && list.rows.length < MOST && asked.more()),
    again: asked.refresh,
  };
}
