// The entries of a segment, page by page.

import { get } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { entryInWords } from "../../lib/commands.js";
import { dated } from "../../lib/dating.js";
import { bytes, clock, count, number, timeWidth } from "../../lib/format.js";
import { html, useEffect } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Curl, Empty, Panel, Trouble } from "../../lib/parts.js";
import { isOpen } from "../../lib/rights.js";
import { change, here, route } from "../../lib/route.js";
import { Table } from "../../lib/table.js";
import { loadAll } from "../../lib/tape.js";

const PAGE = 200;

/** @param {{from: number, segment: any, until: number}} props */
export function Entries({ from, segment, until }) {
  const last = segment?.sealed ? segment.last_index : Infinity;
  const first = { entries: /** @type {any[]} */ ([]), next: from, ended: false };
  /** @param {AbortSignal} signal @param {typeof first} [before] */
  const load = async (signal, before = first) => {
    if (before.next > last) return { ...before, ended: true };
    const page = await get(`/v1/log/entries?from=${before.next}&limit=${PAGE}`, signal);
    const entries = page.entries.filter((/** @type {any} */ e) => e.index <= last);
    const next = page.next ?? (page.entries.at(-1)?.index ?? before.next - 1) + 1;
    return { entries: [...before.entries, ...entries], next, ended: page.next === null };
  };
  const { data: state = first, problem, more } = useAsked(load, [live.state.server.id]);
  const chosen = Number(route().params.get("entry"));
  const open = state.entries.find((e) => e.index === chosen);
  useEffect(() => void loadAll(), []);
  const hasTokens = !isOpen() || state.entries.some((/** @type {any} */ e) => e.token_id);
  const newer = state.ended
    ? Math.min(last, until, live.state.server.log.last_index) - state.next + 1
    : 0;
  const unread = problem ? "Not available." : "Loading…";
  const columns = [
    {
      title: "Index",
      width: "3.5rem",
      index: (/** @type {any} */ e) => e.index,
      align: "end",
      cell: (/** @type {any} */ e) => number(e.index),
    },
    {
      title: "Term",
      width: "4rem",
      align: "end",
      from: 560,
      cell: (/** @type {any} */ e) => e.term,
    },
    {
      title: "Time",
      width: `calc(${timeWidth(state.entries[0]?.time_ms)} + 1rem)`,
      from: 700,
      cell: (/** @type {any} */ e) => html`<time>${dated(e, clock)}</time>`,
    },
    { title: "Kind", width: "7rem", from: 480, cell: (/** @type {any} */ e) => e.kind },
    {
      title: "Token",
      width: "6.5rem",
      from: 620,
      index: (/** @type {any} */ e) => e.token_id,
      cell: (/** @type {any} */ e) => e.token_id,
    },
    { title: "Mode", width: "6rem", from: 800, cell: (/** @type {any} */ e) => e.mode },
    {
      title: "Bytes",
      width: "5.5rem",
      align: "end",
      from: 500,
      cell: (/** @type {any} */ e) => bytes(e.bytes),
    },
    { title: "Description", cell: entryInWords },
  ].filter((c) => c.title !== "Token" || hasTokens);
  return html`
    <${Panel}
      title=${`Entries from ${number(from)}`}
      hint=${segment ? `of ${segment.file}` : ""}
      class="grow"
      actions=${html`
        <${Curl} call=${{ path: `/v1/log/entries?from=${from}&limit=${PAGE}` }} />
        <button type="button" class="quiet" onClick=${() => change({ from: null })}>
          Close
        </button>
      `}
    >
      <${Trouble} problem=${problem} />
      <${Table}
        label="Entries"
        columns=${columns}
        rows=${state.entries.filter((/** @type {any} */ e) => e.index <= until)}
        rowKey=${(/** @type {any} */ e) => String(e.index)}
        onEnd=${state.ended ? undefined : more}
        link=${(/** @type {any} */ e) => here({ entry: e.index })}
        selected=${open ? String(open.index) : null}
        empty=${state.ended ? html`<${Empty}>No entry is left here.</${Empty}>` : unread}
      />
      ${newer > 0 && html`
        <p class="note row" role="status">
          ${count(newer, "entry has", "entries have")} come since.${" "}
          <button type="button" onClick=${more}>
            Load more
          </button>
        </p>
      `}
      ${open && html`
        <pre class="entry" tabindex="0" role="region" aria-label=${`Entry ${open.index}`}>
          ${JSON.stringify(open, null, 2)}
        </pre>
      `}
    </${Panel}>
  `;
}
