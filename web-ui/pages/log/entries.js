// The entries of a segment, page by page.

import { get } from "../../lib/api.js";
import { entryInWords } from "../../lib/commands.js";
import { dated } from "../../lib/dating.js";
import { bytes, clock, count, number, timeWidth } from "../../lib/format.js";
import { html, useEffect, useRef, useState } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Curl, Empty, Panel, Trouble } from "../../lib/parts.js";
import { isOpen } from "../../lib/rights.js";
import { change, here, route } from "../../lib/route.js";
import { Table } from "../../lib/table.js";
import { loadAll } from "../../lib/tape.js";

const PAGE = 200;

/** @param {{from: number, segment: any, until: number}} props */
export function Entries({ from, segment, until }) {
  const [state, setState] = useState(
    /** @type {any} */ ({ entries: [], next: from, ended: false, problem: null }),
  );
  const chosen = Number(route().params.get("entry"));
  const open = state.entries.find((/** @type {any} */ e) => e.index === chosen);
  const last = segment && segment.sealed ? segment.last_index : Infinity;
  // Not part of the state: the end of the table may come into sight again before the next render,
  // and `more` would still see the old state.
  const busy = useRef(false);
  const more = async () => {
    if (busy.current || state.next > last) return;
    busy.current = true;
    try {
      const page = await get(`/v1/log/entries?from=${state.next}&limit=${PAGE}`);
      const entries = page.entries.filter((/** @type {any} */ e) => e.index <= last);
      const next = page.next ?? (page.entries.length ? page.entries.at(-1).index + 1 : state.next);
      setState((/** @type {any} */ s) => ({
        entries: [...s.entries, ...entries],
        next,
        ended: page.next === null,
        problem: null,
      }));
    } catch (problem) {
      setState((/** @type {any} */ s) => ({ ...s, ended: true, problem }));
    }
    busy.current = false;
  };
  useEffect(() => void more(), []);
  useEffect(() => void loadAll(), []);
  const hasTokens = !isOpen() || state.entries.some((/** @type {any} */ e) => e.token_id);
  const newer = state.ended
    ? Math.min(last, until, live.state.server.log.last_index) - state.next + 1
    : 0;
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
      <${Trouble} problem=${state.problem} />
      <${Table}
        label="Entries"
        columns=${columns}
        rows=${state.entries.filter((/** @type {any} */ e) => e.index <= until)}
        rowKey=${(/** @type {any} */ e) => String(e.index)}
        onEnd=${state.ended ? undefined : more}
        link=${(/** @type {any} */ e) => here({ entry: e.index })}
        selected=${open ? String(open.index) : null}
        empty=${state.ended ? html`<${Empty}>No entry is left here.</${Empty}>` : "Loading…"}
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
