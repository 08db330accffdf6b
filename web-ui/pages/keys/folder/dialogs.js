// The dialogs that rename, copy, delete, export and import a folder. Each shows its effect first.

import { fromTyped, get, nameOf, typedOf, unpercent } from "../../../lib/api.js";
import { Dialog } from "../../../lib/dialog.js";
import { bytes, count, number, visible } from "../../../lib/format.js";
import { useAsked } from "../../../lib/hooks.js";
import { html, useEffect, useMemo, useState } from "../../../lib/html.js";
import { saveFile } from "../../../lib/incident.js";
import { Curl, Field, NameText, Trouble } from "../../../lib/parts.js";
import { excerpt } from "../value.js";
import { sourceOf } from "./files.js";
import { applyWhole, compared } from "./import.js";
import { exported } from "./lines.js";
import { apply, areAlike, calls, copies, deletes, read } from "./plan.js";

/** @typedef {import("./plan.js").Change} Change */
/** @typedef {Awaited<ReturnType<typeof apply>> & {first: string, target?: string}} Done */
/** @typedef {{prefix: string, onClose: () => void, onDone: (done: Done) => void}} Props */
/**
 * @typedef {object} Plan
 * @property {Change[]} changes
 * @property {(string | false)[]} [notes]
 * @property {string} [target]
 * @property {import("../../../lib/api.js").Call} [whole] the call that makes all changes or none
 */

/** Maximum number of keys that a preview names. */
const NAMED = 100;
/** Pause in typing after which a preview is made, in milliseconds. */
const REST = 300;

const shown = (/** @type {string} */ prefix) => visible(typedOf(prefix)) || "all keys";

/** @param {any[]} items @returns {[any[], string | false]} */
function lasting(items) {
  const kept = items.filter((item) => !item.session);
  const left = items.length - kept.length;
  return [kept, left > 0 && `It leaves out ${count(left, "ephemeral key")}.`];
}

/** Warns if the history cannot hold the delete of a folder. @param {string} prefix */
async function undoNote(prefix) {
  const { undoable } = await get(`/v1/undoable?prefix=${prefix}`).catch(() => ({}));
  return !undoable && "The history may not keep all of this, so it may not be undone.";
}

/** Describes what changes beside a value. @param {any} from @param {any} to */
function sideEffects(from, to) {
  const type = from.content_type !== to.content_type && `It becomes ${visible(to.content_type)}.`;
  return [type, from.ttl_ms && !to.ttl && "It loses its TTL."].filter(Boolean).join(" ");
}

/** @param {{changes: Change[]}} props */
function Changes({ changes }) {
  const of = (/** @type {string} */ action) => changes.filter((it) => it.action === action).length;
  const removed = of("delete") + changes.filter((it) => it.source).length;
  // What is overwritten or deleted comes first, so that a long list does not hide it.
  const first = changes.toSorted((a, b) => Number(!a.from) - Number(!b.from)).slice(0, NAMED);
  if (changes.length === 0) return html`<p role="status">Nothing would change.</p>`;
  return html`
    <p role="status">
      It creates ${count(of("create"), "key")}, overwrites ${number(of("change"))} and
      deletes ${number(removed)}.
    </p>
    <ul class="links undo-steps" tabindex="0" aria-label="Affected keys">
      ${first.map(({ action, id, from, to }) => html`
        <li>
          <span class="tag">${action}</span>
          <div>
            <${NameText} name=${nameOf(unpercent(id))} show=${visible} />
            ${to && html`
              <code class="muted one-line">
                ${from && `${excerpt(from).slice(0, 30)} → `}${excerpt(to)}
              </code>
              ${from && html`<span class="note">${sideEffects(from, to)}</span>`}
            `}
          </div>
        </li>
      `)}
    </ul>
    ${changes.length > NAMED && html`
      <p class="note">The list omits ${count(changes.length - NAMED, "more key")}.</p>
    `}
  `;
}

/**
 * @param {Omit<Props, "prefix"> & {
 *   title: string,
 *   verb: string,
 *   plan: () => Promise<Plan | null>,
 *   about: any[],
 *   isReady?: boolean,
 *   children?: any,
 * }} props `plan` is called again when a value in `about` changes
 */
function Preview({ title, verb, plan, about, isReady = true, children, onClose, onDone }) {
  const [round, setRound] = useState(0);
  const all = [...about, round];
  const asked = useAsked(async () => ({ all, plan: await plan() }), all);
  const isCurrent = isReady && asked.data?.all.every((it, at) => it === all[at]);
  const current = isCurrent ? asked.data?.plan : undefined;
  const steps = useMemo(() => calls(current?.changes ?? []), [current]);
  const [busy, setBusy] = useState(false);
  const run = async () => {
    if (!current) return;
    setBusy(true);
    const done = current.whole && (await applyWhole(current.whole));
    // A change of another key in the folder leaves the preview valid.
    const again = done === null && (await plan().catch(() => null));
    if (done === null && !(again && areAlike(again.changes, current.changes))) {
      setBusy(false);
      return setRound(round + 1);
    }
    const first = current.changes[0].id;
    onDone({ ...(done ?? (await apply(steps))), first, target: current.target });
    onClose();
  };
  const isSplit = steps.length > 1 && !current?.whole;
  const notes = [
    round > 0 && "Keys have changed since the last preview, so nothing was done. This one is new.",
    ...(current?.notes ?? []),
    isSplit && `It is not atomic: it takes ${steps.length} writes.`,
  ].filter(Boolean);
  const call = steps.length > 0 && (current?.whole ?? (!isSplit && steps[0]));
  return html`
    <${Dialog} title=${title} onClose=${onClose}>
      <div class="dialog-body">
        ${children}
        ${current && html`<${Changes} changes=${current.changes} />`}
        ${current === undefined && !asked.problem && html`<p>Loading the preview…</p>`}
        ${notes.map((note) => html`<p class="caution">${note}</p>`)}
        <${Trouble} problem=${asked.problem} />
      </div>
      <footer class="dialog-foot">
        ${call && html`<${Curl} call=${() => call} />`}
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>Cancel</button>
        <button
          type="button"
          class=${current?.changes.some((it) => it.from) ? "danger" : "primary"}
          disabled=${busy || steps.length === 0}
          onClick=${run}
        >
          ${busy ? "…" : verb}
        </button>
      </footer>
    <//>
  `;
}

/** @param {Props & {verb: string}} props */
export function Copy({ prefix, verb, ...rest }) {
  const [typed, type] = useState(typedOf(prefix));
  const [name, setName] = useState(typed);
  useEffect(() => {
    const timer = setTimeout(() => setName(typed), REST);
    return () => clearTimeout(timer);
  }, [typed]);
  const plan = async () => {
    const [target, renames] = [fromTyped(name).replace(/(%2F)?$/, "%2F"), verb === "Rename"];
    if (!name || target === prefix) return null;
    const [items, note] = lasting(await read(prefix));
    const changes = copies(items, await read(target), [prefix, target], renames);
    return { changes, target, notes: [note, renames && (await undoNote(prefix))] };
  };
  const title = `${verb} ${shown(prefix)}`;
  return html`
    <${Preview} ...${{ title, verb, plan, ...rest }} about=${[name]} isReady=${typed === name}>
      <${Field}
        label="New folder"
        value=${typed}
        autofocus
        onInput=${(/** @type {any} */ e) => type(e.currentTarget.value)}
      />
    <//>
  `;
}

/** @param {Props} props */
export function Delete({ prefix, ...rest }) {
  const plan = async () => {
    const [items, note] = lasting(await read(prefix, "&values=none"));
    return { changes: deletes(items), notes: [note, await undoNote(prefix)] };
  };
  const title = `Delete ${shown(prefix)}`;
  return html`<${Preview} ...${{ title, plan, ...rest }} verb="Delete" about=${[]} />`;
}

/** @param {Props} props */
export function Import({ prefix, ...rest }) {
  const [files, setFiles] = useState(/** @type {File[]} */ ([]));
  const [prunes, setPrunes] = useState(false);
  const plan = async () => {
    if (files.length === 0) return null;
    return compared(await sourceOf(files, prefix, prunes), prefix, prunes);
  };
  const choose = (/** @type {any} */ e) => setFiles([...e.currentTarget.files]);
  const title = prefix ? `Import into ${shown(prefix)}` : "Import";
  return html`
    <${Preview} ...${{ title, plan, ...rest }} verb="Import" about=${[files, prunes]}>
      <${Field}
        label="A file"
        hint="JSON, YAML, TOML, .env, .properties or an export. Any other file becomes one key."
        type="file"
        onChange=${choose}
      />
      <${Field} label="Or a folder of files" type="file" webkitdirectory onChange=${choose} />
      ${prefix && html`
        <label class="check">
          <input type="checkbox" checked=${prunes} onChange=${() => setPrunes(!prunes)} />
          Delete the keys that it lacks
        </label>
      `}
    <//>
  `;
}

/** @param {Props} props */
export function Export({ prefix, onClose }) {
  const { data, problem } = useAsked(async () => {
    const [items, note] = lasting(await read(prefix, "&at=now"));
    return { items, note, file: new Blob(exported(items, prefix)) };
  }, [prefix]);
  const save = () => {
    const name = typedOf(prefix).replace(/[^\w.-]+/g, "-").replace(/^[.-]+|-$/g, "") || "keys";
    if (data) saveFile(data.file, `${name}.ndjson`);
    onClose();
  };
  return html`
    <${Dialog} title=${`Export ${shown(prefix)}`} onClose=${onClose}>
      <div class="dialog-body">
        <p role="status">
          ${data && `The file has ${count(data.items.length, "key")} in ${bytes(data.file.size)}.`}
          ${!data && !problem && "Loading the preview…"}
        </p>
        ${data?.note && html`<p class="caution">${data.note}</p>`}
        <p class="note">
          It has a line of JSON for each key, with its type and TTL. For nested JSON, YAML,
          variables or files, run <code>copycat export --format</code>.
        </p>
        <${Trouble} problem=${problem} />
      </div>
      <footer class="dialog-foot">
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>Cancel</button>
        <button type="button" class="primary" disabled=${!data} onClick=${save}>Download</button>
      </footer>
    <//>
  `;
}
