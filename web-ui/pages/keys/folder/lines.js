// The JSON lines of `copycat export`. The last one has the field `end`, which shows that none is
// missing.

import { fields, named, typedOf } from "../../../lib/api.js";
import { visible } from "../../../lib/format.js";
import { mayAll } from "../../../lib/rights.js";
import { sharedFolder } from "../writes.js";
import { contentsOf, refusal } from "./plan.js";

/** Returns the lines of a folder's export. @param {any[]} items @param {string} prefix */
export function exported(items, prefix) {
  const partial = mayAll("read", "keys", prefix) ? undefined : true;
  return items.map((item, at) => {
    const put = { key: item.key, key_encoding: item.key_encoding, ...contentsOf(item) };
    const isLast = at === items.length - 1;
    const end = isLast ? { keys: items.length, ...fields("prefix", prefix), partial } : undefined;
    return `${JSON.stringify({ ...put, end })}\n`;
  });
}

/** Returns the key of a line, or "" if it is the end of a list. @param {any} line */
function idOf(line) {
  if (line.end === true && line.key === undefined) return "";
  if (!line.key || typeof line.key !== "string" || typeof line.value !== "string")
    throw new TypeError("expected a key and a value");
  return named(line, "key").id;
}

/**
 * Returns true if the lines are known to have all keys of a folder.
 * @param {any[]} lines @param {number} keys the number of different keys @param {string} prefix
 */
function isComplete(lines, keys, prefix) {
  const last = lines.at(-1);
  if (!last || lines.find((line) => line.end !== undefined) !== last) return false;
  if (last.partial || last.end.partial) return false;
  if (last.key === undefined) return last.more !== true && keys === lines.length - 1;
  if (keys !== lines.length || last.end?.keys !== keys) return false;
  return typeof last.end.prefix === "string" && prefix.startsWith(named(last.end, "prefix").id);
}

/**
 * Returns the folder that keys were exported from. Lines that do not name it are taken to be of the
 * deepest folder that has them all.
 * @param {string[]} ids @param {any} end the field of the last line
 */
function folderOf(ids, end) {
  const stated = typeof end?.prefix === "string" ? named(end, "prefix").id : ids[0];
  return ids.reduce(sharedFolder, stated);
}

/**
 * Returns the values by key. The keys keep their names if all are in the folder, and are otherwise
 * moved into it, with a note. Only a complete export may prune.
 * @param {string} text @param {string} prefix @param {boolean} prunes @param {string[]} [notes]
 */
export function imported(text, prefix, prunes, notes = []) {
  /** @type {Map<string, any>} */
  const values = new Map();
  const lines = text.split("\n").flatMap((written, at) => {
    if (!written.trim()) return [];
    let [id, line] = ["", /** @type {any} */ (null)];
    try {
      line = JSON.parse(written);
      id = idOf(line);
    } catch {
      throw refusal(`line ${at + 1} is no line of an export`);
    }
    const contents = contentsOf(line);
    if (id) values.set(id, { ...contents, ttl: line.ttl ?? contents.ttl });
    return [line];
  });
  const ids = [...values.keys()];
  const end = lines.at(-1)?.end;
  const moves = ids.some((id) => !id.startsWith(prefix));
  const folder = moves ? folderOf(ids, end) : prefix;
  const isGuess = moves && end?.prefix === undefined;
  if (prunes && (isGuess || !isComplete(lines, values.size, folder))) {
    const cause = "this file is not known to be a complete export of the folder";
    throw refusal(`${cause}, so it cannot delete keys: export it again, or only import it`);
  }
  if (!moves) return values;
  const origin = folder ? `are from ${visible(typedOf(folder))}, and ` : "";
  notes.push(`The file's keys ${origin}go into ${visible(typedOf(prefix))}.`);
  return new Map(ids.map((id) => [prefix + id.slice(folder.length), values.get(id)]));
}
