// The dialog for an edit of a key that somebody else has changed first.

import { Dialog } from "../../lib/dialog.js";
import { merge } from "../../lib/diff.js";
import { number, visible } from "../../lib/format.js";
import { parse, plain } from "../../lib/hex.js";
import { html, useMemo } from "../../lib/html.js";
import { spacedLike } from "./json.js";
import { comparable, Diff, decoded, pretty } from "./value.js";

/**
 * Merges two edits. JSON of one line is merged by the lines that the editor shows.
 * @param {string} base @param {string} mine @param {string} theirs
 */
export function merged(base, mine, theirs) {
  const [a, b, c] = [base, mine, theirs].map((it) => !it.trim().includes("\n") && pretty(it));
  if (!(a && b && c)) return merge(base, mine, theirs);
  const both = merge(a, b, c);
  return both && spacedLike(both, theirs);
}

/** @param {any} props */
export function Conflict({ name, conflict: { theirs, mine }, draft, onClose, onTheirs, onSave }) {
  const { from, to, both, isSame } = useMemo(() => {
    const { bytes = new Uint8Array(), text } = decoded(theirs);
    const isText = !draft.hex && typeof text === "string";
    const other = isText ? text : plain(bytes);
    // After a lost answer, a second attempt conflicts with the first.
    const isSame = other === (draft.hex ? plain(parse(mine) ?? new Uint8Array()) : mine);
    const [from, to] = comparable([other, mine]);
    const both = isText && !isSame ? merged(draft.from.text, mine, text) : null;
    return { from, to, isSame, both };
  }, [theirs, mine]);
  return html`
    <${Dialog}
      title=${isSame ? "It already has your value" : "Edit conflict"}
      onClose=${onClose}
      wide
    >
      <div class="dialog-body">
        <p>
          <b class="name">${visible(name.text)}</b> is now at version ${number(theirs.version)};
          yours began from ${number(draft.version)}. <span class="out">− theirs</span>${" "}
          <span class="in">+ yours</span>
        </p>
        <${Diff} from=${from} to=${to} />
        ${both !== null && html`<p>The two edits do not overlap, so a merge keeps both.</p>`}
      </div>
      <footer class="dialog-foot">
        <button type="button" onClick=${onTheirs}>Take theirs</button>
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>Continue editing</button>
        <button type="button" class=${both === null ? "primary" : ""} onClick=${() => onSave(null)}>
          Keep mine, overwrite version ${number(theirs.version)}
        </button>
        ${both !== null && html`
          <button type="button" class="primary" onClick=${() => onSave(both)}>Merge and save<//>
        `}
      </footer>
    <//>
  `;
}
