// The dialogs that rename, copy, delete, export and import a folder. Each shows its effect first.

import { fromTyped, get, Problem, typedOf } from "../../../lib/api.js";
import { Confirm, Dialog } from "../../../lib/dialog.js";
import { bytes, count, visible } from "../../../lib/format.js";
import { useAsked } from "../../../lib/asked.js";
import { html, useEffect, useMemo, useState } from "../../../lib/html.js";
import { saveFile } from "../../../lib/incident.js";
import { Field, Trouble } from "../../../lib/parts.js";
import { mayAll } from "../../../lib/rights.js";
import { Changes } from "./changes.js";
import { sourceOf } from "./files.js";
import { applyWhole, compared, documentsIn } from "./import.js";
import { leftIn, originOf } from "./leftovers.js";
import { exported } from "./lines.js";
import { apply, areAlike, copies, deletes, read, refusal, stepsOf } from "./plan.js";

/** @typedef {import("./plan.js").Change} Change */
/** @typedef {import("./plan.js").Outcome} Outcome */
/** @typedef {import("./leftovers.js").Leftovers} Leftovers */
/** @typedef {Outcome & {target?: string, left: Leftovers, isChecked: boolean}} Done */
/** @typedef {{prefix: string, onClose: () => void, onDone: (done: Done) => void}} Props */
/**
 * @typedef {object} Plan
 * @property {Change[]} changes
 * @property {(string | false)[]} [notes]
 * @property {string} [target]
 * @property {(outcome: Outcome) => Promise<Leftovers>} check finds the keys that were left out
 * @property {import("../../../lib/api.js").Call} [whole] the call that makes all changes or none
 */

const OUTDATED = "keys have changed since the last preview, so nothing was done. This one is new";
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

/**
 * Makes the changes in transactions, and then looks for keys that they have missed.
 * @param {ReturnType<typeof stepsOf>} steps @param {Plan} plan
 * @param {import("../../../lib/action.js").Write} write @returns {Promise<Done>}
 */
async function applyAndCheck(steps, { check, target }, write) {
  const outcome = await apply(steps, write);
  const found = await check(outcome).catch(() => null);
  const left = found ?? { ids: outcome.skipped.map(originOf) };
  return { ...outcome, target, left, isChecked: found !== null };
}

/**
 * @param {Omit<Props, "prefix"> & {
 *   title: string,
 *   verb: string,
 *   plan: () => Promise<Plan | null>,
 *   about: any[],
 *   isReady?: boolean,
 *   asksToSplit?: boolean,
 *   children?: any,
 * }} props `plan` is called again when a value in `about` changes
 */
function Preview(props) {
  const { title, verb, plan, about, isReady = true, asksToSplit } = props;
  const { children, onClose, onDone } = props;
  const [maySplit, setMaySplit] = useState(!asksToSplit);
  const [refusedWhole, setRefusedWhole] = useState(/** @type {Plan["whole"]} */ (undefined));
  const asked = useAsked(plan, about);
  // A write in doubt must be repeated as it was, although the keys may have changed by it.
  const [doubted, setDoubted] = useState(/** @type {Plan | null} */ (null));
  const current = doubted ?? (isReady && !asked.problem ? asked.data : undefined);
  const steps = useMemo(() => stepsOf(current?.changes ?? []), [current]);
  /** @param {import("../../../lib/action.js").Write} write @param {Plan} shown */
  const carryOut = async (write, shown) => {
    const { changes, whole } = shown;
    const done = whole && (await applyWhole(whole, changes, write));
    if (done) return { ...done, left: { ids: [] }, isChecked: true };
    // A change of another key in the folder leaves the preview valid.
    const again = done === null && (await plan());
    if (done === null && !(again && areAlike(again.changes, changes)))
      throw new Problem(412, { code: "version_mismatch", detail: OUTDATED });
    if (done === null && steps.length > 1 && !maySplit) {
      setRefusedWhole(whole);
      throw refusal("it cannot be done in one write, so nothing was done");
    }
    return applyAndCheck(steps, shown, write);
  };
  const send = (/** @type {any} */ write) =>
    carryOut(write, /** @type {Plan} */ (current)).catch((problem) => {
      setDoubted(/unknown|earlier/.test(problem.body?.outcome) ? (current ?? null) : null);
      throw problem;
    });
  const isSplit = steps.length > 1 && (!current?.whole || current.whole === refusedWhole);
  const notes = [
    ...(current?.notes ?? []),
    current?.changes.some((it) => it.to?.ttl) && "The TTLs start again.",
    isSplit && `It is not atomic: it takes ${steps.length} writes.`,
  ].filter(Boolean);
  return html`
    <${Confirm}
      ...${{ title, verb, send, onClose, onDone }}
      call=${isSplit ? undefined : (steps[0] && (current?.whole ?? steps[0].call))}
      brief
      danger=${current?.changes.some((it) => it.from)}
      disabled=${steps.length === 0 || (isSplit && !maySplit)}
      problem=${asked.problem}
    >
      ${!doubted && children}
      ${current && html`<${Changes} changes=${current.changes} />`}
      ${current === undefined && !asked.problem && html`<p>Loading the preview…</p>`}
      ${notes.map((note) => html`<p class="caution">${note}</p>`)}
      ${isSplit && asksToSplit && html`
        <label class="check">
          <input type="checkbox" checked=${maySplit} onChange=${() => setMaySplit(!maySplit)} />
          Write it in steps, although readers may see a mix of old and new keys
        </label>
      `}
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
    const check = (/** @type {Outcome} */ outcome) => leftIn(prefix, changes, outcome);
    return { changes, target, check, notes: [note, renames && (await undoNote(prefix))] };
  };
  const title = `${verb} ${shown(prefix)}`;
  return html`
    <${Preview} ...${{ title, verb, plan, ...rest }} about=${[name]} isReady=${typed === name}>
      <${Field}
        label="New folder"
        value=${typed}
        autofocus
        onFocus=${(/** @type {any} */ e) => e.currentTarget.select()}
        onInput=${(/** @type {any} */ e) => type(e.currentTarget.value)}
      />
    <//>
  `;
}

/** @param {Props} props */
export function Delete({ prefix, ...rest }) {
  const plan = async () => {
    const [items, note] = lasting(await read(prefix, "&values=none"));
    const changes = deletes(items);
    const check = (/** @type {Outcome} */ outcome) => leftIn(prefix, changes, outcome);
    return { changes, check, notes: [note, await undoNote(prefix)] };
  };
  const title = `Delete ${shown(prefix)}`;
  return html`<${Preview} ...${{ title, plan, ...rest }} verb="Delete" about=${[]} />`;
}

/** @param {{documents: number, chosen: string, onChoose: (chosen: string) => void}} props */
function DocumentChoice({ documents, chosen, onChoose }) {
  const numbers = Array.from({ length: documents }, (_, at) => String(at + 1));
  return html`
    <label class="field">
      <span>The file has ${count(documents, "document")}. Choose one to import.</span>
      <select value=${chosen} onChange=${(/** @type {any} */ e) => onChoose(e.currentTarget.value)}>
        <option value="">None</option>
        ${numbers.map((it) => html`<option value=${it}>Document ${it}</option>`)}
      </select>
    </label>
  `;
}

/** @param {Props} props */
export function Import({ prefix, ...rest }) {
  const [files, setFiles] = useState(/** @type {File[]} */ ([]));
  const [prunes, setPrunes] = useState(false);
  const [several, setSeveral] = useState({ files, documents: 0, chosen: "" });
  const { documents, chosen } = several.files === files ? several : { documents: 0, chosen: "" };
  const plan = async () => {
    if (files.length === 0) return null;
    const source = await sourceOf(files, prefix, prunes);
    const compare = () => compared(source, prefix, prunes, chosen);
    /** @param {Outcome} outcome */
    const check = async ({ applied, skipped, problem }) => {
      // After a failure, the differences also have the changes that were never sent.
      const left = problem ? skipped : (await compare()).changes;
      const written = new Set(applied.map(originOf));
      return { ids: left.map(originOf).filter((id) => !written.has(id)) };
    };
    try {
      return { ...(await compare()), check };
    } catch (problem) {
      if (!documentsIn(problem)) throw problem;
      setSeveral({ files, documents: documentsIn(problem), chosen: "" });
      return null;
    }
  };
  const choose = (/** @type {any} */ e) => setFiles([...e.currentTarget.files]);
  // The browser reports no change if the same file is picked again, after it was corrected.
  const picking = {
    onChange: choose,
    onClick: (/** @type {any} */ e) => {
      for (const field of e.currentTarget.closest("dialog").querySelectorAll("[type=file]"))
        field.value = "";
      setFiles([]);
    },
  };
  const title = prefix ? `Import into ${shown(prefix)}` : "Import";
  const about = [files, prunes, chosen];
  return html`
    <${Preview} ...${{ title, plan, about, ...rest }} verb="Import" asksToSplit>
      <${Field}
        label="A file"
        hint="JSON, YAML, TOML, .env, .properties or an export. Any other file becomes one key."
        type="file"
        ...${picking}
      />
      <${Field} label="Or a folder of files" type="file" webkitdirectory ...${picking} />
      ${documents > 0 && html`
        <${DocumentChoice}
          documents=${documents}
          chosen=${chosen}
          onChoose=${(/** @type {string} */ it) => setSeveral({ ...several, chosen: it })}
        />
      `}
      ${prefix && html`
        <label class="check">
          <input type="checkbox" checked=${prunes} onChange=${() => setPrunes(!prunes)} />
          Delete the keys that it lacks, except ephemeral ones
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
        ${!mayAll("read", "keys", prefix) && html`
          <p class="caution">It lacks the keys that your token may not read.</p>
        `}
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
