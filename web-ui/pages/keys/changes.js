// All writes under a prefix that the history has, each with its time, its author and its undo.

import { named, typedOf } from "../../lib/api.js";
import { actor, count, number, short, time, timeWidth, visible } from "../../lib/format.js";
import { html, useMemo, useState } from "../../lib/html.js";
import { ListedName } from "../../lib/names.js";
import { here } from "../../lib/route.js";
import { Table } from "../../lib/table.js";
import { Footer, historyLink, useHistory } from "./history.js";
import { mayUndo, Undo } from "./undo.js";
import { fold, idOf, mayLackStep, seriesOf, thinned, withWholeDeletes } from "./writes.js";

/** @typedef {import("./writes.js").Write} Write */

/** Number of writes that are looked for at a time. */
const WRITES = 100;

/** @type {import("./history.js").Reader} */
const READER = {
  add: (writes, changes) => thinned(fold(writes, changes, mayUndo)),
  needsMore: (added) => added.length <= WRITES || mayLackStep(added),
};

/** @param {Write} write */
function nameOf({ change, count: keys, folder, first }) {
  if (keys === 1) return named(change, "key");
  const place = folder ? ` in ${typedOf(folder)}` : `, such as ${typedOf(first)}`;
  return { text: count(keys, "key") + place, isText: true };
}

/**
 * @param {object} props
 * @param {string} props.path
 * @param {string} props.prefix
 * @param {(text: string) => void} props.say
 */
export function Changes({ path, prefix, say }) {
  const history = useHistory(path, READER);
  const [undoing, setUndoing] = useState(/** @type {Write | null} */ (null));
  const { versions: writes = [], next } = history.data ?? {};
  // The oldest write may go on in the next page.
  const rows = useMemo(() => withWholeDeletes(next ? writes.slice(0, -1) : writes), [history.data]);
  const within = (/** @type {Write} */ { folder }) => (folder.startsWith(prefix) ? folder : prefix);
  /** @param {Write} write */
  const link = (write) =>
    write.count === 1 ? historyLink(write.change) : here({ prefix: within(write) });
  /** @param {Write} write */
  const action = (write) => {
    if (!write.isUndoable) return write.change.session && html`<span class="tag">ephemeral</span>`;
    // An undo of this index would revert the other write, so these keys return one by one.
    const isOther = (/** @type {Write} */ it) => it !== write && it.indexes[0] === write.indexes[0];
    if (write.kind === "expired" && write.count > 1 && writes.some(isOther))
      return html`<a href=${here({ view: "deleted", prefix: within(write) })}>By key</a>`;
    return html`<button type="button" class="small" onClick=${() => setUndoing(write)}>Undo<//>`;
  };
  /** @type {import("../../lib/table.js").Column[]} */
  const columns = [
    {
      title: "Keys",
      cell: (r) =>
        r.count > 1
          ? html`<b class="name">${visible(nameOf(r).text)}</b>`
          : html`
            <span class="key-cell">
              <${ListedName} row=${r} rows=${rows} name=${nameOf} />
              ${r.earlier && html`<span class="tag">+${short(r.earlier)} earlier</span>`}
            </span>
          `,
    },
    { title: "Change", width: "4.2rem", from: 560, wraps: true, cell: (r) => r.kind },
    {
      title: "Time",
      width: `calc(${timeWidth(rows.at(-1)?.change.time_ms)} - 1.5rem)`,
      from: 560,
      wraps: true,
      cell: (r) => time(r.change.time_ms),
    },
    {
      title: "Author",
      width: "minmax(0, 0.4fr)",
      from: 480,
      cell: (r) => actor(r.change.author, r.change.author_token),
    },
    {
      title: "Index",
      width: "3.5rem",
      index: (r) => r.change.index,
      align: "end",
      from: 640,
      cell: (r) => number(r.change.index),
    },
  ];
  if (rows.some(action))
    columns.push({ title: "Actions", width: "5rem", align: "end", cell: action });
  const none = `The history has no changes${prefix ? " with this prefix" : ""}.`;
  return html`
    ${history.data && !history.data.isOff && html`
      <${Table}
        label="Recent changes"
        columns=${columns}
        rows=${rows}
        rowKey=${idOf}
        link=${link}
        height=${34}
        empty=${next ? "The newest write goes on in older changes." : none}
      />
    `}
    <${Footer} history=${history} />
    ${undoing && html`
      <${Undo}
        change=${undoing.change}
        write=${undoing}
        series=${seriesOf(undoing, rows)}
        prefix=${prefix}
        onClose=${() => setUndoing(null)}
        onDone=${say}
      />
    `}
  `;
}
