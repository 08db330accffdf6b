// Checks and lays out JSON as text. Parsing would round large numbers and merge repeated names, and
// the errors of browsers often have no position.

import { origins } from "../../lib/diff.js";

const SPACE = /[ \t\r\n]*/y;
const SCALAR = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const STRING_PART = /[ !#-[\]-\uffff]+|\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
const TOKEN = /(\s*)("[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s[\]{},:]+)/g;

/** Returns the first error in a JSON text, or null. @param {string} text */
export function jsonError(text) {
  // Some editors begin a file with a byte order mark.
  let at = Number(text.startsWith("\ufeff"));
  const skip = (/** @type {RegExp} */ pattern) => {
    pattern.lastIndex = at;
    const found = pattern.test(text);
    if (found) at = pattern.lastIndex;
    return found;
  };
  const take = (/** @type {string} */ sign) => {
    const found = skip(SPACE) && text[at] === sign;
    if (found) at += 1;
    return found;
  };
  const expected = (/** @type {string} */ what) => {
    const lines = text.slice(0, at).split("\n");
    const place = `line ${lines.length}, column ${[...lines[lines.length - 1]].length + 1}`;
    return { at, message: `Invalid JSON at ${place}: expected ${what}.` };
  };
  const restOfString = () => {
    while (skip(STRING_PART));
    return skip(/"/y) ? null : expected(text[at] === "\\" ? "a valid escape" : "a closing quote");
  };
  /** The brackets that close the open containers, the innermost last. @type {string[]} */
  const open = [];
  for (;;) {
    if (open.at(-1) === "}") {
      const error = take('"') ? restOfString() : expected("a name in double quotes");
      if (error || !take(":")) return error ?? expected("a colon");
    }
    const closer = take("{") ? "}" : take("[") && "]";
    if (closer && !take(closer)) {
      open.push(closer);
      continue;
    }
    const error = !closer && !skip(SCALAR) && (take('"') ? restOfString() : expected("a value"));
    if (error) return error;
    while (open.length > 0 && take(open[open.length - 1])) open.pop();
    if (open.length === 0) return skip(SPACE) && at < text.length ? expected("the end") : null;
    if (!take(",")) return expected(`a comma or ${open.at(-1)}`);
  }
}

/** Returns true if a text begins as a JSON object or array does. @param {string} text */
export function looksLikeJson(text) {
  return /^\s*(\{(?![{%])|\[\s*([-"[\]{\d]|true|false|null))/.test(text);
}

/** Splits valid JSON. `place` names the punctuation around a space. @param {string} text */
function tokensOf(text) {
  return [...text.trimEnd().matchAll(TOKEN)].map(([, space, token], i, all) => {
    const before = all[i - 1]?.[2] ?? "";
    const place = `${/^[[{,:]?$/.test(before) ? before : "v"} ${/^[\]},:]/.exec(token) ?? "v"}`;
    return { space, token, place };
  });
}

/**
 * Gives edited JSON the spacing of the original, which was indented for the editor. Invalid JSON
 * stays as it was typed.
 * @param {string} edited @param {string} original
 */
export function spacedLike(edited, original) {
  if (jsonError(edited)) return edited;
  const [tokens, old] = [edited, original].map(tokensOf);
  const usual = new Map(old.map(({ place, space }) => [place, space]));
  if (!usual.has(", v")) usual.set(", v", usual.get(": v") ?? "");
  const [before, after] = [old, tokens].map((all) => all.map(({ token }) => token));
  const spaced = origins(before, after).map((origin, at) => {
    const [{ place, token }, was] = [tokens[at], old[origin]];
    return (was?.place === place ? was.space : (usual.get(place) ?? "")) + token;
  });
  return spaced.join("") + original.slice(original.trimEnd().length);
}
