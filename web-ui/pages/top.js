// Who is doing this: the busiest keys, locks and callers, and the largest prefixes.

import { get, named } from "../lib/api.js";
import { bytes, number, short, visible } from "../lib/format.js";
import { useAsked } from "../lib/asked.js";
import { html } from "../lib/html.js";
import { live } from "../lib/live.js";
import { ListedName } from "../lib/names.js";
import { Curl, Panel, Trouble } from "../lib/parts.js";
import { isOpen, mayAll } from "../lib/rights.js";
import { href } from "../lib/route.js";
import { Table } from "../lib/table.js";

const [TRAFFIC, SIZES] = ["/v1/top", "/v1/top/sizes"];

/** @typedef {import("../lib/table.js").Column} Column */

/** @type {(title: string, cell: Column["cell"]) => Column} */
const figure = (title, cell) => ({ title, width: "4.6rem", align: "end", cell });
const RATES = [
  figure("Reads/s", (r) => short(r.reads)),
  figure("Writes/s", (r) => short(r.writes)),
];
/** @type {Column[]} */
const OF_TOKENS = [{ ...figure("Id", (r) => r.id ?? "–"), index: (r) => r.id }, ...RATES];
const AMOUNTS = [figure("Keys", (r) => number(r.keys)), figure("Size", (r) => bytes(r.bytes))];

const idOf = (/** @type {any} */ row) => named(row, "name").id;
const nameOf = (/** @type {any} */ r) => named({ ...r, name: r.name || "(all keys)" }, "name");

/**
 * @param {object} props
 * @param {string} props.title
 * @param {string} props.of the title of the names
 * @param {any[] | undefined} props.rows
 * @param {Column[]} [props.figures]
 * @param {string} [props.param] the parameter of the Keys or Locks page that takes a name
 * @param {string} props.empty
 * @param {boolean} props.failed true if the rows cannot be read
 */
function List({ title, of, rows, figures = RATES, param, empty, failed }) {
  const cell = (/** @type {any} */ r) =>
    html`<${ListedName} row=${r} rows=${rows} name=${nameOf} />`;
  const page = param === "lock" ? "locks" : "keys";
  return html`
    <${Panel} title=${title} class="ranking">
      <${Table}
        label=${title}
        columns=${[{ title: of, cell }, ...figures]}
        rows=${rows ?? []}
        rowKey=${(/** @type {any} */ r) => `${idOf(r)} ${r.id}`}
        link=${param && ((/** @type {any} */ r) => href(page, { [param]: idOf(r) }))}
        empty=${rows ? empty : failed ? "Not available." : "Loading…"}
      />
    <//>
  `;
}

export default function Top() {
  const { data: last, problem } = useAsked(() => get(TRAFFIC), [], { every: 2000 });
  // The rates from before a failure are not those of the last ten seconds.
  const data = problem ? undefined : last;
  const { id, type } = live.state.server;
  const isReserve = type === "reserve";
  // A server reads all keys for this.
  const readSizes = async () => (isReserve ? { prefixes: [] } : get(SIZES));
  const sizes = useAsked(readSizes, [isReserve], { every: 30000, quiet: true });
  const noSizes = isReserve
    ? `Not available: server ${id} is a reserve member, and keeps no keys.`
    : "No key has a slash.";
  const failed = Boolean(problem);
  const empty = data?.missing.length ? "No requests at the servers that answer." : "No requests.";
  /** @param {string} list @param {string} of @param {object} [more] */
  const busiest = (list, of, more) => html`
    <${List} title="Busiest ${list}" rows=${data?.[list]} ...${{ of, failed, empty, ...more }} />
  `;
  return html`
    <div class="page-head">
      <h1>Top</h1>
      <${Curl} call=${{ path: TRAFFIC }} />
    </div>
    <p class="note">
      The rates are estimated from the last ten seconds, on all ports and members.
      ${!mayAll("read", "keys") && " Keys that your token may not read do not count."}
    </p>
    <${Trouble} problem=${problem ?? sizes.problem} />
    ${data?.missing.map((/** @type {any} */ { id, error }) => html`
      <p class="caution">Server ${id} is not counted: ${visible(error)}.</p>
    `)}
    <div class="pair">
      ${busiest("keys", "Key", { param: "key" })}
      ${busiest("prefixes", "Prefix", { param: "prefix" })}
      ${busiest("locks", "Lock", { param: "lock" })}
      ${!isOpen() && busiest("tokens", "Token", { figures: OF_TOKENS })}
      ${busiest("addresses", "Address")}
      <${List}
        title="Largest prefixes"
        of="Prefix"
        rows=${sizes.problem ? undefined : sizes.data?.prefixes}
        failed=${sizes.problem}
        figures=${AMOUNTS}
        param="prefix"
        empty=${noSizes}
      />
    </div>
  `;
}
