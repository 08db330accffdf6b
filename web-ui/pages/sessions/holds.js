// The locks and keys that end with a session.

import { get, named } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { duration, visible } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { hasKeys } from "../../lib/live.js";
import { NameText } from "../../lib/parts.js";
import { mayAll } from "../../lib/rights.js";
import { href } from "../../lib/route.js";

/** Maximum number of locks and of keys that the server lists for a session. */
export const LISTED = 100;

/** Follows a session, which is null once it has ended. @param {string | number} id */
export function useSession(id) {
  const load = () => get(`/v1/sessions/${id}?consistency=sequential`);
  const { data, problem } = useAsked(load, [id], { every: 1000, quiet: true });
  const session = problem?.status === 410 ? null : data;
  /** @type {(list: string, field: string) => import("../../lib/api.js").Name[]} */
  const names = (list, field) => Array.from(session?.[list] ?? [], (it) => named(it, field));
  return { session, problem, locks: names("locks", "lock"), keys: names("ephemeral_keys", "key") };
}

/** Warns that only a timeout starts a session's lock delay. @param {{session: any}} props */
export function SkippedDelay({ session }) {
  return session?.lock_delay_ms > 0 && session.locks?.length > 0 && html`
    <p class="caution">
      This skips its lock delay of ${duration(session.lock_delay_ms)}, which only a timeout starts.
      Others can get its locks at once, while its client may still be working.
    </p>
  `;
}

/** @param {Record<"locks" | "keys", import("../../lib/api.js").Name[]>} props */
export function Holds({ locks, keys }) {
  if (!hasKeys()) return null;
  const most = (/** @type {any[]} */ list) => list.length >= LISTED && ` (the first ${LISTED})`;
  return html`
    ${!(mayAll("read", "locks") && mayAll("read", "keys")) && html`
      <p class="note">It may also have locks and keys that your token may not read.</p>
    `}
    <h3>Locks held${most(locks)}</h3>
    ${locks.length ? html`
      <ul class="links">
        ${locks.map((l) => html`
          <li key=${l.id}>
            <a href=${href("locks", { lock: l.id })}>
              <${NameText} name=${l} show=${visible} />
            </a>
          </li>
        `)}
      </ul>
    ` : html`<p class="muted">none</p>`}
    <h3>Ephemeral keys${most(keys)}</h3>
    ${keys.length ? html`
      <ul class="links">
        ${keys.map((k) => html`
          <li key=${k.id}>
            <a href=${href("keys", { key: k.id })}>
              <${NameText} name=${k} show=${visible} />
            </a>
          </li>
        `)}
      </ul>
    ` : html`<p class="muted">none</p>`}
  `;
}
