// An import, which the server compares with the folder.

import { ask, fields, named, Problem, toBytes, unpercent } from "../../../lib/api.js";
import { visible } from "../../../lib/format.js";
import { mayAll } from "../../../lib/rights.js";
import { contentsOf, refusal } from "./plan.js";

/** @typedef {import("./files.js").Source} Source */
/** @typedef {import("./plan.js").Change} Change */

/** Size in bytes from which the puts of a folder take several dry runs. */
const PART = 3 * 1024 * 1024;
/** The refusals after which the changes can still be made key by key. */
const NOT_WHOLE = ["version_mismatch", "changes_trimmed", "value_too_large"];

/** Returns a text that sorts like the bytes of a key. @param {string} id */
const orderOf = (id) => String.fromCharCode(...unpercent(id));

/**
 * Splits values into bodies, in key order. Their ranges leave no gap.
 * @param {Map<string, any>} values @returns {{query: string, body: Uint8Array}[]}
 */
function partsOf(values) {
  const ids = [...values.keys()].map((id) => [orderOf(id), id]);
  ids.sort(([a], [b]) => (a < b ? -1 : 1));
  const parts = [{ start: "", puts: /** @type {string[]} */ ([]), bytes: 0 }];
  for (const [, id] of ids) {
    const put = JSON.stringify({ ...fields("key", id), ...values.get(id) });
    const [bytes, last] = [toBytes(put).length + 1, parts[parts.length - 1]];
    if (last.bytes > 0 && last.bytes + bytes > PART) {
      parts.push({ start: id, puts: [put], bytes });
    } else {
      last.puts.push(put);
      last.bytes += bytes;
    }
  }
  return parts.map(({ start, puts }, at) => {
    const end = parts[at + 1]?.start;
    const query = `format=puts${start && `&start=${start}`}${end ? `&end=${end}` : ""}`;
    return { query, body: toBytes(`[${puts}]`) };
  });
}

/** @param {any} difference @returns {Change} */
function changeOf(difference) {
  const { from, to } = difference;
  const action = (!from && "create") || (to ? "change" : "delete");
  return { action, id: named(difference, "key").id, from, to: to && contentsOf(to) };
}

/**
 * Returns the number of documents in a file, if the server has refused it for having several.
 * @param {unknown} problem
 */
export function documentsIn(problem) {
  return Number(/the second of (\d+) documents/.exec(Problem.of(problem).message)?.[1] ?? 0);
}

/**
 * Returns the changes of an import, and the call that makes them at once, if there is one.
 * @param {Source} source @param {string} prefix @param {boolean} prunes
 * @param {string} document the number of the file's document, or "" if it has only one
 */
export async function compared(source, prefix, prunes, document) {
  const chosen = document && `&document=${document}`;
  const parts =
    "values" in source
      ? partsOf(source.values)
      : [{ query: `format=${source.format}${chosen}`, body: source.body }];
  const path = `/v1/kv?prefix=${prefix}${prefix ? "" : "&all"}${prunes ? "&prune" : ""}`;
  const calls = parts.map(({ query, body }) => ({ method: "PUT", path: `${path}&${query}`, body }));
  const reports = [];
  for (const call of calls)
    reports.push((await ask({ ...call, path: `${call.path}&dry_run`, isDry: true })).json);
  if (reports.every((it) => it.created + it.changed + it.unchanged === 0))
    throw refusal("it has no keys");
  const changes = reports.flatMap((it) => it.differences.map(changeOf));
  const lost = changes.find((it) => source.skipped.includes(it.id));
  if (lost) throw refusal(`it would delete ${visible(lost.from.key)}, whose file is only skipped`);
  const isWhole = calls.length === 1 && mayAll("read", "keys", prefix);
  const call = { ...calls[0], path: `${calls[0].path}&unchanged_since=${reports[0].index}` };
  return { changes, notes: source.notes, whole: isWhole ? call : undefined };
}

/**
 * Makes the changes at once. Returns null if the server has refused that without any effect.
 * @param {import("../../../lib/api.js").Call} call @param {Change[]} changes those of its dry run
 * @param {import("../../../lib/action.js").Write} write
 * @returns {Promise<import("./plan.js").Outcome | null>}
 */
export async function applyWhole(call, changes, write) {
  try {
    const { index } = (await write(call)).json;
    return { indexes: [index], applied: changes, skipped: [] };
  } catch (problem) {
    if (NOT_WHOLE.includes(Problem.of(problem).code)) return null;
    throw problem;
  }
}
