// A table that renders only its visible rows.

import { number } from "./format.js";
import { scale } from "./hooks.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "./html.js";
import { whole } from "./ids.js";
import { here, route, step } from "./route.js";

/** Number of rows that are rendered beyond each edge. */
const MARGIN = 8;
/** The width of a column of indexes that each `from` allows for, in rem. */
const USUAL = 6;
/** The height that a second line adds to a row, in px. */
const SECOND_LINE = 14;
/** The elements in a row that Tab reaches. */
const CONTROLS = ":is(a[href], button):not([tabindex='-1'], :disabled)";

/**
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: any) => any} cell
 * @property {string} [width] as in grid-template-columns
 * @property {(row: any) => number} [index] widens the column to fit the highest of these
 * @property {string} [align] `end` for numbers
 * @property {(row: any) => number | string} [order] makes the column sortable
 * @property {number} [from] shown where the table is at least this wide, in px
 * @property {boolean} [wraps] in a narrower table, its text goes below that of the first column
 */

let tables = 0;

/** @param {any[]} rows @param {Column[]} columns @param {string} sort a title; `-` reverses */
function sorted(rows, columns, sort) {
  const order = columns.find((column) => column.title === sort.replace(/^-/, ""))?.order;
  if (!order) return rows;
  const sign = sort.startsWith("-") ? -1 : 1;
  return rows.toSorted((a, b) => (order(a) < order(b) ? -sign : order(a) > order(b) ? sign : 0));
}

/** Returns the rem that a column's indexes need. @param {any[]} rows @param {Column} column */
function indexWidth(rows, { index }) {
  const highest = index && rows.reduce((most, row) => Math.max(most, index(row) || 0), 0);
  return highest ? number(highest).length * 0.55 + 0.3 : 0;
}

/**
 * Returns the columns that fit. Long indexes, as after a restore, displace the least important.
 * @param {Column[]} columns @param {number[]} needs of their indexes @param {number} width px
 */
function fitting(columns, needs, width) {
  const extra = (/** @type {number} */ rem) => Math.max(0, rem - USUAL) * 15;
  const surplus = (/** @type {number} */ upTo) =>
    columns.reduce((sum, { from = 0 }, i) => sum + (from > upTo ? 0 : extra(needs[i])), 0);
  return columns
    .map((it, i) => (it.index ? { ...it, width: `max(${it.width}, ${needs[i]}rem)` } : it))
    .filter(({ from }) => !from || width >= (from + surplus(from)) * scale());
}

/** @param {{column: Column, sort: string}} props */
function Header({ column: { title, align, order }, sort }) {
  const way = { [title]: "ascending", [`-${title}`]: "descending" }[order ? sort : ""];
  const next = sort === title ? `-${title}` : way ? null : title;
  return html`
    <div role="columnheader" class=${align} aria-sort=${way}>
      ${order ? html`<a class="plain" href=${here({ sort: next })}>${title}</a>` : title}
    </div>
  `;
}

/**
 * Returns the position of the row that the keyboard is on, or -1, and a function that sets it. It
 * follows its row when others come and go. If that row goes, the next one takes over.
 * @param {any[]} rows @param {(row: any) => string} rowKey
 */
function useActiveRow(rows, rowKey) {
  const [chosen, choose] = useState(/** @type {{key: string, at: number} | null} */ (null));
  const isEmpty = rows.length === 0;
  useLayoutEffect(() => void (isEmpty && choose(null)), [isEmpty]);
  const found = useMemo(() => {
    if (!chosen) return -1;
    const isChosen = (/** @type {any} */ row) => row && rowKey(row) === chosen.key;
    return isChosen(rows[chosen.at]) ? chosen.at : rows.findIndex(isChosen);
  }, [rows, rows.length, chosen]);
  const active = chosen && found < 0 ? Math.min(chosen.at, rows.length - 1) : found;
  const setActive = (/** @type {number} */ at) =>
    choose(rows[at] ? { key: rowKey(rows[at]), at } : null);
  return /** @type {const} */ ([active, setActive]);
}

/**
 * @param {object} props
 * @param {string} props.label
 * @param {Column[]} props.columns
 * @param {any[]} props.rows
 * @param {(row: any) => string} props.rowKey
 * @param {(row: any) => void} [props.onOpen] Enter, or a click
 * @param {(row: any) => string} [props.link] the address that a row leads to
 * @param {string | null} [props.selected]
 * @param {() => void} [props.onEnd] called when the last rows come into sight
 * @param {number} [props.height] of a row, px
 * @param {any} [props.empty]
 * @param {boolean} [props.follow] keeps the end in sight if it was in sight
 * @param {number} [props.total] total number of rows, if there are more than these
 */
export function Table({
  label,
  columns,
  rows: given,
  rowKey,
  link,
  onOpen = link && ((row) => step(link(row))),
  selected,
  onEnd,
  height: plain = 30,
  empty,
  follow,
  total,
}) {
  const [id] = useState(() => `table-${(tables += 1)}`);
  const sort = route().params.get("sort") || "";
  const rows = useMemo(() => sorted(given, columns, sort), [given, sort]);
  const scroller = useRef(/** @type {HTMLDivElement | null} */ (null));
  const [view, setView] = useState({ top: 0, height: 600, width: 1000 });
  const [active, setActive] = useActiveRow(rows, rowKey);
  const atEnd = useRef(true);
  const needs = useMemo(() => columns.map((it) => indexWidth(given, it)), [given, columns.length]);
  const shown = fitting(columns, needs, view.width);
  const titles = shown.map((column) => column.title);
  const wrapped = columns.filter((column) => column.wraps && !titles.includes(column.title));
  const height = Math.round((plain + (wrapped.length > 0 ? SECOND_LINE : 0)) * scale());

  // A browser forgets the position of an element while that is hidden.
  const place = useRef({ top: 0, isHidden: false });

  const measure = () => {
    const element = scroller.current;
    if (!element?.clientHeight) return void (place.current.isHidden = true);
    if (place.current.isHidden) element.scrollTop = place.current.top;
    place.current = { top: element.scrollTop, isHidden: false };
    const next = {
      top: element.scrollTop,
      height: element.clientHeight,
      width: element.clientWidth,
    };
    setView((old) =>
      old.top === next.top && old.height === next.height && old.width === next.width ? old : next,
    );
  };
  useLayoutEffect(() => {
    // Its first call comes before the next paint. To measure here would force one more layout.
    const observer = new ResizeObserver(measure);
    if (scroller.current) observer.observe(scroller.current);
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => {
    const element = scroller.current;
    if (follow && atEnd.current && element) element.scrollTop = element.scrollHeight;
  }, [rows.length, rows.at(-1), follow]);

  const first = Math.max(0, Math.floor(view.top / height) - MARGIN);
  const last = Math.min(rows.length, Math.ceil((view.top + view.height) / height) + MARGIN);
  useEffect(() => {
    if (onEnd && last >= rows.length - MARGIN) onEnd();
  }, [last, rows.length]);

  const template = {
    gridTemplateColumns: shown.map((column) => column.width || "minmax(0, 1fr)").join(" "),
  };
  const move = (/** @type {number} */ to) => {
    const next = Math.max(0, Math.min(rows.length - 1, to));
    setActive(next);
    const element = scroller.current;
    if (!element) return;
    const top = next * height;
    if (top < element.scrollTop) element.scrollTop = top;
    else if (top + 2 * height > element.scrollTop + element.clientHeight)
      element.scrollTop = top + 2 * height - element.clientHeight;
  };
  const key = (/** @type {KeyboardEvent} */ e) => {
    const page = Math.max(1, Math.floor(view.height / height) - 2);
    /** @type {Record<string, number>} */
    const steps = {
      ArrowDown: active + 1,
      ArrowUp: active - 1,
      PageDown: active + page,
      PageUp: active - page,
      Home: 0,
      End: rows.length - 1,
    };
    const target = /** @type {HTMLElement} */ (e.target);
    if (target !== scroller.current) {
      if (e.key === "Escape" && !target.closest("[popover], dialog")) scroller.current?.focus();
      return;
    }
    const to = steps[e.key];
    const control = document.getElementById(`${id}-${active}`)?.querySelector(CONTROLS);
    if (to !== undefined) move(to);
    else if (e.key === "Tab" && !e.shiftKey && control instanceof HTMLElement) control.focus();
    else if (e.key === "Enter" && active >= 0 && rows[active] && onOpen) onOpen(rows[active]);
    else return;
    e.preventDefault();
  };
  const scroll = () => {
    const element = scroller.current;
    if (element)
      atEnd.current = element.scrollTop + element.clientHeight > element.scrollHeight - 2 * height;
    measure();
  };
  const open = (/** @type {any} */ e, /** @type {number} */ at) => {
    setActive(at);
    if (!e.target.closest("a, button")) onOpen?.(rows[at]);
  };
  const visible = rows.slice(first, last);
  return html`
    <div
      class="table"
      role="grid"
      aria-label=${label}
      aria-rowcount=${(total ?? rows.length) + 1}
      tabindex="0"
      ref=${scroller}
      onScroll=${scroll}
      onKeyDown=${key}
      aria-activedescendant=${active >= first && active < last ? `${id}-${active}` : undefined}
    >
      <div class="table-head" role="row" aria-rowindex="1" style=${template}>
        ${shown.map((column) => html`
          <${Header} key=${column.title} column=${column} sort=${sort} />
        `)}
      </div>
      <div class="table-body" role="rowgroup" style=${{ height: `${rows.length * height}px` }}>
        ${visible.map((row, i) => {
          const at = first + i;
          const name = rowKey(row);
          const state =
            (at === active ? " active" : "") +
            (name === selected ? " selected" : "") +
            (onOpen ? " opens" : "");
          return html`
            <div
              role="row"
              key=${name}
              id=${`${id}-${at}`}
              class=${`table-row${state}`}
              aria-rowindex=${at + 2}
              aria-selected=${name === selected ? "true" : undefined}
              style=${{ ...template, top: `${at * height}px`, height: `${height}px` }}
              onfocusin=${() => setActive(at)}
              onClick=${onOpen && ((/** @type {Event} */ e) => open(e, at))}
            >
              ${shown.map((column, place) => html`
                <div role="gridcell" key=${column.title} class=${column.align || ""}>
                  ${link && place === 0
                    ? html`<a class="plain" tabindex="-1" href=${link(row)}>${column.cell(row)}</a>`
                    : whole(column.cell(row))}
                  ${place === 0 && wrapped.length > 0 && html`
                    <div class="note one-line">
                      ${wrapped.map((it) => it.cell(row)).join(" · ")}
                    </div>
                  `}
                </div>
              `)}
            </div>
          `;
        })}
      </div>
      ${rows.length === 0 && html`
        <div role="row" class="table-none" aria-rowindex="2">
          <div role="gridcell">${empty || "Nothing."}</div>
        </div>
      `}
    </div>
  `;
}
