// The changes of a folder, key by key. Each is a transaction on the versions that its preview
// has shown, so it never overwrites what others write meanwhile.

import { ask, fields, get, named, Problem } from "../../../lib/api.js";
import { apiDuration, bytes, number, visible } from "../../../lib/format.js";

/** Maximum numbers of keys and of characters of their values in a folder. */
const KEYS = 10000;
const CHARACTERS = 32 * 1024 * 1024;
/** Maximum numbers of transactions and of bytes in one request. */
const STEP = { commands: 1000, bytes: 3 * 1024 * 1024 };

/**
 * @typedef {object} Change
 * @property {"create" | "change" | "delete"} action
 * @property {string} id its key, as in a URL
 * @property {any} [from] the item that the key has
 * @property {any} [to] the value that it gets
 * @property {any} [source] the item that is deleted with it, in a rename
 */

/** @param {string} detail */
export const refusal = (detail) => new Problem(400, { code: "bad_request", detail });
const idOf = (/** @type {any} */ item) => named(item, "key").id;
const hasSucceeded = (/** @type {any} */ result) => result.output.transaction.succeeded;

/** Returns the keys of a folder. @param {string} prefix @param {string} [how] more parameters */
export async function read(prefix, how = "") {
  /** @type {any[]} */
  const items = [];
  for (let [more, size] = [how, 0]; ; ) {
    const page = await get(`/v1/kv?prefix=${prefix}&limit=1000${more}`);
    for (const item of page.items) size += item.value?.length ?? 0;
    if (items.push(...page.items) > KEYS || size > CHARACTERS) {
      const most = `${number(KEYS)} keys or ${bytes(CHARACTERS)}`;
      throw refusal(`this folder has more than ${most}: use the command line`);
    }
    if (!page.next) return items;
    more = `${how.replace("&at=now", "")}&cursor=${page.next}`;
  }
}

/** Returns the fields of a put that repeats an item, without its key. @param {any} item */
export function contentsOf({ value, encoding, content_type, ttl_ms }) {
  return { value, encoding, content_type, ttl: ttl_ms ? apiDuration(ttl_ms) : undefined };
}

/** @param {any[]} items @returns {Change[]} */
export const deletes = (items) => items.map((from) => ({ action: "delete", id: idOf(from), from }));

/**
 * Returns the changes that copy or rename a folder.
 * @param {any[]} items without ephemeral ones @param {any[]} present the keys of the target
 * @param {[string, string]} prefixes @param {boolean} renames @returns {Change[]}
 */
export function copies(items, present, [prefix, target], renames) {
  const [sources, others] = [items, present].map((all) => new Map(all.map((it) => [idOf(it), it])));
  return [...sources].map(([source, item]) => {
    const id = target + source.slice(prefix.length);
    if (sources.has(id)) throw refusal("the two folders have keys in common");
    const from = others.get(id);
    if (from?.session) throw refusal(`${visible(from.key)} is ephemeral, and in the way`);
    const change = { id, from, to: contentsOf(item), source: renames ? item : undefined };
    return { action: from ? "change" : "create", ...change };
  });
}

/** Returns true if two previews show the same. @param {Change[]} a @param {Change[]} b */
export function areAlike(a, b) {
  const mark = (/** @type {Change} */ { id, from }) => `${id} ${from?.version} ${from?.ttl_ms}`;
  return a.length === b.length && a.every((change, at) => mark(change) === mark(b[at]));
}

/** @param {Change} change */
function transactionOf({ id, from, to, source }) {
  const key = fields("key", id);
  const all = [{ ...key, version: from?.version ?? 0 }];
  const operations = [to ? { put: { ...key, ...to } } : { delete: key }];
  if (source) {
    all.push({ ...fields("key", idOf(source)), version: source.version });
    operations.push({ delete: fields("key", idOf(source)) });
  }
  const list = JSON.stringify(operations);
  return `{"command":{"transaction":{"if":${JSON.stringify({ all })},"then":${list}}}}`;
}

/** Returns the requests for the changes. Each is one entry of the log. @param {Change[]} changes */
export function calls(changes) {
  /** @type {string[][]} */
  const steps = [];
  let room = 0;
  for (const command of changes.map(transactionOf)) {
    const { size } = new Blob([command]);
    if (size > room || steps.at(-1)?.length === STEP.commands) {
      steps.push([]);
      room = STEP.bytes;
    }
    steps.at(-1)?.push(command);
    room -= size + 1;
  }
  const [path, headers] = ["/v1/commands", { "Content-Type": "application/json" }];
  return steps.map((step) => ({ method: "POST", path, headers, body: `[${step}]` }));
}

/**
 * Sends the requests until one fails. `skipped` counts the keys that others have changed.
 * @param {import("../../../lib/api.js").Call[]} steps
 */
export async function apply(steps) {
  /** @type {{indexes: number[], changed: number, skipped: number, problem?: Problem}} */
  const done = { indexes: [], changed: 0, skipped: 0 };
  try {
    for (const call of steps) {
      const { json } = await ask(call);
      const changed = json.filter(hasSucceeded).length;
      if (changed) done.indexes.push(json[0].index);
      done.changed += changed;
      done.skipped += json.length - changed;
    }
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    done.problem = problem;
  }
  return done;
}
