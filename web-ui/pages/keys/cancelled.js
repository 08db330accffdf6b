// Finds later writes that cancel each other out, such as a delete and its undo.
//
// The server refuses an undo if any later write has changed one of its keys, unless the undo
// includes that write. To include writes is harmless if an undo of them alone would change nothing.
// The server's dry runs decide that, and the undo still fails if a key changes afterwards.

import { named, Problem } from "../../lib/api.js";

/** Maximum number of later writes that are tried. Each takes two dry runs. */
const MAX_WRITES = 16;

/**
 * @typedef {{restored: number, deleted: number, skipped: number, keys: any[], more: boolean}} Plan
 * @typedef {(indexes: number[], skipsChanged: boolean) => Promise<Plan>} DryRun
 */

const keysChanged = (/** @type {Plan} */ plan) => plan.restored + plan.deleted;

/** Returns the index that blocks an undo, or null. @param {DryRun} dryRun @param {number[]} of */
async function blocker(dryRun, of) {
  try {
    await dryRun(of, false);
    return null;
  } catch (problem) {
    if (Problem.of(problem).code !== "version_mismatch") throw problem;
    return Problem.of(problem).body.index;
  }
}

/**
 * Returns true if a wider undo leaves alone each key that an undo skips. A key that has replaced an
 * ephemeral one is skipped, although its write still stands.
 * @param {Plan} plan it only skips keys @param {Plan} wider
 */
function keepsSkips(plan, wider) {
  const actions = new Map(wider.keys.map((step) => [named(step, "key").id, step.action]));
  const isSpared = (/** @type {any} */ step) => {
    const action = actions.get(named(step, "key").id);
    return action ? action === "skip" : !wider.more;
  };
  return !plan.more && plan.keys.every(isSpared);
}

/**
 * Returns the later writes that an undo must include so that they do not block it.
 * @param {number[]} indexes the writes to undo @param {DryRun} dryRun
 */
export async function cancelledSince(indexes, dryRun) {
  const last = Math.max(...indexes);
  /** @type {number[]} */
  const later = [];
  /** @type {Plan | null} */
  let ofLater = null;
  while (later.length < MAX_WRITES) {
    const index = await blocker(dryRun, [...indexes, ...later]);
    if (index === null || index < last) break;
    const plan = await dryRun([...later, index], true);
    if (keysChanged(plan) > 0) break;
    later.push(index);
    ofLater = plan;
  }
  if (!ofLater) return [];
  const wider = await dryRun([...indexes, ...later], true);
  const helps = keysChanged(wider) > keysChanged(await dryRun(indexes, true));
  return helps && keepsSkips(ofLater, wider) ? later : [];
}
