// The keys in files that a user has chosen.

import { base64, percent, toBytes, utf8 } from "../../../lib/api.js";
import { count, bytes as size, visible } from "../../../lib/format.js";
import { flawOf } from "../syntax.js";
import { EDITABLE } from "../value.js";
import { imported } from "./lines.js";
import { refusal } from "./plan.js";

/** The formats by the endings of their files. @type {[RegExp, string][]} */
const FORMATS = [
  [/\.(ndjson|jsonl)$/i, "ndjson"],
  [/\.json$/i, "json"],
  [/\.ya?ml$/i, "yaml"],
  [/\.toml$/i, "toml"],
  [/\.properties$/i, "properties"],
  [/\.env$|^\.env\./i, "env"],
];
/** Maximum size of all chosen files in bytes. */
const BYTES = 64 * 1024 * 1024;

const formatOf = (/** @type {File} */ file) => FORMATS.find(([it]) => it.test(file.name))?.[1];

/** The names of the files that editors, merges and file managers leave. */
const LEFTOVER = /(~|\.orig|\.rej|\.DS_Store)$|^\..*\.sw[po]$|^#.*#$|^\.#/;

/**
 * A configuration file that the server reads, or else values by key. `skipped` has the keys of the
 * files that are left out.
 * @typedef {{format: string, body: Uint8Array} | {values: Map<string, any>}} Contents
 * @typedef {Contents & {skipped: string[], notes: string[]}} Source
 */

const bytesOf = async (/** @type {File} */ file) => new Uint8Array(await file.arrayBuffer());
const nameOf = (/** @type {File} */ it) => it.webkitRelativePath.replace(/^[^/]*\//, "") || it.name;

/** @param {File} file @param {string[]} notes */
async function whole(file, notes) {
  const name = visible(nameOf(file));
  if (file.size > EDITABLE) throw refusal(`${name} has more than ${size(EDITABLE)}`);
  const bytes = await bytesOf(file);
  const [text, format] = [utf8(bytes), formatOf(file)];
  if (text === null) return { value: base64(bytes), encoding: "base64" };
  if (/^<{7} .*^>{7} /ms.test(text)) throw refusal(`Git has marked a conflict in ${name}`);
  if (format !== "json" && format !== "yaml") return { value: text };
  const flaw = await flawOf(text, format);
  if (flaw) notes.push(`${name} is stored as plain text. ${flaw.message}`);
  return { value: text, content_type: flaw ? undefined : `application/${format}` };
}

/**
 * Reads the files. A single configuration file has many keys, and any other file is one.
 * @param {File[]} files @param {string} prefix @param {boolean} prunes @returns {Promise<Source>}
 */
export async function sourceOf(files, prefix, prunes) {
  const wanted = files.filter((file) => !/\/\.git(\/|$)/.test(file.webkitRelativePath));
  if (wanted.reduce((sum, file) => sum + file.size, 0) > BYTES)
    throw refusal(`this has more than ${size(BYTES)}: use the command line`);
  const [first] = files;
  const format = files.length === 1 && !first.webkitRelativePath && formatOf(first);
  /** @type {Source & {values: Map<string, any>}} */
  const source = { values: new Map(), skipped: [], notes: [] };
  if (format === "ndjson") {
    const text = utf8(await bytesOf(first));
    if (text === null) throw refusal(`${visible(first.name)} is not text: save it as UTF-8`);
    return { ...source, values: imported(text.trimStart(), prefix, prunes, source.notes) };
  }
  if (format) return { format, body: await bytesOf(first), skipped: [], notes: [] };
  for (const file of wanted) {
    const id = prefix + percent(toBytes(nameOf(file)));
    if (file.webkitRelativePath && LEFTOVER.test(file.name)) source.skipped.push(id);
    else source.values.set(id, await whole(file, source.notes));
  }
  if (source.skipped.length > 0)
    source.notes.push(`It skips ${count(source.skipped.length, "leftover")} of editors.`);
  return source;
}
