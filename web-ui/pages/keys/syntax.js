// The language of a value: its colours, and its errors.

import { ask } from "../../lib/api.js";
import { visible } from "../../lib/format.js";
import { jsonError, looksLikeJson } from "./json.js";

/** @typedef {"json" | "yaml" | "settings" | "text"} Language */
/**
 * An error in a value. A fatal one cannot be saved anyway.
 * @typedef {{at: number, message: string, isFatal?: boolean} | null} Flaw
 */

/** Length above which a line gets no colours. */
const LONG = 2000;
const STRING = String.raw`"(?:\\.|[^"\\])*"?`;
const LITERAL = String.raw`(?:true|false|null|-?\d[\d.eE+_-]*)`;
const COMMENT = String.raw`(?<comment>(?<=^|\s)#.*)`;

/** The name of each group is the class of its text. */
const TOKENS = {
  json: [String.raw`(?<name>${STRING}(?=\s*:))|(?<string>${STRING})|(?<literal>${LITERAL})`],
  yaml: [
    COMMENT,
    String.raw`(?<name>(?<=^\s*(?:- )*)(?:"[^"]*"|'[^']*'|[^\s"'#[{-][^:#]*)(?=:(?:\s|$)))`,
    String.raw`(?<string>(?<=^|[\s[{,])(?:${STRING}|'[^']*'?))`,
    String.raw`(?<literal>(?<=[:,-] +|\[)${LITERAL}(?=\s*(?:$|[#,\]}]))|(?<=\s)[&*][\w-]+)`,
  ],
  settings: [
    COMMENT,
    String.raw`(?<name>^\s*\[.*\]\s*$|^[^=#]+(?==))`,
    `(?<string>${STRING}|'[^']*'?)`,
    String.raw`(?<literal>(?<==\s*)${LITERAL}(?=\s*(?:$|#)))`,
  ],
};
const PATTERNS = new Map(
  Object.entries(TOKENS).map(([language, all]) => [language, new RegExp(all.join("|"), "g")]),
);

/** Returns the language that a name or a media type states. @param {string} name */
export function statedLanguage(name, type = "") {
  if (/^[^;]*[/+]json\s*(;|$)/i.test(type) || /\.json$/i.test(name)) return "json";
  if (/^[^;]*[/+-]yaml\s*(;|$)/i.test(type) || /\.ya?ml$/i.test(name)) return "yaml";
  return /\.(toml|ini|env|properties|conf)$/i.test(name) ? "settings" : null;
}

/** Guesses the language of a text. @param {string} text @returns {Language} */
export function guessedLanguage(text) {
  if (looksLikeJson(text)) return "json";
  const lines = text.slice(0, LONG).split("\n").filter((line) => !/^\s*(#|$)/.test(line));
  if (lines.length < 2) return "text";
  if (/^(---|[\w./-]+:(\s|$))/.test(lines[0])) return "yaml";
  return /^(\[[\w. -]+\]\s*$|(export )?[\w.-]+\s*=)/.test(lines[0]) ? "settings" : "text";
}

/** Splits a line into texts with their classes. @param {string} line @param {Language} language */
export function tokens(line, language) {
  const pattern = line.length <= LONG && PATTERNS.get(language);
  const found = [];
  let done = 0;
  for (const { 0: text, index, groups = {} } of pattern ? line.matchAll(pattern) : []) {
    const kind = Object.keys(groups).find((name) => groups[name] !== undefined);
    found.push({ text: line.slice(done, index), kind: "" }, { text, kind: `is-${kind}` });
    done = index + text.length;
  }
  return [...found, { text: line.slice(done), kind: "" }];
}

/**
 * Has the server read a configuration file.
 * @param {{format: string, text: string, check?: boolean}} document
 */
async function parsed(document) {
  const headers = { "Content-Type": "application/json" };
  const call = { method: "POST", path: "/v1/documents", headers, body: JSON.stringify(document) };
  return (await ask({ ...call, isDry: true })).json;
}

/**
 * Returns the first error in a text. YAML has none if the server cannot check it.
 * @param {string} text @param {Language} language @returns {Promise<Flaw>}
 */
export async function flawOf(text, language) {
  if (language !== "yaml") return language === "json" ? jsonError(text) : null;
  const { error } = await parsed({ format: "yaml", text, check: true }).catch(() => ({}));
  if (!error) return null;
  const before = text.split("\n").slice(0, error.line - 1);
  const at = Math.min(text.length, before.join("").length + before.length);
  const why = visible(error.message.replace("invalid YAML: ", ""));
  return { at, message: `Invalid YAML at line ${error.line}: ${why}.` };
}
