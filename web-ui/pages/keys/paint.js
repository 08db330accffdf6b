// The line numbers and the coloured text behind a transparent text field. Only the lines in sight
// are drawn, so their cost does not grow with the text.

import { html, useLayoutEffect, useReducer } from "../../lib/html.js";
import { tokens } from "./syntax.js";

/**
 * @param {object} props
 * @param {{current: HTMLTextAreaElement | null}} props.field
 * @param {import("./syntax.js").Language} props.language
 * @param {number} props.skipped the number of lines before those in the field
 * @param {unknown} props.shown changes when a script gives the field another text
 */
export function Paint({ field, language, skipped, shown }) {
  const [, draw] = useReducer((/** @type {number} */ n) => n + 1, 0);
  const element = field.current;
  useLayoutEffect(() => {
    const redraw = () => draw(undefined);
    const [observer, over] = [new ResizeObserver(redraw), new AbortController()];
    if (field.current) observer.observe(field.current);
    for (const event of ["input", "scroll"])
      field.current?.addEventListener(event, redraw, { signal: over.signal });
    return () => {
      observer.disconnect();
      over.abort();
    };
  }, [shown]);
  if (!element) return null;
  const height = Number.parseFloat(getComputedStyle(element).lineHeight);
  const all = element.value.split("\n");
  const first = Math.max(0, Math.floor(element.scrollTop / height) - 1);
  const lines = all.slice(first, first + Math.ceil(element.clientHeight / height) + 2);
  const top = `${first * height - element.scrollTop}px`;
  const width = `${Math.max(2, String(skipped + all.length).length)}ch`;
  const text = ({ text, kind } = { text: "", kind: "" }) =>
    kind ? html`<span class=${kind}>${text}</span>` : text;
  return html`
    <div class="line-numbers" aria-hidden="true" style=${{ width }}>
      <div style=${{ top }}>
        ${lines.map((_, at) => html`<div>${skipped + first + at + 1}</div>`)}
      </div>
    </div>
    <div class="paint" aria-hidden="true">
      <div style=${{ top, left: `${-element.scrollLeft}px` }}>
        ${lines.map((line) => html`<div>${tokens(line, language).map(text)}</div>`)}
      </div>
    </div>
  `;
}
