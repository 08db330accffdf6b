// Reads lists of changes from the cluster's history, and says how far back they reach.

import { ask, get } from "../../lib/api.js";
import { number } from "../../lib/format.js";
import { useAsked } from "../../lib/hooks.js";
import { html, useRef } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Trouble } from "../../lib/parts.js";
import { mayCluster } from "../../lib/rights.js";

/** Maximum number of pages in a list. */
const PAGES = 50;

/**
 * @typedef {object} Changes
 * @property {any[]} versions the newest first
 * @property {number} index the index at which the first page was read
 * @property {number} oldest
 * @property {string | null} next
 * @property {number} pages
 * @property {boolean} isOff false if the caller may not read the budget
 */

/** @param {{kind: string}} change */
export const isRemoval = ({ kind }) => kind === "deleted" || kind === "expired";

/**
 * Loads a list page by page. It does not follow writes, because each read searches the history.
 * @param {string} path
 * @param {(change: any) => unknown} identify of changes with one identity, only the newest is kept
 * @param {number} [round] starts again when it changes
 */
export function useHistory(path, identify, round) {
  const appends = useRef(false);
  /** @type {(signal: AbortSignal, before: Changes | undefined) => Promise<Changes>} */
  const load = async (signal, before) => {
    const start = appends.current && before?.next ? before : null;
    const consistency = `consistency=${live.state.cluster.leader ? "linearizable" : "sequential"}`;
    const cursor = start ? `&cursor=${start.next}` : "";
    const { json } = await ask({ path: `${path}&${consistency}${cursor}` }, { signal });
    const summary = mayCluster("read") ? await get(`/v1/history?${consistency}`) : null;
    const seen = new Set();
    const all = [...(start?.versions ?? []), ...json.versions];
    return {
      ...json,
      versions: all.filter((change) => !seen.has(identify(change)) && seen.add(identify(change))),
      index: (start ?? json).index,
      pages: (start?.pages ?? 0) + 1,
      isOff: summary?.budget === 0,
    };
  };
  const { data, problem, refresh } = useAsked(load, [path, round]);
  const read = (/** @type {boolean} */ append) => () => {
    appends.current = append;
    refresh();
  };
  const more = data?.next && data.pages < PAGES ? read(true) : undefined;
  return { data, problem, more, reload: read(false) };
}

/**
 * Explains why a list ends where it does, or offers its next page.
 * @param {{history: ReturnType<typeof useHistory>}} props
 */
export function Extent({ history: { data, problem, more, reload } }) {
  if (problem?.code === "level_too_low") {
    return html`
      <p class="caution">
        The cluster keeps no history until its upgrade is finalized. Once no server has to go back
        to the previous release, run <code>copycat cluster level --finalize</code>.
      </p>
    `;
  }
  if (problem) {
    return html`
      <${Trouble} problem=${problem} />
      <p><button type="button" class="quiet" onClick=${reload}>Retry</button></p>
    `;
  }
  if (!data) return html`<p class="empty">Loading…</p>`;
  if (data.isOff) {
    return html`
      <p class="caution">
        History is off, so changes cannot be undone. To turn it on, raise the cluster
        setting <code>history_bytes</code> above 0.
      </p>
    `;
  }
  if (more) return html`<p><button type="button" onClick=${more}>Show older changes</button></p>`;
  if (data.next) return html`<p class="note">This list is full. The API has older changes.</p>`;
  if (!data.oldest) return html`<p class="note">The history is complete.</p>`;
  const isOn = mayCluster("read") || data.versions[0]?.time_ms;
  const reason = isOn ? "" : ": they were trimmed, or history is off";
  return html`
    <p class="note">Changes up to index ${number(data.oldest)} are not kept${reason}.</p>
  `;
}
