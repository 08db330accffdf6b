// What the forms for a new key and for a new value share: the fields of a value, and the buttons.

import { toBytes, utf8 } from "../../lib/api.js";
import { setUnsaved } from "../../lib/draft.js";
import { parse, plain } from "../../lib/hex.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/html.js";
import { Field, Trouble } from "../../lib/parts.js";
import { Area } from "./area.js";
import { spacedLike } from "./json.js";
import { NumberField, Switch } from "./scalar.js";
import { flawOf, statedLanguage } from "./syntax.js";
import { isScalar, KINDS, kindOf, numberFlaw, shortType } from "./types.js";
import { pretty } from "./value.js";

export const UNWRITABLE = "Your token may not write this key.";

/** @typedef {import("./syntax.js").Flaw} Flaw */

/**
 * The value that a form begins with.
 * @typedef {object} Start
 * @property {string} text what the field shows
 * @property {string} type the media type
 * @property {boolean} [isHex]
 * @property {string} [oneLine] the original of JSON that was indented for the field
 */

/**
 * Reads what the fields hold now.
 * @typedef {object} Entered
 * @property {string} type the media type
 * @property {() => string} text
 * @property {() => Uint8Array} body
 * @property {() => Promise<Flaw>} flaw
 */

/** @param {Uint8Array} bytes @param {string} type @param {string} view @returns {Start} */
export function startOf(bytes, type, view) {
  const text = utf8(bytes);
  if (text === null || view === "hex") return { text: plain(bytes), type, isHex: true };
  // JSON of several lines keeps the layout that its author chose.
  const indented = view === "json" && !text.trim().includes("\n") && pretty(text);
  return indented ? { text: indented, type, oneLine: text } : { text, type };
}

/**
 * The type of a value, and the control that suits it. Only that control holds the text, so that a
 * keystroke costs the same whatever the length.
 * @param {object} props
 * @param {string} props.name of the key
 * @param {Start} props.start
 * @param {import("./syntax.js").Language} props.guessed the language, unless one is stated
 * @param {string} [props.before] the stored text
 * @param {{current: Entered}} props.entered is set
 * @param {Flaw} props.caret
 * @param {boolean} props.busy
 * @param {boolean} [props.focused]
 * @param {() => void} props.onInput
 * @param {any} props.children further fields, beside the type
 */
export function ValueFields(props) {
  const { name, start, guessed, before, entered, caret, busy, onInput } = props;
  const own = kindOf(start.type, start.isHex ? null : start.text);
  const [{ kind, text, focused }, setControl] = useState({
    kind: own,
    text: start.text,
    focused: Boolean(props.focused),
  });
  const content = useRef(() => "");
  const isTyped = useRef(false);
  const type = kind === own ? start.type : KINDS[kind].type;
  const stated = statedLanguage(name, type);
  const language = start.isHex ? "text" : (stated ?? guessed);
  const body = () => {
    const typed = content.current();
    if (start.isHex) return parse(typed) ?? new Uint8Array();
    return toBytes(start.oneLine && !isScalar(kind) ? spacedLike(typed, start.oneLine) : typed);
  };
  const flaw = async () => {
    const typed = content.current();
    if (start.isHex)
      return parse(typed) ? null : { at: 0, message: "Invalid hexadecimal.", isFatal: true };
    if (isScalar(kind)) return kind === "number" ? numberFlaw(typed, type, start.text) : null;
    const found = await flawOf(typed, language);
    // A text that only looked like YAML had such an error before.
    return found && !stated && before && (await flawOf(before, language)) ? null : found;
  };
  entered.current = { type, text: () => content.current(), body, flaw };
  const input = () => {
    isTyped.current = true;
    onInput();
  };
  // Arrow keys pass through the other types, which must not cost the text.
  const choose = (/** @type {any} */ e) => {
    const kept = isTyped.current ? content.current() : text;
    setControl({ kind: e.currentTarget.value, text: kept, focused: false });
    isTyped.current = false;
    onInput();
  };
  const Control = kind === "boolean" ? Switch : kind === "number" ? NumberField : Area;
  return html`
    <div class="field-row">
      <div class="field">
        <label for="key-type">Type</label>
        <select id="key-type" value=${kind} disabled=${busy} onChange=${choose}>
          ${own === "other" && html`<option value="other">${shortType(start.type)}</option>`}
          ${!start.isHex && Object.entries(KINDS).map(([id, { label }]) => html`
            <option key=${id} value=${id}>${label}</option>
          `)}
        </select>
      </div>
      ${props.children}
    </div>
    <${Control}
      ...${{ type, language, content, caret, busy, focused }}
      label=${start.isHex ? "Value, hexadecimal" : "Value"}
      start=${text}
      onInput=${input}
    />
    ${start.oneLine && !isScalar(kind) && html`
      <p class="note">This JSON is saved as one line. To change that, use the Text view.</p>
    `}
  `;
}

/** @param {{ttl: string, busy: boolean, onInput: (ttl: string) => void}} props */
export function TtlField({ ttl, busy, onInput }) {
  return html`
    <${Field}
      label="Time to live"
      hint="from now on, such as 30s or 5m; empty: until it is deleted"
      value=${ttl}
      readonly=${busy}
      onInput=${(/** @type {any} */ e) => onInput(e.currentTarget.value)}
    />
  `;
}

/** Returns the parameter of a put that sets a TTL. @param {string} ttl empty for none */
export const ttlParameter = (ttl) => (ttl ? `&ttl=${encodeURIComponent(ttl)}` : "");

/** @param {() => void} action */
export const submit = (action) => (/** @type {Event} */ e) => {
  e.preventDefault();
  action();
};

/**
 * The buttons of a form with its errors. They stay in view while the form scrolls.
 * @param {{flaw: Flaw, verb: string, onForce: () => void, problem: any, children: any}} props
 */
export function SaveBar({ flaw, verb, onForce, problem, children }) {
  return html`
    <div class="save-bar">
      ${flaw && html`
        <div class="trouble row">
          <span class="spring" role="alert">${flaw.message}</span>
          ${!flaw.isFatal && html`
            <button type="button" class="small" onClick=${onForce}>${verb} anyway</button>
          `}
        </div>
      `}
      <${Trouble} problem=${problem} />
      <div class="row">${children}</div>
    </div>
  `;
}

/** Makes the page ask before it is left while something is unsaved. @param {boolean} unsaved */
export function useUnsaved(unsaved) {
  useLayoutEffect(() => {
    setUnsaved(unsaved);
    return () => setUnsaved(false);
  }, [unsaved]);
}
