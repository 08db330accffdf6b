// The dialog that takes a place at a lock from a session: its hold, its wait, or its lock delay.

import { named } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { count, number, visible, who } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { admitsFirst, without } from "../../lib/permits.js";
import { Holds, SkippedDelay, useSession } from "../sessions/holds.js";

/**
 * @typedef {object} Props
 * @property {any} lock as it was when the user chose the place
 * @property {any} [now] the lock at present
 * @property {any} place
 * @property {boolean} [endsDeadlock] whether its revocation does, if the hold is in one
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

/** Says what becomes of the first waiter once a place is taken away. @param {Props} props */
function next({ now, place }) {
  const after = now && without(now, place.session);
  if (!after?.queue[0]) return "Nobody else waits for it.";
  const fate = admitsFirst(after) ? "gets it at once" : "still has to wait for others";
  return `${who(after.queue[0])} is first in the queue. It ${fate}.`;
}

/** @param {boolean | undefined} ends undefined if that is unknown */
export function effectOnDeadlock(ends) {
  if (ends === undefined) return "";
  return ends ? "Revoking this ends the deadlock." : "Revoking only this leaves a deadlock.";
}

/** Follows the session of a place, and tells whether it ends with that. @param {Props} props */
function useOwner({ lock, place }) {
  const followed = useSession(place.session);
  const own = followed.session?.ends_with;
  return { ...followed, ends: Boolean(own) && named(own, "lock").id === lock.name.id };
}

/** Lists what ends with the session. @param {{owner: ReturnType<typeof useOwner>}} props */
function Ending({ owner: { ends, session, locks, keys } }) {
  return ends && html`
    <p>It asked for the lock in one call, so its session ends too, with all of these:</p>
    <${Holds} locks=${locks} keys=${keys} />
    <${SkippedDelay} session=${session} />
  `;
}

/** @param {Props} props */
function Revoke(props) {
  const { lock, now, place, endsDeadlock } = props;
  const name = visible(lock.name.text);
  const owner = useOwner(props);
  const lost = place.permits ? `${count(place.permits, "permit")} of ` : "";
  // The end of a whole session may free more than the prediction allows for.
  const effect = (endsDeadlock || !owner.ends) && effectOnDeadlock(endsDeadlock);
  const holds = now?.holders.some((/** @type {any} */ it) => it.token === place.token);
  return html`
    <${Confirm}
      title="Revoke this lock"
      verb="Revoke"
      ...${common(props, "holders", `Lock ${name} was taken from ${who(place)}.`)}
      disabled=${owner.session === undefined}
      problem=${owner.problem}
      refused=${!holds && `${who(place)} no longer holds the lock with this fencing token.`}
    >
      <p>
        ${who(place)} loses ${lost}<b class="name">${name}</b> and is told so; its
        fencing token ${number(place.token)} is void at once. ${next(props)}
      </p>
      ${effect && html`<p class=${endsDeadlock ? "" : "caution"}>${effect}</p>`}
      <${Ending} owner=${owner} />
      <p class="caution">
        The holder works on until it notices: only writes that name the token are fenced.
      </p>
    <//>
  `;
}

/** @param {Props} props */
function Remove(props) {
  const { lock, place } = props;
  const owner = useOwner(props);
  const state = hasPlace(props, "holders") ? "has got the lock: revoke that" : "no longer waits";
  return html`
    <${Confirm}
      title="Remove this waiter"
      verb="Remove from queue"
      ...${common(props, "waiters", `${who(place)} no longer waits.`)}
      disabled=${owner.session === undefined}
      problem=${owner.problem}
      refused=${!hasPlace(props, "queue") && `Meanwhile, ${who(place)} ${state}.`}
    >
      <p>
        ${who(place)} leaves the queue of <b class="name">${visible(lock.name.text)}</b>, and its
        wait fails. A command that waits for the lock exits, and does not run.
      </p>
      <${Ending} owner=${owner} />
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
      <p>The expired session no longer blocks <b class="name">${name}</b>. ${next(props)}</p>
      <p class="caution">The client of the expired session may still be working.</p>
    <//>
  `;
}

/** @param {Props} props */
export function Taking(props) {
  const { token, until_ms } = props.place;
  return html`<${token ? Revoke : until_ms ? EndDelay : Remove} ...${props} />`;
}
