// The changes of a folder. They are transactions on the versions that the preview has shown, so
// they never overwrite what others write meanwhile. They share one entry of the log if they fit.

import { fields, get, named, Problem, toBytes } from "../../../lib/api.js";
import { apiDuration, bytes, number, visible } from "../../../lib/format.js";

/** Maximum numbers of keys and of characters of their values in a folder. */
const KEYS = 10000;
const CHARACTERS = 32 * 1024 * 1024;
/** Maximum numbers of transactions and of bytes in one request. */
const STEP = { commands: 1000, bytes: 4 * 1024 * 1024 - 2 };
/** The same for the changes in one transaction, and the number of changes that share none. */
const [GROUP, ALONE] = [{ changes: 20, bytes: 64 * 1024 }, 500];

/**
 * @typedef {object} Change
 * @property {"create" | "change" | "delete"} action
 * @property {string} id its key, as in a URL
 * @property {any} [from] the item that the key has
 * @property {any} [to] the value that it gets
 * @property {any} [source] the item that it is a copy of
 * @property {boolean} [renames] true if the source is deleted
 */

/** @param {string} detail */
export const refusal = (detail) => new Problem(400, { code: "bad_request", detail });
export const idOf = (/** @type {any} */ item) => named(item, "key").id;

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
    const change = { id, from, to: contentsOf(item), source: item, renames };
    return { action: from ? "change" : "create", ...change };
  });
}

/** Returns true if two previews show the same. @param {Change[]} a @param {Change[]} b */
export function areAlike(a, b) {
  const mark = (/** @type {Change} */ { id, from }) => `${id} ${from?.version} ${from?.ttl_ms}`;
  return a.length === b.length && a.every((change, at) => mark(change) === mark(b[at]));
}

/** @param {Change[]} changes */
function transactionOf(changes) {
  /** @type {object[][]} */
  const [all, operations] = [[], []];
  for (const { id, from, to, source, renames } of changes) {
    all.push({ ...fields("key", id), version: from?.version ?? 0 });
    operations.push(to ? { put: { ...fields("key", id), ...to } } : { delete: fields("key", id) });
    if (!source) continue;
    all.push({ ...fields("key", idOf(source)), version: source.version });
    if (renames) operations.push({ delete: fields("key", idOf(source)) });
  }
  const list = JSON.stringify(operations);
  return `{"command":{"transaction":{"if":${JSON.stringify({ all })},"then":${list}}}}`;
}

/**
 * Splits a list into parts within two bounds. A part has at least one item.
 * @type {<T>(items: T[], most: number, bytes: number, sizeOf: (item: T) => number) => T[][]}
 */
function packed(items, most, bytes, sizeOf) {
  /** @type {(typeof items)[]} */
  const parts = [];
  let room = -1;
  for (const item of items) {
    const size = sizeOf(item);
    if (size > room || parts.at(-1)?.length === most) [parts[parts.length], room] = [[], bytes];
    parts.at(-1)?.push(item);
    room -= size;
  }
  return parts;
}

/**
 * Returns the requests for the changes, with the changes of each transaction. The keys that were
 * written last are the likeliest to change again, so each of them has a transaction to itself.
 * @param {Change[]} changes
 */
export function stepsOf(changes, alone = changes.length > STEP.commands ? ALONE : Infinity) {
  /** @param {Change} change */
  const written = ({ from, source }) => Math.max(from?.version ?? 0, source?.version ?? 0);
  const sorted = changes.toSorted((a, b) => (alone < Infinity ? written(b) - written(a) : 0));
  const sizeOf = (/** @type {Change} */ { to }) => to?.value.length ?? 0;
  const shared = packed(sorted.slice(alone), GROUP.changes, GROUP.bytes, sizeOf);
  const groups = [...sorted.slice(0, alone).map((it) => [it]), ...shared];
  const commands = groups.map((group) => ({ group, text: transactionOf(group) }));
  const [path, headers] = ["/v1/commands", { "Content-Type": "application/json" }];
  const steps = packed(commands, STEP.commands, STEP.bytes, (it) => toBytes(it.text).length + 1);
  return steps.map((all) => ({
    groups: all.map((it) => it.group),
    call: { method: "POST", path, headers, body: `[${all.map((it) => it.text)}]` },
  }));
}

/**
 * @typedef {object} Outcome
 * @property {number[]} indexes those of the writes that have changed keys
 * @property {Change[]} applied
 * @property {Change[]} skipped the changes whose keys others have changed
 * @property {Problem} [problem] why the remaining changes were not made
 */

/**
 * Sends the requests until one fails.
 * @param {ReturnType<typeof stepsOf>} steps @param {import("../../../lib/action.js").Write} write
 */
export async function apply(steps, write) {
  /** @type {Outcome} */
  const done = { indexes: [], applied: [], skipped: [] };
  const left = [...steps];
  try {
    for (const { groups, call } of left) {
      const { json } = await write(call);
      const failed = groups.filter((_, at) => !json[at].output.transaction.succeeded);
      if (failed.length < groups.length) done.indexes.push(json[0].index);
      done.applied.push(...groups.filter((group) => !failed.includes(group)).flat());
      done.skipped.push(...failed.filter((group) => group.length === 1).flat());
      left.push(...stepsOf(failed.filter((group) => group.length > 1).flat(), Infinity));
    }
  } catch (problem) {
    if (done.applied.length === 0) throw problem;
    done.problem = Problem.of(problem);
  }
  return done;
}
