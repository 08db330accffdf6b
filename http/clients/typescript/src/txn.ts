// Conditions and operations for `transaction`. They hold JSON as text, which keeps all 64 bits.

import { base64, type Data, decodeItem, digits, duration } from "./values.js";
import type { Item, WireItem } from "./values.js";

/** A condition, in the JSON of the HTTP API. */
export type Condition = { condition: string };

/** An operation, in the JSON of the HTTP API, with the decoder of its result. */
export type Operation<T = unknown> = { operation: string; decode: (output: never) => T };

type Results<Branch> = { [At in keyof Branch]: Branch[At] extends Operation<infer T> ? T : never };

/** The result of each operation of the branch that ran. */
export type Result<Then, Otherwise> =
  | { succeeded: true; results: Results<Then>; index: number }
  | { succeeded: false; results: Results<Otherwise>; index: number };

const keyFields = (key: Data) => `"key":"${base64(key)}","key_encoding":"base64"`;
const valueFields = (value: Data) => `"value":"${base64(value)}","encoding":"base64"`;

/** Holds if the key exists. */
export function exists(key: Data): Condition {
  return { condition: `{${keyFields(key)},"exists":true}` };
}

/** Holds if the key has this version. A missing key has version 0. */
export function versionIs(key: Data, version: number): Condition {
  return { condition: `{${keyFields(key)},"version":${digits(version)}}` };
}

/** Holds if the key has this value. */
export function valueIs(key: Data, value: Data): Condition {
  return { condition: `{${keyFields(key)},${valueFields(value)}}` };
}

/** Holds if all of the conditions do. */
export function allOf(...conditions: Condition[]): Condition {
  return { condition: `{"all":[${conditions.map((it) => `${it.condition}`)}]}` };
}

/** Holds if at least one of the conditions does. */
export function anyOf(...conditions: Condition[]): Condition {
  return { condition: `{"any":[${conditions.map((it) => `${it.condition}`)}]}` };
}

/** Holds if the condition does not. */
export function not({ condition }: Condition): Condition {
  return { condition: `{"not":${condition}}` };
}

/** Reads a key. */
export function get(key: Data): Operation<Item | null> {
  return {
    operation: `{"get":{${keyFields(key)}}}`,
    decode: ({ get }: { get: { item: WireItem | null } }) => get.item && decodeItem(get.item),
  };
}

/** Sets a key. The result is its version. */
export function put(key: Data, value: Data, options: { ttlMs?: number } = {}): Operation<number> {
  if ("version" in options) throw new TypeError("txn.put() takes no `version`: use txn.versionIs()");
  const ttl = JSON.stringify(duration(options.ttlMs) ?? null);
  return {
    operation: `{"put":{${keyFields(key)},${valueFields(value)},"ttl":${ttl}}}`,
    decode: (output: { put: { version: number } }) => output.put.version,
  };
}

/** Deletes a key. The result is true if it existed. */
function remove(key: Data): Operation<boolean> {
  return {
    operation: `{"delete":{${keyFields(key)}}}`,
    decode: (output: { delete: { deleted: boolean } }) => output.delete.deleted,
  };
}
export { remove as delete };

/** Adds to a counter. The result is the sum. */
export function add(key: Data, amount: number | bigint = 1): Operation<bigint> {
  return {
    operation: `{"add":{${keyFields(key)},"by":${digits(amount)}}}`,
    decode: (output: { add: { value: string } }) => BigInt(output.add.value),
  };
}
