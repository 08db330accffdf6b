// The state of the automatic backups.

import { UNKNOWN, bytes, count, duration, loss, visible } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { Badge, Facts, Panel } from "../../lib/parts.js";

/** @param {import("../../lib/moment.js").PageProps} props */
export function Backups({ moment: { server, members, cluster, index } }) {
  if (index < 0) return null;
  // A member that does not answer may have a target, and backups in it.
  const knowsAll = cluster.leader && members.every((m) => m.report.id);
  if (!server.backup) {
    const isOff = knowsAll && !members.some((m) => m.report.backup);
    const hint = isOff ? "off; --backup-to turns them on" : "this server knows of no target";
    return html`<${Panel} title="Automatic backups" hint=${hint} />`;
  }
  const { every_ms, overdue, running_on, last, failure } = server.backup;
  const { unsaved_ms, behind } = server.backup;
  const unshipped = server.backup.shipping_failures ?? [];
  const atRisk = loss(unsaved_ms);
  const risk = behind ? html`<${Badge} kind="bad">${atRisk}<//>` : atRisk;
  const kind = overdue ? "bad" : failure ? "warn" : last ? "ok" : "off";
  const age = last ? `${duration(last.age_ms)} ago` : knowsAll ? "none yet" : UNKNOWN;
  const running = running_on ? `, running on server ${running_on}` : "";
  const hint = `every ${duration(every_ms)}${running}`;
  return html`
    <${Panel} title="Automatic backups" hint=${hint} class="backups">
      <${Facts}
        of=${[
          ["Last good backup", html`<${Badge} kind=${kind}>${age}<//>`],
          ["A loss of all servers would lose", risk],
          ["Size", bytes(last?.bytes)],
          ["Taken by", last ? `server ${last.server}` : UNKNOWN],
        ]}
      />
      ${last && html`<p class="note name">${visible(last.location)}</p>`}
      ${failure && html`
        <p class="caution">
          ${count(failure.count, "attempt")} failed, the last ${duration(failure.age_ms)} ago on
          server ${failure.server}: <span class="name">${visible(failure.error)}</span>
        </p>
      `}
      ${unshipped.map((it) => html`
        <p class="caution">
          Server ${it.server} cannot write changes: <span class="name">${visible(it.error)}</span>
        </p>
      `)}
    <//>
  `;
}
