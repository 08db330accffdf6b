// The form for a new key.

import { useAction } from "../../lib/action.js";
import { fromTyped, percent, toBytes, typedOf, utf8 } from "../../lib/api.js";
import { setUnsaved } from "../../lib/draft.js";
import { bytes as size, visible } from "../../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/html.js";
import { Close, Curl, Field, Panel } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { change, here } from "../../lib/route.js";
import {
  SaveBar,
  startOf,
  submit,
  TtlField,
  ttlParameter,
  UNWRITABLE,
  useUnsaved,
  ValueFields,
} from "./form.js";
import { guessedLanguage, statedLanguage } from "./syntax.js";
import { KINDS } from "./types.js";
import { EDITABLE, keyPath, unchanged } from "./value.js";

/** @typedef {import("./syntax.js").Flaw} Flaw */

/** Reads a file as a value. Throws an error for the user if it cannot. @param {File} file */
async function startOfFile(file) {
  const name = visible(file.name);
  if (file.size > EDITABLE)
    throw new Error(`${name} is too large: the limit is ${size(EDITABLE)}.`);
  const buffer = await file.arrayBuffer().catch(() => null);
  if (!buffer) throw new Error(`${name} cannot be read.`);
  const bytes = new Uint8Array(buffer);
  if (utf8(bytes) === null) return startOf(bytes, file.type || "application/octet-stream", "hex");
  const { type } = KINDS[statedLanguage(file.name) ?? "text"] ?? KINDS.text;
  return startOf(bytes, type, "text");
}

/** Lets a file field take the same file again, which may have changed. @param {any} e */
function forgetFile(e) {
  e.currentTarget.value = "";
}

/** @param {{start: string, say: (text: string) => void}} props */
export function New({ start: prefix, say }) {
  const [first] = useState(prefix === "1" ? "" : typedOf(prefix));
  const [name, setName] = useState(first);
  const [ttl, setTtl] = useState("");
  const [{ start, files }, setStart] = useState({
    start: startOf(new Uint8Array(), KINDS.text.type, "text"),
    files: 0,
  });
  const [written, setWritten] = useState(false);
  const [guessed, guess] = useState(guessedLanguage(""));
  const [flaw, setFlaw] = useState(/** @type {Flaw} */ (null));
  const [fileProblem, setFileProblem] = useState("");
  const [taken, setTaken] = useState("");
  const { busy, problem, run, forget } = useAction();
  const entered = useRef(/** @type {import("./form.js").Entered} */ ({}));
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const focusName = () => form.current?.querySelector("input")?.focus();
  useLayoutEffect(focusName, []);
  useUnsaved(written || files > 0 || name !== first || ttl !== "");
  const id = fromTyped(name);
  const refused = name !== "" && !may("write", "keys", id);
  const call = () => ({
    method: "PUT",
    path: keyPath(id) + ttlParameter(ttl),
    headers: { ...unchanged(), "Content-Type": entered.current.type },
    body: entered.current.body(),
  });
  const clear = () => {
    setFlaw(null);
    setFileProblem("");
  };
  const input = () => {
    setWritten(true);
    guess(guessedLanguage(entered.current.text()));
    clear();
  };
  const pick = async (/** @type {any} */ { currentTarget: field }) => {
    const [file] = field.files;
    if (!file) return;
    clear();
    forget();
    try {
      const read = await startOfFile(file);
      setStart((now) => ({ start: read, files: now.files + 1 }));
      guess(guessedLanguage(read.text));
      setName((now) => (now === "" || now.endsWith("/") ? now + file.name : now));
    } catch (e) {
      field.value = "";
      setFileProblem(/** @type {Error} */ (e).message);
    }
  };
  const save = (isChecked = false) =>
    run(async (write) => {
      clear();
      setTaken("");
      const invalid = isChecked ? null : await entered.current.flaw();
      if (invalid) return setFlaw(invalid);
      try {
        await write(call());
      } catch (e) {
        const { code, body } = /** @type {import("../../lib/api.js").Problem} */ (e);
        // After an attempt with a lost response, the key may be the user's own.
        if (code !== "version_mismatch" || body.outcome === "earlier") throw e;
        setTaken(id);
        return focusName();
      }
      setUnsaved(false);
      say(`Key ${visible(name)} was created.`);
      change({ key: id, create: null });
    });
  const sentence = fileProblem || (taken === id && name !== "" && html`
    <span>
      A key with this name exists already, and was not changed. Choose another name, or${" "}
      <a href=${here({ key: id, create: null, history: null })}>open that key</a>.
    </span>
  `);
  return html`
    <${Panel}
      title="New key"
      class="grow detail"
      actions=${html`
        <${Curl} call=${call} />
        <${Close} onClick=${() => change({ create: null })} disabled=${busy} />
      `}
    >
      <form class="form key-form" ref=${form} onSubmit=${submit(save)}>
        <div class="field-row">
          <${Field}
            label="Key"
            value=${name}
            readonly=${busy}
            onInput=${(/** @type {any} */ e) => setName(e.currentTarget.value)}
            required
            maxlength="4096"
          />
          <${Field}
            label="From a file (optional)"
            type="file"
            disabled=${busy}
            onClick=${forgetFile}
            onChange=${pick}
          />
        </div>
        ${id !== percent(toBytes(name)) && html`
          <p class="caution" role="status">Each ‹XX› in this name is stored as one byte.</p>
        `}
        <${ValueFields}
          key=${files}
          ...${{ name, start, guessed, entered, busy }}
          caret=${start.isHex ? null : flaw}
          onInput=${input}
        >
          <${TtlField} ttl=${ttl} busy=${busy} onInput=${setTtl} />
        <//>
        <${SaveBar}
          flaw=${flaw}
          problem=${sentence ? { sentence } : problem}
          verb="Create"
          onForce=${() => save(true)}
        >
          <button type="submit" class="primary" disabled=${busy || name === "" || refused}>
            ${busy ? "Creating…" : "Create"}
          </button>
          <span class="note">${refused ? UNWRITABLE : "Only if there is no such key."}</span>
        <//>
      </form>
    </${Panel}>
  `;
}
