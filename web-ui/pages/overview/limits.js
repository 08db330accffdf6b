// The usage of limits, the fullest first.

import { html } from "../../lib/html.js";
import { usages } from "../../lib/limits.js";
import { Bar, Panel } from "../../lib/parts.js";
import { here, route } from "../../lib/route.js";
import { Table } from "../../lib/table.js";

/** @typedef {import("../../lib/limits.js").Usage} Usage */

/** The number of limits that the panel shows although none is nearly full. */
const FULLEST = 4;

/** @type {{title: string, cell: (row: Usage) => unknown}[]} */
const COLUMNS = [
  { title: "Limit on", cell: (row) => html`<span title=${row.remedy}>${row.title}</span>` },
  {
    title: "Usage",
    cell: ({ percent, amount, warns }) => {
      const label = `${warns ? "▲ " : ""}${amount} (${Math.floor(percent)} %)`;
      return html`<${Bar} share=${percent / 100} label=${label} />`;
    },
  },
];

/** @param {import("../../lib/moment.js").PageProps} props */
export function Limits({ moment }) {
  const all = usages(moment).sort((a, b) => b.percent - a.percent);
  if (all.length === 0) return null;
  const isOpen = route().params.has("limits");
  const fullest = all.filter((row) => row.warn_percent).filter((it, i) => it.warns || i < FULLEST);
  const to = here({ limits: isOpen ? null : "all" });
  const toggle = html`<a href=${to}>${isOpen ? "Fullest only" : "All limits"}</a>`;
  const name = (/** @type {Usage} */ row) => row.name;
  return html`
    <${Panel} title="Limits" class="limits" actions=${toggle}>
      <${Table} label="Limits" columns=${COLUMNS} rows=${isOpen ? all : fullest} rowKey=${name} />
    <//>
  `;
}
