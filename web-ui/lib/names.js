// Long names in lists. They shrink where they agree with their neighbours, so that they still look
// different in a narrow column.

import { visible } from "./format.js";
import { scale, useWidth } from "./hooks.js";
import { html, useMemo } from "./html.js";

/** Number of rows in each direction that a name is compared with. */
const NEIGHBOURS = 30;
/** Maximum number of differences that stay visible. */
const DIFFERENCES = 3;
/** Minimum length of a part that may shrink. */
const SHRINKS = 6;

/** Returns a generous estimate of a text's width in pixels. @param {string} text */
function widthOf(text) {
  return (text.length * 9 + text.replace(/[ -?_a-ln-vx-z]/g, "").length * 5) * scale();
}

/** @param {string} a @param {string} b */
function firstDifference(a, b) {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at += 1;
  return at;
}

/**
 * Splits a name into parts that may shrink, at even positions, and parts that must stay.
 * @param {string} text @param {string[]} others
 */
function partsOf(text, others) {
  const found = others.filter((other) => other !== text).map((it) => firstDifference(text, it));
  const places = [...new Set(found)].sort((a, b) => a - b).slice(-DIFFERENCES);
  if (places.every((at) => at < SHRINKS)) places.push(text.length - 1);
  /** @type {number[]} */
  const cuts = [];
  for (const at of places) {
    const word = /[\p{L}\d]*$/u.exec(text.slice(Math.max(0, at - 5), at))?.[0] ?? "";
    const from = at - word.length;
    if (from - (cuts.at(-1) ?? 0) >= SHRINKS) cuts.push(from);
    else if (cuts.pop() === undefined) cuts.push(0);
    cuts.push(text.length - (at + 3) < SHRINKS ? text.length : at + 3);
  }
  const whole = cuts.map((at) => at - Number(/[\udc00-\udfff]/.test(text.charAt(at))));
  return [0, ...whole].map((from, i) => text.slice(from, whole[i]));
}

/**
 * @template T
 * @param {{row: T, rows: T[], name: (row: T) => {text: string, isText: boolean}}} props
 */
export function ListedName({ row, rows, name }) {
  const { text, isText } = name(row);
  const [ref, width] = useWidth();
  const whole = visible(text);
  const fits = widthOf(isText ? whole : `b64 ${whole}`) <= width;
  const parts = useMemo(() => {
    if (fits) return [];
    const at = rows.indexOf(row);
    const near = rows.slice(Math.max(0, at - NEIGHBOURS), at + NEIGHBOURS + 1);
    return partsOf(text, near.map((other) => name(other).text));
  }, [text, rows, fits]);
  return html`
    <span class="name listed" ref=${ref} title=${whole}>
      ${!isText && html`<span class="tag" title="binary name, shown as base64">b64</span>`}
      <span class=${fits ? "shrinks" : "offscreen"}>${whole}</span>
      ${parts.map((part, i) => part && html`
        <span class=${i % 2 ? "" : "shrinks"} aria-hidden="true">${visible(part)}</span>
      `)}
    </span>
  `;
}
