// The changes between two lists. Where items repeat, several answers are equally short, and a merge
// depends on which one is taken. So each choice is the one that Git makes, which a test compares.

/** Number of rounds of a search after which Git estimates, and after which this one gives up. */
const [EXACT, ROUNDS] = [256, 1000];
/** Number of items on each side of a frequent one that decide whether it may match. */
const WINDOW = 100;

/**
 * The items from `from` up to `to` are replaced by those from `start` up to `end`.
 * @typedef {{from: number, to: number, start: number, end: number}} Hunk
 */

/**
 * Returns the positions within a range whose items may match one of the other list. A frequent item
 * among new ones does not, since that would be a coincidence.
 * @param {string[]} own @param {string[]} other @param {number} from @param {number} to
 */
function candidates(own, other, from, to) {
  const counts = new Map();
  for (const item of other) counts.set(item, (counts.get(item) ?? 0) + 1);
  const frequent = Math.min(1024, 2 ** Math.ceil((32 - Math.clz32(own.length)) / 2));
  const matches = own.slice(from, to).map((item) => counts.get(item) ?? 0);
  /** Counts the new and the frequent items of a run. @param {number} at @param {number} way */
  const run = (at, way) => {
    const found = { added: 0, frequent: 1 };
    for (let n = 1; n <= WINDOW; n += 1) {
      const count = matches[at + way * n];
      if (count === 0) found.added += 1;
      else if (count >= frequent) found.frequent += 1;
      else break;
    }
    return found;
  };
  return matches.flatMap((count, at) => {
    if (count < frequent) return count ? from + at : [];
    const [before, after] = [run(at, -1), run(at, 1)];
    const isAmong = before.added > 0 && after.added > 0;
    const isRare = before.added + after.added > 3 * (before.frequent + after.frequent);
    return isAmong && isRare ? [] : from + at;
  });
}

/**
 * Returns a point on a shortest path of edits, by Myers's search from both ends.
 * @param {string[]} a @param {string[]} b @param {Hunk} box
 */
function middle(a, b, { from, to, start, end }) {
  /** For each diagonal, how far each search has come in `a`. @type {Map<number, number>[]} */
  const [forward, backward] = [new Map([[from - start, from]]), new Map([[to - end, to]])];
  const isOdd = (from - start - (to - end)) % 2 !== 0;
  /** @param {number} centre @param {number} round */
  function* diagonals(centre, round) {
    for (let d = centre + round; d >= centre - round; d -= 2)
      if (d >= from - end && d <= to - start) yield d;
  }
  for (let round = 1; round <= ROUNDS; round += 1) {
    for (const d of diagonals(from - start, round)) {
      const [below, above] = [forward.get(d - 1) ?? -1, forward.get(d + 1) ?? -1];
      let x = below >= above ? below + 1 : above;
      while (x < to && x - d < end && a[x] === b[x - d]) x += 1;
      forward.set(d, x);
      if (isOdd && (backward.get(d) ?? Infinity) <= x) return { x, y: x - d, round };
    }
    for (const d of diagonals(to - end, round)) {
      const [below, above] = [backward.get(d - 1) ?? Infinity, backward.get(d + 1) ?? Infinity];
      let x = below < above ? below : above - 1;
      while (x > from && x - d > start && a[x - 1] === b[x - d - 1]) x -= 1;
      backward.set(d, x);
      if (!isOdd && x <= (forward.get(d) ?? -Infinity)) return { x, y: x - d, round };
    }
  }
  return null;
}

/** Leaves out the common beginning and end. @param {string[]} a @param {string[]} b */
function trimmed(a, b, { from = 0, to = a.length, start = 0, end = b.length } = {}) {
  while (from < to && start < end && a[from] === b[start]) [from, start] = [from + 1, start + 1];
  while (from < to && start < end && a[to - 1] === b[end - 1]) [to, end] = [to - 1, end - 1];
  return { from, to, start, end };
}

/** Marks the removed and the added items. @param {string[]} a @param {string[]} b */
function marked(a, b) {
  const whole = trimmed(a, b);
  const [removed, added] = [new Uint8Array(a.length), new Uint8Array(b.length)];
  const inA = candidates(a, b, whole.from, whole.to);
  const inB = candidates(b, a, whole.start, whole.end);
  removed.fill(1, whole.from, whole.to);
  added.fill(1, whole.start, whole.end);
  for (const at of inA) removed[at] = 0;
  for (const at of inB) added[at] = 0;
  const [left, right] = [inA.map((at) => a[at]), inB.map((at) => b[at])];
  let isExact = true;
  for (const boxes = [trimmed(left, right)]; boxes.length > 0; ) {
    const box = trimmed(left, right, boxes.pop());
    const isOneSided = box.from === box.to || box.start === box.end;
    const point = isOneSided ? null : middle(left, right, box);
    isExact &&= isOneSided || (point !== null && point.round <= EXACT);
    if (point) {
      boxes.push({ ...box, to: point.x, end: point.y }, { ...box, from: point.x, start: point.y });
      continue;
    }
    for (const at of inA.slice(box.from, box.to)) removed[at] = 1;
    for (const at of inB.slice(box.start, box.end)) added[at] = 1;
  }
  return { removed, added, isExact };
}

/** A run of marked items, which may be empty. One unmarked item lies between two of them. */
class Run {
  /** @param {Uint8Array} marks */
  constructor(marks) {
    this.marks = marks;
    this.start = this.end = 0;
    this.grow();
  }

  grow() {
    while (this.marks[this.start - 1]) this.start -= 1;
    while (this.marks[this.end]) this.end += 1;
  }

  /** Goes to the next run, or to the one before. @param {1 | -1} way */
  step(way) {
    this.start = this.end = way > 0 ? this.end + 1 : this.start - 1;
    this.grow();
  }

  /**
   * Moves by one item if that marks the same items. Returns whether it did.
   * @param {string[]} items @param {1 | -1} way
   */
  slide(items, way) {
    const [gained, lost] = way > 0 ? [this.end, this.start] : [this.start - 1, this.end - 1];
    if (items[gained] !== items[lost]) return false;
    [this.marks[gained], this.marks[lost]] = [1, 0];
    [this.start, this.end] = [this.start + way, this.end + way];
    this.grow();
    return true;
  }

  get length() {
    return this.end - this.start;
  }
}

/**
 * Joins the runs that can slide into each other. Each then lies as low as it can, but beside a run
 * of the other list if it passes one.
 * @param {string[]} items @param {Uint8Array} marks @param {Uint8Array} otherMarks
 */
function settle(items, marks, otherMarks) {
  const [own, other] = [new Run(marks), new Run(otherMarks)];
  for (; own.end <= items.length; own.step(1), other.step(1)) {
    let passesRun = false;
    for (let length = 0; length !== own.length; ) {
      length = own.length;
      while (own.slide(items, -1)) other.step(-1);
      passesRun = other.length > 0;
      while (own.slide(items, 1)) {
        other.step(1);
        passesRun ||= other.length > 0;
      }
    }
    while (passesRun && other.length === 0 && own.slide(items, -1)) other.step(-1);
  }
}

/**
 * Returns the changes that turn one list into another. `isExact` is false if hundreds of items have
 * moved. The changes are then right, but may not be Git's.
 * @param {string[]} a @param {string[]} b
 */
export function compare(a, b) {
  const { removed, added, isExact } = marked(a, b);
  settle(a, removed, added);
  settle(b, added, removed);
  /** @type {Hunk[]} */
  const hunks = [];
  for (const [x, y] = [new Run(removed), new Run(added)]; x.end <= a.length; x.step(1), y.step(1))
    if (x.length || y.length) hunks.push({ from: x.start, to: x.end, start: y.start, end: y.end });
  return { hunks, isExact };
}
