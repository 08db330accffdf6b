// The type of a value as a user chooses it. Booleans and numbers are told by the server's rules for
// a put without a media type.

import { visible } from "../../lib/format.js";

/** @typedef {"text" | "boolean" | "number" | "json" | "yaml" | "other"} Kind */

/** The kinds that a form offers. @type {Record<string, {label: string, type: string}>} */
export const KINDS = {
  text: { label: "Text", type: "text/plain; charset=utf-8" },
  boolean: { label: "Boolean", type: "application/json" },
  number: { label: "Number", type: "application/json" },
  json: { label: "JSON", type: "application/json" },
  yaml: { label: "YAML", type: "application/yaml" },
};

/** The media types of values that had no quotes in a file, and that JSON spells differently. */
const UNQUOTED = ["application/yaml", "application/toml"];
/** Length from which a value is neither a boolean nor a number. */
const SCALAR_LENGTH = 256;
/** The spellings of a boolean, each as off and on. JSON has only the first. */
const SPELLINGS = ["false true", "no yes", "off on"]
  .flatMap((pair) => [pair, pair.replace(/\b./g, (c) => c.toUpperCase()), pair.toUpperCase()])
  .map((pair) => pair.split(" "));
const JSON_NUMBER = /^[ \t\r\n]*-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?[ \t\r\n]*$/;
const UNQUOTED_NUMBER = /^[+-]?(0x[\da-fA-F]+|0o[0-7]+|0b[01]+|(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?)$/;

/** @param {Kind} kind */
export const isScalar = (kind) => kind === "boolean" || kind === "number";

/** Returns the words for off and on, if a text is a boolean. @param {string} text */
export function spellingOf(text, type = KINDS.boolean.type) {
  if (UNQUOTED.includes(type)) return SPELLINGS.find((pair) => pair.includes(text));
  return /^[ \t\r\n]*(true|false)[ \t\r\n]*$/.test(text) ? SPELLINGS[0] : undefined;
}

/** @param {string} text @param {string} type */
function isNumber(text, type) {
  if (text.length >= SCALAR_LENGTH) return false;
  if (!UNQUOTED.includes(type)) return JSON_NUMBER.test(text);
  return /^[+-]?[\d.]/.test(text) && UNQUOTED_NUMBER.test(text.replaceAll("_", ""));
}

/** @param {string} type a media type @param {string | null} text @returns {Kind} */
export function kindOf(type, text) {
  if (text === null) return "other";
  if (text.length < SCALAR_LENGTH && [KINDS.json.type, ...UNQUOTED].includes(type)) {
    if (spellingOf(text, type)) return "boolean";
    if (isNumber(text, type)) return "number";
  }
  if (shortType(type) === "text/plain") return "text";
  if (type === KINDS.json.type) return "json";
  return type === KINDS.yaml.type ? "yaml" : "other";
}

/**
 * Returns why a text cannot replace a number, or null.
 * @param {string} text @param {string} type @param {string} before
 * @returns {import("./syntax.js").Flaw}
 */
export function numberFlaw(text, type, before) {
  // The versions of YAML disagree on a leading zero, so only a key that had one may get one.
  const hasLeadingZero = (/** @type {string} */ number) => /^[+-]?0_*\d/.test(number);
  if (isNumber(text, type) && (!hasLeadingZero(text) || hasLeadingZero(before))) return null;
  const typed = visible(text.trim().slice(0, 40));
  const what = typed ? `“${typed}” is not a number.` : "The number is missing.";
  const message = `${what} Write one such as 42 or -1.5, or choose the type Text.`;
  return { at: 0, message, isFatal: true };
}

/** Returns a media type without the usual character set. @param {string} type */
export function shortType(type) {
  return type.replace(/; ?charset=utf-8/i, "");
}

/** Names a type: "number (application/json)". @param {string} type @param {string | null} text */
export function typeInWords(type, text) {
  const kind = kindOf(type, text);
  return isScalar(kind) ? `${kind} (${type})` : shortType(type);
}
