// Differences between texts, line by line, and the merge of two edits.

import { compare } from "./hunks.js";

/** Number of unchanged lines that are shown beside a change. */
const CONTEXT = 3;
/** Maximum number of lines that are shown of each side of a change, and of all. */
const SIDE = 1000;
const ROWS = 4000;
/** Length of the common beginning of two lines from which it is left out. */
const LEAD = 200;

/** @typedef {{kind: "same" | "out" | "in" | "fold", text: string}} Row */

/**
 * Returns for each item of `b` the position of the one in `a` that it is or replaces, or -1.
 * @param {string[]} a @param {string[]} b
 */
export function origins(a, b) {
  /** @type {number[]} */
  const found = [];
  const ending = { from: a.length, to: a.length, start: b.length, end: b.length };
  for (const { from, to, start, end } of [...compare(a, b).hunks, ending]) {
    while (found.length < start) found.push(from - start + found.length);
    for (let at = from; found.length < end; at += 1) found.push(at < to ? at : -1);
  }
  return found;
}

/** @param {Row["kind"]} kind @param {string[]} lines @returns {Row[]} */
function rows(kind, lines) {
  const shown = lines.slice(0, SIDE).map((text) => ({ kind, text }));
  const rest = lines.length - SIDE;
  return rest > 0 ? [...shown, { kind, text: `… and ${rest} more lines` }] : shown;
}

/** Leaves out the common beginning of two long lines. @param {string[]} a @param {string[]} b */
function cropped(a, b) {
  if (a.length !== 1 || b.length !== 1) return [a, b];
  let same = 0;
  while (same < a[0].length && a[0][same] === b[0][same]) same += 1;
  return same < LEAD ? [a, b] : [a, b].map(([line]) => [`…${line.slice(same - 40)}`]);
}

/**
 * Returns the changed lines with those around them. Others are folded.
 * @param {string | null} before @param {string | null} after `null` has no lines
 */
export function diff(before, after) {
  const [a, b] = [before, after].map((text) => text?.split("\n") ?? []);
  /** @type {Row[]} */
  const found = [];
  /** Adds the unchanged lines between two positions. @type {(from: number, to: number) => void} */
  const pass = (from, to) => {
    const first = found.length ? from + CONTEXT : from;
    const last = to < a.length || changes.at(-1)?.from === to ? to - CONTEXT : to;
    if (last - first <= CONTEXT) return void found.push(...rows("same", a.slice(from, to)));
    const text = `lines ${first + 1} to ${last} are unchanged`;
    found.push(...rows("same", a.slice(from, first)), { kind: "fold", text });
    found.push(...rows("same", a.slice(last, to)));
  };
  const changes = compare(a, b).hunks;
  let done = 0;
  for (const [at, { from, to, start, end }] of changes.entries()) {
    if (found.length > ROWS) {
      found.push({ kind: "fold", text: `${changes.length - at} more changes are not shown` });
      return found;
    }
    pass(done, from);
    const [removed, added] = cropped(a.slice(from, to), b.slice(start, end));
    found.push(...rows("out", removed), ...rows("in", added));
    done = to;
  }
  pass(done, a.length);
  return found;
}

/**
 * Applies two edits of a text together, as `git merge-file` does. Returns null if they conflict:
 * they change the same or neighbouring lines, and not alike.
 * @param {string} base @param {string} mine @param {string} theirs
 */
export function merge(base, mine, theirs) {
  const [a, ...sides] = [base, mine, theirs].map((text) => text.match(/[^\n]*\n|[^\n]+/g) ?? []);
  const found = sides.map((side) => compare(a, side));
  if (base === mine || base === theirs) return base === mine ? theirs : mine;
  if (!found.every((it) => it.isExact)) return null;
  const edits = found.flatMap(({ hunks }, side) => hunks.map((hunk) => ({ ...hunk, side })));
  edits.sort((x, y) => x.from - y.from);
  let [merged, done] = ["", 0];
  for (let next = 0; next < edits.length; ) {
    const [first, { from }] = [next, edits[next]];
    let to = from;
    for (; edits[next]?.from <= to; next += 1) to = Math.max(to, edits[next].to);
    const texts = sides.flatMap((lines, side) => {
      const own = edits.slice(first, next).filter((edit) => edit.side === side);
      const [head, tail] = [own[0], own[own.length - 1]];
      if (!head) return [];
      return lines.slice(head.start - head.from + from, tail.end + to - tail.to).join("");
    });
    if (texts.some((text) => text !== texts[0])) return null;
    [merged, done] = [merged + a.slice(done, from).join("") + texts[0], to];
  }
  return merged + a.slice(done).join("");
}
