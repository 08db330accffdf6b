// The keys in files that a user has chosen.

import { base64, percent, toBytes, utf8 } from "../../../lib/api.js";
import { bytes as size, visible } from "../../../lib/format.js";
import { parsed } from "../syntax.js";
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

/** @param {File} file */
async function textOf(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const wide = { 255: "utf-16le", 254: "utf-16be" }[bytes[0]];
  const text = wide ? new TextDecoder(wide).decode(bytes) : utf8(bytes);
  if (text === null) throw refusal(`${visible(file.name)} is not text: save it as UTF-8`);
  return text.replace(/^\ufeff/, "");
}

/** @param {File} file @param {string} prefix @returns {Promise<[string, any]>} */
async function whole(file, prefix) {
  const name = file.webkitRelativePath.replace(/^[^/]*\//, "") || file.name;
  if (file.size > EDITABLE) throw refusal(`${visible(name)} has more than ${size(EDITABLE)}`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  const [text, format] = [utf8(bytes), formatOf(file)];
  const value = text === null ? { value: base64(bytes), encoding: "base64" } : { value: text };
  const content_type = format === "json" || format === "yaml" ? `application/${format}` : undefined;
  return [prefix + percent(toBytes(name)), { ...value, content_type }];
}

/**
 * Returns the values by key. A single configuration file has many keys, and any other file is one.
 * @param {File[]} files @param {string} prefix @param {boolean} prunes
 * @returns {Promise<Map<string, any>>}
 */
export async function valuesOf(files, prefix, prunes) {
  const wanted = files.filter((file) => !/\/\.git(\/|$)/.test(file.webkitRelativePath));
  if (wanted.reduce((sum, file) => sum + file.size, 0) > BYTES)
    throw refusal(`this has more than ${size(BYTES)}: use the command line`);
  const [file] = files;
  const format = files.length === 1 && !file.webkitRelativePath && formatOf(file);
  if (!format) return new Map(await Promise.all(wanted.map((it) => whole(it, prefix))));
  const text = await textOf(file);
  if (format === "ndjson") return imported(text, prefix, prunes);
  const { keys, error } = await parsed({ format, text });
  if (error) throw refusal(`line ${error.line}: ${visible(error.message)}`);
  const entry = (/** @type {any} */ { key, ...put }) => [prefix + percent(toBytes(key)), put];
  return new Map(keys.map(entry));
}
