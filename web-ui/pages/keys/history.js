// Reads lists of changes from the cluster's history, and says how far back they reach.

import { ask, get, named } from "../../lib/api.js";
import { number } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Trouble } from "../../lib/parts.js";
import { mayCluster } from "../../lib/rights.js";
import { here } from "../../lib/route.js";

/** Maximum number of pages in a list. */
const PAGES = 50;
/** Maximum number of requests for one of them. It covers a history of the default size. */
const REQUESTS = 300;

/**
 * @typedef {object} Changes
 * @property {any[]} versions the rows of its reader, the newest first
 * @property {number} index the index at which the first page was read
 * @property {number} oldest
 * @property {string | null} next
 * @property {number} pages
 * @property {boolean} isOff false if the caller may not read the budget
 */

/** @param {{kind: string}} change */
export const isRemoval = ({ kind }) => kind === "deleted" || kind === "expired";

/** Returns the address of the versions of a change's key. @param {any} change */
export const historyLink = (change) =>
  here({ key: named(change, "key").id, history: "1", create: null, version: null, against: null });

/**
 * @typedef {object} Reader
 * @property {(rows: any[], changes: any[]) => any[]} add returns the rows with older changes added
 * @property {(added: any[]) => boolean} [needsMore] true if these rows do not make a page yet
 */

/**
 * Of changes with one identity, keeps only the newest.
 * @param {(change: any) => unknown} identify @returns {Reader}
 */
export const newest = (identify) => ({
  add(rows, changes) {
    const seen = new Set();
    return [...rows, ...changes].filter((it) => !seen.has(identify(it)) && seen.add(identify(it)));
  },
});

/**
 * Loads a list page by page. It does not follow writes, because each read searches the history.
 * @param {string} path
 * @param {Reader} reader
 */
export function useHistory(path, { add, needsMore }) {
  /** @type {(s: AbortSignal, before: Changes | undefined, isMore: boolean) => Promise<Changes>} */
  const load = async (signal, before, isMore) => {
    const start = isMore && before?.next ? before : null;
    const consistency = `consistency=${live.state.cluster.leader ? "linearizable" : "sequential"}`;
    const summary = mayCluster("read") ? await get(`/v1/history?${consistency}`) : null;
    const extend = async (/** @type {Changes | null} */ list) => {
      const cursor = list ? `&cursor=${list.next}` : "";
      const { json } = await ask({ path: `${path}&${consistency}${cursor}` }, { signal });
      for (const change of json.versions) change.isOld = change.index <= json.oldest;
      const versions = add(list?.versions ?? [], json.versions);
      return { ...json, versions, index: (list ?? json).index };
    };
    let list = await extend(start);
    const isShort = () => list.next && needsMore?.(list.versions.slice(start?.versions.length));
    for (let sent = 1; sent < REQUESTS && isShort(); sent += 1) {
      // A token's rate may end this early. The next page starts here, and reports a lasting error.
      const longer = await extend(list).catch(() => null);
      if (!longer) break;
      list = longer;
    }
    return {
      ...list,
      pages: (start?.pages ?? 0) + 1,
      isOff: summary?.budget === 0,
    };
  };
  const { data, problem, refresh, more } = useAsked(load, [path]);
  const hasMore = data?.next && data.pages < PAGES;
  return { data, problem, more: hasMore ? more : undefined, reload: refresh };
}

/**
 * Explains why a list ends where it does, or offers its next page.
 * @param {{history: ReturnType<typeof useHistory>}} props
 */
export function Extent({ history: { data, problem, more, reload } }) {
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
  const isOn = mayCluster("read") || (data.versions[0]?.change ?? data.versions[0])?.time_ms;
  const reason = isOn ? "" : ": they were trimmed, or history is off";
  return html`
    <p class="note">
      Changes up to index ${number(data.oldest)} are not kept${reason}.
      ${data.versions.some((it) => it.isOld) && " Only a key's last versions outlast them."}
    </p>
  `;
}

/** The line below a table of changes. @param {{history: ReturnType<typeof useHistory>}} props */
export function Footer({ history }) {
  return html`
    <div class="row extent">
      <${Extent} history=${history} />
      <span class="spring"></span>
      ${history.data && html`
        <span class="note">As of index ${number(history.data.index)}</span>
        <button type="button" onClick=${history.reload}>Refresh</button>
      `}
    </div>
  `;
}
