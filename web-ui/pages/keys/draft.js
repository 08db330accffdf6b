// The form for a new value of a key. It saves the value, the type and the TTL that it shows.

import { useAction } from "../../lib/action.js";
import { get, Problem } from "../../lib/api.js";
import { apiDuration } from "../../lib/format.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../lib/html.js";
import { Curl } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import {
  SaveBar,
  submit,
  TtlField,
  ttlParameter,
  UNWRITABLE,
  useUnsaved,
  ValueFields,
} from "./form.js";
import { jsonError } from "./json.js";
import { guessedLanguage } from "./syntax.js";
import { EXISTS, keyPath, unchanged } from "./value.js";

/** Pause in typing after which the text is checked, in milliseconds. */
const REST = 400;

/** @typedef {import("./syntax.js").Flaw} Flaw */

/**
 * An edit. After a conflict, a new one begins from the other client's version.
 * @typedef {object} Edit
 * @property {any} from the key as it was read
 * @property {import("./form.js").Start} start
 * @property {number} conflicts the number of conflicts before it
 * @property {string} [ttl] if the form begins with another TTL than the key has
 * @property {{isChecked: boolean, isForced: boolean}} [save] if it is saved at once
 */

/** Returns the TTL of a key as a form shows it. @param {any} item */
export const ttlOf = (item) => (item.ttl_ms ? apiDuration(item.ttl_ms) : "");

/** Guesses the language of a stored text. @param {string} text */
function languageOf(text) {
  const guessed = guessedLanguage(text);
  return guessed === "json" && jsonError(text) ? "text" : guessed;
}

/**
 * @param {object} props
 * @param {string} props.id
 * @param {any} props.item the version that the edit began from, with its latest TTL
 * @param {Edit} props.draft
 * @param {boolean} props.isGone true if the key has expired or was deleted since
 * @param {() => void} props.onDiscard
 * @param {(answer: any) => void} props.onSaved
 * @param {(conflict: import("./conflict.js").Sides) => void} props.onConflict
 */
export function Draft({ id, item, draft, isGone, onDiscard, onSaved, onConflict }) {
  const { busy, problem, run } = useAction();
  const [written, setWritten] = useState(draft.conflicts > 0);
  const [flaw, setFlaw] = useState(/** @type {Flaw} */ (null));
  const [caret, setCaret] = useState(/** @type {Flaw} */ (null));
  const [typedTtl, setTtl] = useState(draft.ttl);
  const [guessed] = useState(() => languageOf(draft.from.text ?? ""));
  const ttl = typedTtl ?? ttlOf(item);
  const isEphemeral = Boolean(item.session) && !isGone;
  const entered = useRef(/** @type {import("./form.js").Entered} */ ({}));
  const timer = useRef(/** @type {ReturnType<typeof setTimeout> | undefined} */ (undefined));
  useUnsaved(written || typedTtl !== undefined);
  useEffect(() => () => clearTimeout(timer.current), []);
  const check = async () => {
    const typed = entered.current.text();
    const found = await entered.current.flaw();
    if (typed === entered.current.text()) setFlaw(found);
    return found;
  };
  const input = () => {
    setWritten(true);
    setCaret(null);
    clearTimeout(timer.current);
    timer.current = setTimeout(check, REST);
  };
  /** @param {Edit["save"]} [resolution] of a conflict, which must not revive the key */
  const call = (resolution) => {
    const creates = isGone && !resolution;
    const isForced = resolution?.isForced;
    // A touch changes no version, so only `keep` spares one that the page has not seen yet.
    const keeps = !creates && (item.session || (typedTtl === undefined && !isForced));
    const condition = creates ? unchanged() : isForced ? EXISTS : unchanged(item.version);
    return {
      method: "PUT",
      path: keyPath(id) + (keeps ? "&keep" : ttlParameter(ttl)),
      headers: { ...condition, "Content-Type": entered.current.type },
      body: entered.current.body(),
    };
  };
  /** @param {boolean} [isChecked] @param {Edit["save"]} [resolution] */
  const save = (isChecked, resolution) =>
    run(async (write) => {
      const invalid = isChecked ? null : await check();
      if (invalid) return setCaret(draft.start.isHex ? null : invalid);
      const sent = call(resolution);
      await write(sent).then(onSaved, async (wrong) => {
        if (wrong.code !== "version_mismatch") throw wrong;
        const detail = "this was not saved, because the key had expired or was deleted";
        if (!wrong.body.version) throw new Problem(wrong.status, { ...wrong.body, detail });
        const theirs = await get(`${keyPath(id)}&meta`).catch(() => null);
        if (!theirs) throw wrong;
        onConflict({ theirs, mine: { bytes: sent.body, type: sent.headers["Content-Type"], ttl } });
      });
    });
  useLayoutEffect(() => {
    if (draft.save) void save(draft.save.isChecked, draft.save);
  }, []);
  const verb = isGone && item.session ? "Create without a session" : "Save";
  return html`
    <form class="form key-form" onSubmit=${submit(save)}>
      <${ValueFields}
        ...${{ guessed, entered, caret, busy }}
        focused
        name=${item.key}
        start=${draft.start}
        before=${draft.from.text}
        onInput=${input}
      >
        ${isEphemeral ? html`
          <p class="note">
            It stays ephemeral, and ends with its session.
            ${ttlOf(item) && ` Its TTL of ${ttlOf(item)} starts again.`}
          </p>
        ` : html`<${TtlField} ttl=${ttl} busy=${busy} onInput=${setTtl} />`}
      <//>
      ${!may("write", "keys", id) && html`<p class="caution">${UNWRITABLE}</p>`}
      <${SaveBar} ...${{ flaw, problem }} verb="Save" onForce=${() => save(true)}>
        <button type="submit" class="primary" disabled=${busy || !may("write", "keys", id)}>
          ${busy ? "Saving…" : verb}
        </button>
        <button type="button" disabled=${busy} onClick=${onDiscard}>Discard</button>
        <${Curl} call=${call} />
        <span class="note">Only if nobody else has changed it.</span>
      <//>
    </form>
  `;
}
