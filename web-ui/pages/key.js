// A single key: its value as text, JSON or bytes. Changes are saved only if nobody else has changed
// the key meanwhile.

import {
  Problem,
  ask,
  fromTyped,
  get,
  nameOf,
  toBytes,
  typedOf,
  unpercent,
  utf8,
  valueOf,
} from "../lib/api.js";
import { apiDuration, bytes as size, number, visible } from "../lib/format.js";
import { diff } from "../lib/diff.js";
import { dump, parse, plain } from "../lib/hex.js";
import { setUnsaved } from "../lib/draft.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../lib/html.js";
import {
  Choice,
  Close,
  Confirm,
  Curl,
  Dialog,
  Field,
  Panel,
  SessionLink,
  Trouble,
  useAsked,
} from "../lib/parts.js";
import { forbidden, isOpen, may } from "../lib/rights.js";
import { change } from "../lib/route.js";

/** Size in bytes above which a value is only shown on request. */
const GUARD = 64 * 1024;
/** Maximum size in bytes of what is shown, and of values that can be edited. */
const MOST = 1024 * 1024;
/**
 * Length of a text above which its lines are not wrapped in the editor, because the layout would
 * take a browser too long.
 */
const LONG = 64 * 1024;
/** Pause in typing after which the text is checked, in milliseconds. */
const REST = 400;
const UNWRITABLE = "Your token may not write this key.";

/** @param {string} id */
const path = (id) => `/v1/kv?key=${id}`;

/**
 * @param {{
 *   id: string | null,
 *   start: string,
 *   live: typeof import("../lib/live.js").live,
 *   say: (text: string) => void,
 *   onChanged: () => void,
 * }} props
 */
export function Editor({ id, start, live, say, onChanged }) {
  return id ? html`<${Existing} id=${id} live=${live} say=${say} onChanged=${onChanged} />` : html`
    <${New} start=${start} say=${say} onChanged=${onChanged} />
  `;
}

const close = () => change({ key: null, create: null });

/** @param {{start: string, say: (text: string) => void, onChanged: () => void}} props */
function New({ start, say, onChanged }) {
  const [name, setName] = useState(start === "1" ? "" : typedOf(start));
  const [ttl, setTtl] = useState("");
  const [written, setWritten] = useState(false);
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const [first] = useState(name);
  useUnsaved(written || name !== first || ttl !== "");
  const id = fromTyped(name);
  const refused = name !== "" && !may("write", "keys", id);
  const call = () => ({
    method: "PUT",
    path: `${path(id)}${ttl ? `&ttl=${encodeURIComponent(ttl)}` : ""}`,
    headers: { "If-None-Match": "*", "Content-Type": "text/plain; charset=utf-8" },
    body: toBytes(area.current?.value || ""),
  });
  const save = async (/** @type {Event} */ e) => {
    e.preventDefault();
    try {
      await ask(call());
      setUnsaved(false);
      say(`Key ${visible(name)} is made.`);
      change({ key: id, create: null });
      onChanged();
    } catch (wrong) {
      setProblem(wrong instanceof Problem ? wrong : null);
    }
  };
  return html`
    <${Panel}
      title="A new key"
      class="grow detail"
      actions=${html`
        <${Curl} call=${call} />
        <${Close} onClick=${close} />
      `}
    >
      <form class="form" onSubmit=${save}>
        <${Field}
          label="Key"
          value=${name}
          onInput=${(/** @type {any} */ e) => setName(e.currentTarget.value)}
          required
          maxlength="4096"
        />
        <label class="field">
          <span>Value</span>
          <textarea
            rows="8"
            ref=${area}
            onInput=${() => setWritten(true)}
            spellcheck=${false}
          ></textarea>
        </label>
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
  useEffect(() => {
    setUnsaved(unsaved);
    return () => setUnsaved(false);
  }, [unsaved]);
}

/**
 * A key that was read: its item, its bytes, and their text if they are text. For a value that is
 * too large to fetch without asking, only its size.
 * @typedef {{item?: any, bytes?: Uint8Array, text?: string | null, guarded?: number}} Read
 */

/** @param {any} item @returns {Read} */
function read(item) {
  const bytes = valueOf(item);
  return { item, bytes, text: utf8(bytes) };
}

/**
 * Reads the key. What is already known is not sent again.
 * @param {string} id @param {boolean} anyway @param {string} stale @param {Read | undefined} before
 * @returns {Promise<Read>}
 */
async function load(id, anyway, stale, before) {
  if (!may("read", "keys", id)) throw forbidden("read this key");
  /** @type {Record<string, string>} */
  const headers = before?.item ? { "If-None-Match": `"${before.item.version}"` } : {};
  if (!anyway) {
    const head = await ask({ method: "HEAD", path: path(id) + stale, headers }).catch((e) => e);
    if (before && head.status === 304) return before;
    // A HEAD response has no body to describe an error: the GET below reports it.
    const length = head instanceof Problem ? 0 : Number(head.headers.get("content-length"));
    if (length > GUARD) return { guarded: length };
  }
  const answer = await ask({ path: `${path(id)}&meta${stale}`, headers });
  return before && answer.status === 304 ? before : read(answer.json);
}

/**
 * @param {{
 *   id: string,
 *   live: typeof import("../lib/live.js").live,
 *   say: (text: string) => void,
 *   onChanged: () => void,
 * }} props
 */
function Existing({ id, live, say, onChanged }) {
  const [view, setView] = useState("text");
  const [draft, setDraft] = useState(/** @type {any} */ (null));
  const [conflict, setConflict] = useState(/** @type {any} */ (null));
  const [deleting, setDeleting] = useState(false);
  const [anyway, setAnyway] = useState(false);
  const name = nameOf(unpercent(id));
  const stale = live.state.cluster.leader ? "" : "&consistency=sequential";
  const asked = useAsked((_, before) => load(id, anyway, stale, before), [id, anyway, stale], {
    every: 1000,
    quiet: true,
  });
  const guarded = asked.data?.guarded || 0;
  // While a user edits, the item that the draft is based on stays the same.
  const {
    item,
    bytes = new Uint8Array(),
    text = null,
  } = draft ? draft.from : asked.problem ? {} : asked.data || {};
  const edit = () => {
    const hex = text === null || view === "hex";
    setDraft({
      text: hex ? plain(bytes) : text,
      hex,
      ttl: item.ttl_ms ? apiDuration(item.ttl_ms) : "",
      version: item.version,
      from: asked.data,
    });
  };
  const saved = (/** @type {any} */ answer) => {
    setDraft(null);
    setConflict(null);
    say(`Key ${visible(name.text)} is at version ${answer.json.version ?? "–"}.`);
    asked.refresh();
    onChanged();
  };
  const gone = asked.problem?.code === "key_not_found" && !draft;
  // An ephemeral key is saved through its session, which only its own token may use.
  const actions = html`
    <${Curl} call=${{ path: `${path(id)}&meta` }} />
    ${item && !draft && may("write", "keys", id) && html`
      ${(isOpen() || !item.session) && html`
        <button type="button" onClick=${edit} disabled=${bytes.length > MOST}>
          Edit
        </button>
      `}
      <button type="button" class="danger-quiet" onClick=${() => setDeleting(true)}>
        Delete
      </button>
    `}
    <${Close} onClick=${close} />
  `;
  return html`
    <${Panel}
      title=${visible(name.text)}
      hint=${name.isText ? "" : "bytes that are no text, as base64"}
      class="grow detail"
      actions=${actions}
    >
      ${gone ? html`<p class="empty">There is no such key any more.</p>` : html`
        <${Trouble} problem=${draft ? null : asked.problem} />
      `}
      ${guarded > 0 && html`
        <p class="caution">
          Its value has ${size(guarded)}.${" "}
          <button type="button" onClick=${() => setAnyway(true)}>
            Show it anyway
          </button>
        </p>
      `}
      ${item && html`<${About} item=${item} length=${bytes.length} />`}
      ${item && !draft && html`
        <${Value} bytes=${bytes} text=${text} view=${view} onView=${setView} />
      `}
      ${draft && html`
        <${Draft}
          id=${id}
          item=${item}
          draft=${draft}
          onDiscard=${() => setDraft(null)}
          onSaved=${saved}
          onConflict=${setConflict}
        />
      `}
      ${conflict && draft && html`
        <${Conflict}
          name=${name}
          conflict=${conflict}
          draft=${draft}
          onClose=${() => setConflict(null)}
          onTheirs=${() => {
            setConflict(null);
            setDraft(null);
            asked.refresh();
          }}
          onMine=${() => {
            setDraft({ ...draft, version: conflict.theirs.version });
            setConflict(null);
          }}
        />
      `}
      ${deleting && html`
        <${Confirm}
          title="Delete this key"
          verb="Delete"
          danger
          onClose=${() => setDeleting(false)}
          onDone=${() => {
            say(`Key ${visible(name.text)} is deleted.`);
            close();
            onChanged();
          }}
          call=${{ method: "DELETE", path: path(id), headers: { "If-Match": `"${item.version}"` } }}
        >
          <p>
            Key <b class="name">${visible(name.text)}</b>, if it still is at version${" "}
            ${number(item.version)}.
          </p>
        </${Confirm}>
      `}
    </${Panel}>
  `;
}

/** @param {{item: any, length: number}} props */
function About({ item, length }) {
  const lives = item.session ? html`
    with <${SessionLink} id=${item.session} word="session" />
  ` : item.ttl_ms ? `${apiDuration(item.ttl_ms)} from its last change` : "until it is deleted";
  const facts = [
    ["Version", number(item.version)],
    ...(item.changed_by ? [["Changed by", item.changed_by]] : []),
    ["Made at", number(item.created_index)],
    ["Type", item.content_type],
    ["Size", size(length)],
    ["Lives", lives],
  ];
  return html`
    <dl class="facts">
      ${facts.map(([k, v]) => html`
        <div key=${k}>
          <dt>${k}</dt>
          <dd>${v}</dd>
        </div>
      `)}
    </dl>
  `;
}

/** @param {string} text */
function isParsed(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** @param {string | null} text */
function pretty(text) {
  return text !== null && isParsed(text) ? JSON.stringify(JSON.parse(text), null, 2) : null;
}

/**
 * @param {{
 *   bytes: Uint8Array,
 *   text: string | null,
 *   view: string,
 *   onView: (view: string) => void,
 * }} props
 */
function Value({ bytes, text, view, onView }) {
  const json = useMemo(() => pretty(text), [bytes]);
  /** @type {[string, string][]} */
  const options = [
    ["text", "Text"],
    ["json", "JSON"],
    ["hex", "Hex"],
  ];
  const able = options.filter(
    ([v]) => v === "hex" || (v === "text" ? text !== null : json !== null),
  );
  const now = able.some(([v]) => v === view) ? view : able[0][0];
  const shown = useMemo(
    () =>
      ((now === "hex" ? dump(bytes, GUARD) : now === "json" ? json : text) || "").slice(0, MOST),
    [bytes, now],
  );
  return html`
    <div class="value">
      <${Choice} label="Shown as" value=${now} options=${able} onChange=${onView} />
      <pre tabindex="0" role="region" aria-label="Value">
        ${shown || html`<span class="muted">(the empty value)</span>`}
      </pre>
      ${now === "hex" && bytes.length > GUARD && html`
        <p class="note">
          The first ${size(GUARD)} of ${size(bytes.length)}.
        </p>
      `}
    </div>
  `;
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
function Draft({ id, item, draft, onDiscard, onSaved, onConflict }) {
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  const [written, setWritten] = useState(false);
  const [broken, setBroken] = useState("");
  const [ttl, setTtl] = useState(draft.ttl);
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const timer = useRef(/** @type {ReturnType<typeof setTimeout> | undefined} */ (undefined));
  useUnsaved(written || ttl !== draft.ttl);
  useLayoutEffect(() => {
    if (area.current) area.current.value = draft.text;
    return () => clearTimeout(timer.current);
  }, []);
  const text = () => area.current?.value || "";
  const body = () => (draft.hex ? parse(text()) : toBytes(text()));
  const isJson = /json/.test(item.content_type);
  const check = () => {
    const wrong = draft.hex
      ? body() === null && "That is no hexadecimal."
      : isJson && !isParsed(text()) && "That is no JSON, which its type says it is.";
    setBroken(wrong || "");
    return !draft.hex || !wrong;
  };
  const input = () => {
    setWritten(true);
    clearTimeout(timer.current);
    if (draft.hex || isJson) timer.current = setTimeout(check, REST);
  };
  // An ephemeral key stays with its session.
  const life = item.session
    ? `&session=${item.session}&ephemeral`
    : ttl
      ? `&ttl=${encodeURIComponent(ttl)}`
      : "";
  const call = () => ({
    method: "PUT",
    path: path(id) + life,
    headers: { "If-Match": `"${draft.version}"`, "Content-Type": item.content_type },
    body: body() || new Uint8Array(),
  });
  const save = async (/** @type {Event} */ e) => {
    e.preventDefault();
    setProblem(null);
    if (!check()) return;
    try {
      onSaved(await ask(call()));
    } catch (wrong) {
      const theirs =
        wrong instanceof Problem && wrong.code === "version_mismatch"
          ? await get(`${path(id)}&meta`).catch(() => null)
          : null;
      if (theirs) onConflict({ theirs, mine: text() });
      else setProblem(wrong instanceof Problem ? wrong : null);
    }
  };
  const wrap = draft.text.length > LONG ? "off" : "soft";
  return html`
    <form class="form" onSubmit=${save}>
      <label class="field">
        <span>${draft.hex ? "Value, hexadecimal" : "Value"}</span>
        <textarea
          rows="12"
          class="mono"
          ref=${area}
          wrap=${wrap}
          spellcheck=${false}
          onInput=${input}
        ></textarea>
      </label>
      ${!item.session && html`
        <${Field}
          label="Time to live"
          hint="from now on; empty: until it is deleted"
          value=${ttl}
          onInput=${(/** @type {any} */ e) => setTtl(e.currentTarget.value)}
        />
      `}
      ${!may("write", "keys", id) && html`<p class="caution">${UNWRITABLE}</p>`}
      ${broken && html`
        <p class="caution" role="status">
          ${broken}
        </p>
      `}
      <${Trouble} problem=${problem} />
      <div class="row">
        <button type="submit" class="primary" disabled=${!may("write", "keys", id)}>
          Save
        </button>
        <button type="button" onClick=${onDiscard}>
          Discard
        </button>
        <${Curl} call=${call} />
        <span class="note">Only if it still is at version ${number(draft.version)}.</span>
      </div>
    </form>
  `;
}

/**
 * Shows that somebody else changed the key first, and how their value differs from the draft.
 * @param {any} props
 */
function Conflict({ name, conflict: { theirs, mine }, draft, onClose, onTheirs, onMine }) {
  const lines = useMemo(() => {
    const { bytes = new Uint8Array(), text } = read(theirs);
    return diff(draft.hex || typeof text !== "string" ? plain(bytes) : text, mine);
  }, [theirs, mine]);
  const signs = { same: " ", out: "−", in: "+" };
  return html`
    <${Dialog} title="Somebody else changed it meanwhile" onClose=${onClose} wide>
      <div class="dialog-body">
        <p>
          <b class="name">${visible(name.text)}</b> is now at version ${number(theirs.version)};
          yours began from ${number(draft.version)}. <span class="out">− theirs</span>${" "}
          <span class="in">+ yours</span>
        </p>
        <pre class="diff" tabindex="0" role="region" aria-label="Differences">
          ${lines.map((l, i) => html`
            <span key=${i} class=${l.kind}>
              ${signs[l.kind]} ${l.text}\n
            </span>
          `)}
        </pre>
      </div>
      <footer class="dialog-foot">
        <button type="button" onClick=${onTheirs}>
          Take theirs
        </button>
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>
          Go on editing
        </button>
        <button type="button" class="primary" onClick=${onMine}>
          Keep mine, against version ${number(theirs.version)}
        </button>
      </footer>
    </${Dialog}>
  `;
}
