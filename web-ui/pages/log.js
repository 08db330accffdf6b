// The log on this server's disk, segment by segment: which entries are live, and what prevents
// compaction.

import { Backup } from "../lib/backup.js";
import { Confirm } from "../lib/dialog.js";
import { sentence } from "../lib/events.js";
import { bytes, count, number, time } from "../lib/format.js";
import { html } from "../lib/html.js";
import { live } from "../lib/live.js";
import { eventsOf } from "../lib/moment.js";
import { Badge, Curl, Panel } from "../lib/parts.js";
import { change, here, route } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { Entries } from "./log/entries.js";
import { Contents, Ruler, STATES, cursors, inNumbers, whyKept } from "./log/segments.js";

/** @param {"minor" | "major"} kind */
function compaction(kind) {
  const text = {
    minor:
      "Full segments that the snapshot covers lose their released entries, if that frees " +
      "enough space. Tombstones stay. No key changes, and no entry gets another index.",
    major:
      "Full segments that the snapshot covers lose their released entries, and the tombstones " +
      "that no member needs. No key changes, and no entry gets another index.",
  };
  const call = {
    method: "POST",
    path: "/v1/log/compactions?timeout=15m",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ kind }),
  };
  const done = (/** @type {any} */ json) =>
    json.compacted
      ? `Compacted: ${bytes(json.bytes_before)} before, ${bytes(json.bytes_after)} after.`
      : "There was nothing to compact, or there is no snapshot yet.";
  return { title: `Compact the log, ${kind}`, verb: "Compact", call, text: text[kind], done };
}

/** @type {Record<string, any>} */
const PLANS = {
  minor: compaction("minor"),
  major: compaction("major"),
  snapshot: {
    title: "Take a snapshot",
    verb: "Take snapshot",
    call: { method: "POST", path: "/v1/snapshots?timeout=15m" },
    text:
      "The server writes its present state to its disk. Compaction may then drop the entries " +
      "that the snapshot covers.",
    done: (/** @type {any} */ json) => `A snapshot of entry ${number(json.index)} is durable.`,
  },
};
const BUTTONS = { minor: "Compact, minor", major: "Compact, major", snapshot: "Snapshot" };

/** @param {import("../lib/moment.js").PageProps} props */
export default function Log({ moment, say }) {
  const { server, segments, past } = moment;
  const { params } = route();
  const from = Number(params.get("from"));
  const plan = !past && PLANS[params.get("do") || ""];
  const isStateless = plan === PLANS.snapshot && server.type === "reserve";
  const log = { ...server.log, segments };
  const marks = cursors(server, log);
  const at = segments.find((s) => from >= s.first_index && from <= s.last_index);
  const chores = eventsOf(moment).filter(
    (e) => e.member === server.id && /^(compaction|snapshot|install)$/.test(e.type),
  );
  const actions = !past && html`
    ${Object.entries(BUTTONS).map(([id, text]) => html`
      <button type="button" onClick=${() => change({ do: id })}>${text}</button>
    `)}
    ${server.type !== "reserve" && html`<${Backup} server=${server} say=${say} />`}
    <${Curl} call=${{ path: "/v1/log" }} />
  `;
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    {
      title: "From",
      width: "8.2rem",
      index: (s) => s.first_index,
      cell: (s) => number(s.first_index),
    },
    { title: "Rewritten", width: "4.8rem", from: 1100, cell: (s) => `${s.generation - 1} ×` },
    { title: "Contents", cell: (s) => html`<${Contents} segment=${s} marks=${marks} />` },
    { title: "Entries", width: "minmax(14rem, 1fr)", from: 900, cell: inNumbers },
    { title: "Bytes", width: "4.5rem", align: "end", cell: (s) => bytes(s.bytes) },
    { title: "Retention reason", width: "23rem", from: 700, cell: (s) => whyKept(s, server) },
  ];
  const running = server.compacting && html`<${Badge} kind="info">A compaction is running<//>`;
  const until = past ? log.last_index : Infinity;
  const part = segments.length && segments.length < server.log.segments - 1;
  return html`
    <h1>Raft log</h1>
    <${Panel}
      title=${`${count(server.log.segments, "segment")}, ${bytes(log.bytes)}`}
      hint=${`on server ${server.id}${part ? `; the last ${segments.length} are listed` : ""}`}
      class="segments"
      actions=${[running, actions]}
    >
      <${Ruler} log=${log} marks=${marks} fresh=${moment.fresh} />
      <${Table}
        label="Segments"
        columns=${columns}
        rows=${segments}
        rowKey=${(/** @type {any} */ s) => String(s.first_index)}
        link=${(/** @type {any} */ s) => here({ from: String(s.first_index) })}
        selected=${at && String(at.first_index)}
        empty="No segment is recorded yet."
      />
      <p class="legend">
        ${STATES.map((k) => html`<span><i class=${`strip-key ${k}`}></i> ${k}</span>`)}
        <span class="spring"></span>
        ${chores.slice(-2).map((e) => html`<span>${time(e.time_ms)} ${sentence(e)}</span>`)}
      </p>
    <//>
    ${!live.state ? html`<p class="note">An incident contains no entries.</p>` : from ? html`
      <${Entries} key=${from} from=${from} segment=${at} until=${until} />
    ` : html`<p class="note">Choose a segment to see its entries.</p>`}
    ${plan?.verb && html`
      <${Confirm}
        ...${plan}
        refused=${isStateless && `Server ${server.id} is a reserve member, and keeps no state.`}
        send=${(/** @type {any} */ write) => write(plan.call, { patience: 16 * 60000 })}
        onClose=${() => change({ do: null })}
        onDone=${(/** @type {any} */ answer) => say(plan.done(answer.json))}
      >
        <p>${plan.text} This concerns only server ${server.id}.</p>
      <//>
    `}
  `;
}
