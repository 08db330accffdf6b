// The keys that were deleted or have expired within the history, and are still absent.

import { named } from "../../lib/api.js";
import { actor, bytes, number, time, timeWidth } from "../../lib/format.js";
import { html, useState } from "../../lib/html.js";
import { ListedName } from "../../lib/names.js";
import { Table } from "../../lib/table.js";
import { Footer, historyLink, newest, useHistory } from "./history.js";
import { mayUndo, Undo } from "./undo.js";

const nameOf = (/** @type {any} */ row) => named(row, "key");
const idOf = (/** @type {any} */ row) => nameOf(row).id;

/**
 * @param {object} props
 * @param {string} props.path
 * @param {string} props.prefix
 * @param {string} props.selected
 * @param {(text: string) => void} props.say
 */
export function Deleted({ path, prefix, selected, say }) {
  const history = useHistory(path, newest(idOf));
  const [undoing, setUndoing] = useState(/** @type {any} */ (null));
  const rows = history.data?.versions ?? [];
  /** @type {import("../../lib/table.js").Column[]} */
  const columns = [
    { title: "Key", cell: (r) => html`<${ListedName} row=${r} rows=${rows} name=${nameOf} />` },
    {
      title: "Deleted",
      width: timeWidth(rows.at(-1)?.time_ms),
      from: 480,
      wraps: true,
      cell: (r) => time(r.time_ms),
    },
    {
      title: "Author",
      width: "minmax(0, 0.4fr)",
      from: 480,
      cell: (r) =>
        r.kind === "expired"
          ? html`<span class="tag">expired</span>`
          : actor(r.author, r.author_token),
    },
    { title: "Size", width: "4.5rem", align: "end", from: 800, cell: (r) => bytes(r.size) },
    {
      title: "Index",
      width: "3.5rem",
      index: (r) => r.index,
      align: "end",
      from: 560,
      cell: (r) => number(r.index),
    },
  ];
  const action = (/** @type {any} */ row) =>
    mayUndo(row)
      ? html`<button type="button" class="small" onClick=${() => setUndoing(row)}>Undo</button>`
      : row.session
        ? html`<span class="tag">ephemeral</span>`
        : row.isOld && html`<a href=${historyLink(row)}>Versions</a>`;
  if (rows.some(action))
    columns.push({ title: "Actions", width: "5rem", align: "end", cell: action });
  return html`
    ${history.data && !history.data.isOff && html`
      <${Table}
        label="Recently deleted keys"
        columns=${columns}
        rows=${rows}
        rowKey=${idOf}
        link=${historyLink}
        selected=${selected}
        height=${34}
        empty=${`The history has no deleted keys${prefix ? " with this prefix" : ""}.`}
      />
    `}
    <${Footer} history=${history} />
    ${undoing && html`
      <${Undo}
        change=${undoing}
        prefix=${prefix}
        onClose=${() => setUndoing(null)}
        onDone=${say}
      />
    `}
  `;
}
