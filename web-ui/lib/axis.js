// The time axis that all charts share: its ticks, marks and cursor. A click goes to a time, and a
// drag zooms.

import { isMilestone, mark, sentence } from "./events.js";
import { time, timeOfDay } from "./format.js";
import { scale, useWidth } from "./hooks.js";
import { html, useEffect, useMemo, useState } from "./html.js";
import { axisOf, isGap, travel } from "./moment.js";
import { outages } from "./outages.js";
import { Choice } from "./parts.js";
import { change, here, route } from "./route.js";
import { HOUR, tape } from "./tape.js";

/** @typedef {{from: number, to: number}} Axis */

const STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600].map((s) => s * 1000);
/** @type {Set<(time: number) => void>} */
const cursors = new Set();

/** Returns the time under the pointer in any chart, or 0. */
export function useCursor() {
  const [at, set] = useState(0);
  useEffect(() => {
    cursors.add(set);
    return () => void cursors.delete(set);
  }, []);
  return at;
}

/** Returns the place of a time on an axis, from 0 to 1. @param {Axis} axis @param {number} at */
export function share({ from, to }, at) {
  return Math.max(0, Math.min(1, (at - from) / (to - from)));
}

/** Returns the style of an element between two places. @param {number} from @param {number} to */
export function between(from, to = from) {
  return { left: `${from * 100}%`, width: `${(to - from) * 100}%` };
}

/** Returns the place of a pointer within its element, from 0 to 1. @param {any} e */
export function pointed(e) {
  const box = e.currentTarget.getBoundingClientRect();
  return Math.max(0, Math.min(1, (e.clientX - box.left) / box.width));
}

/**
 * Returns the stretches of time in which a property of the frames stays the same. It is `unknown`
 * where nothing was recorded.
 * @param {(state: any, index: number) => string} of
 */
export function stretches(of) {
  /** @type {{value: string, from: number, to: number}[]} */
  const found = [];
  tape.frames.forEach((frame, i, all) => {
    const next = all[i + 1] ?? frame;
    const value = isGap(frame, next) ? "unknown" : of(frame.state, i);
    const last = found.at(-1);
    if (last?.value === value) last.to = next.time;
    else found.push({ value, from: frame.time, to: next.time });
  });
  return found;
}

/** Shades the times without a leader or quorum, or without frames. @param {{axis: Axis}} props */
function Shades({ axis }) {
  const led = useMemo(() => stretches((it) => (it.cluster.leader ? "" : "outage")), [tape.frames]);
  const end = tape.frames.at(-1)?.time ?? axis.to;
  const lost = outages(tape.events, end).map((it) => ({ ...it, value: "outage" }));
  // A shade begins after the outage that covers its start, so that its name can be read.
  const rest = led.map((it) => {
    const cover = lost.find(({ from, to }) => from <= it.from && it.from < to);
    return { ...it, from: cover?.to ?? it.from };
  });
  const seen = [...rest, ...lost].filter(
    ({ value, from, to }) => value && Math.max(from, axis.from) < Math.min(to, axis.to),
  );
  return seen.map(({ value, from, to }) => html`
    <i
      class=${`shade ${value}`}
      style=${between(share(axis, from), share(axis, to))}
      data-name=${value === "outage" ? "outage" : "no data"}
    ></i>
  `);
}

/**
 * The milestones of a time span, at most one in each hundredth of it. Outages have precedence.
 * @param {{axis: Axis, place: (at: number) => number}} props
 */
export function Marks({ axis, place }) {
  const all = tape.events.filter((e) => isMilestone(e) && share(axis, e.time_ms) % 1 > 0);
  const ranks = ["snapshot", "start", "role", "quorum_restored", "quorum_lost"];
  const rank = (/** @type {any} */ e) => ranks.indexOf(e.type);
  all.sort((a, b) => rank(a) - rank(b));
  const slots = new Map(all.map((e) => [Math.round(place(e.time_ms) * 100), e]));
  return [...slots.values()].map((e) => html`
    <i
      class=${`milestone ${mark(e).kind} ${e.type}`}
      style=${between(place(e.time_ms))}
      title=${`${time(e.time_ms)} ${sentence(e)}`}
      data-form=${mark(e).form}
    ></i>
  `);
}

/**
 * The area of a chart.
 * @param {{moment: import("./moment.js").Moment, label: string, children?: any}} props
 */
export function Plot({ moment, label, children }) {
  const axis = axisOf(moment);
  const [ref, width] = useWidth();
  const cursor = useCursor();
  const [grip, setGrip] = useState(0);
  const length = axis.to - axis.from;
  const place = (/** @type {number} */ at) => share(axis, at);
  const under = (/** @type {Event} */ e) => Math.round(axis.from + pointed(e) * length);
  const point = (/** @type {number} */ at) => cursors.forEach((set) => set(at));
  const press = (/** @type {any} */ e) => {
    if (e.button) return;
    e.currentTarget.setPointerCapture(e.pointerId);
    setGrip(under(e));
  };
  const release = (/** @type {Event} */ e) => {
    const [from, to] = [Math.min(grip, under(e)), Math.max(grip, under(e))];
    if (grip && to - from > length / 50) change({ zoom: `${from}-${to}` });
    else if (grip) travel(to);
    setGrip(0);
  };
  const step = STEPS.find((s) => (s / length) * width > 80 * scale()) ?? HOUR;
  const ticks = [];
  for (let at = Math.ceil(axis.from / step) * step; at < axis.to; at += step) ticks.push(at);
  const chosen = between(place(Math.min(grip, cursor)), place(Math.max(grip, cursor)));
  return html`
    <div
      class="plot"
      ref=${ref}
      role="img"
      aria-label=${label}
      onPointerDown=${press}
      onPointerUp=${release}
      onPointerCancel=${() => setGrip(0)}
      onPointerMove=${(/** @type {Event} */ e) => point(under(e))}
      onPointerLeave=${() => point(0)}
    >
      <${Shades} axis=${axis} />
      ${ticks.map((at) => html`
        <i class="tick" style=${between(place(at))}>
          ${(1 - place(at)) * width > 16 * scale() && html`<span>${timeOfDay(at)}</span>`}
        </i>
      `)}
      ${children}
      <${Marks} axis=${axis} place=${place} />
      ${moment.past && html`<i class="future" style=${between(place(moment.time), 1)}></i>`}
      ${cursor > 0 && html`<i class="hair" style=${between(place(cursor))}></i>`}
      ${grip > 0 && cursor > 0 && html`<i class="chosen" style=${chosen}></i>`}
    </div>
  `;
}

/** The choice of the axis. */
export function Spans() {
  const { params } = route();
  return html`
    ${params.has("zoom") && html`<a class="button quiet" href=${here({ zoom: null })}>Zoom out</a>`}
    <${Choice}
      label="Time shown"
      value=${params.has("zoom") ? "" : params.get("span") || "120"}
      options=${Object.entries({ 20: "20 s", 120: "2 min", 600: "10 min", 3600: "1 h" })}
      onChange=${(/** @type {string} */ span) => change({ span, zoom: null })}
    />
  `;
}
