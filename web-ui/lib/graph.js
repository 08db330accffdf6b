// Sessions that wait for each other: deadlocks, and the trees of those that one session blocks.

import { stuckSessions, without } from "./permits.js";
import { relief } from "./relief.js";

/** @typedef {{lock: any, holder: any, waiter: any}} Wait */

/** Returns the waits for each holder, by its session. @param {any[]} locks */
export function waitsOf(locks) {
  /** @type {Map<number, Wait[]>} */
  const found = new Map();
  for (const lock of locks) {
    for (const holder of lock.holders) {
      const list = found.get(holder.session) ?? [];
      for (const waiter of lock.queue)
        if (waiter.session !== holder.session) list.push({ lock, holder, waiter });
      if (list.length) found.set(holder.session, list);
    }
  }
  return found;
}

/**
 * Returns a waiter's session, and those within which its client opened it.
 * @param {any} waiter @param {Map<number, string>} names The names of the holders.
 */
function lineOf(waiter, names) {
  const line = new Set([waiter.session]);
  for (const id of line) {
    const name = id === waiter.session ? waiter.name : names.get(id);
    const within = / \(within ([\d,]+)\)$/.exec(name ?? "");
    for (const outer of within?.[1].split(",") ?? []) line.add(Number(outer));
  }
  return line;
}

/** Returns a function that lists the sessions that a wait halts. @param {any[]} locks */
function haltedIn(locks) {
  const holders = locks.flatMap((lock) => lock.holders);
  const names = new Map(holders.map((holder) => [holder.session, holder.name]));
  return (/** @type {any} */ waiter) => lineOf(waiter, names);
}

/** Returns true if a holder keeps a waiter out, whatever the others do. @param {Wait} wait */
function blocksAlone({ lock, holder, waiter }) {
  const upToIt = lock.queue.slice(0, lock.queue.indexOf(waiter) + 1);
  const isTooLarge = (/** @type {any} */ it) => holder.permits + it.permits > lock.limit;
  return !lock.limit || upToIt.some(isTooLarge);
}

/**
 * Returns the circles that any of several holders of a semaphore could break, if all of those are
 * stuck too. The server does not report them.
 * @param {any[]} locks @param {Map<number, Wait[]>} waits @param {Wait[][]} reported
 */
function circlesOfSemaphores(locks, waits, reported) {
  if (!locks.some((lock) => lock.limit && lock.queue.length > 0)) return [];
  const haltedBy = haltedIn(locks);
  const known = new Set(reported.flat().flatMap((w) => [w.holder.session, w.waiter.session]));
  const isNew = (/** @type {any} */ claim) => !known.has(claim.session);
  const rest = locks.map(({ limit, holders, queue }) => {
    return { limit, holders: holders.filter(isNew), queue: queue.filter(isNew) };
  });
  const stuck = stuckSessions(rest, haltedBy);
  /** @type {Map<number, Wait>} For each stuck session, a wait for another one. */
  const next = new Map();
  for (const wait of [...stuck].flatMap((id) => waits.get(id) ?? []))
    for (const id of haltedBy(wait.waiter)) if (stuck.has(id) && !next.has(id)) next.set(id, wait);
  const circles = [];
  for (let id of stuck) {
    const path = [];
    const sessions = [];
    for (let wait = next.get(id); wait; wait = next.get(id)) {
      next.delete(id);
      sessions.push(id);
      path.push(wait);
      id = wait.holder.session;
    }
    if (sessions.includes(id)) circles.push(path.slice(sessions.indexOf(id)));
  }
  return circles.filter((circle) => circle.some((wait) => wait.lock.limit));
}

/**
 * Returns the circles of waits, each once. In a circle, the holder of each wait is the waiter of
 * the next, or that waiter was opened within it.
 * @param {any[]} locks @param {Map<number, Wait[]>} waits
 */
export function deadlocks(locks, waits) {
  /** @type {Map<string, number[]>} */
  const circles = new Map();
  for (const { deadlock: ids = [] } of locks) if (ids[0]) circles.set(ids.toSorted().join(), ids);
  const haltedBy = haltedIn(circles.size ? locks : []);
  const between = (/** @type {number} */ waiter, /** @type {number} */ holder) =>
    waits.get(holder)?.find((wait) => haltedBy(wait.waiter).has(waiter) && blocksAlone(wait));
  const steps = [...circles.values()].map((ids) =>
    ids.map((id, i) => between(id, ids[(i + 1) % ids.length])),
  );
  // A circle is incomplete if the caller may not read one of its locks.
  const reported = /** @type {Wait[][]} */ (steps.filter((circle) => circle.every(Boolean)));
  return [...reported, ...circlesOfSemaphores(locks, waits, reported)];
}

/**
 * Returns a function that tells whether all sessions of a circle proceed once the hold in one of
 * its waits is revoked. Other holders of that lock may be stuck as well.
 * @param {any[]} locks
 */
export function revocations(locks) {
  const haltedBy = haltedIn(locks);
  const stuck = stuckSessions(locks, haltedBy);
  const isStuck = (/** @type {any} */ claim) => stuck.has(claim.session);
  const jammed = locks.filter((lock) => lock.queue.some(isStuck));
  return (/** @type {Wait[]} */ circle, /** @type {Wait} */ { lock, holder }) => {
    const after = jammed.map((it) => (it === lock ? without(it, holder.session) : it));
    const left = stuckSessions(after, haltedBy);
    return circle.every(({ waiter }) => !left.has(waiter.session));
  };
}

/** Returns true for an exclusive lock with a value, whose holder leads. @param {any} lock */
export function isElection({ limit, holders: [first] }) {
  return !limit && first?.mode === "exclusive" && first.value !== undefined;
}

/**
 * Returns a tree for each session that blocks others and does not wait itself, and one for each
 * deadlock, the largest first. Outside of a deadlock, the candidates of an election are on standby
 * rather than blocked. `frees` counts the sessions that proceed if the root ends.
 * @param {any[]} locks @param {Wait[][]} circles
 */
export function blockers(locks, circles) {
  const stuck = new Set(circles.flat().map((wait) => wait.holder.session));
  const isLed = (/** @type {any} */ l) => isElection(l) && !stuck.has(l.holders[0].session);
  const leaders = new Set(locks.filter(isLed).map((lock) => lock.holders[0].session));
  const others = locks.filter((lock) => !isLed(lock));
  const [waits, freedBy] = [waitsOf(others), relief(others)];
  const waiting = new Set([...waits.values()].flat().map((w) => w.waiter.session));
  const free = [...waits.keys()].filter((id) => !waiting.has(id));
  const roots = new Set([...free, ...circles.map(([wait]) => wait.holder.session)]);
  const trees = [...roots].map((root) => {
    const seen = new Set([root]);
    /** @type {(Wait & {depth: number})[][]} */
    const [rows, work] = [[], []];
    const expand = (/** @type {number} */ id, /** @type {number} */ depth) => {
      for (const wait of (waits.get(id) ?? []).toReversed()) {
        const { session } = wait.waiter;
        if (seen.has(session)) continue;
        seen.add(session);
        work.push({ ...wait, depth });
      }
    };
    expand(root, 1);
    for (let row = work.pop(); row; row = work.pop()) {
      rows.push(row);
      expand(row.waiter.session, row.depth + 1);
    }
    return rows;
  });
  const found = trees.map((rows) => ({
    root: rows[0].holder,
    rows,
    since: Math.min(...rows.map((row) => row.waiter.since_ms)),
    frees: freedBy(rows[0].holder.session),
    leads: leaders.has(rows[0].holder.session),
  }));
  return found.sort((a, b) => b.rows.length - a.rows.length || b.frees - a.frees);
}
