// Forms for a new key and for a new value.

import { Problem, ask, fromTyped, get, percent, toBytes, typedOf } from "../../lib/api.js";
import { Dialog } from "../../lib/dialog.js";
import { setUnsaved } from "../../lib/draft.js";
import { apiDuration, number, visible } from "../../lib/format.js";
import { parse, plain } from "../../lib/hex.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../../lib/html.js";
import { Close, Curl, Field, Panel, Trouble } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { change } from "../../lib/route.js";
import { Area, pointAt } from "./area.js";
import { jsonError, looksLikeJson, spacedLike } from "./json.js";
import { replace } from "./replace.js";
import { Diff, comparable, decoded, keyPath, unchanged } from "./value.js";

/** Pause in typing after which the text is checked, in milliseconds. */
const REST = 400;
const UNWRITABLE = "Your token may not write this key.";

/** @typedef {{at: number, message: string} | null} Flaw */

/** @param {() => void} action */
const submit = (action) => (/** @type {Event} */ e) => {
  e.preventDefault();
  action();
};

/** @param {{flaw: Flaw, verb: string | false, onForce: () => void}} props */
function Invalid({ flaw, verb, onForce }) {
  return flaw && html`
    <div class="trouble row">
      <span class="spring" role="alert">${flaw.message}</span>
      ${verb && html`<button type="button" class="small" onClick=${onForce}>${verb} anyway<//>`}
    </div>
  `;
}

/** @param {{start: string, say: (text: string) => void, onChanged: () => void}} props */
export function New({ start, say, onChanged }) {
  const [name, setName] = useState(start === "1" ? "" : typedOf(start));
  const [ttl, setTtl] = useState("");
  const [written, setWritten] = useState(false);
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const [flaw, setFlaw] = useState(/** @type {Flaw} */ (null));
  const [first] = useState(name);
  useUnsaved(written || name !== first || ttl !== "");
  const id = fromTyped(name);
  const refused = name !== "" && !may("write", "keys", id);
  const call = () => ({
    method: "PUT",
    path: `${keyPath(id)}${ttl ? `&ttl=${encodeURIComponent(ttl)}` : ""}`,
    headers: { "If-None-Match": "*", "Content-Type": "text/plain; charset=utf-8" },
    body: toBytes(area.current?.value || ""),
  });
  const input = () => {
    setWritten(true);
    setFlaw(null);
  };
  const save = async (force = false) => {
    const text = area.current?.value || "";
    const wrong = !force && looksLikeJson(text) ? jsonError(text) : null;
    setFlaw(wrong);
    if (wrong) return pointAt(area.current, wrong.at);
    try {
      await ask(call());
      setUnsaved(false);
      say(`Key ${visible(name)} was created.`);
      change({ key: id, create: null });
      onChanged();
    } catch (wrong) {
      setProblem(wrong instanceof Problem ? wrong : null);
    }
  };
  return html`
    <${Panel}
      title="New key"
      class="grow detail"
      actions=${html`
        <${Curl} call=${call} />
        <${Close} onClick=${() => change({ create: null })} />
      `}
    >
      <form class="form" onSubmit=${submit(save)}>
        <${Field}
          label="Key"
          value=${name}
          onInput=${(/** @type {any} */ e) => setName(e.currentTarget.value)}
          required
          maxlength="4096"
        />
        ${id !== percent(toBytes(name)) && html`
          <p class="caution" role="status">Each %XX in this name is stored as one byte.</p>
        `}
        <label class="field">
          <span>Value</span>
          <textarea
            rows="8"
            ref=${area}
            onInput=${input}
            spellcheck=${false}
          ></textarea>
        </label>
        <${Invalid} flaw=${flaw} verb="Create" onForce=${() => save(true)} />
        <${Field}
          label="Time to live"
          hint="such as 30s or 5m; empty: until it is deleted"
          value=${ttl}
          onInput=${(/** @type {any} */ e) => setTtl(e.currentTarget.value)}
        />
        <${Trouble} problem=${problem} />
        <div class="row">
          <button type="submit" class="primary" disabled=${name === "" || refused}>
            Create
          </button>
          <span class="note">${refused ? UNWRITABLE : "Only if there is no such key."}</span>
        </div>
      </form>
    </${Panel}>
  `;
}

/** Makes the page ask before it is left while something is unsaved. @param {boolean} unsaved */
function useUnsaved(unsaved) {
  useLayoutEffect(() => {
    setUnsaved(unsaved);
    return () => setUnsaved(false);
  }, [unsaved]);
}

/**
 * The editor of a value. Only the text field holds the text, so that a keystroke costs the same
 * whatever the length.
 * @param {{
 *   id: string,
 *   item: any,
 *   draft: any,
 *   onDiscard: () => void,
 *   onSaved: (answer: any) => void,
 *   onConflict: (conflict: any) => void,
 * }} props
 */
export function Draft({ id, item, draft, onDiscard, onSaved, onConflict }) {
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  const [written, setWritten] = useState(false);
  const [flaw, setFlaw] = useState(/** @type {Flaw} */ (null));
  const [caret, setCaret] = useState(/** @type {Flaw} */ (null));
  const [busy, setBusy] = useState(false);
  const [typedTtl, setTtl] = useState(/** @type {string | null} */ (null));
  const ttl = typedTtl ?? (item.ttl_ms ? apiDuration(item.ttl_ms) : "");
  const content = useRef(() => "");
  const timer = useRef(/** @type {ReturnType<typeof setTimeout> | undefined} */ (undefined));
  useUnsaved(written || typedTtl !== null);
  useEffect(() => () => clearTimeout(timer.current), []);
  const text = () =>
    draft.oneLine ? spacedLike(content.current(), draft.oneLine) : content.current();
  const body = () => (draft.hex ? parse(text()) : toBytes(text()));
  const check = () => {
    const ofHex = draft.hex && !body() ? { at: 0, message: "Invalid hexadecimal." } : null;
    const found = draft.isJson ? jsonError(content.current()) : ofHex;
    setFlaw(found);
    return found;
  };
  const input = () => {
    setWritten(true);
    clearTimeout(timer.current);
    if (draft.hex || draft.isJson) timer.current = setTimeout(check, REST);
  };
  // An ephemeral key stays with its session.
  const life =
    (item.session ? `&session=${item.session}&ephemeral` : "") +
    (ttl ? `&ttl=${encodeURIComponent(ttl)}` : "");
  const call = () => ({
    method: "PUT",
    path: keyPath(id) + life,
    headers: { ...unchanged(draft.version), "Content-Type": item.content_type },
    body: body() || new Uint8Array(),
  });
  const save = async (force = false) => {
    if (busy) return;
    setProblem(null);
    const invalid = check();
    if (invalid && !force) return setCaret(draft.hex ? null : invalid);
    setBusy(true);
    try {
      onSaved(await (typedTtl === null ? replace(id, call()) : ask(call())));
    } catch (wrong) {
      const theirs =
        wrong instanceof Problem && wrong.code === "version_mismatch"
          ? await get(`${keyPath(id)}&meta`).catch(() => null)
          : null;
      if (theirs) onConflict({ theirs, mine: text() });
      else setProblem(wrong instanceof Problem ? wrong : null);
    }
    setBusy(false);
  };
  useLayoutEffect(() => void (draft.overrides && save(true)), [draft.overrides]);
  const label = draft.hex ? "Value, hexadecimal" : "Value";
  return html`
    <form class="form" onSubmit=${submit(save)}>
      <${Area} ...${{ label, content, caret, busy }} start=${draft.text} onInput=${input} />
      <${Invalid} flaw=${flaw} verb=${!draft.hex && "Save"} onForce=${() => save(true)} />
      ${draft.oneLine && !flaw && html`
        <p class="note">This JSON is saved as one line. To change that, use the Text view.</p>
      `}
      ${!item.session && html`
        <${Field}
          label="Time to live"
          hint="from now on; empty: until it is deleted"
          value=${ttl}
          onInput=${(/** @type {any} */ e) => setTtl(e.currentTarget.value)}
        />
      `}
      ${!may("write", "keys", id) && html`<p class="caution">${UNWRITABLE}</p>`}
      <${Trouble} problem=${problem} />
      <div class="row">
        <button type="submit" class="primary" disabled=${!may("write", "keys", id)}>
          ${busy ? "Saving…" : "Save"}
        </button>
        <button type="button" onClick=${onDiscard}>
          Discard
        </button>
        <${Curl} call=${call} />
        <span class="note">Only if nobody else has changed it.</span>
      </div>
    </form>
  `;
}

/**
 * Shows that somebody else changed the key first, and how their value differs from the draft.
 * @param {any} props
 */
export function Conflict({ name, conflict: { theirs, mine }, draft, onClose, onTheirs, onMine }) {
  const other = useMemo(() => {
    const { bytes = new Uint8Array(), text } = decoded(theirs);
    return draft.hex || typeof text !== "string" ? plain(bytes) : text;
  }, [theirs]);
  // After a lost answer, a second attempt conflicts with the first.
  const isSame = other === (draft.hex ? plain(parse(mine) ?? new Uint8Array()) : mine);
  const [from, to] = useMemo(() => comparable([other, mine]), [other, mine]);
  const title = isSame ? "It already has your value" : "Edit conflict";
  return html`
    <${Dialog} title=${title} onClose=${onClose} wide>
      <div class="dialog-body">
        <p>
          <b class="name">${visible(name.text)}</b> is now at version ${number(theirs.version)};
          yours began from ${number(draft.version)}. <span class="out">− theirs</span>${" "}
          <span class="in">+ yours</span>
        </p>
        <${Diff} from=${from} to=${to} />
      </div>
      <footer class="dialog-foot">
        <button type="button" onClick=${onTheirs}>
          Take theirs
        </button>
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>
          Continue editing
        </button>
        <button type="button" class="primary" onClick=${onMine}>
          Keep mine, overwrite version ${number(theirs.version)}
        </button>
      </footer>
    </${Dialog}>
  `;
}
