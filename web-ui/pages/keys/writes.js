// Folds the changes of keys into the writes that made them, so that a large one takes one row.

import { named, unpercent } from "../../lib/api.js";

/** Number of keys in each step of a large delete, except for its last one. */
const STEP = 10000;
/** Maximum time between two such steps, in milliseconds. */
const PAUSE = 30000;
/** The same between two writes that may belong to one folder action or import. */
const BRIEF = 5000;
/** Number of keys from which a delete may well have further steps. */
export const LARGE = 100;
/** Maximum number of rows for the writes of a single key. */
const REPEATS = 3;

/**
 * @typedef {object} Write
 * @property {any} change its newest change
 * @property {number[]} indexes in ascending order
 * @property {string} kind that of all its changes, or else `changed`
 * @property {number} count the number of its changes
 * @property {string} first the key of its oldest change, as in a URL
 * @property {string} folder the deepest folder that has all its keys, as in a URL
 * @property {boolean} isUndoable true if any of its changes is
 * @property {number} [earlier] the number of older writes of its only key that are left out
 */

/** Returns the deepest folder of both. @param {string} folder or a key @param {string} other */
export function sharedFolder(folder, other) {
  let shared = "";
  for (const level of folder.split("%2F").slice(0, -1)) {
    if (!other.startsWith(`${shared}${level}%2F`)) break;
    shared += `${level}%2F`;
  }
  return shared;
}

/** @param {Write} newer @param {Write} older @returns {Write} */
function joined(newer, older) {
  return {
    change: newer.change,
    indexes: [...new Set([...older.indexes, ...newer.indexes])],
    kind: newer.kind === older.kind ? newer.kind : "changed",
    count: newer.count + older.count,
    first: older.first,
    folder: sharedFolder(newer.folder, older.folder),
    isUndoable: newer.isUndoable || older.isUndoable,
  };
}

/** Expiries may share their index with an unrelated write. @param {Write} write */
export const idOf = ({ change, kind }) => `${change.index} ${kind === "expired"}`;

/**
 * Appends older changes to a list of writes. Both have the newest first.
 * @param {Write[]} writes @param {any[]} changes @param {(change: any) => boolean} mayUndo
 */
export function fold(writes, changes, mayUndo) {
  const all = [...writes];
  for (const change of changes) {
    const [{ index, kind }, first, last] = [change, named(change, "key").id, all.at(-1)];
    const [folder, isUndoable] = [sharedFolder(first, first), mayUndo(change)];
    const write = { change, indexes: [index], kind, count: 1, first, folder, isUndoable };
    if (last && idOf(last) === idOf(write)) all[all.length - 1] = joined(last, write);
    else all.push(write);
  }
  return all;
}

/**
 * Leaves out the older writes of a busy key, so that a counter does not flood the list. The last
 * write stays, since it may go on in older changes, and so does one that shares its index.
 * @param {Write[]} writes
 */
export function thinned(writes) {
  /** @type {Map<string, Write[]>} */
  const shown = new Map();
  return writes.filter((write, at) => {
    const isBeside = (/** @type {number} */ by) => writes[at + by]?.indexes[0] === write.indexes[0];
    if (write.count > 1 || at === writes.length - 1 || isBeside(-1) || isBeside(1)) return true;
    const rows = shown.get(write.first) ?? [];
    shown.set(write.first, rows);
    if (rows.length < REPEATS) return rows.push(write);
    rows[REPEATS - 1].earlier = (rows[REPEATS - 1].earlier ?? 0) + 1;
    return false;
  });
}

/** Returns true if older changes may have another step of a delete. @param {Write[]} writes */
export function mayLackStep(writes) {
  const since = writes.at(-1)?.change.time_ms + PAUSE;
  const large = writes.filter((it) => it.kind === "deleted" && it.count >= LARGE);
  return large.some((it) => it.change.time_ms < since);
}

/** Returns a text that sorts as the bytes of a key do. @param {string} id */
const order = (id) => String.fromCharCode(...unpercent(id));

/**
 * Joins the steps of each large delete. The history does not link them, so a full step is joined
 * with the same author's delete that soon goes on at the nearest key of the same top folder.
 * @param {Write[]} writes
 */
export function withWholeDeletes(writes) {
  /** @type {{write: Write, began: number}[]} */
  const all = [];
  for (const step of writes) {
    const { author, time_ms: began } = step.change;
    const isFull = step.kind === "deleted" && step.count === STEP;
    const [next] = (isFull ? all : [])
      .filter((it) => it.began - began <= PAUSE)
      .filter(({ write }) => write.kind === "deleted" && write.change.author === author)
      .filter(({ write }) => !step.folder || sharedFolder(step.folder, write.first))
      .filter(({ write }) => order(write.first) > order(named(step.change, "key").id))
      .sort((a, b) => (order(a.write.first) <= order(b.write.first) ? -1 : 1));
    if (next) Object.assign(next, { write: joined(next.write, step), began });
    else all.push({ write: step, began });
  }
  return all.map((it) => it.write);
}

/**
 * Returns the indexes of a write and of those that may be other steps of the same action: writes
 * of many keys by its author, in quick succession.
 * @param {Write} write @param {Write[]} writes
 */
export function seriesOf(write, writes) {
  const { author, index } = write.change;
  const own = writes.filter((it) => it.count > 1 && it.isUndoable && it.kind !== "expired");
  /** @type {Write[][]} */
  const all = [];
  for (const step of own.filter((it) => it.change.author === author)) {
    const last = all.at(-1);
    if (last && last[last.length - 1].change.time_ms - step.change.time_ms < BRIEF) last.push(step);
    else all.push([step]);
  }
  const series = all.find((steps) => steps.some((it) => it.change.index === index));
  return (series ?? [write]).flatMap((it) => it.indexes);
}
