// Forms for a new key and for a new value.

import { useAction } from "../../lib/action.js";
import { fromTyped, get, percent, toBytes, typedOf } from "../../lib/api.js";
import { setUnsaved } from "../../lib/draft.js";
import { apiDuration, visible } from "../../lib/format.js";
import { parse, plain } from "../../lib/hex.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../lib/html.js";
import { Close, Curl, Field, Panel, Trouble } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { change } from "../../lib/route.js";
import { Area } from "./area.js";
import { jsonError, spacedLike } from "./json.js";
import { flawOf, guessedLanguage, statedLanguage } from "./syntax.js";
import { keyPath, pretty, unchanged } from "./value.js";

/** Pause in typing after which the text is checked, in milliseconds. */
const REST = 400;
const UNWRITABLE = "Your token may not write this key.";

/** @typedef {import("./syntax.js").Flaw} Flaw */

/**
 * Returns the beginning of an edit.
 * @param {any} from the key as it was read
 * @param {string} view
 * @param {string | null} text what the editor begins with
 */
export function draftOf(from, view, text = from.text) {
  const { key, content_type, version } = from.item;
  if (text === null || view === "hex")
    return { text: plain(from.bytes), hex: true, language: "text", version, from };
  // JSON of several lines keeps the layout that its author chose.
  const indented = view === "json" && !text.trim().includes("\n") && pretty(text);
  const stated = statedLanguage(key, content_type);
  const guessed = guessedLanguage(from.text);
  const language = stated ?? (guessed === "json" && jsonError(from.text) ? "text" : guessed);
  return { text: indented || text, oneLine: indented && text, language, stated, version, from };
}

/** @param {() => void} action */
const submit = (action) => (/** @type {Event} */ e) => {
  e.preventDefault();
  action();
};

/**
 * The buttons of a form with its errors. They stay in view while the form scrolls.
 * @param {{flaw: Flaw, verb: any, onForce: () => void, problem: any, children: any}} props
 */
function SaveBar({ flaw, verb, onForce, problem, children }) {
  return html`
    <div class="save-bar">
      ${flaw && html`
        <div class="trouble row">
          <span class="spring" role="alert">${flaw.message}</span>
          ${verb && html`<button type="button" class="small" onClick=${onForce}>${verb} anyway<//>`}
        </div>
      `}
      <${Trouble} problem=${problem} />
      <div class="row">${children}</div>
    </div>
  `;
}

/** @param {{start: string, say: (text: string) => void}} props */
export function New({ start, say }) {
  const [name, setName] = useState(start === "1" ? "" : typedOf(start));
  const [ttl, setTtl] = useState("");
  const [written, setWritten] = useState(false);
  const { busy, problem, run } = useAction();
  const content = useRef(() => "");
  const [guessed, guess] = useState(guessedLanguage(""));
  const language = statedLanguage(name) ?? guessed;
  const [flaw, setFlaw] = useState(/** @type {Flaw} */ (null));
  const [first] = useState(name);
  useUnsaved(written || name !== first || ttl !== "");
  const id = fromTyped(name);
  const refused = name !== "" && !may("write", "keys", id);
  const call = () => ({
    method: "PUT",
    path: `${keyPath(id)}${ttl ? `&ttl=${encodeURIComponent(ttl)}` : ""}`,
    headers: { "If-None-Match": "*", "Content-Type": "text/plain; charset=utf-8" },
    body: toBytes(content.current()),
  });
  const input = () => {
    setWritten(true);
    guess(guessedLanguage(content.current()));
    setFlaw(null);
  };
  const save = (force = false) =>
    run(async (write) => {
      const wrong = force ? null : await flawOf(content.current(), language);
      setFlaw(wrong);
      if (wrong) return;
      await write(call());
      setUnsaved(false);
      say(`Key ${visible(name)} was created.`);
      change({ key: id, create: null });
    });
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => form.current?.querySelector("input")?.focus(), []);
  return html`
    <${Panel}
      title="New key"
      class="grow detail"
      actions=${html`
        <${Curl} call=${call} />
        <${Close} onClick=${() => change({ create: null })} disabled=${busy} />
      `}
    >
      <form class="form" ref=${form} onSubmit=${submit(save)}>
        <${Field}
          label="Key"
          value=${name}
          onInput=${(/** @type {any} */ e) => setName(e.currentTarget.value)}
          required
          maxlength="4096"
        />
        ${id !== percent(toBytes(name)) && html`
          <p class="caution" role="status">Each ‹XX› in this name is stored as one byte.</p>
        `}
        <${Area}
          ...${{ language, content, busy, caret: flaw }}
          label="Value"
          start=""
          onInput=${input}
        />
        <${Field}
          label="Time to live"
          hint="such as 30s or 5m; empty: until it is deleted"
          value=${ttl}
          onInput=${(/** @type {any} */ e) => setTtl(e.currentTarget.value)}
        />
        <${SaveBar} ...${{ flaw, problem }} verb="Create" onForce=${() => save(true)}>
          <button type="submit" class="primary" disabled=${busy || name === "" || refused}>
            ${busy ? "Creating…" : "Create"}
          </button>
          <span class="note">${refused ? UNWRITABLE : "Only if there is no such key."}</span>
        <//>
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
  const { busy, problem, run } = useAction();
  const [written, setWritten] = useState(false);
  const [flaw, setFlaw] = useState(/** @type {Flaw} */ (null));
  const [caret, setCaret] = useState(/** @type {Flaw} */ (null));
  const [typedTtl, setTtl] = useState(/** @type {string | null} */ (null));
  const ttl = typedTtl ?? (item.ttl_ms ? apiDuration(item.ttl_ms) : "");
  const content = useRef(() => "");
  const timer = useRef(/** @type {ReturnType<typeof setTimeout> | undefined} */ (undefined));
  useUnsaved(written || typedTtl !== null);
  useEffect(() => () => clearTimeout(timer.current), []);
  const text = () =>
    draft.oneLine ? spacedLike(content.current(), draft.oneLine) : content.current();
  const body = () => (draft.hex ? parse(text()) : toBytes(text()));
  const check = async () => {
    const typed = content.current();
    const ofHex = draft.hex && !body() ? { at: 0, message: "Invalid hexadecimal." } : null;
    let found = ofHex ?? (await flawOf(typed, draft.language));
    // A text that only looked like YAML had such an error before.
    if (found && !draft.stated && (await flawOf(draft.from.text, draft.language))) found = null;
    if (typed === content.current()) setFlaw(found);
    return found;
  };
  const input = () => {
    setWritten(true);
    clearTimeout(timer.current);
    timer.current = setTimeout(check, REST);
  };
  // The key keeps its session and its latest TTL, unless the user has cleared that.
  const life = typedTtl === "" ? "" : `&keep${typedTtl ? `&ttl=${encodeURIComponent(ttl)}` : ""}`;
  const call = (isForced = false) => ({
    method: "PUT",
    path: keyPath(id) + life,
    headers: { ...(isForced ? {} : unchanged(draft.version)), "Content-Type": item.content_type },
    body: body() || new Uint8Array(),
  });
  const save = (isChecked = false, isForced = false) =>
    run(async (write) => {
      const invalid = isChecked ? null : await check();
      if (invalid) return setCaret(draft.hex ? null : invalid);
      await write(call(isForced)).then(onSaved, async (wrong) => {
        const isConflict = wrong.code === "version_mismatch";
        const theirs = isConflict && (await get(`${keyPath(id)}&meta`).catch(() => null));
        if (!theirs) throw wrong;
        onConflict({ theirs, mine: text() });
      });
    });
  const { overrides } = draft;
  useLayoutEffect(() => {
    if (overrides) void save(!overrides.isMerged, overrides.isForced);
  }, [overrides]);
  const label = draft.hex ? "Value, hexadecimal" : "Value";
  return html`
    <form class="form" onSubmit=${submit(save)}>
      <${Area}
        ...${{ label, content, caret, busy }}
        focused
        key=${draft.text}
        start=${draft.text}
        language=${draft.language}
        onInput=${input}
      />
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
      <${SaveBar} ...${{ flaw, problem }} verb=${!draft.hex && "Save"} onForce=${() => save(true)}>
        <button type="submit" class="primary" disabled=${busy || !may("write", "keys", id)}>
          ${busy ? "Saving…" : "Save"}
        </button>
        <button type="button" disabled=${busy} onClick=${onDiscard}>Discard</button>
        <${Curl} call=${call} />
        <span class="note">Only if nobody else has changed it.</span>
      <//>
    </form>
  `;
}
