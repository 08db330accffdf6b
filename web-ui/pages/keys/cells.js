// The parts of a row that a listing lacks. They are read only for rows that stay in sight.

import { get, sleep } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { wallTime } from "../../lib/dating.js";
import { bytes, count, duration } from "../../lib/format.js";
import { html, useRef } from "../../lib/html.js";
import { isFresh, isLeaderless, serverNow } from "../../lib/live.js";
import { SessionLink } from "../../lib/parts.js";
import { mayCluster } from "../../lib/rights.js";
import { excerpt, keyPath } from "./value.js";

/** Milliseconds that a row must be in sight, and after which counts and ends are read again. */
const REST = 80;
const AGAIN = 10000;

/** The last request in each lane. Three lanes leave connections for everything else. */
const lanes = Array(3).fill(Promise.resolve());

/** @param {string} path empty for no request @param {number} [every] */
function useLater(path, every) {
  const load = async (/** @type {AbortSignal} */ signal) => {
    if (!path) return null;
    await sleep(REST);
    const read = lanes.shift().then(() => get(`${path}&consistency=sequential`, signal));
    lanes.push(read.catch(() => {}));
    return read;
  };
  const { data, problem } = useAsked(load, [path], { every });
  // The preview of a busy key must not flicker.
  const last = useRef(data);
  if (data !== undefined || problem) last.current = data;
  return last.current;
}

/** @typedef {{id: string, item: any}} Listed */

const previewPath = (/** @type {Listed} */ { id, item }) =>
  `${keyPath(id)}&preview&index=${item.version}`;

/** @param {{id: string}} props */
export function KeyCount({ id }) {
  const found = useLater(`/v1/kv?prefix=${id}&count`, AGAIN);
  return found && html`<span class="muted">${count(found.count, "key")}</span>`;
}

/** @param {Listed} props */
export function Preview(props) {
  const found = useLater(previewPath(props));
  if (!found) return null;
  const length = found.size > 128 && `${bytes(found.size)} · `;
  return html`<code class="muted">${length}${excerpt(found)}</code>`;
}

/** @param {Listed} props */
export function Life({ id, item }) {
  const end = useLater(item.ttl_ms ? previewPath({ id, item }) : "", AGAIN)?.expires_at_ms;
  const left = end && isFresh() && !isLeaderless()
    ? `${duration(wallTime(end) - serverNow())} left`
    : `${duration(item.ttl_ms)}${isLeaderless() ? ", expiry paused" : ""}`;
  const owner = item.session && html`<${Owner} session=${item.session} index=${item.version} />`;
  if (item.ttl_ms) return html`${left} ${owner}`;
  return owner || html`<span class="muted">until deleted</span>`;
}

/** @param {{session: number, index: number}} props */
function Owner({ session, index }) {
  const found = useLater(mayCluster("read") ? `/v1/sessions/${session}?index=${index}` : "");
  return html`with <${SessionLink} of=${found ?? { session }} />`;
}
