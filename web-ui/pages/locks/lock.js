// One lock with its holders and its queue.

import { typedOf } from "../../lib/api.js";
import { wallTime } from "../../lib/dating.js";
import { count, duration, number, time, visible, who } from "../../lib/format.js";
import { isElection } from "../../lib/graph.js";
import { dump } from "../../lib/hex.js";
import { html } from "../../lib/html.js";
import { isFresh, isLeaderless, serverNow } from "../../lib/live.js";
import { Close, Curl, Empty, Panel, SessionLink } from "../../lib/parts.js";
import { may, mayCluster } from "../../lib/rights.js";
import { change } from "../../lib/route.js";
import { decoded, pretty } from "../keys/value.js";

/** Maximum number of holders and of waiters that are listed. */
const LISTED = 100;

/** Says how long a lock delay lasts. It does not end without a leader. @param {any} delay */
function end(delay) {
  return isLeaderless() ? "while expiry is paused" : `until ${time(wallTime(delay.until_ms))}`;
}

/** Says how many permits of a semaphore are held or delayed. @param {any} lock */
export function permitsTaken({ holders, delays = [], limit }) {
  const taken = [...holders, ...delays].reduce((sum, claim) => sum + claim.permits, 0);
  return `${number(taken)} of ${number(limit)} taken`;
}

/** Returns the time since a lock was taken or asked for. @param {number} ms */
export function elapsed(ms) {
  return isFresh() ? duration(serverNow() - wallTime(ms)) : "–";
}

/** @param {{lock: any, place: any, onTake: (plan: any) => void}} props */
export function Take({ lock, place, onTake }) {
  return mayCluster("admin") && may("write", "locks", lock.name.id) && html`
    <button
      type="button"
      class="danger-quiet small"
      aria-description=${who(place)}
      onClick=${() => onTake({ lock, place })}
    >
      ${place.token ? "Revoke" : place.until_ms ? "End delay" : "Remove from queue"}
    </button>
  `;
}

/** @param {{holder: any}} props */
function HeldValue({ holder }) {
  const { bytes = new Uint8Array(), text = null } = decoded(holder);
  const shown = text === null ? dump(bytes, bytes.length) : (pretty(text) ?? text);
  return html`
    <pre tabindex="0" role="region" aria-label=${`Value of ${who(holder)}`}>
      ${shown.split("\n").map(visible).join("\n") || "(the empty value)"}
    </pre>
  `;
}

/** @param {{id: string, lock: any, known: boolean, onTake: (plan: any) => void}} props */
export function OneLock({ id, lock, known, onTake }) {
  const missing = may("read", "locks", id)
    ? "Nobody has it or waits for it any more."
    : "Your token may not read this lock.";
  const actions = html`
    <${Curl} call=${{ path: `/v1/locks/${id}` }} />
    <${Close} onClick=${() => change({ lock: null })} />
  `;
  const items = (/** @type {any[]} */ places) => html`
    ${places.slice(0, LISTED).map((p) => html`
      <li key=${p.session}>
        <div class="claim">
          <span>
            ${p.position && html`<b class="position">${number(p.position)}.</b>`}
            <${SessionLink} of=${p} />
          </span>
          <div class="note">
            ${p.permits ? `${p.permits} of ${lock.limit} permits` : p.mode}
            ${p.token && ` · fencing token ${number(p.token)}`} · for ${elapsed(p.since_ms)}
          </div>
        </div>
        <${Take} lock=${lock} place=${p} onTake=${onTake} />
        ${p.value !== undefined && html`<${HeldValue} holder=${p} />`}
      </li>
    `)}
    ${places.length > LISTED && html`<li>and ${number(places.length - LISTED)} more</li>`}
    ${places.length === 0 && html`<li class="muted">nobody</li>`}
  `;
  return html`
    <${Panel}
      title=${visible(typedOf(id))}
      hint=${lock?.limit && `semaphore, ${permitsTaken(lock)}`}
      class="grow detail"
      actions=${actions}
    >
      ${!lock && known && html`<${Empty}>${missing}<//>`}
      ${lock && html`
        <h3>${isElection(lock) ? "Elected leader" : "Held by"}</h3>
        <ul class="holders">${items(lock.holders)}</ul>
        ${(lock.delays || []).map((/** @type {any} */ d) => html`
          <p class="note row" key=${d.session}>
            Session ${d.session} has expired. Its hold blocks${" "}
            ${d.permits ? count(d.permits, "permit") : "the lock"} ${end(d)}.
            <${Take} lock=${lock} place=${d} onTake=${onTake} />
          </p>
        `)}
        <h3>${isElection(lock) ? "Candidates on standby" : "Queue"}</h3>
        <ol class="holders">${items(lock.queue)}</ol>
      `}
    <//>
  `;
}
