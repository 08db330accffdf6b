// Line-by-line differences, found by the longest common subsequence.

/** Maximum number of lines. Longer texts lose their common ends, or are compared as a whole. */
const LINES = 2000;

/** @param {"out" | "in"} kind @param {string} whole */
function alone(kind, whole) {
  const lines = whole.split("\n");
  return (lines.length > LINES ? [whole] : lines).map((text) => ({ kind, text }));
}

/**
 * @param {string | null} before @param {string | null} after `null` has no lines
 * @returns {{kind: "same" | "out" | "in", text: string}[]}
 */
export function diff(before, after) {
  if (before === null) return after === null ? [] : alone("in", after);
  if (after === null) return alone("out", before);
  const a = before.split("\n");
  const b = after.split("\n");
  if (a.length > LINES || b.length > LINES) {
    if (before === after) return [{ kind: "same", text: before }];
    // Only the start of a long text is shown, and the difference may be far below.
    const most = Math.min(a.length, b.length);
    let [head, tail] = [0, 0];
    while (head < most && a[head] === b[head]) head += 1;
    while (head + tail < most && a.at(-1 - tail) === b.at(-1 - tail)) tail += 1;
    for (const lines of [a, b]) {
      if (tail) lines.splice(-tail, tail, "…");
      if (head) lines.splice(0, head, `… through line ${head}`);
    }
  }
  if (a.length > LINES || b.length > LINES) {
    return [
      { kind: "out", text: a.join("\n") },
      { kind: "in", text: b.join("\n") },
    ];
  }
  const width = b.length + 1;
  const lengths = new Uint16Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i -= 1) {
    for (let j = b.length - 1; j >= 0; j -= 1) {
      lengths[i * width + j] =
        a[i] === b[j]
          ? lengths[(i + 1) * width + j + 1] + 1
          : Math.max(lengths[(i + 1) * width + j], lengths[i * width + j + 1]);
    }
  }
  /** @type {{kind: "same" | "out" | "in", text: string}[]} */
  const found = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      found.push({ kind: "same", text: a[i] });
      i += 1;
      j += 1;
    } else if (
      j >= b.length ||
      (i < a.length && lengths[(i + 1) * width + j] >= lengths[i * width + j + 1])
    ) {
      found.push({ kind: "out", text: a[i] });
      i += 1;
    } else {
      found.push({ kind: "in", text: b[j] });
      j += 1;
    }
  }
  return found;
}
