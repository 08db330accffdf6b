// Reads all locks, page by page, up to the number that a list can usefully show.

import { get, named } from "./api.js";
import { cycles, edges } from "./graph.js";
import { hasKeys } from "./live.js";
import { maySome } from "./rights.js";

/** Maximum number of locks that are listed, and the largest page size. */
export const MOST = 20000;
const PAGE = 1000;

/** Returns the locks in this server's own state. */
export async function allLocks() {
  if (!hasKeys() || !maySome("read", "locks")) return { locks: [], more: false };
  const locks = [];
  let cursor = null;
  do {
    const page = /** @type {any} */ (
      await get(
        `/v1/locks?consistency=sequential&limit=${PAGE}${cursor ? `&cursor=${cursor}` : ""}`,
      )
    );
    locks.push(...page.locks.map((/** @type {any} */ l) => ({ ...l, name: named(l, "lock") })));
    cursor = page.next;
  } while (cursor && locks.length < MOST);
  return { locks, more: cursor !== null };
}

/** Returns the cycles of sessions that wait for each other, and the number of locks. */
export async function deadlocks() {
  const { locks } = await allLocks();
  return { circles: cycles(edges(locks)), locks: locks.length };
}
