// The overview: failures, members, rates and latencies of the whole cluster, and the latest events.

import { Spans } from "../lib/axis.js";
import { Chart } from "../lib/chart.js";
import { mark, sentence } from "../lib/events.js";
import { difference, highest, isKnown } from "../lib/figures.js";
import { UNKNOWN, clock, duration, micros, number, short } from "../lib/format.js";
import { html } from "../lib/html.js";
import { whole } from "../lib/ids.js";
import { axisOf, eventsOf, isGap, timeAfter } from "../lib/moment.js";
import { Empty, Facts, Panel } from "../lib/parts.js";
import { here, href } from "../lib/route.js";
import { indexAt, kindOf, tape, total } from "../lib/tape.js";
import { FIGURES, MemberTable, Role, Status } from "./members/columns.js";
import { Backups } from "./overview/backups.js";
import { Limits } from "./overview/limits.js";
import { Quotas } from "./overview/quotas.js";

/** @typedef {import("../lib/figures.js").Figure} Figure */
/** @typedef {import("../lib/tape.js").Frame} Frame */
/** @typedef {import("../lib/moment.js").Moment} Moment */

/** Kinds of requests. Each always has the same colour; 6 is that of failures. */
const KINDS = Object.entries({
  write: 1,
  "read, linearizable": 2,
  "read, lease": 3,
  "read, sequential": 4,
  transaction: 5,
  command: 7,
  lock: 8,
  session: 9,
  wait: 10,
});
const PROTOCOLS = Object.entries({ HTTP: 1, etcd: 2, native: 3 });

/** @param {import("../lib/moment.js").PageProps} props */
export default function Overview({ moment }) {
  const events = eventsOf(moment).slice(-8).reverse();
  return html`
    <header class="page-head"><h1>Overview</h1><${Spans} /></header>
    <${Numbers} moment=${moment} />
    ${moment.members.length > 3 ? html`
      <div class="panel bare"><${MemberTable} moment=${moment} more=${FIGURES} /></div>
    ` : html`
      <div class="cards">
        ${moment.members.map((m) => html`<${Card} key=${m.id} member=${m} moment=${moment} />`)}
      </div>
    `}
    <${Charts} moment=${moment} />
    <${Limits} moment=${moment} />
    <${Quotas} moment=${moment} />
    <${Backups} moment=${moment} />
    <${Panel} title="Recent events" actions=${html`<a href=${href("tail")}>All events</a>`}>
      ${events.length === 0 && html`
        <${Empty}>Elections, restarts and snapshots of the last hour would be here.<//>
      `}
      <ol class="events">
        ${events.map((e) => html`
          <li key=${`${e.seen_by} ${e.id}`}>
            <time>${clock(e.time_ms)}</time>
            <span class=${`mark ${mark(e).kind}`} aria-hidden="true">${mark(e).form}</span>
            <a class="plain one-line" href=${here({ at: timeAfter(e) })}>
              ${whole(sentence(e))}
            </a>
          </li>
        `)}
      </ol>
    <//>
  `;
}

/** @param {{moment: Moment}} props */
function Numbers({ moment: { index, time: now, server: own, members } }) {
  // This server may be behind, or keep no state.
  const server = members.find((m) => m.leads && m.report.machine)?.report ?? own;
  const last = tape.frames.slice(Math.max(0, index - 9), index + 1);
  const frames = last.filter((f) => now - f.time < 11000);
  const seconds = frames.reduce((sum, f) => sum + f.span, 0) / 1000;
  const [all, failed] = [total(frames, "count"), total(frames, "failed")];
  const slowest = highest(frames.flatMap((f) => f.operations.map((o) => o.p99_us)));
  const { keys, locks, lock_waiters: waiting } = server.machine ?? {};
  const percentage = failed ? `✕ ${Number(((failed / all) * 100).toPrecision(2))} %` : "0 %";
  return html`
    <div class=${`panel numbers ${failed ? "failing" : ""}`}>
      <${Facts}
        of=${[
          ["Failed, 10 s", seconds ? percentage : UNKNOWN],
          ["Requests/s", short(seconds ? all / seconds : null)],
          ["Worst p99", micros(slowest)],
          ["Keys", number(keys)],
          ["Sessions", number(server.sessions)],
          ["Locks, waits", `${number(locks)} · ${number(waiting)}`],
        ]}
      />
    </div>
  `;
}

/** @param {{member: import("../lib/figures.js").Member, moment: Moment}} props */
function Card({ member: m, moment }) {
  const page = href("members", { member: String(m.id) });
  return html`
    <article class=${`card ${m.leads ? "leads" : ""}`} aria-label=${`Server ${m.id}`}>
      <header>
        <h2><a class="plain" href=${page}>Server ${m.id}</a></h2>
        <${Role} member=${m} />
        <span class="spring"></span>
        <${Status} member=${m} fresh=${moment.fresh} />
      </header>
      <${Facts} of=${[0, 1, 3].map((i) => [FIGURES[i].title, FIGURES[i].cell(m)])} />
    </article>
  `;
}

/** @typedef {{count: number, failed: number, p99_us: number | null}} Requests */
/** @typedef {(frame: Frame, requests: Requests[]) => Figure} Measure */

/** @param {"count" | "failed"} name @returns {Measure} */
const rate = (name) => (frame, operations) =>
  (total([{ ...frame, operations }], name) * 1000) / frame.span;

/** @type {Measure} */
const latency = (_, all) => highest(all.map((o) => o.p99_us));

/** Returns the entries committed a second. @param {Frame} frame @param {number} index */
function commits(frame, index) {
  const before = tape.frames[index - 1];
  if (!before || isGap(before, frame)) return null;
  // A server that has not caught up knows no index yet, and the whole log would count as new.
  const [from, to] = [before, frame].map(({ state }) =>
    highest(Object.values(state.servers).map((s) => (s.machine ? s.commit_index : null))),
  );
  const entries = difference(to, from);
  return isKnown(entries) ? (Math.max(0, entries) * 1000) / (frame.time - before.time) : null;
}

/** @param {{moment: Moment}} props */
function Charts({ moment }) {
  const { from, to } = axisOf(moment);
  const frames = tape.frames.slice(indexAt(from), indexAt(to) + 1);
  /** @param {[string, number][]} groups @param {typeof kindOf} groupOf */
  const by = (groups, groupOf) => (/** @type {Measure} */ figure) => {
    const used = new Set(frames.flatMap((f) => f.operations.map(groupOf)));
    return groups.filter(([name]) => used.has(name)).map(([name, color]) => {
      /** @param {Frame} f */
      const of = (f) => figure(f, f.operations.filter((o) => groupOf(o) === name));
      return { name, color, of };
    });
  };
  const [byKind, byProtocol] = [by(KINDS, kindOf), by(PROTOCOLS, (o) => o.protocol ?? "HTTP")];
  /** @param {(state: any, id: number) => Figure} of */
  const byMember = (of) =>
    moment.members.filter((m) => m.type !== "reserve").slice(0, 9).map(({ id }, i) => {
      const color = KINDS[i][1];
      return { name: `server ${id}`, color, of: (/** @type {Frame} */ f) => of(f.state, id) };
    });
  const failed = (/** @type {Frame} */ f) => (total([f], "failed") * 1000) / f.span;
  const lagOf = (/** @type {any} */ m) => (m?.match_index ? m.lag_ms : undefined);
  const protocols = [
    ["Failures by protocol", byProtocol(rate("failed")), short],
    ["Requests by protocol", byProtocol(rate("count")), short],
    ["Latency by protocol, p99", byProtocol(latency), micros],
  ];
  const charts = [
    ["Failed requests per second", [{ name: "all protocols", color: 6, of: failed }], short],
    ["Requests per second", byKind(rate("count")), short],
    ["Latency, p99", byKind(latency), micros],
    ...(byProtocol(latency).some(({ name }) => name !== "HTTP") ? protocols : []),
    ["Commits per second", [{ name: "entries", color: 1, of: commits }], short],
    ["Lag behind the leader", byMember((s, id) => lagOf(s.cluster.members[id])), duration],
    ["Fsync latency", byMember((s, id) => s.servers[id]?.flush_us), micros],
  ];
  return html`
    <div class="charts">
      ${charts.map(([title, lines, show]) => html`
        <${Chart} ...${{ moment, title, lines, show }} log=${show === micros} />
      `)}
    </div>
  `;
}
