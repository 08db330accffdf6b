// Live events of the cluster, of keys, and of the log.

import { fromTyped, percent, typedOf, unpercent } from "../lib/api.js";
import { useAsked } from "../lib/asked.js";
import { stretches } from "../lib/axis.js";
import { dated } from "../lib/dating.js";
import { clock, count, duration, number, timeWidth, visible } from "../lib/format.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../lib/html.js";
import { whole } from "../lib/ids.js";
import { hasKeys, live } from "../lib/live.js";
import { eventsOf } from "../lib/moment.js";
import { ListedName } from "../lib/names.js";
import { Choice, Curl, Empty, Filter, Panel, Trouble } from "../lib/parts.js";
import { forbidden, maySome, mayTail } from "../lib/rights.js";
import { change, remember, route } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { EMPTY, KEPT, feedRow, followKeys, followLog, gapRow, startOf } from "../lib/tail.js";
import { tape } from "../lib/tape.js";

const textOf = (/** @type {{text: string}} */ { text }) => ({ text, isText: true });

/** @type {[string, string][]} */
const SOURCES = [
  ["cluster", "Cluster"],
  ["keys", "Keys"],
  ["log", "Log entries"],
];

/** @param {import("../lib/moment.js").PageProps} props */
export default function Tail({ moment }) {
  const { params } = route();
  // Only the events of the cluster are recorded.
  const sources = SOURCES.filter(
    ([id]) => mayTail(id) && (id !== "keys" || hasKeys()) && (id === "cluster" || !moment.past),
  );
  const [source] = sources.find(([id]) => id === params.get("source")) ?? sources[0];
  const prefix = percent(unpercent(params.get("prefix") || ""));
  const [typed, type] = useState("");
  useEffect(() => type(typedOf(prefix)), [prefix]);
  const filter = params.get("filter");
  const [held, setHeld] = useState(/** @type {typeof EMPTY.rows | null} */ (null));
  const [open, setOpen] = useState(/** @type {any} */ (null));
  useLayoutEffect(() => {
    setHeld(null);
    setOpen(null);
  }, [source, prefix, live.cluster, moment.past && moment.time]);
  const other = useTail(source, prefix);
  const about = [tape.events, tape.whole, live.movedFrom, moment.past && moment.time];
  const feed = useMemo(() => feedRows(moment), about);
  const all = source === "cluster" ? feed : other.rows;
  const shown = (held ?? all).filter(
    (/** @type {any} */ r) =>
      !filter ||
      r.what === "gap" ||
      `${r.what} ${r.text} ${r.index}`.toLowerCase().includes(filter.toLowerCase()),
  );
  const calls = {
    cluster: { path: "/v1/cluster/events", headers: { Accept: "text/event-stream" } },
    keys: { path: `/v1/changes?prefix=${prefix}`, headers: { Accept: "text/event-stream" } },
    log: { path: "/v1/log/entries?limit=200" },
  };
  const columns = [
    {
      title: "Time",
      width: `calc(${timeWidth(shown[0]?.time ?? 0)} + ${source === "log" ? 1 : 0}rem)`,
      cell: (/** @type {any} */ r) =>
        r.time ? html`<time>${r.logged ? dated(r.logged, clock) : clock(r.time)}</time>` : "–",
    },
    {
      title: source === "cluster" ? "Term" : "Index",
      width: "7.5rem",
      index: (/** @type {any} */ r) => Number(r.index),
      align: /** @type {"end"} */ ("end"),
      from: 480,
      cell: (/** @type {any} */ r) => r.index && number(Number(r.index)),
    },
    {
      title: "Event",
      width: "8rem",
      from: source === "keys" ? 0 : 480,
      cell: (/** @type {any} */ r) => html`
        <span class=${r.what === "gap" ? "gap" : "what"}>
          ${r.what === "gap" ? "⋯ gap" : r.what}
        </span>
      `,
    },
    {
      title: "Description",
      cell: (/** @type {any} */ r) => source === "keys" && r.what !== "gap"
        ? html`<${ListedName} row=${r} rows=${shown} name=${textOf} />`
        : html`<span class="one-line name">${whole(visible(r.text))}</span>`,
    },
  ];
  const example = { method: "PUT", path: `/v1/kv/${prefix}hello`, body: "world" };
  const isKnown = all.length > 0 || (source === "cluster" ? tape.whole : other.isKnown);
  const hasNoLog = source === "log" && moment.server.type === "reserve";
  const empty = () => {
    if (all.length > 0 && filter) return "No matches.";
    if (hasNoLog) return `Server ${moment.server.id} is a reserve member, and gets no entries.`;
    if (!isKnown) return other.problem ? "Not available." : "Loading…";
    return html`<${Empty} call=${source !== "cluster" && example}>Nothing yet.<//>`;
  };
  const hint =
    `${count(isKnown ? shown.length : undefined, "line")}, the last ${number(KEPT)} are kept` +
    (held ? `; held, ${newSince(held, all)} new` : "");
  return html`
    <h1>Events</h1>
    <${Panel}
      title="Event stream"
      hint=${hint}
      class="grow"
      actions=${html`
        <button type="button" aria-pressed=${!!held} onClick=${() => setHeld(held ? null : all)}>
          ${held ? "Follow" : "Stop following"}
        </button>
        <${Curl} call=${calls[/** @type {"log"} */ (source)]} />
      `}
    >
      <form
        class="bar-form"
        onSubmit=${(/** @type {Event} */ e) => {
          e.preventDefault();
          if (typed !== typedOf(prefix)) change({ prefix: fromTyped(typed), after: null });
        }}
      >
        <${Choice}
          label="Source"
          value=${source}
          options=${sources}
          onChange=${(/** @type {string} */ v) => change({ source: v, after: null })}
        />
        ${source === "keys" && html`
          <label class="field">
            <span class="offscreen">Keys that begin with</span>
            <input
              value=${typed}
              placeholder="prefix, then Enter"
              onInput=${(/** @type {any} */ e) => type(e.currentTarget.value)}
              spellcheck=${false}
            />
          </label>
        `}
        <${Filter} label="Filter events" />
        <button type="submit" hidden></button>
      </form>
      <${Trouble} problem=${other.problem} />
      <${Table}
        label="Events"
        columns=${columns}
        rows=${shown}
        rowKey=${(/** @type {any} */ r) => r.id}
        follow=${!held}
        onOpen=${setOpen}
        selected=${open?.id ?? null}
        height=${28}
        empty=${empty()}
      />
      ${open && html`
        <pre class="entry" tabindex="0" role="region" aria-label="The event">
          ${JSON.stringify(open.data, null, 2)}
        </pre>
      `}
    </${Panel}>
  `;
}

/**
 * Counts the rows that have come since some were held.
 * @param {typeof EMPTY.rows} held @param {typeof EMPTY.rows} all
 */
function newSince(held, all) {
  const ids = new Set(held.map((row) => row.id));
  const added = all.filter((row) => !ids.has(row.id)).length;
  return added >= KEPT ? `at least ${number(added)}` : number(added);
}

/**
 * Returns the rows of the cluster's events, and one for each gap in the recording.
 * @param {import("../lib/moment.js").Moment} moment
 */
function feedRows(moment) {
  const gaps = stretches(() => "").filter((s) => s.value && s.from < moment.time);
  const rows = gaps.map(({ from, to }) => ({
    ...gapRow(String(from), `nothing was recorded for ${duration(to - from)}`),
    time: from,
  }));
  const { id } = moment.server;
  if (live.movedFrom && live.movedFrom !== String(id)) {
    const text = `server ${live.movedFrom} may have recorded events that server ${id} lacks`;
    rows.push({ ...gapRow("moved", text), time: 0 });
  }
  return [...eventsOf(moment).map(feedRow), ...rows].sort((a, b) => (a.time ?? 0) - (b.time ?? 0));
}

/** @param {string} source @param {string} prefix */
function useTail(source, prefix) {
  /** @param {AbortSignal} signal @param {typeof EMPTY} [tail] */
  const load = async (signal, tail = { ...EMPTY, after: startInAddress() }) => {
    if (source !== "keys") return source === "log" ? followLog(tail, signal) : EMPTY;
    if (!maySome("read", "keys", prefix)) throw forbidden("read keys with this prefix");
    return followKeys(prefix, tail, signal);
  };
  const every = useRef(0);
  const { data = EMPTY, problem } = useAsked(load, [source, prefix], { every: every.current });
  every.current = data.isBusy ? 0 : 1000;
  // A failover or a reload makes a new page, which reads the same rows again.
  const start = startOf(data);
  useLayoutEffect(() => {
    if (start !== null) remember({ after: String(start) });
  });
  return { rows: data.rows, problem, isKnown: data !== EMPTY && !problem };
}

function startInAddress() {
  const text = route().params.get("after") ?? "";
  return /^\d{1,15}$/.test(text) ? Number(text) : null;
}
