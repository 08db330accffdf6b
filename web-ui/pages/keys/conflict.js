// The dialog for an edit of a key that somebody else has changed first.

import { Dialog } from "../../lib/dialog.js";
import { merge } from "../../lib/diff.js";
import { number, visible } from "../../lib/format.js";
import { parse, plain } from "../../lib/hex.js";
import { html, useMemo } from "../../lib/html.js";
import { spacedLike } from "./json.js";
import { namesTwice } from "./twice.js";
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

/** Shows what a merge would save. @param {{both: string, mine: string, theirs: string}} props */
function Merge({ both, mine, theirs }) {
  const [from, to] = comparable([theirs, both]);
  const [text, ...edits] = [both, mine, theirs].map((it) => pretty(it) ?? it);
  const twice = useMemo(() => namesTwice(text, edits), [both]);
  return html`
    <p>The edits do not overlap. A merge keeps both, and changes their version like this:</p>
    <${Diff} from=${from} to=${to} label="The merge" />
    ${twice.length > 0 && html`
      <p class="caution" role="alert">
        The merge has ${twice.map((name) => `“${visible(name)}”`).join(", ")} twice. Most programs
        read only one of them.
      </p>
    `}
  `;
}

/** @param {any} props */
export function Conflict({ name, conflict: { theirs, mine }, draft, onClose, onTheirs, onSave }) {
  const { from, to, both, other, isSame } = useMemo(() => {
    const { bytes = new Uint8Array(), text } = decoded(theirs);
    const isText = !draft.hex && typeof text === "string";
    const other = isText ? text : plain(bytes);
    const isSame = other === (draft.hex ? plain(parse(mine) ?? new Uint8Array()) : mine);
    const [from, to] = comparable([other, mine]);
    const both = isText && !isSame ? merged(draft.from.text, mine, text) : null;
    return { from, to, isSame, both, other };
  }, [theirs, mine]);
  // The key has changed again since the last conflict, and may go on like that.
  const isBusy = Boolean(draft.overrides);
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
        ${both !== null && html`<${Merge} both=${both} mine=${mine} theirs=${other} />`}
        ${isBusy && html`
          <p class="caution">It changed again. “Keep mine” now overwrites later versions too.</p>
        `}
      </div>
      <footer class="dialog-foot">
        <button type="button" onClick=${onTheirs}>Take theirs</button>
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>Continue editing</button>
        <button
          type="button"
          class=${both === null ? "primary" : ""}
          onClick=${() => onSave(null, isBusy)}
        >
          Keep mine, overwrite ${isBusy ? "any version" : `version ${number(theirs.version)}`}
        </button>
        ${both !== null && html`
          <button type="button" class="primary" onClick=${() => onSave(both)}>Merge and save<//>
        `}
      </footer>
    <//>
  `;
}
