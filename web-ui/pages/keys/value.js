// Reads a value, and shows it as text, JSON or bytes.

import { get, utf8, valueOf } from "../../lib/api.js";
import { diff } from "../../lib/diff.js";
import { bytes as size, visible } from "../../lib/format.js";
import { dump, plain } from "../../lib/hex.js";
import { html, useMemo, useState } from "../../lib/html.js";
import { consistency } from "../../lib/live.js";
import { Choice } from "../../lib/parts.js";
import { forbidden, may } from "../../lib/rights.js";

/** Size in bytes above which a value is only shown on request. */
const GUARD = 64 * 1024;
/** Maximum size in bytes of values that can be edited. */
export const EDITABLE = 1024 * 1024;

/** @param {string} id */
export const keyPath = (id) => `/v1/kv?key=${id}`;

/**
 * A key that was read: its item, its bytes, and their text if they are text. For a value that is
 * too large to fetch without asking, only its item and its size.
 * @typedef {{item?: any, bytes?: Uint8Array, text?: string | null, guarded?: number}} Read
 */

/** @param {any} item @returns {Read} */
export function decoded(item) {
  const bytes = valueOf(item);
  return { item, bytes, text: utf8(bytes) };
}

/** Returns the beginning of a value as one line. @param {any} [item] */
export function excerpt(item) {
  if (item?.encoding === "base64") return plain(valueOf(item).slice(0, 16));
  return visible(item?.value?.slice(0, 256) ?? "");
}

/**
 * Reads the key. What is already known is not sent again.
 * @param {string} id @param {boolean} anyway @param {Read | undefined} before
 * @returns {Promise<Read>}
 */
export async function readKey(id, anyway, before) {
  const stale = consistency();
  if (!may("read", "keys", id)) throw forbidden("read this key");
  const preview = await get(`${keyPath(id)}&preview${stale}`);
  const { version, ttl_ms, size: length } = preview;
  // A touch changes the time to live, but not the version.
  if (before?.item?.version === version) return { ...before, item: { ...before?.item, ttl_ms } };
  if (length > GUARD && !anyway) return { item: preview, guarded: length };
  return decoded(await get(`${keyPath(id)}&meta${stale}`));
}

/** @param {string} text */
function isParsed(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Indents a JSON object or array. It keeps each token, because parsing would round large numbers.
 * @param {string | null} text
 */
export function pretty(text) {
  if (!text || text.length > GUARD || !/^\s*[[{]/.test(text) || !isParsed(text)) return null;
  let depth = 0;
  const line = (/** @type {number} */ by) => `\n${"  ".repeat(Math.min(32, (depth += by)))}`;
  return text.replace(/"(?:\\.|[^"\\])*"|\[\]|\{\}|[[\]{},:\s]/g, (part) => {
    if ("[{,".includes(part)) return part + line(part === "," ? 0 : 1);
    if ("]}".includes(part)) return line(-1) + part;
    return part === ":" ? ": " : part.trim();
  });
}

/**
 * @param {{
 *   bytes: Uint8Array,
 *   text: string | null,
 *   view: string,
 *   onView: (view: string) => void,
 * }} props
 */
export function Value({ bytes, text, view, onView }) {
  const json = useMemo(() => pretty(text), [bytes]);
  /** @type {[string, string][]} */
  const options = [
    ["json", "JSON"],
    ["text", "Text"],
    ["hex", "Hex"],
  ];
  const able = options.filter(
    ([v]) => v === "hex" || (v === "text" ? text !== null : json !== null),
  );
  const now = able.some(([v]) => v === view) ? view : able[0][0];
  const [most, setMost] = useState(GUARD);
  const shown = useMemo(
    () => (now === "hex" ? dump(bytes, most) : now === "json" ? json : text?.slice(0, most)),
    [bytes, now, most],
  );
  const length = now === "hex" ? bytes.length : (text?.length ?? 0);
  return html`
    <div class="value">
      <${Choice} label="Shown as" value=${now} options=${able} onChange=${onView} />
      <pre tabindex="0" role="region" aria-label="Value">
        ${shown || html`<span class="muted">(the empty value)</span>`}
      </pre>
      ${length > most && html`
        <p class="note row">
          This is the beginning of ${size(bytes.length)}.
          <button type="button" class="small" onClick=${() => setMost(Infinity)}>Show all</button>
        </p>
      `}
    </div>
  `;
}

/** Indents two texts for a comparison, if they are JSON. @param {(string | null)[]} texts */
export function comparable(texts) {
  const indented = texts.map((text) => pretty(text) ?? text);
  // Indenting would hide a change of white space alone.
  return indented[0] === indented[1] ? texts : indented;
}

/**
 * The lines in which two texts differ.
 * @param {{from: string | null, to: string | null, label?: string}} props
 */
export function Diff({ from, to, label = "Differences" }) {
  const lines = useMemo(() => diff(from, to), [from, to]);
  const signs = { same: " ", out: "−", in: "+", fold: "⋯" };
  return html`
    <pre class="diff" tabindex="0" role="region" aria-label=${label}>
      ${lines.map(({ kind, text }) => html`
        <span class=${kind}>${signs[kind]} ${text.slice(0, GUARD)}${text[GUARD] && "…"}</span>
      `)}
    </pre>
  `;
}

/** The header for a write on the condition that a key exists, at whatever version. */
export const EXISTS = { "If-Match": "*" };

/**
 * Returns the header for a write on the condition that a key has this version, or is absent.
 * @param {number} [version] @returns {Record<string, string>}
 */
export function unchanged(version) {
  return version ? { "If-Match": `"${version}"` } : { "If-None-Match": "*" };
}
