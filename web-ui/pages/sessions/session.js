// One session, with the locks and keys that depend on it.

import { Confirm } from "../../lib/dialog.js";
import { count, duration, number, visible } from "../../lib/format.js";
import { html, useState } from "../../lib/html.js";
import { hasKeys } from "../../lib/live.js";
import { Close, Curl, Panel, Trouble } from "../../lib/parts.js";
import { mayCluster } from "../../lib/rights.js";
import { change } from "../../lib/route.js";
import { Holds, LISTED, SkippedDelay, useSession } from "./holds.js";

/** @param {any[]} list @param {string} one */
const amount = (list, one) => (list.length >= LISTED ? "at least " : "") + count(list.length, one);

/** @param {{id: string, say: (text: string) => void, waits: any[], lacksToken: boolean}} props */
export function Session({ id, say, waits, lacksToken }) {
  const [ending, setEnding] = useState(false);
  const { session: s, locks, keys, problem } = useSession(id);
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
      <${Trouble} problem=${problem} />
      ${s && lacksToken && html`
        <p class="caution">
          The token that opened it is gone, or tokens were off at the time. It keeps its locks and
          keys until it times out or is expired.
        </p>
      `}
      ${s && html`
        <dl class="facts">
          ${[
            ...(s.person ? [["Person", visible(s.person)]] : []),
            ...(s.principal ? [["Principal", s.principal]] : []),
            ["Timeout", duration(s.timeout_ms)],
            ...(s.lock_delay_ms ? [["Lock delay", duration(s.lock_delay_ms)]] : []),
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
      ${ending && html`
        <${Confirm}
          title=${`Expire session ${id}`}
          verb="Expire session"
          danger
          call=${{ method: "DELETE", path: `/v1/sessions/${id}` }}
          refused=${!s && "The session has ended."}
          onClose=${() => setEnding(false)}
          onDone=${() => {
            say(`Session ${id} is over.`);
            change({ session: null });
          }}
        >
          <p>
            Its client
            ${s?.name ? html`, <b class="name">${visible(s.name)}</b>,` : ""}${" "}
            is told that it is over.
            ${hasKeys() ? ` With it go ${held}:` : ""}
          </p>
          <${Holds} locks=${locks} keys=${keys} />
          <${SkippedDelay} session=${s} />
          ${waits.length > 0 && html`
            <p class="caution">
              It also leaves the queue of ${waits.map((it) => visible(it.text)).join(", ")}. Its
              client may wait again in a new session. To stop it, remove it on the Locks page.
            </p>
          `}
        </${Confirm}>
      `}
    </${Panel}>
  `;
}
