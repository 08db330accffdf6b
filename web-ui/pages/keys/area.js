// A text field for values of any length. A browser takes some 200 ms for a keystroke in 1 MiB, so a
// long text is shown in parts.

import { html, useLayoutEffect, useRef, useState } from "../../lib/html.js";

/** Number of characters in a part. */
const PART = 32768;

/** Returns true if all lines end alike, as those in a field do. @param {string} text */
export function fitsField(text) {
  return !text.includes("\r") || !/[\r\n]/.test(text.replaceAll("\r\n", ""));
}

/** Moves the caret. @param {HTMLTextAreaElement | null} field @param {number} offset */
export function pointAt(field, offset) {
  field?.setSelectionRange(offset, offset);
  field?.focus();
}

/** Cuts a text into parts, at a line or at least at a character. @param {string} text */
function split(text) {
  const parts = [];
  let rest = text;
  while (rest.length > 2 * PART) {
    const line = rest.lastIndexOf("\n", PART) + 1;
    const end = line > PART / 2 ? line : PART + Number(/[\udc00-\udfff]/.test(rest[PART]));
    parts.push(rest.slice(0, end));
    rest = rest.slice(end);
  }
  return [...parts, rest];
}

/**
 * @param {object} props
 * @param {string} props.label
 * @param {string} props.start
 * @param {{current: () => string}} props.content gets a function that returns the whole text
 * @param {{at: number} | null} props.caret moves the caret to this offset whenever it changes
 * @param {boolean} props.busy true during a save, when further input would be lost
 * @param {() => void} props.onInput
 */
export function Area({ label, start, content, caret, busy, onInput }) {
  const field = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const [{ parts, at, offset }, show] = useState(() => {
    /** @type {{parts: string[], at: number, offset?: number}} */
    const first = { parts: split(start.replaceAll("\r", "")), at: 0 };
    return first;
  });
  useLayoutEffect(() => {
    // An assignment clears the undo history of the field.
    if (field.current && field.current.value !== parts[at]) field.current.value = parts[at];
    if (offset !== undefined) pointAt(field.current, offset);
  }, [parts, at]);
  const edited = () => parts.with(at, field.current?.value ?? "");
  content.current = () => edited().join("").replaceAll("\n", start.includes("\r") ? "\r\n" : "\n");
  useLayoutEffect(() => {
    if (!caret) return;
    const before = content.current().slice(0, caret.at).replaceAll("\r", "");
    const to = { parts: edited(), at: 0, offset: before.length };
    for (; to.offset > to.parts[to.at].length; to.at += 1) to.offset -= to.parts[to.at].length;
    show(to);
  }, [caret]);
  const turn = (/** @type {number} */ n) => show({ parts: edited(), at: (at + n) % parts.length });
  return html`
    <label class="field">
      <span>${label}${parts.length > 1 && `, part ${at + 1} of ${parts.length}`}</span>
      <textarea
        rows="12"
        class="mono"
        ref=${field}
        wrap=${start.length > PART ? "off" : "soft"}
        spellcheck=${false}
        readonly=${busy}
        onInput=${onInput}
      ></textarea>
    </label>
    ${parts.length > 1 && html`
      <div class="row">
        <button type="button" onClick=${() => turn(parts.length - 1)}>Previous part</button>
        <button type="button" onClick=${() => turn(1)}>Next part</button>
        <button type="button" onClick=${() => show({ parts: [edited().join("")], at: 0 })}>
          Show all
        </button>
      </div>
    `}
  `;
}
