// One session, with the locks and keys that depend on it.

import { get, named } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { count, duration, number, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/hooks.js";
import { html, useState } from "../../lib/html.js";
import { hasKeys } from "../../lib/live.js";
import { Close, Curl, NameText, Panel, Trouble } from "../../lib/parts.js";
import { mayAll, mayCluster } from "../../lib/rights.js";
import { change, href } from "../../lib/route.js";

/** Maximum number of locks and of keys that the server lists for a session. */
const LISTED = 100;

/** @param {any[]} list @param {string} one */
const amount = (list, one) => (list.length >= LISTED ? "at least " : "") + count(list.length, one);

/** @param {{id: string, say: (text: string) => void, onGone: () => void}} props */
export function Session({ id, say, onGone }) {
  const [ending, setEnding] = useState(false);
  const asked = useAsked(() => get(`/v1/sessions/${id}?consistency=sequential`), [id], {
    every: 2000,
    quiet: true,
  });
  const s = asked.problem?.status === 410 ? null : asked.data;
  const locks = (s?.locks || []).map((/** @type {any} */ l) => named(l, "lock"));
  const keys = (s?.ephemeral_keys || []).map((/** @type {any} */ k) => named(k, "key"));
  // A reader of the cluster sees all sessions, but not which of them are its own.
  const mayEnd = mayCluster("admin") || !mayCluster("read");
  const actions = html`
    <${Curl} call=${{ path: `/v1/sessions/${id}` }} />
    ${s && mayEnd && html`
      <button type="button" class="danger-quiet" onClick=${() => setEnding(true)}>
        Expire
      </button>
    `}
    <${Close} onClick=${() => change({ session: null })} />
  `;
  const held =
    locks.length === 0 && keys.length === 0
      ? "no lock and no key"
      : `${amount(locks, "lock")} and ${amount(keys, "key")}`;
  return html`
    <${Panel}
      title=${`Session ${id}`}
      hint=${s ? visible(s.name) : ""}
      class="grow detail"
      actions=${actions}
    >
      <${Trouble} problem=${asked.problem} />
      ${s && html`
        <dl class="facts">
          ${[
            ...(s.principal ? [["Principal", s.principal]] : []),
            ["Timeout", duration(s.timeout_ms)],
            ["Keep-alive interval", duration(s.keep_alive_ms)],
            ["Last command", number(s.sequence)],
            ["Responses acknowledged", number(s.acknowledged_sequence)],
            ["Last event", number(s.event_index)],
            ["Events acknowledged", number(s.acknowledged_index)],
            ["Events waiting", number(s.queue_depth)],
            ["Connected to", s.server ? `server ${s.server}` : "–"],
          ].map(([k, v]) => html`
            <div key=${k}>
              <dt>${k}</dt>
              <dd>${v}</dd>
            </div>
          `)}
        </dl>
        <${Holds} locks=${locks} keys=${keys} />
      `}
      ${ending && s && html`
        <${Confirm}
          title=${`Expire session ${id}`}
          verb="Expire session"
          danger
          call=${{ method: "DELETE", path: `/v1/sessions/${id}` }}
          onClose=${() => setEnding(false)}
          onDone=${() => {
            say(`Session ${id} is over.`);
            change({ session: null });
            onGone();
          }}
        >
          <p>
            Its client
            ${s.name ? html`, <b class="name">${visible(s.name)}</b>,` : ""}${" "}
            is told that it is over.
            ${hasKeys() ? ` With it go ${held}:` : ""}
          </p>
          <${Holds} locks=${locks} keys=${keys} />
        </${Confirm}>
      `}
    </${Panel}>
  `;
}

/** @param {Record<"locks" | "keys", import("../../lib/api.js").Name[]>} props */
function Holds({ locks, keys }) {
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
