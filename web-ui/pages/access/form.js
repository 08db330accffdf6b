// Parts that the forms for roles, tokens and issuers share.

import { html } from "../../lib/html.js";

/** Returns a handler that passes on the text of a field. @param {(text: string) => void} set */
export const typed = (set) => (/** @type {{currentTarget: HTMLInputElement}} */ e) =>
  set(e.currentTarget.value);

/** Returns the reason why a typed name is invalid, if it is. @param {string} name */
export function nameError(name) {
  if (/^([a-z\d][\w.@-]{0,63})?$/i.test(name)) return null;
  return "A name has up to 64 letters, digits and, except at its start, - _ . @";
}

/** @param {string} method @param {string} path @param {object} body */
export function jsonCall(method, path, body) {
  const headers = { "Content-Type": "application/json" };
  return { method, path, headers, body: JSON.stringify(body) };
}

/** @param {{label: string, checked: boolean, onChange: (checked: boolean) => void}} props */
export function Check({ label, checked, onChange }) {
  return html`
    <label class="check">
      <input type="checkbox" checked=${checked} onChange=${() => onChange(!checked)} />${label}
    </label>
  `;
}

/**
 * @param {object} props
 * @param {string} props.label
 * @param {string} props.value
 * @param {string[]} props.options
 * @param {string} [props.hint]
 * @param {(value: string) => void} props.onChange
 */
export function Select({ label, value, options, hint, onChange }) {
  return html`
    <label class="field">
      <span>${label}</span>
      <select value=${value} onChange=${typed(onChange)}>
        ${options.map((option) => html`<option value=${option}>${option}</option>`)}
      </select>
      ${hint && html`<small>${hint}</small>`}
    </label>
  `;
}

/** A field of several lines. @param {{label: string, hint: string}} props */
export function Area({ label, hint, ...rest }) {
  return html`
    <label class="field">
      <span>${label}</span>
      <textarea rows="3" spellcheck=${false} ...${rest}></textarea>
      <small>${hint}</small>
    </label>
  `;
}
