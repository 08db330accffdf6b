// Keys, as a tree or by prefix, a page at a time, with the selected key beside the list.

import { fromTyped, percent, typedOf, unpercent, utf8 } from "../lib/api.js";
import { count, number, time, visible } from "../lib/format.js";
import { html, useEffect, useMemo, useState } from "../lib/html.js";
import { consistency, live } from "../lib/live.js";
import { ListedName } from "../lib/names.js";
import { Choice, Curl, Empty, Filter, Icon, Panel, Trouble } from "../lib/parts.js";
import { mayAll, maySome } from "../lib/rights.js";
import { change, here, route } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { KeyCount, Life, Preview } from "./keys/cells.js";
import { Changes } from "./keys/changes.js";
import { Deleted } from "./keys/deleted.js";
import { FolderMenu, FolderNotice } from "./keys/folder/actions.js";
import { useFocusAcross } from "./keys/focus.js";
import { Editor } from "./keys/key.js";
import { MOST, PAGE, useListing } from "./keys/listing.js";
import { Progress, useMatches } from "./keys/matches.js";

/** Length of a name above which its column is widened. */
const LONG = 20;

/** The views of the history. @type {Record<string, {List: any, query: string, hint: string}>} */
const PAST = {
  changes: { List: Changes, query: "history?limit=1000", hint: "changes, newest first" },
  deleted: { List: Deleted, query: `deleted?limit=${PAGE}`, hint: "deleted keys, newest first" },
};

/** @param {import("../lib/moment.js").PageProps} props */
export default function Keys({ say }) {
  const { params } = route();
  const prefix = percent(unpercent(params.get("prefix") || ""));
  const view = ["list", "changes", "deleted"].find((name) => name === params.get("view")) ?? "tree";
  const maySearch = !PAST[view] && maySome("read", "keys", prefix);
  const part = (maySearch && params.get("filter")) || "";
  const tree = view === "tree" && !part;
  const key = percent(unpercent(params.get("key") || ""));
  const start = params.get("create") || "";
  const [typed, type] = useState("");
  const [done, setDone] = useState(/** @type {any} */ (null));
  useEffect(() => type(typedOf(prefix)), [prefix]);
  useFocusAcross(key || params.has("create"));
  const separator = tree ? "&separator=/" : "";
  const stale = consistency();
  const base = `/v1/kv?prefix=${prefix}&values=none&limit=${PAGE}${separator}`;
  const past = maySome("read", "keys", prefix) && PAST[view];
  const path = past ? `/v1/${past.query}&prefix=${prefix}&values=none` : base + stale;
  const listing = useListing(past || part ? "" : base, prefix);
  const matches = useMatches(prefix, part);
  /** @type {any} */
  const list = part ? matches : listing;
  const search = (/** @type {Event} */ e) => {
    e.preventDefault();
    change({ prefix: typed === typedOf(prefix) ? prefix : fromTyped(typed), key: null });
  };
  const unset = { create: null, version: null, against: null };
  const link = (/** @type {any} */ row) =>
    here(row.folder ? { prefix: row.name.id } : { key: row.name.id, ...unset });
  const show = (/** @type {any} */ name) =>
    tree && name.isText
      ? name.text.slice((utf8(unpercent(prefix)) || "").length) || name.text
      : name.text;
  const nameOf = (/** @type {any} */ { name }) => ({ ...name, text: show(name) });
  const hasLongNames = useMemo(
    () => list.rows.some((/** @type {any} */ row) => show(row.name).length > LONG),
    [list.rows],
  );
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    {
      title: "Key",
      width: `minmax(8rem, ${hasLongNames ? 4 : 1}fr)`,
      cell: (/** @type {any} */ r) => html`
        <span class="key-cell">
          <${Icon} of=${r.folder ? "folder" : "key"} />
          <${ListedName} row=${r} rows=${rows} name=${nameOf} />
          ${r.folder && html`<span class="offscreen">, folder</span>`}
        </span>
      `,
    },
    {
      title: "Value",
      width: "minmax(0, 1.5fr)",
      from: hasLongNames ? 480 : 0,
      cell: (r) => html`<${r.folder ? KeyCount : Preview} id=${r.name.id} item=${r.item} />`,
    },
    {
      title: "TTL",
      width: "minmax(max(13rem, 25%), 1.2fr)",
      from: 560,
      cell: (r) => r.item && html`<${Life} id=${r.name.id} item=${r.item} />`,
    },
    {
      title: "Version",
      width: "6.5rem",
      align: "end",
      from: 800,
      index: (r) => r.item?.version,
      cell: (r) => r.item?.version,
    },
  ];
  const { rows } = list;
  const example = { method: "PUT", path: `/v1/kv/${prefix}hello`, body: "world" };
  const rest = !list.next ? "" : list.rows.length < MOST ? ", more below" : ", the first of more";
  const whole = mayAll("read", "keys", prefix);
  const none = whole ? "No keys with this prefix." : "No readable keys with this prefix.";
  const names =
    list.busy && list.rows.length === 0 ? "loading…" : count(list.rows.length, "name") + rest;
  const isUnknown = !part && list.problem && !list.problem.isOfToken && list.rows.length === 0;
  const found = isUnknown ? "" : part ? count(rows.length, "match", "matches") : names;
  const said = past ? past.hint : found;
  const anywhere = here({ prefix: null, filter: typedOf(prefix) });
  const empty = part ? `No matches${list.next || list.problem ? " so far" : ""}.` : html`
    <${Empty} call=${example}>
      ${none} ${prefix && html`<a href=${anywhere}>Search for names that contain it</a>`}
    <//>
  `;
  return html`
    <h1>Keys</h1>
    ${done && html`
      <${FolderNotice}
        done=${done}
        onClose=${() => setDone(null)}
        onUndone=${(/** @type {string} */ report) => {
          say(report);
          setDone(null);
        }}
      />
    `}
    <div class=${`split ${key || params.has("create") ? "open" : ""}`}>
      <${Panel}
        title="Browse"
        hint=${whole ? said : `${said} (only those that your token may read)`}
        class="grow"
        actions=${html`
          <${FolderMenu} prefix=${prefix} onDone=${setDone} />
          ${maySome("write", "keys", prefix) && html`
            <button
              type="button"
              class="primary"
              onClick=${() => change({ key: null, create: prefix || "1" })}
            >
              New key
            </button>
          `}
        `}
      >
        <form class="bar-form" role="search" onSubmit=${search}>
          <label class="field grow">
            <span class="offscreen">Keys that begin with</span>
            <input
              value=${typed}
              placeholder="prefix: app/config/"
              onInput=${(/** @type {any} */ e) => type(e.currentTarget.value)}
              spellcheck=${false}
              autocomplete="off"
            />
          </label>
          <button type="submit">Find</button>
          ${maySearch && html`<${Filter} label="Name contains" />`}
          <${Choice}
            label="How keys are listed"
            value=${view}
            options=${[
              ["tree", "Tree"],
              ["list", "List"],
              ["changes", "Recent changes"],
              ["deleted", "Recently deleted"],
            ]}
            onChange=${(/** @type {string} */ v) => change({ view: v === "tree" ? null : v })}
          />
          <${Curl} call=${{ path }} />
        </form>
        ${tree && html`<${Crumbs} prefix=${prefix} />`}
        ${stale && !isUnknown && html`
          <p class="caution">
            No leader is known: this is what server ${live.state.server.id} has, as of index${" "}
            ${number(live.state.server.applied_index)}. It may be old.
          </p>
        `}
        <${Trouble} problem=${list.problem} />
        ${part && html`<${Progress} of=${matches} />`}
        ${list.behind && html`
          <p class="note row" role="status">
            This list was read at ${time(list.at)} and may be outdated. Long lists do not
            refresh automatically.${" "}
            <button type="button" onClick=${list.again}>
              Refresh
            </button>
          </p>
        `}
        ${past ? html`
          <${past.List} path=${path} prefix=${prefix} selected=${key} say=${say} />
        ` : html`
          <${Table}
            label="Keys"
            columns=${columns}
            rows=${rows}
            rowKey=${(/** @type {any} */ r) => `${r.folder}${r.name.id}`}
            link=${link}
            onEnd=${list.more}
            selected=${key ? `false${key}` : null}
            empty=${list.busy ? "Loading…" : isUnknown ? "Not available." : empty}
          />
        `}
      </${Panel}>
      ${(key || params.has("create")) && html`
        <${Editor} key=${key || `new ${start}`} id=${key} start=${start} say=${say} />
      `}
    </div>
  `;
}

/** The path to a prefix, level by level. @param {{prefix: string}} props */
function Crumbs({ prefix }) {
  // Splits at the encoded slashes, because a level may not be text.
  const levels = prefix.split("%2F").slice(0, -1);
  let to = "";
  return html`
    <nav class="crumbs" aria-label="Where in the tree">
      <button type="button" class="quiet" onClick=${() => change({ prefix: null })}>
        all
      </button>
      ${levels.map((level) => {
        to += `${level}%2F`;
        const here = to;
        return html`
          <span key=${here}>
            <span aria-hidden="true">/</span>
            <button type="button" class="quiet" onClick=${() => change({ prefix: here })}>
              ${visible(typedOf(level)) || "(empty)"}
            </button>
          </span>
        `;
      })}
    </nav>
  `;
}
