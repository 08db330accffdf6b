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

/** @typedef {{from: number, to: number}} Lines those from `from` up to `to`, counted from 0 */

/**
 * Lines of a text that two edits change differently.
 * @typedef {object} Clash
 * @property {number} from
 * @property {number} to
 * @property {string} base
 * @property {string} mine
 * @property {string} theirs
 * @property {string[]} both runs of lines that keep both edits
 * @property {boolean} overlaps false if the edits only touch
 */

/** @typedef {import("./hunks.js").Hunk & {side: number}} Edit */

/**
 * Returns what two sides make of some lines, if both are kept. Edits that only touch are all
 * applied. Otherwise, their lines follow mine, except for a beginning that both changed alike.
 * @param {string[]} base @param {string[][]} sides @param {Edit[]} edits @param {string[][]} runs
 */
function keepingBoth(base, sides, edits, [mine, theirs]) {
  const overlaps = edits.some((edit, at) => at > 0 && edit.from < edits[at - 1].to);
  if (!overlaps) {
    const both = edits.map(({ from, start, end, side }, at) => {
      const between = base.slice(edits[at - 1]?.to ?? from, from);
      return [...between, ...sides[side].slice(start, end)].join("");
    });
    return { both, overlaps };
  }
  const replaced = edits.reduce((most, { to }) => Math.max(most, to), 0) - edits[0].from;
  let same = 0;
  while (same < replaced && same < mine.length && mine[same] === theirs[same]) same += 1;
  return { both: [mine.join(""), theirs.slice(same).join("")], overlaps };
}

/**
 * Applies two edits of a text together, as `git merge-file` does. Where they change the same or
 * neighbouring lines, and not alike, a clash stands between the merged texts. `changed` has the
 * lines that each edit changes. Returns null if hundreds of lines have moved.
 * @param {string} base @param {string} mine @param {string} theirs
 * @returns {{parts: (string | Clash)[], changed: Lines[][]} | null}
 */
export function mergeParts(base, mine, theirs) {
  const [a, ...sides] = [base, mine, theirs].map((text) => text.match(/[^\n]*\n|[^\n]+/g) ?? []);
  const found = sides.map((side) => compare(a, side));
  const changed = found.map(({ hunks }) => hunks);
  if (base === mine || base === theirs) return { parts: [base === mine ? theirs : mine], changed };
  if (!found.every((it) => it.isExact)) return null;
  const edits = changed.flatMap((hunks, side) => hunks.map((hunk) => ({ ...hunk, side })));
  edits.sort((x, y) => x.from - y.from || x.to - y.to);
  /** @type {(string | Clash)[]} */
  const parts = [];
  let done = 0;
  for (let next = 0; next < edits.length; ) {
    const [first, { from }] = [next, edits[next]];
    let to = from;
    for (; edits[next]?.from <= to; next += 1) to = Math.max(to, edits[next].to);
    const touching = edits.slice(first, next);
    const runs = sides.flatMap((lines, side) => {
      const own = touching.filter((edit) => edit.side === side);
      const [head, tail] = [own[0], own[own.length - 1]];
      return head ? [lines.slice(head.start - head.from + from, tail.end + to - tail.to)] : [];
    });
    const texts = runs.map((lines) => lines.join(""));
    parts.push(a.slice(done, from).join(""));
    if (texts.every((text) => text === texts[0])) parts.push(texts[0]);
    else {
      const was = a.slice(from, to).join("");
      const both = keepingBoth(a, sides, touching, runs);
      parts.push({ from, to, base: was, mine: texts[0], theirs: texts[1], ...both });
    }
    done = to;
  }
  return { parts: [...parts, a.slice(done).join("")], changed };
}
