// Predicts the effect of ending a session, by the server's rules for granting locks.

import { permitsOf, WHOLE } from "./permits.js";

/** @typedef {import("./permits.js").Lock} Lock */

/** Returns an entry, and adds it if missing. @type {<K, V>(m: Map<K, V>, k: K, f: () => V) => V} */
const entry = (map, key, create) => {
  const value = map.get(key) ?? create();
  map.set(key, value);
  return value;
};

/**
 * Returns a function that counts the waiters that get all their locks if a session ends. It assumes
 * that those release their locks in turn, and that all other holders and lock delays stay.
 * @param {Lock[]} locks
 */
export function relief(locks) {
  /** @type {Map<number, {waits: number, holds: Map<Lock, number>}>} */
  const sessions = new Map();
  const claims = (/** @type {number} */ id) =>
    entry(sessions, id, () => ({ waits: 0, holds: new Map() }));
  /** @type {Map<Lock, number>} */
  const unused = new Map();
  for (const lock of locks.filter(({ queue }) => queue.length > 0)) {
    for (const { session } of lock.queue) {
      claims(session).waits += 1;
      claims(session).holds.set(lock, 0);
    }
    for (const holder of lock.holders) claims(holder.session).holds.set(lock, permitsOf(holder));
    const taken = [...lock.holders, ...(lock.delays ?? [])];
    unused.set(lock, taken.reduce((free, claim) => free - permitsOf(claim), lock.limit ?? WHOLE));
  }
  return (/** @type {number} */ ended) => {
    /** @type {typeof sessions} */
    const copies = new Map();
    const copy = (/** @type {number} */ id) =>
      entry(copies, id, () => ({ ...claims(id), holds: new Map(claims(id).holds) }));
    /** @type {Map<Lock, {free: number, next: number}>} */
    const states = new Map();
    const finished = [ended];
    /** @param {Lock} lock @param {number} permits */
    const release = (lock, permits) => {
      const state = entry(states, lock, () => ({ free: unused.get(lock) ?? 0, next: 0 }));
      for (state.free += permits; state.next < lock.queue.length; state.next += 1) {
        const waiter = lock.queue[state.next];
        if (waiter.session === ended) continue;
        const own = copy(waiter.session);
        // An upgrade replaces the session's shared hold.
        const needed = permitsOf(waiter) - (own.holds.get(lock) ?? 0);
        if (needed > state.free) return;
        state.free -= needed;
        own.holds.set(lock, permitsOf(waiter));
        own.waits -= 1;
        if (own.waits === 0) finished.push(waiter.session);
      }
    };
    for (const id of finished) for (const [lock, held] of copy(id).holds) release(lock, held);
    return finished.length - 1;
  };
}
