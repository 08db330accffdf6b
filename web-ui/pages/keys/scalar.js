// The controls for a boolean and for a number. Both keep the white space around the value.

import { html, useLayoutEffect, useRef, useState } from "../../lib/html.js";
import { spellingOf } from "./types.js";

/**
 * @typedef {object} Props
 * @property {string} start
 * @property {string} type the media type
 * @property {{current: () => string}} content gets a function that returns the text
 * @property {{at: number} | null} caret takes the focus whenever it changes
 * @property {boolean} busy
 * @property {boolean} focused takes the focus at first
 * @property {() => void} onInput
 */

/** Holds the word of a control. @param {Props} props @param {string} first its whole first text */
function useWord({ content, caret, focused, onInput }, first) {
  const field = useRef(/** @type {HTMLInputElement | null} */ (null));
  const [word, setWord] = useState(first.trim());
  const spaced = (/** @type {string} */ text) => first.replace(first.trim(), () => text.trim());
  content.current = () => spaced(word);
  const select = () => {
    field.current?.focus();
    field.current?.select();
  };
  useLayoutEffect(() => void (focused && select()), []);
  useLayoutEffect(() => void (caret && select()), [caret]);
  const change = (/** @type {string} */ next) => {
    setWord(next);
    content.current = () => spaced(next);
    onInput();
  };
  return { field, word, change };
}

/** A switch that keeps the spelling of its key, such as `on` and `off`. @param {Props} props */
export function Switch(props) {
  const spelling = spellingOf(props.start, props.type);
  const [off, on] = spelling ?? ["false", "true"];
  const { field, word, change } = useWord(props, spelling ? props.start : off);
  return html`
    <div class="field">
      <label for="editor">Value</label>
      <div class="row">
        <input
          id="editor"
          ref=${field}
          class="switch"
          type="checkbox"
          role="switch"
          checked=${word === on}
          disabled=${props.busy}
          onChange=${() => change(word === on ? off : on)}
        />
        <code>${word}</code>
      </div>
    </div>
  `;
}

/** A text field, since a browser's number field changes the spelling. @param {Props} props */
export function NumberField(props) {
  const isWord = /^\s*\S{1,255}\s*$/.test(props.start);
  const { field, word, change } = useWord(props, isWord ? props.start : "");
  return html`
    <div class="field number">
      <label for="editor">Value</label>
      <input
        id="editor"
        ref=${field}
        class="mono"
        value=${word}
        autocomplete="off"
        spellcheck=${false}
        readonly=${props.busy}
        onInput=${(/** @type {any} */ e) => change(e.currentTarget.value)}
      />
    </div>
  `;
}
