// The keys below a prefix whose names contain a text.

import { named, sleep } from "../../lib/api.js";
import { count } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html } from "../../lib/html.js";
import { consistency } from "../../lib/live.js";
import { keyContains, scan } from "../../lib/scan.js";

/** Pause in typing after which the search starts, in milliseconds. */
const REST = 200;
/** Number of matches from which a search cannot be continued. */
const MOST = 100000;

/**
 * @typedef {object} Found
 * @property {any[]} rows
 * @property {number} read the number of names that were searched
 * @property {number} steps
 * @property {string | null} next
 * @property {unknown} problem
 */
/** @type {Found} */
const NOTHING = { rows: [], read: 0, steps: 0, next: null, problem: null };

/**
 * Searches in steps that the user asks for. It does not follow writes, because a step is costly.
 * After an action of the page, it repeats all of its steps, and the results stay meanwhile.
 * @param {string} prefix @param {string} part empty for no search
 */
export function useMatches(prefix, part) {
  /** @type {(signal: AbortSignal, before: Found | undefined, isMore: boolean) => Promise<Found>} */
  const load = async (signal, before, isMore) => {
    if (!part) return NOTHING;
    if (!before) await sleep(REST);
    const step = async (/** @type {Found} */ start) => {
      const query = `prefix=${prefix}${consistency()}`;
      const { items, next, problem } = await scan(query, start.next, () => !signal.aborted);
      const matches = items
        .filter((item) => keyContains(item, part))
        .map((item) => ({ folder: false, name: named(item, "key"), item }));
      const rows = [...start.rows, ...matches];
      return { rows, read: start.read + items.length, steps: start.steps + 1, next, problem };
    };
    if (isMore && before?.next) return step(before);
    let found = await step(NOTHING);
    while (before && found.next && found.steps < before.steps && !found.problem && !signal.aborted)
      found = await step(found).catch((problem) => ({ ...found, problem }));
    const isCutShort = before && found.problem && found.read < before.read;
    return isCutShort ? { ...before, problem: found.problem } : found;
  };
  const { data = NOTHING, problem, busy, more } = useAsked(load, [prefix, part]);
  return { ...data, problem: problem ?? data.problem, busy, step: more };
}

/** Says how far a search has come. @param {{of: ReturnType<typeof useMatches>}} props */
export function Progress({ of: { rows, read, next, problem, busy, step } }) {
  const isFull = next && rows.length >= MOST;
  const stopped = `The search stopped early, after ${count(read, "key")}. A prefix narrows it.`;
  const ended = problem ? "The search failed." : `Search complete: ${count(read, "key")} read.`;
  return html`
    <p class=${`progress row ${next ? "warn" : "muted"}`}>
      <span role="status">${busy ? "Searching…" : next ? stopped : ended}</span>
      <button type="button" class="small" disabled=${isFull} onClick=${() => busy || step()}>
        ${next ? "Search further" : "Search again"}
      </button>
    </p>
  `;
}
