// The dialog that takes a place at a lock from a session: its hold, its wait, or its lock delay.

import { named } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { number, visible, who } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { Holds, useSession } from "../sessions/holds.js";

/**
 * @typedef {object} Props
 * @property {any} lock as it was when the user chose the place
 * @property {any} [now] the lock at present
 * @property {any} place
 * @property {() => void} onClose
 * @property {(text: string) => void} onDone
 */

/** @param {Props} props @param {string} list */
const hasPlace = ({ now, place }, list) =>
  now?.[list]?.some((/** @type {any} */ it) => it.session === place.session);

/** @param {Props} props @param {string} list @param {string} done */
function common({ lock, place, onClose, onDone }, list, done) {
  const path = `/v1/locks/${lock.name.id}/${list}/${place.session}`;
  // The session may release the lock and take it again while the dialog is open.
  const call = { method: "DELETE", path: place.token ? `${path}?token=${place.token}` : path };
  return { call, onClose, onDone: () => onDone(done), danger: true };
}

/** @param {any} [lock] */
const next = (lock) =>
  lock?.queue[0] ? `${who(lock.queue[0])} is first in the queue.` : "Nobody waits for it.";

/** @param {Props} props */
function Revoke(props) {
  const { lock, now, place } = props;
  const name = visible(lock.name.text);
  const { session, locks, keys, problem } = useSession(place.session);
  const ends = session?.ends_with && named(session.ends_with, "lock").id === lock.name.id;
  const holds = now?.holders.some((/** @type {any} */ it) => it.token === place.token);
  return html`
    <${Confirm}
      title="Revoke this lock"
      verb="Revoke"
      ...${common(props, "holders", `Lock ${name} was taken from ${who(place)}.`)}
      disabled=${session === undefined}
      problem=${problem}
      refused=${!holds && `${who(place)} no longer holds the lock with this fencing token.`}
    >
      <p>
        ${who(place)} loses <b class="name">${name}</b> and is told so; its
        fencing token ${number(place.token)} is void at once. ${next(now)}
      </p>
      ${ends && html`
        <p>It took the lock in one call, so its session ends too, with all of these:</p>
        <${Holds} locks=${locks} keys=${keys} />
      `}
      <p class="caution">
        Its work goes on until it notices: only writes that name the token are fenced.
      </p>
    <//>
  `;
}

/** @param {Props} props */
function Remove(props) {
  const { lock, place } = props;
  const state = hasPlace(props, "holders") ? "has got the lock: revoke that" : "no longer waits";
  return html`
    <${Confirm}
      title="Remove this waiter"
      verb="Remove from queue"
      ...${common(props, "waiters", `${who(place)} no longer waits.`)}
      refused=${!hasPlace(props, "queue") && `Meanwhile, ${who(place)} ${state}.`}
    >
      <p>
        ${who(place)} leaves the queue of <b class="name">${visible(lock.name.text)}</b>, and its
        wait fails. A command that waits for the lock exits, and does not run.
      </p>
    <//>
  `;
}

/** @param {Props} props */
function EndDelay(props) {
  const name = visible(props.lock.name.text);
  return html`
    <${Confirm}
      title="End this lock delay"
      verb="End delay"
      ...${common(props, "holders", `The lock delay of ${name} is over.`)}
      refused=${!hasPlace(props, "delays") && "The delay is over."}
    >
      <p>Others can get <b class="name">${name}</b> at once. ${next(props.now)}</p>
      <p class="caution">The client of the expired session may still be working.</p>
    <//>
  `;
}

/** @param {Props} props */
export function Taking(props) {
  const { token, until_ms } = props.place;
  return html`<${token ? Revoke : until_ms ? EndDelay : Remove} ...${props} />`;
}
