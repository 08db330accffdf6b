// Substring search. The server lists keys only by prefix, so the page reads a bounded number of
// names and filters them.

import { get, named, unpercent } from "./api.js";

/** Maximum number of pages in the first scan, which typing starts, and in each further one. */
const PAGES = { first: 10, further: 100 };
/** Number of characters after which a scan stops. */
const CHARACTERS = 4 * 1024 * 1024;

/** Tests for a substring, in any case. @param {string} text @param {string} part */
export function contains(text, part) {
  return text.toLowerCase().includes(part.toLowerCase());
}

/** Tests a listed key, also the text within a binary one. @param {any} item @param {string} part */
export function keyContains(item, part) {
  if (item.key_encoding !== "base64") return contains(item.key, part);
  return contains(new TextDecoder().decode(unpercent(named(item, "key").id)), part);
}

/**
 * Lists keys without values. `next` is a cursor if the scan stopped early, and `problem` is the
 * error that stopped it after its first page.
 * @param {string} query @param {string | null} cursor @param {() => boolean} isWanted
 */
export async function scan(query, cursor, isWanted) {
  /** @type {{items: any[], next: string | null, problem: unknown}} */
  const found = { items: [], next: cursor, problem: null };
  const most = cursor ? PAGES.further : PAGES.first;
  for (let pages = 0, size = 0; pages < most && size < CHARACTERS && isWanted(); pages += 1) {
    const from = found.next ? `&cursor=${found.next}` : "";
    try {
      const { items, next } = await get(`/v1/kv?${query}&values=none&limit=1000${from}`);
      for (const item of items) size += item.key.length;
      found.items.push(...items);
      found.next = next;
      if (!next) break;
    } catch (problem) {
      if (pages === 0) throw problem;
      return { ...found, problem };
    }
  }
  return found;
}
