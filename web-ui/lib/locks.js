// Reads all locks.

import { getAll, named } from "./api.js";
import { hasKeys } from "./live.js";
import { maySome } from "./rights.js";

/** Returns the locks in this server's own state. */
export async function allLocks() {
  if (!hasKeys() || !maySome("read", "locks")) return { locks: [], more: false };
  const { items, more } = await getAll("locks");
  return { locks: items.map((lock) => ({ ...lock, name: named(lock, "lock") })), more };
}
