// Changes of members, with the quorum before and after.

import { Confirm } from "../../lib/dialog.js";
import { html } from "../../lib/html.js";
import { Menu } from "../../lib/menu.js";
import { preview } from "../../lib/quorum.js";
import { change } from "../../lib/route.js";
import { Compare, TYPES } from "./what-if.js";

/** @param {{of: any}} props */
export function Do({ of: m }) {
  const options = TYPES.filter((t) => t !== m.type).map((t) => [
    t,
    `${TYPES.indexOf(t) < TYPES.indexOf(m.type) ? "Promote" : "Demote"} to ${t}`,
  ]);
  if (m.type === "active" && !m.leads) options.push(["lead", "Transfer leadership"]);
  return html`
    <${Menu}
      label=${`Change server ${m.id}`}
      text="Change"
      class="small"
      options=${[...options, ["gone", "Remove"]]}
      onChoose=${(/** @type {string} */ what) => change({ do: `${what} ${m.id}` })}
    />
  `;
}

/** Returns a change's title, verb and call. @param {string} what @param {number[]} numbers */
function request(what, [id, configuration]) {
  const path = `/v1/cluster/members/${id}`;
  if (what === "gone") {
    const call = { method: "DELETE", path: `${path}?configuration=${configuration}` };
    return { title: `Remove server ${id}`, verb: "Remove", danger: true, call };
  }
  if (what === "lead") {
    const call = { method: "POST", path: "/v1/cluster/leader", body: `{"member":${id}}` };
    return { title: `Make server ${id} the leader`, verb: "Transfer", call };
  }
  const call = { method: "POST", path, body: JSON.stringify({ type: what, configuration }) };
  return TYPES.includes(what) && { title: `Make server ${id} ${what}`, verb: "Change", call };
}

/** @param {any} member @param {any} preferred */
const outranked = (member, preferred) =>
  `Server ${preferred.id} has a higher priority, so it would take the leadership back. Run ` +
  `copycat cluster priority ${member.id} ${preferred.priority} first.`;

/** What a change does to the member itself. @type {Record<string, string>} */
const EFFECTS = {
  gone: "The server exits, and can join again only with an empty directory.",
  reserve: "It keeps no log and no state, and needs all data again to return.",
};

/** @param {import("../../lib/moment.js").PageProps & {member: any, what: string}} props */
export function Plan({ member: m, what, moment: { cluster, members, fresh }, say }) {
  const plan = request(what, [m.id, cluster.configuration_index]);
  if (!plan) return null;
  const moves = what === "lead";
  const { before, after, refused, warning } = preview(members, m.id, moves ? m.type : what);
  const voters = members.filter((it) => it.type === "active" && it.up && !it.disk_full);
  const preferred = voters.find((it) => it.priority > m.priority);
  const unable =
    (!fresh && "What is shown is not live: wait until the server answers.") ||
    (!cluster.leader && "There is no leader who could do it.") ||
    (moves && !m.up && `Server ${m.id} is not up.`) ||
    (moves && preferred && outranked(m, preferred));
  return html`
    <${Confirm}
      ...${plan}
      refused=${unable || refused}
      onClose=${() => change({ do: null })}
      onDone=${() => say(`${plan.title}: done.`)}
    >
      ${moves ? html`
        <p>
          Server ${cluster.leader ?? "–"} hands over to server ${m.id}. Sessions and locks go on.
        </p>
      ` : !unable && html`
        <${Compare} of=${{ Before: before, After: after }} />
        ${EFFECTS[what] && html`<p>${EFFECTS[what]}</p>`}
        ${m.leads && html`<p class="caution">It leads, so another server takes over.</p>`}
        ${warning && html`<p class="caution">${warning}</p>`}
      `}
    <//>
  `;
}
