// A text field with line numbers and colours, for values of any length. Some browsers take 200 ms
// for a keystroke in 1 MiB, so a very long text is shown in parts.

import { origins } from "../../lib/diff.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/html.js";
import { Paint } from "./paint.js";

/** Number of characters in a part. A text of up to twice as many has only one. */
const PART = 128 * 1024;
const ENDING = /\r\n?|\n/g;

/**
 * Gives each line its original ending again, since a field has only line feeds. A new line ends as
 * the one before it does.
 * @param {string} edited @param {string} original
 */
export function endedLike(edited, original) {
  if (!original.includes("\r")) return edited;
  const [lines, endings] = [edited.split("\n"), original.match(ENDING) ?? []];
  let ending = endings[0];
  const ended = origins(original.split(ENDING), lines).map((origin, at) => {
    ending = endings[origin] ?? ending;
    return at < lines.length - 1 ? lines[at] + ending : lines[at];
  });
  return ended.join("");
}

/** Moves the caret. @param {HTMLTextAreaElement | null} field @param {number} offset */
function pointAt(field, offset) {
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
 * @param {import("./syntax.js").Language} props.language
 * @param {{current: () => string}} props.content gets a function that returns the whole text
 * @param {{at: number} | null} props.caret moves the caret to this offset whenever it changes
 * @param {boolean} [props.busy] true during a save, when further input would be lost
 * @param {boolean} [props.focused] takes the focus at first
 * @param {() => void} props.onInput
 */
export function Area({ label, start, language, content, caret, busy, focused, onInput }) {
  const field = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const [{ parts, at, offset }, show] = useState(() => {
    /** @type {{parts: string[], at: number, offset?: number}} */
    const first = { parts: split(start.replace(ENDING, "\n")), at: 0 };
    return focused ? { ...first, offset: 0 } : first;
  });
  useLayoutEffect(() => {
    // An assignment clears the undo history of the field.
    if (field.current && field.current.value !== parts[at]) field.current.value = parts[at];
    if (offset !== undefined) pointAt(field.current, offset);
  }, [parts, at]);
  const edited = () => parts.with(at, field.current?.value ?? "");
  content.current = () => endedLike(edited().join(""), start);
  useLayoutEffect(() => {
    if (!caret) return;
    const before = content.current().slice(0, caret.at).replace(ENDING, "\n");
    const to = { parts: edited(), at: 0, offset: before.length };
    for (; to.offset > to.parts[to.at].length; to.at += 1) to.offset -= to.parts[to.at].length;
    show(to);
  }, [caret]);
  const turn = (/** @type {number} */ n) => show({ parts: edited(), at: (at + n) % parts.length });
  const skipped = parts.slice(0, at).join("").split("\n").length - 1;
  return html`
    <div class="field">
      <label for="editor">
        ${label}${parts.length > 1 && `, part ${at + 1} of ${parts.length}`}
      </label>
      <div class="editor mono">
        <textarea
          id="editor"
          ref=${field}
          wrap="off"
          spellcheck=${false}
          autocapitalize="off"
          autocomplete="off"
          readonly=${busy}
          onInput=${onInput}
        ></textarea>
        <${Paint} field=${field} language=${language} skipped=${skipped} shown=${parts} />
      </div>
    </div>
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
