// The menu of a folder, and the notice from which its last action can be undone.

import { fields } from "../../../lib/api.js";
import { html, useEffect, useState } from "../../../lib/html.js";
import { Menu } from "../../../lib/menu.js";
import { Close } from "../../../lib/parts.js";
import { mayAll, maySome } from "../../../lib/rights.js";
import { change, href } from "../../../lib/route.js";
import { Undo } from "../undo.js";
import { Copy, Delete, Export, Import } from "./dialogs.js";
import { reportOf, titleOf } from "./report.js";

/** @typedef {import("./report.js").FolderAction} FolderAction */

/** @type {Record<string, any>} */
const DIALOGS = { Rename: Copy, Copy, Export, Import, Delete };

/** @param {{prefix: string, onDone: (done: FolderAction) => void}} props */
export function FolderMenu({ prefix, onDone }) {
  const [verb, setVerb] = useState("");
  useEffect(() => () => setVerb(""), [prefix]);
  const [reads, writes] = [maySome("read", "keys", prefix), mayAll("write", "keys", prefix)];
  const offered = Object.entries({
    Rename: prefix && writes,
    Copy: prefix && reads && maySome("write", "keys"),
    Export: reads,
    Import: maySome("write", "keys", prefix),
    Delete: prefix && writes,
  }).filter(([, may]) => may);
  // An open dialog stays while its person signs in again.
  if ((offered.length === 0 && !verb) || !/(^|%2F)$/.test(prefix)) return null;
  const done = (/** @type {import("./dialogs.js").Done} */ what) => {
    onDone({ ...what, verb, prefix });
    if (what.target && what.applied.length > 0) change({ prefix: what.target, key: null });
  };
  return html`
    <${Menu}
      label="Folder actions"
      text="Folder"
      options=${offered.map(([name]) => [name, name])}
      onChoose=${setVerb}
    />
    ${verb && html`
      <${DIALOGS[verb]} prefix=${prefix} verb=${verb} onClose=${() => setVerb("")} onDone=${done} />
    `}
  `;
}

/**
 * @param {{done: FolderAction, onClose: () => void, onUndone: (report: string) => void}} props
 */
export function FolderNotice({ done, onClose, onUndone }) {
  const [undoing, setUndoing] = useState(false);
  const { indexes, applied, left, problem, isChecked, prefix } = done;
  const isPartial = left.ids.length > 0 || problem || !isChecked;
  const folder = href("keys", { prefix });
  return html`
    <div class=${`notice ${isPartial ? "bad" : ""}`} role="status">
      <span class="spring name">
        ${reportOf(done)}
        ${isPartial && done.target && html`${" "}<a href=${folder}>Show the old folder</a>`}
      </span>
      ${applied.length > 0 && html`
        <button type="button" onClick=${() => setUndoing(true)}>Undo</button>
      `}
      <${Close} onClick=${onClose} />
    </div>
    ${undoing && html`
      <${Undo}
        change=${{ ...fields("key", applied[0].id), index: indexes[0] }}
        write=${{ indexes, count: applied.length, kind: "changed" }}
        action=${titleOf(done)}
        onClose=${() => setUndoing(false)}
        onDone=${onUndone}
      />
    `}
  `;
}
