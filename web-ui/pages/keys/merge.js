// Merges two edits of a value: by lines if it is text, and as a whole if it is not.

import { toBytes, utf8 } from "../../lib/api.js";
import { mergeParts } from "../../lib/diff.js";
import { plain } from "../../lib/hex.js";
import { jsonError, looksLikeJson, spacedLike } from "./json.js";
import { isScalar, kindOf } from "./types.js";
import { pretty } from "./value.js";

/** @typedef {import("../../lib/diff.js").Clash} Clash */
/** @typedef {{bytes: Uint8Array, type: string}} Side */

/**
 * @typedef {object} Merge
 * @property {Clash[]} clashes the parts for which the user has to choose
 * @property {"binary" | "scalar" | "moved" | null} whole why the value is a single part, if it is
 * @property {import("../../lib/diff.js").Lines[][]} changed the lines that I and they have changed
 * @property {(choices: string[]) => Uint8Array} result takes "mine", "theirs" or "both" for each
 */

/**
 * @param {Side[]} sides @param {string[]} texts @param {Merge["whole"]} whole
 * @returns {Merge}
 */
function asWhole(sides, [base, mine, theirs], whole) {
  const hasClash = new Set([base, mine, theirs]).size === 3;
  const clash = { from: 0, to: 0, base, mine, theirs, both: [], overlaps: true };
  return {
    clashes: hasClash ? [clash] : [],
    whole,
    changed: [],
    result: ([choice]) => sides[(hasClash ? choice === "mine" : mine !== base) ? 1 : 2].bytes,
  };
}

/** Joins runs of lines, of which any may have been the last. @param {string[]} runs */
function joined(runs, ending = "\n", isJson = false) {
  const end = (/** @type {string} */ run) => {
    const line = run.endsWith("\n") ? run : run + ending;
    return isJson ? line.replace(/([^\s,[{:])(\s*)$/, "$1,$2") : line;
  };
  const filled = runs.filter(Boolean);
  return filled.map((run, at) => (at < filled.length - 1 ? end(run) : run)).join("");
}

/** @param {Side} base @param {Side} mine @param {Side} theirs @returns {Merge} */
export function mergeOf(base, mine, theirs) {
  const sides = [base, mine, theirs];
  const texts = sides.flatMap(({ bytes }) => utf8(bytes) ?? []);
  if (texts.length < 3) return asWhole(sides, sides.map(({ bytes }) => plain(bytes)), "binary");
  if (sides.some(({ type }, at) => isScalar(kindOf(type, texts[at]))))
    return asWhole(sides, texts, "scalar");
  // JSON of one line is merged by the lines that the editor shows.
  const indented = texts.flatMap((text) => (!text.trim().includes("\n") && pretty(text)) || []);
  const isIndented = indented.length === 3;
  const [baseText, myText, theirText] = isIndented ? indented : texts;
  const found = mergeParts(baseText, myText, theirText);
  if (!found) return asWhole(sides, texts, "moved");
  const clashes = found.parts.filter((part) => typeof part !== "string");
  const ending = theirText.includes("\r\n") ? "\r\n" : "\n";
  const result = (/** @type {string[]} */ choices) => {
    const build = (/** @type {boolean} */ addsCommas) =>
      found.parts.map((part) => {
        if (typeof part === "string") return part;
        const choice = choices[clashes.indexOf(part)];
        if (choice === "both") return joined(part.both, ending, addsCommas);
        return choice === "mine" ? part.mine : part.theirs;
      });
    // Two members that were each the last of an object need a comma between them.
    const [bare, withCommas] = [false, true].map((addsCommas) => build(addsCommas).join(""));
    const needsCommas = looksLikeJson(bare) && jsonError(bare) && !jsonError(withCommas);
    const text = needsCommas ? withCommas : bare;
    return toBytes(isIndented ? spacedLike(text, texts[2]) : text);
  };
  return { clashes, whole: null, changed: found.changed, result };
}
