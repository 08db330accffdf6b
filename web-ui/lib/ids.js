// Long indexes and ids in lines that may be too short for them.

import { ofPerson, who } from "./format.js";
import { html } from "./html.js";

/**
 * Makes an ellipsis leave out all of a long number in a text, because the first digits of all
 * indexes and ids are alike. Anything but text is returned as it is.
 * @param {any} text
 */
export function whole(text) {
  if (typeof text !== "string") return text;
  const parts = text.split(/(?<= )(\(?\d[\d,]{7,19}\d\b\)?)/);
  return parts.map((part, i) => (i % 2 ? html`<span class="whole">${part}</span>` : part));
}

/**
 * Names a session in a table. A narrow cell leaves out the id, or the word before an id alone.
 * @param {{session: number, name?: string, person?: string}} of
 */
export function listedSession(of) {
  if (of.name) return whole(who(of));
  return html`
    <span class="roomy">session </span><span class="whole">${of.session}</span>${ofPerson(of)}
  `;
}
