// Differences between texts, line by line, and the merge of two edits.

/** Maximum number of removed and added items that are searched for. More count as one change. */
const EDITS = 2000;
/** Number of unchanged lines that are shown beside a change. */
const CONTEXT = 3;
/** Maximum number of lines that are shown of each side of a change, and of all. */
const SIDE = 1000;
const ROWS = 4000;
/** Length of the common beginning of two lines from which it is left out. */
const LEAD = 200;

/**
 * The items from `from` up to `to` are replaced by those from `start` up to `end`.
 * @typedef {{from: number, to: number, start: number, end: number}} Hunk
 * @typedef {{kind: "same" | "out" | "in" | "fold", text: string}} Row
 */

/** Finds the fewest edits, by Myers's algorithm. @param {string[]} a @param {string[]} b */
function search(a, b) {
  /** For each number of edits, how far each diagonal gets in `a`. @type {Int32Array[]} */
  const reached = [];
  /** @type {(edits: number, k: number) => number} */
  const reach = (edits, k) => reached[edits]?.[(k + edits) / 2] ?? -1;
  /** @type {(edits: number, k: number) => boolean} */
  const adds = (edits, k) => reach(edits - 1, k - 1) < reach(edits - 1, k + 1);
  const last = a.length - b.length;
  for (let edits = 0; reach(edits - 1, last) < a.length; edits += 1) {
    if (edits > EDITS) return [{ from: 0, to: a.length, start: 0, end: b.length }];
    reached.push(new Int32Array(edits + 1));
    for (let k = -edits; k <= edits; k += 2) {
      let x = adds(edits, k) ? reach(edits - 1, k + 1) : reach(edits - 1, k - 1) + 1;
      while (x < a.length && a[x] === b[x - k]) x += 1;
      reached[edits][(k + edits) / 2] = x;
    }
  }
  /** @type {Hunk[]} */
  const found = [];
  for (let edits = reached.length - 1, k = last; edits > 0; edits -= 1) {
    const added = Number(adds(edits, k));
    k += added ? 1 : -1;
    const from = reach(edits - 1, k);
    const hunk = { from, to: from + 1 - added, start: from - k, end: from - k + added };
    const next = found.at(-1);
    if (next?.from === hunk.to) Object.assign(next, { from, start: hunk.start });
    else found.push(hunk);
  }
  return found.reverse();
}

/** Returns the changes that turn one list into another. @param {string[]} a @param {string[]} b */
function hunks(a, b) {
  const most = Math.min(a.length, b.length);
  let [head, tail] = [0, 0];
  while (head < most && a[head] === b[head]) head += 1;
  while (head + tail < most && a.at(-1 - tail) === b.at(-1 - tail)) tail += 1;
  const found = search(a.slice(head, a.length - tail), b.slice(head, b.length - tail));
  return found.map(({ from, to, start, end }) => {
    return { from: from + head, to: to + head, start: start + head, end: end + head };
  });
}

/**
 * Returns for each item of `b` the position of the one in `a` that it is or replaces, or -1.
 * @param {string[]} a @param {string[]} b
 */
export function origins(a, b) {
  /** @type {number[]} */
  const found = [];
  const ending = { from: a.length, to: a.length, start: b.length, end: b.length };
  for (const { from, to, start, end } of [...hunks(a, b), ending]) {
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
  const changes = hunks(a, b);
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
 * Applies two edits of a text together. Returns null if they overlap.
 * @param {string} base @param {string} mine @param {string} theirs
 */
export function merge(base, mine, theirs) {
  const [a, ...sides] = [base, mine, theirs].map((text) => text.match(/[^\n]*\n|[^\n]+/g) ?? []);
  const edits = sides.flatMap((side) =>
    hunks(a, side).map((it) => ({ ...it, text: side.slice(it.start, it.end).join("") })),
  );
  edits.sort((x, y) => x.from - y.from || x.to - y.to);
  let [merged, last] = ["", { from: -1, to: 0, text: "" }];
  for (const edit of edits) {
    if (edit.from === last.from && edit.to === last.to && edit.text === last.text) continue;
    // Two additions at one place have no order, and one after an open line would join it.
    if (edit.from < last.to || edit.from === last.from) return null;
    merged += a.slice(last.to, edit.from).join("");
    if (edit.text && merged && !merged.endsWith("\n")) return null;
    [merged, last] = [merged + edit.text, edit];
  }
  return merged + a.slice(last.to).join("");
}
