// The keys that a folder action has left out. Its transactions name only the keys of its preview,
// so the folder is read again afterwards.

import { get } from "../../../lib/api.js";
import { idOf } from "./plan.js";

/** @typedef {import("./plan.js").Change} Change */
/**
 * @typedef {object} Leftovers
 * @property {string[]} ids the keys that were created or changed after the preview, as in a URL
 * @property {number} [gone] the number of keys that had expired or been deleted by then
 * @property {number} [ephemeral] the number of ephemeral keys
 */

/** Returns the key that a change has in the folder of its action. @param {Change} change */
export const originOf = ({ id, source }) => (source ? idOf(source) : id);

/**
 * Returns what a rename, a copy or a delete has left out.
 * @param {string} prefix @param {Change[]} changes those of the preview
 * @param {import("./plan.js").Outcome} outcome @returns {Promise<Leftovers>}
 */
export async function leftIn(prefix, changes, { applied, skipped }) {
  /** @type {{items: any[]}} */
  const { items } = await get(`/v1/kv?prefix=${prefix}&values=none`);
  const refused = new Set(skipped.map(originOf));
  // The new folder may be inside the old one.
  const previewed = new Set(changes.flatMap((change) => [change.id, originOf(change)]));
  const removed = new Set(applied.filter((it) => it.renames || !it.to).map(originOf));
  const isLeft = (/** @type {string} */ id) =>
    refused.has(id) || removed.has(id) || !previewed.has(id);
  const present = new Set(items.map(idOf));
  return {
    ids: items.filter((item) => !item.session).map(idOf).filter(isLeft),
    gone: [...refused].filter((id) => !present.has(id)).length,
    ephemeral: items.filter((item) => item.session).length,
  };
}
