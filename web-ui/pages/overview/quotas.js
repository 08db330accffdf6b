// The usage of quotas. The totals are recorded, while those of prefixes and tokens are only live.

import { get } from "../../lib/api.js";
import { Chart } from "../../lib/chart.js";
import { isKnown } from "../../lib/figures.js";
import { bytes, number, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html } from "../../lib/html.js";
import { reportOf } from "../../lib/moment.js";
import { Bar, Facts, Panel, Trouble } from "../../lib/parts.js";
import { here, route } from "../../lib/route.js";
import { Table } from "../../lib/table.js";

/** @typedef {import("../../lib/figures.js").Figure} Figure */
/** @typedef {{used: Figure, limit?: Figure}} Amount */
/** @typedef {Amount & {name: string, show: (n: Figure) => string}} Row */
/**
 * @typedef {object} Usage
 * @property {Amount} sessions
 * @property {{prefix: string, prefix_encoding?: string, bytes: Amount, keys: Amount}[]} prefixes
 * @property {{token: string, sessions: Amount}[]} tokens
 */

/** @param {Amount} amount */
function share({ used, limit }) {
  if (limit === 0) return 1;
  return isKnown(used) && isKnown(limit) ? used / limit : 0;
}

/** @param {Amount & Pick<Row, "show">} row */
function usage(row) {
  const { used, limit, show } = row;
  if (!isKnown(limit))
    return html`<span class="bar-label">${show(used)}, no limit</span>`;
  return html`<${Bar} share=${share(row)} label=${`${show(used)} of ${show(limit)}`} />`;
}

const COLUMNS = [
  { title: "Quota", cell: (/** @type {Row} */ row) => row.name },
  { title: "Usage", cell: usage, order: share },
];

/** @param {Usage} all @returns {Row[]} */
function rowsOf({ prefixes, sessions, tokens }) {
  const ofPrefixes = prefixes.flatMap((one) => {
    const under = `under "${visible(one.prefix)}"${one.prefix_encoding ? " (base64)" : ""}`;
    return [
      { name: `Bytes ${under}`, ...one.bytes, show: bytes },
      { name: `Keys ${under}`, ...one.keys, show: number },
    ];
  });
  return [
    ...ofPrefixes,
    { name: "Sessions per token", ...sessions, show: number },
    ...tokens.map((one) => ({ name: `Sessions of ${one.token}`, ...one.sessions, show: number })),
  ];
}

function Details() {
  const load = () => get("/v1/quotas?consistency=sequential").then(rowsOf);
  const { data = [], problem } = useAsked(load, [], { every: 2000, quiet: true });
  return html`
    <${Trouble} problem=${problem} />
    <${Table} label="Quotas" columns=${COLUMNS} rows=${data} rowKey=${COLUMNS[0].cell} />
  `;
}

/** @param {{moment: import("../../lib/moment.js").Moment, title: string, name: string}} props */
function Size({ moment, title, name }) {
  /** @type {(field: string) => import("../../lib/chart.js").Line["of"]} */
  const figure = (field) => ({ state }) => reportOf(state, state.source).machine?.[field];
  const lines = [
    { name: "used", color: 1, of: figure(`${name}_bytes`) },
    { name: "quota", color: 6, of: figure(`${name}_quota_bytes`) },
  ];
  return html`<${Chart} ...${{ moment, title, lines }} show=${bytes} />`;
}

/** @param {import("../../lib/moment.js").PageProps} props */
export function Quotas({ moment }) {
  const { members, server } = moment;
  const isLive = moment.fresh && !moment.past;
  const figures = members.find((m) => m.leads)?.report.machine ?? server.machine;
  if (figures?.stored_bytes === undefined) return null;
  const total = (/** @type {string} */ name) =>
    usage({ used: figures[`${name}_bytes`], limit: figures[`${name}_quota_bytes`], show: bytes });
  const isOpen = route().params.has("quotas");
  const to = here({ quotas: isOpen ? null : "all" });
  const toggle = html`<a href=${to}>${isOpen ? "Totals only" : "Prefixes and tokens"}</a>`;
  return html`
    <div class="charts sizes">
      <${Size} moment=${moment} title="Data size" name="stored" />
      <${Size} moment=${moment} title="Memory for data" name="memory" />
    </div>
    <${Panel} title="Quotas" class="quotas" actions=${isLive && toggle}>
      <${Facts} of=${[["Stored bytes", total("stored")], ["Memory", total("memory")]]} />
      ${isLive && isOpen && html`<${Details} />`}
    <//>
  `;
}
