// The roles of all members over time, with the votes and their reasons.

import { Plot, Spans, between, share, stretches } from "../lib/axis.js";
import { isOfElections, mark, sentence } from "../lib/events.js";
import { clock, count, number, timeWidth } from "../lib/format.js";
import { html, useMemo } from "../lib/html.js";
import { axisOf, eventsOf, timeAfter } from "../lib/moment.js";
import { Empty, Panel } from "../lib/parts.js";
import { here, route } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { indexAt, tape } from "../lib/tape.js";

const LEGEND = [
  ["★", "ok", "elected"],
  ["✕", "bad", "missed the leader, or was missed"],
  ["▽", "warn", "stepped down"],
  ["●", "ok", "vote"],
  ["○", "warn", "refusal"],
  ["⇄", "info", "transfer"],
  ["↻", "warn", "started"],
];

/**
 * Describes an event. A vote carries no reason, so that of a refusal is read from the voter's
 * state in the frames around it.
 * @param {any} e
 */
function explained(e) {
  if (e.type.endsWith("_granted")) return `${sentence(e)}: the candidate's log is up to date`;
  if (!e.type.endsWith("_refused") || !(e.time_ms > tape.frames[0]?.time)) return sentence(e);
  const index = indexAt(e.time_ms);
  const { [e.voter]: voter, [e.member]: candidate } = tape.frames[index].state.servers;
  const later = tape.frames[index + 1]?.state.servers[e.voter];
  const vote = e.type === "vote_refused" && later?.term === e.term && later.vote;
  const why =
    (vote && vote !== e.member && `it has voted for server ${vote}`) ||
    (voter?.log_lost && "it had lost its log") ||
    (voter?.log?.last_index > candidate?.log?.last_index && "its own log was longer") ||
    (voter?.leader && `it still knew server ${voter.leader} as the leader`);
  return why ? `${sentence(e)}: ${why}` : sentence(e);
}

/** Returns the role of a member in a frame. @param {any} state @param {number} id */
function roleIn({ cluster, servers: all }, id) {
  const { role, term } = all[id] ?? {};
  if (!cluster.members[id]) return "absent";
  return role === "leader" ? `leader ${term}` : (role ?? "unknown");
}

/** Returns the roles of a member over time. Events place their borders. @param {number} id */
function bandsOf(id) {
  const bands = stretches((state) => roleIn(state, id));
  const turns = tape.events.filter((e) => e.member === id && /^(role|start)$/.test(e.type));
  bands.slice(1).forEach((band, i) => {
    const before = tape.frames[indexAt(band.from) - 1].time;
    const turn = turns.findLast((e) => e.time_ms > before && e.time_ms <= band.from);
    if (turn) band.from = bands[i].to = turn.time_ms;
  });
  return bands;
}

/** @param {import("../lib/moment.js").PageProps} props */
export default function Elections({ moment }) {
  const { cluster } = moment;
  const axis = axisOf(moment);
  const isZoomed = route().params.has("zoom");
  const found = eventsOf(moment).filter(
    (e) => isOfElections(e) && (!isZoomed || share(axis, e.time_ms) % 1 > 0),
  );
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    { title: "Time", width: timeWidth(found[0]?.time_ms), cell: (e) => clock(e.time_ms) },
    { title: "Term", width: "3rem", from: 480, align: "end", cell: (e) => number(e.term) },
    {
      title: "Event",
      width: "10rem",
      from: 620,
      cell: (e) => html`
        <span class=${`mark ${mark(e).kind}`} aria-hidden="true">${mark(e).form}</span>
        ${` ${mark(e).word}`}
      `,
    },
    { title: "Description", cell: explained },
  ];
  const led = cluster.leader ? `led by server ${cluster.leader}` : "without a leader";
  return html`
    <header class="page-head"><h1>Elections</h1><${Spans} /></header>
    <${Panel} title=${`Term ${cluster.term}, ${led}`} hint="drag to zoom, click to go there">
      <${Lanes} moment=${moment} />
      <p class="legend">
        ${["leader", "candidate", "follower", "unknown"].map((role) => html`
          <span><i class=${`band ${role}`}></i> ${role}</span>
        `)}
        ${LEGEND.map(([form, kind, text]) => html`
          <span><span class=${`mark ${kind}`} aria-hidden="true">${form}</span> ${text}</span>
        `)}
      </p>
    <//>
    <${Panel} title="Election events" hint=${count(found.length, "event")} class="grow">
      <${Table}
        label="Elections"
        columns=${columns}
        rows=${found.reverse()}
        rowKey=${(/** @type {any} */ e) => `${e.seen_by} ${e.id}`}
        link=${(/** @type {any} */ e) =>
          here({ at: timeAfter(e), zoom: `${e.time_ms - 5000}-${e.time_ms + 5000}` })}
        empty=${html`
          <${Empty} call=${{ method: "POST", path: "/v1/cluster/leader", body: '{"member":2}' }}>
            No election in this time. A transfer makes one:
          <//>
        `}
      />
    <//>
  `;
}

/** @param {{moment: import("../lib/moment.js").Moment}} props */
function Lanes({ moment }) {
  const axis = axisOf(moment);
  const lanes = useMemo(() => {
    const ids = new Set(tape.frames.flatMap((f) => Object.keys(f.state.cluster.members)));
    return [...ids].map(Number).map((id) => ({ id, bands: bandsOf(id) }));
  }, [tape.frames]);
  const isDrawn = (/** @type {any} */ e) =>
    isOfElections(e) && !/^(leader|poll_g)/.test(e.type);
  const events = tape.events.filter((e) => isDrawn(e) && share(axis, e.time_ms) % 1 > 0);
  const band = (/** @type {ReturnType<typeof stretches>[0]} */ { value, from, to }) => {
    const [[role, term], left, right] = [value.split(" "), share(axis, from), share(axis, to)];
    const name = term && right - left > 0.08 ? `term ${term}` : "";
    const style = between(left, right);
    return right > left && html`<i class=${`band ${role}`} style=${style} data-name=${name}></i>`;
  };
  const said = moment.members.map((m) => `server ${m.id} ${m.role || "unknown"}`).join(", ");
  return html`
    <div class="lanes">
      <${Plot} moment=${moment} label=${`Roles over time. At this moment: ${said}`}>
        ${lanes.map(({ id, bands }) => html`
          <div class="lane" key=${id}>
            <b>Server ${id}</b>
            ${bands.map(band)}
            ${events.filter((e) => mark(e).lane === id).slice(-100).map((e) => html`
              <i
                class=${`lane-mark ${mark(e).kind} ${e.role ?? e.type}`}
                style=${between(share(axis, e.time_ms))}
                title=${`${clock(e.time_ms)} ${sentence(e)}`}
                data-form=${mark(e).form}
              ></i>
            `)}
          </div>
        `)}
      <//>
    </div>
  `;
}
