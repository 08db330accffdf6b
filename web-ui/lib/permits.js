// Predicts which waiters get their locks, by the server's rules for granting them.

/** @typedef {{session: number, mode?: string, permits?: number}} Claim */
/** @typedef {{limit?: number, holders: Claim[], queue: Claim[], delays?: Claim[]}} Lock */

/** A plain lock counts as a semaphore of this size, of which an exclusive holder has all. */
export const WHOLE = 2 ** 32;

/** @param {Claim} claim */
export const permitsOf = ({ permits, mode }) => permits ?? (mode === "shared" ? 1 : WHOLE);

/** @param {Lock} lock @param {Claim[]} claims */
function freeBeside(lock, claims) {
  return claims.reduce((free, claim) => free - permitsOf(claim), lock.limit ?? WHOLE);
}

/**
 * Returns a lock without the hold, the wait and the delay of a session.
 * @param {Lock} lock @param {number} session @returns {Lock}
 */
export function without(lock, session) {
  const others = (/** @type {Claim[]} */ claims) => claims.filter((it) => it.session !== session);
  const { holders, queue, delays = [] } = lock;
  return { ...lock, holders: others(holders), queue: others(queue), delays: others(delays) };
}

/** Returns true if the first waiter of a lock can have it now. @param {Lock} lock */
export function admitsFirst(lock) {
  const [first] = lock.queue;
  const { holders, delays = [] } = without(lock, first.session);
  return permitsOf(first) <= freeBeside(lock, [...holders, ...delays]);
}

/**
 * Returns the sessions that wait for ever, although all lock delays end, and each session that has
 * all its locks releases them.
 * @param {Lock[]} locks
 * @param {(waiter: Claim) => Iterable<number>} haltedBy returns the sessions that a wait halts
 */
export function stuckSessions(locks, haltedBy) {
  const states = locks
    .filter(({ queue }) => queue.length > 0)
    .map((lock) => ({
      queue: lock.queue,
      next: 0,
      free: freeBeside(lock, lock.holders),
      held: new Map(lock.holders.map((holder) => [holder.session, permitsOf(holder)])),
    }));
  /** @type {Map<number, number>} The number of the waits that halt each session. */
  const waits = new Map();
  /** @type {Map<number, Set<(typeof states)[0]>>} The locks that each session has or wants. */
  const claimed = new Map();
  for (const state of states) {
    for (const id of [...state.held.keys(), ...state.queue.map((waiter) => waiter.session)])
      claimed.set(id, (claimed.get(id) ?? new Set()).add(state));
    for (const id of state.queue.flatMap((waiter) => [...haltedBy(waiter)]))
      waits.set(id, (waits.get(id) ?? 0) + 1);
  }
  const running = [...claimed.keys()].filter((id) => !waits.has(id));
  const grant = (/** @type {(typeof states)[0]} */ state) => {
    for (; state.next < state.queue.length; state.next += 1) {
      const waiter = state.queue[state.next];
      // An upgrade replaces the session's shared hold.
      const needed = permitsOf(waiter) - (state.held.get(waiter.session) ?? 0);
      if (needed > state.free) return;
      state.free -= needed;
      state.held.set(waiter.session, permitsOf(waiter));
      for (const id of haltedBy(waiter)) {
        waits.set(id, (waits.get(id) ?? 0) - 1);
        if (waits.get(id) === 0) running.push(id);
      }
    }
  };
  for (const state of states) grant(state);
  for (const id of running) {
    waits.delete(id);
    for (const state of claimed.get(id) ?? []) {
      state.free += state.held.get(id) ?? 0;
      grant(state);
    }
  }
  return new Set(waits.keys());
}
