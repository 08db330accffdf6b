// The menu of a folder, and the notice from which its last action can be undone.

import { fields } from "../../../lib/api.js";
import { count } from "../../../lib/format.js";
import { html, useEffect, useState } from "../../../lib/html.js";
import { Menu } from "../../../lib/menu.js";
import { Close } from "../../../lib/parts.js";
import { mayAll, maySome } from "../../../lib/rights.js";
import { change } from "../../../lib/route.js";
import { Undo } from "../undo.js";
import { Copy, Delete, Export, Import } from "./dialogs.js";

/** @typedef {import("./dialogs.js").Done & {time: number}} Done */

/** @type {Record<string, any>} */
const DIALOGS = { Rename: Copy, Copy, Export, Import, Delete };

/** @param {{prefix: string, onDone: (done: Done) => void}} props */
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
  const done = (/** @type {Done} */ what) => {
    onDone({ ...what, time: Date.now() });
    if (what.target && what.changed) change({ prefix: what.target, key: null });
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

/** @param {{done: Done, onClose: () => void, onUndone: (report: string) => void}} props */
export function FolderNotice({ done, onClose, onUndone }) {
  const [undoing, setUndoing] = useState(false);
  const { indexes, changed, skipped, problem, first, time } = done;
  return html`
    <div class=${`notice ${skipped || problem ? "bad" : ""}`} role="status">
      <span class="spring">
        Changed ${count(changed, "key")}.
        ${skipped > 0 && ` Left out ${count(skipped, "key")} that changed after the preview.`}
        ${problem && ` The rest failed. ${problem.sentence}`}
      </span>
      ${changed > 0 && html`<button type="button" onClick=${() => setUndoing(true)}>Undo</button>`}
      <${Close} onClick=${onClose} />
    </div>
    ${undoing && html`
      <${Undo}
        change=${{ ...fields("key", first), index: indexes[0], time_ms: time }}
        write=${{ indexes, count: changed, kind: "changed" }}
        onClose=${() => setUndoing(false)}
        onDone=${onUndone}
      />
    `}
  `;
}
