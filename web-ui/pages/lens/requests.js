// The latest requests of all servers that were slow, failed, or were refused.

import { get, typedOf } from "../../lib/api.js";
import { clock, micros, timeWidth, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Curl, Facts, Filter, Panel, Trouble } from "../../lib/parts.js";
import { here, route } from "../../lib/route.js";
import { contains } from "../../lib/scan.js";
import { Table } from "../../lib/table.js";

/** Returns the stages of a request, the longest first. @param {any} request */
function stages(request) {
  const known = Object.entries(request.stages).filter(([, us]) => us);
  return known.sort((a, b) => b[1] - a[1]).map(([name, us]) => [name.slice(0, -3), micros(us)]);
}

/** @param {any} r */
function asked(r) {
  return visible(`${r.method} ${r.path}${r.path === "/v1/kv" && r.key ? `/${r.key}` : ""}`);
}

/** Returns all that a filter can match. A name counts both encoded and as typed. @param {any} r */
function textOf(r) {
  const parts = [r.id, asked(r), typedOf(asked(r)), `${r.status} ${r.code ?? ""}`, r.principal];
  return parts.filter(Boolean).join(" ");
}

/** @param {{title: string, refused?: boolean}} props */
export function Requests({ title, refused }) {
  const { params } = route();
  const path = `/v1/server/slow?all${refused ? "&refused" : ""}`;
  const { data, problem, loading } = useAsked(() => get(path), [], { every: 3000 });
  const filter = params.get("filter") || "";
  /** @type {any[]} */
  const all = data?.requests ?? [];
  const rows = all.filter((r) => contains(textOf(r), filter));
  const keyOf = (/** @type {any} */ r) => `${r.id} ${r.time_ms}`;
  const one = all.find((r) => keyOf(r) === params.get("request"));
  const width = timeWidth(all.at(-1)?.time_ms);
  /** @type {import("../../lib/table.js").Column[]} */
  const columns = [
    { title: "Time", width, from: 500, cell: (r) => clock(r.time_ms) },
    { title: "Request id", width: "9rem", from: 800, cell: (r) => html`<code>${r.id}</code>` },
    { title: "Server", width: "3.4rem", from: 600, cell: (r) => r.server },
    { title: "Request", cell: asked },
    { title: "Status", width: "minmax(0, 0.6fr)", cell: (r) => `${r.status} ${r.code ?? ""}` },
    refused
      ? { title: "Token", width: "9rem", from: 700, cell: (r) => r.principal ?? "none, or unknown" }
      : { title: "Longest stage", width: "9rem", from: 950, cell: (r) => stages(r)[0]?.join(" ") },
    { title: "Latency", width: "4rem", align: "end", cell: (r) => micros(r.took_us) },
  ];
  const what = refused ? "get 401 or 403" : "take 100 ms, or get 429 or 5xx,";
  const since = `None since server ${live.state.server.id} started.`;
  const none = all.length ? "No matches." : `${since} Requests that ${what} would be here.`;
  return html`
    <${Panel}
      title=${title}
      hint="of all servers, the latest first"
      class="grow"
      actions=${html`<${Filter} label="Request id, key or code" /><${Curl} call=${{ path }} />`}
    >
      <${Trouble} problem=${problem} />
      ${one && html`
        <${Facts} of=${[["Request id", one.id], ["Token", one.principal ?? "–"], ...stages(one)]} />
      `}
      <${Table}
        label=${title}
        columns=${columns}
        rows=${rows}
        rowKey=${keyOf}
        link=${(/** @type {any} */ r) => here({ request: keyOf(r) })}
        selected=${params.get("request")}
        empty=${loading ? "Loading…" : data ? none : "Not available."}
      />
    <//>
  `;
}
