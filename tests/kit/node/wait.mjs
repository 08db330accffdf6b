// Waits that are long enough for a busy machine.

import { setTimeout as sleep } from "node:timers/promises";

export { sleep };
export const PATIENCE = Number(process.env.COPYCAT_PATIENCE || 90_000);

/**
 * Returns the first true result of a function. An error counts as false.
 * @template T @param {string} what @param {() => T | Promise<T>} look
 */
export async function until(what, look) {
  let last;
  for (const end = Date.now() + PATIENCE; Date.now() < end; await sleep(50)) {
    try {
      const found = await look();
      if (found) return found;
    } catch (error) {
      last = error;
    }
  }
  throw new Error(`timed out waiting for ${what}${last ? `: ${last}` : ""}`);
}
