// Reads all locks.

import { getAll, named } from "./api.js";

/** Lets the browser handle input between two steps over thousands of locks. */
export const nextTask = () => new Promise((done) => setTimeout(done));

/** Returns the locks in this server's own state. */
export async function allLocks() {
  const { items, more } = await getAll("locks");
  await nextTask();
  for (const lock of items) lock.name = named(lock, "lock");
  await nextTask();
  return { locks: items, more };
}
