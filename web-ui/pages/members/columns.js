// The figures of members, for tables and cards.

import { bytes, count, duration, micros, number } from "../../lib/format.js";
import { html } from "../../lib/html.js";
import { ListedName } from "../../lib/names.js";
import { Badge } from "../../lib/parts.js";
import { href } from "../../lib/route.js";
import { Table } from "../../lib/table.js";

/** @param {{member: any, fresh: boolean}} props */
export function Status({ member: m, fresh }) {
  const word = !m.up ? (m.mute ? "silent" : "down") : m.disk_full ? "full" : "up";
  const kind = !fresh ? "off" : word === "up" ? "ok" : "bad";
  return html`<${Badge} kind=${kind}>${fresh ? word : `was ${word}`}<//>`;
}

/** @param {{member: any}} props */
export function Role({ member: m }) {
  return m.leads ? html`<b class="info">★ leader</b>` : html`<span>${m.role || "–"}</span>`;
}

/** @param {any} m */
function lag(m) {
  if (m.type === "reserve") return "keeps no log";
  if (!m.lag) return m.lag === 0 ? "none" : "–";
  return m.lag_ms < 1000 ? count(m.lag, "entry", "entries") : duration(m.lag_ms);
}

/**
 * Returns an index of a member's report, or null if it has none. A reserve has no log, and a server
 * that has just started reports 0.
 * @param {any} member @param {number | null | undefined} index
 */
export function indexOf(member, index) {
  return member.type === "reserve" ? null : index || null;
}

const zoneOf = (/** @type {any} */ m) => ({ text: m.zone ?? "–", isText: true });

/** @param {any[]} members @returns {import("../../lib/table.js").Column} */
function zoneColumn(members) {
  const longest = Math.max(...members.map((m) => zoneOf(m).text.length));
  /** @param {any} m */
  const cell = (m) => html`<${ListedName} row=${m} rows=${members} name=${zoneOf} />`;
  return { title: "Zone", width: `minmax(min(${Math.max(3, longest * 0.62)}rem, 22%), 1fr)`, cell };
}

/** @param {any} m */
function room({ report }) {
  return bytes(report.disk_free_mib && report.disk_free_mib * 1024 * 1024);
}

/** @type {import("../../lib/table.js").Column[]} */
export const FIGURES = [
  { title: "Lag", width: "minmax(6.5rem, 1fr)", from: 480, cell: lag },
  { title: "Free space", from: 700, cell: room },
  { title: "Round trip", from: 800, cell: (m) => micros(m.trip) },
  { title: "Fsync", from: 620, cell: (m) => micros(m.report.flush_us) },
  {
    title: "Applied",
    width: "7.5rem",
    from: 900,
    index: (m) => m.report.applied_index,
    cell: (m) => number(indexOf(m, m.report.applied_index)),
  },
  { title: "Memory", from: 1000, cell: (m) => bytes(m.report.memory_bytes) },
];

/** @param {{moment: import("../../lib/moment.js").Moment, more: any[], selected?: string}} props */
export function MemberTable({ moment: { members, fresh }, more, selected }) {
  /** @type {import("../../lib/table.js").Column[]} */
  const columns = [
    { title: "Id", width: "1.6rem", cell: (m) => html`<b>${m.id}</b>` },
    { title: "Role", width: "5rem", cell: (m) => html`<${Role} member=${m} />` },
    { title: "Status", width: "5rem", cell: (m) => html`<${Status} member=${m} fresh=${fresh} />` },
    {
      title: "Type",
      width: members.some((m) => m.becoming) ? "8rem" : "4rem",
      from: 560,
      cell: (m) => m.type + (m.becoming ? ` → ${m.becoming}` : ""),
    },
    ...(members.some((m) => m.zone) ? [zoneColumn(members)] : []),
    ...more.map((column) => ({ align: "end", ...column })),
  ];
  return html`
    <${Table}
      label="Members"
      columns=${columns}
      rows=${members}
      rowKey=${(/** @type {any} */ m) => String(m.id)}
      link=${(/** @type {any} */ m) => href("members", { member: String(m.id) })}
      selected=${selected}
      height=${selected ? 36 : 28}
    />
  `;
}
