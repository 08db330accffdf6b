// The members of the cluster, what would happen without some, and changes of them.

import { bytes, count, duration, number, time } from "../lib/format.js";
import { quorumSentence } from "../lib/health.js";
import { html, useEffect } from "../lib/html.js";
import { Curl, Facts, Panel } from "../lib/parts.js";
import { others, pageAt } from "../lib/peers.js";
import { quorum } from "../lib/quorum.js";
import { caller, mayCluster } from "../lib/rights.js";
import { change, route } from "../lib/route.js";
import { Do, Plan } from "./members/change.js";
import { FIGURES, indexOf, MemberTable } from "./members/columns.js";
import { WhatIf } from "./members/what-if.js";

/** @param {import("../lib/moment.js").PageProps} props */
export default function Members({ moment, say }) {
  const { cluster, members } = moment;
  const { params } = route();
  const find = (/** @type {any} */ id) => members.find((m) => m.id === Number(id));
  const chosen = find(params.get("member")) ?? find(moment.server.id);
  const basis = cluster.leader || quorum(members).spare < 0 ? "Current" : "After an election";
  const mayChange = mayCluster("admin") && !moment.past;
  const [what, whom] = (params.get("do") || "").split(" ");
  // The dialog stays while its person signs in again.
  const target = (mayChange || !caller.self) && find(whom);
  // Otherwise the dialog would open unasked if a member with this id joins again.
  useEffect(() => void (what && !target && change({ do: null })), [what, !target]);
  /** @type {import("../lib/table.js").Column[]} */
  const more = [
    { title: "Address", align: "", width: "minmax(8rem, 2fr)", from: 950, cell: (m) => m.http },
    { title: "Priority", width: "3.7rem", from: 1030, cell: (m) => m.priority },
    { title: "Version", width: "3.8rem", from: 1150, cell: (m) => m.report.version ?? "–" },
    { title: "Level", width: "2.8rem", from: 1150, cell: (m) => number(m.report.supported_level) },
    ...FIGURES.slice(0, 3),
  ];
  const actions = (/** @type {any} */ m) => html`<${Do} of=${m} />`;
  if (mayChange) more.push({ title: "Actions", width: "minmax(6rem, 1fr)", cell: actions });
  return html`
    <h1>Members</h1>
    <${Panel}
      title=${quorumSentence(moment)}
      hint=${`configuration ${cluster.configuration_index}, as server ${moment.source} knows it`}
      actions=${html`<${Curl} call=${{ path: "/v1/cluster" }} />`}
    >
      <${MemberTable} moment=${moment} more=${more} selected=${String(chosen?.id)} />
    <//>
    <div class="pair">
      <${WhatIf} members=${members} basis=${moment.fresh ? basis : "Last known"} />
      ${chosen && html`<${One} member=${chosen} moment=${moment} />`}
    </div>
    ${target && html`<${Plan} member=${target} what=${what} moment=${moment} say=${say} />`}
  `;
}

/** @param {{member: any, moment: import("../lib/moment.js").Moment}} props */
function One({ member: m, moment }) {
  const s = m.report;
  const page = others().find((o) => o.id === m.id);
  const listed = [
    ["Type", `${m.type}, priority ${m.priority}`],
    ...(m.zone ? [["Zone", m.zone]] : []),
    ["HTTP", m.http || "–"],
    ["Peers", m.peer],
    ["Identity", html`<code>${s.identity ?? m.identity}</code>`],
    ["Last contact with leader", m.heard_ms ? `${duration(m.heard_ms)} ago` : "–"],
  ];
  const log = s.log && `${count(s.log.segments, "segment")}, ${bytes(s.log.bytes)}`;
  // Both the start and the certificate come with the first recorded frame.
  const noCertificate = s.started_ms ? "no TLS" : "–";
  const reported = s.id && [
    ["Version", `${s.version}, up to level ${s.supported_level}`],
    ["Started", s.started_ms ? time(s.started_ms) : "–"],
    ["Term", number(s.term)],
    ["Voted for", s.vote ? `server ${s.vote}` : "nobody"],
    ["Committed", number(indexOf(m, s.commit_index))],
    ["Durable", number(indexOf(m, s.log?.durable_index))],
    ...FIGURES.map((figure) => [figure.title, figure.cell(m)]),
    ["Digest", indexOf(m, s.applied_index) ? html`<code>${s.digest}</code>` : "–"],
    ["Compared through", number(indexOf(m, s.compared_index))],
    ["Log", log ?? "–"],
    ["Certificate expires", s.certificate ? time(s.certificate.end_ms) : noCertificate],
  ];
  return html`
    <${Panel}
      title=${`Server ${m.id}`}
      hint=${m.id === moment.server.id && "connected"}
      actions=${page && html`<a href=${pageAt(page.url)}>Open its dashboard</a>`}
    >
      <${Facts} of=${[...listed, ...(reported || [])]} />
      ${m.error && html`<p class="note">Server ${moment.server.id} says: ${m.error}.</p>`}
      ${Object.values(s.checks ?? {}).map(
        (said) => said !== "ok" && html`<p class="caution">Not ready: ${said}.</p>`,
      )}
    <//>
  `;
}
