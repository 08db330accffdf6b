// Line charts of the frames. Lines also differ by their dashes, and the values at the cursor or at
// the moment are shown as text.

import { Plot, useCursor } from "./axis.js";
import { bytes, timeOfDay } from "./format.js";
import { html, useMemo } from "./html.js";
import { axisOf, isGap } from "./moment.js";
import { indexAt, tape } from "./tape.js";

/** @typedef {import("./figures.js").Figure} Figure */
/**
 * @typedef {object} Line
 * @property {string} name
 * @property {number} color 1 to 10
 * @property {(frame: import("./tape.js").Frame, index: number) => Figure} of
 */

/** Returns round values for an axis, from its bottom to its top. @param {number[]} values */
export function levels(values, log = false) {
  const most = Math.max(2, ...values);
  if (!log) {
    const unit = 10 ** Math.floor(Math.log10(most / 2));
    const step = unit * ([1, 2, 3, 5].find((n) => 2 * n * unit >= most) ?? 10);
    return [0, step, 2 * step];
  }
  if (values.length === 0) return [100, 1000, 10000];
  const top = Math.floor(Math.log10(most)) + 1;
  const bottom = Math.floor(Math.log10(Math.max(1, Math.min(...values))));
  return Array.from({ length: top - bottom + 1 }, (_, i) => 10 ** (bottom + i));
}

/**
 * @param {Line[]} all @param {import("./axis.js").Axis} axis @param {boolean} log
 * @param {boolean} isSize true for marks that are round in KiB, MiB or GiB
 */
function draw(all, axis, log, isSize) {
  const first = indexAt(axis.from);
  const frames = tape.frames.slice(first, indexAt(axis.to) + 2);
  const lines = all
    .map((line) => ({ ...line, values: frames.map((f, i) => line.of(f, first + i) ?? NaN) }))
    .filter((line) => line.values.some(Number.isFinite));
  const known = lines.flatMap((line) => line.values.filter(Number.isFinite));
  const unit = isSize ? 1024 ** Math.floor(Math.log2(Math.max(1, ...known)) / 10) : 1;
  const marks = levels(known.map((v) => v / unit), log).map((v) => v * unit);
  const bend = log ? (/** @type {number} */ v) => Math.log(Math.max(1, v)) : Number;
  const [low, high] = [bend(marks[0]), bend(marks[marks.length - 1])];
  const path = (/** @type {number[]} */ values) =>
    values.map((v, i) => {
      if (!Number.isFinite(v)) return "";
      const x = (((frames[i].time - axis.from) / (axis.to - axis.from)) * 1000).toFixed(1);
      const y = (99 - ((bend(v) - low) / (high - low)) * 98).toFixed(1);
      const joins = Number.isFinite(values[i - 1]) && !isGap(frames[i - 1], frames[i]);
      return joins ? `L${x} ${y}` : `M${x} ${y}`;
    });
  return { marks, lines: lines.map((line) => ({ ...line, path: path(line.values).join("") })) };
}

/** Returns the points of a path that no line leads to or from. @param {string} path */
function dots(path) {
  return (path.match(/M[^ML]+(?=M|$)/g) ?? []).map((point) => `${point}h0.1`).join("");
}

/**
 * @param {object} props
 * @param {import("./moment.js").Moment} props.moment
 * @param {string} props.title
 * @param {Line[]} props.lines
 * @param {(value: Figure) => string} props.show
 * @param {boolean} [props.log]
 */
export function Chart({ moment, title, lines: all, show, log = false }) {
  const axis = axisOf(moment);
  const about = [tape.frames, axis.from, axis.to, all.length];
  const { marks, lines } = useMemo(() => draw(all, axis, log, show === bytes), about);
  const cursor = useCursor();
  const index = cursor ? indexAt(cursor) : moment.index;
  const frame = tape.frames[index];
  // The last frame before a gap says nothing about a moment in it.
  const isRecorded = frame && (cursor || moment.fresh || !moment.past);
  const value = (/** @type {Line} */ line) => show(isRecorded ? line.of(frame, index) : null);
  const leader = frame?.state.cluster.leader;
  const when = frame && `${timeOfDay(frame.time)} · ${leader ? `leader ${leader}` : "no leader"}`;
  return html`
    <figure class="chart panel">
      <header class="panel-head"><h2>${title}</h2><p class="hint actions">${when}</p></header>
      <${Plot} moment=${moment} label=${title}>
        ${marks.map((v, i) => html`
          <i class="level" style=${{ bottom: `${(i / (marks.length - 1)) * 100}%` }}>
            <span>${show(v).replace(/\.0+ /, " ")}</span>
          </i>
        `)}
        <svg viewBox="0 0 1000 100" preserveAspectRatio="none">
          ${lines.map((line) => html`
            <path class=${`line line-${line.color}`} d=${line.path} />
            <path class=${`line line-${line.color} dots`} d=${dots(line.path)} />
          `)}
        </svg>
      </${Plot}>
      <figcaption>
        ${lines.map((line) => html`
          <span key=${line.name} class="key">
            <svg viewBox="0 0 18 8" aria-hidden="true">
              <path class=${`line line-${line.color}`} d="M0 4h18" />
            </svg>
            ${line.name} <b>${value(line)}</b>
          </span>
        `)}
        ${lines.length === 0 && "Nothing was measured in this time."}
      </figcaption>
    </figure>
  `;
}
