// The dialog for an edit of a key that somebody else has changed first.

import { utf8 } from "../../lib/api.js";
import { Dialog } from "../../lib/dialog.js";
import { count, number, visible } from "../../lib/format.js";
import { plain } from "../../lib/hex.js";
import { html, useMemo, useState } from "../../lib/html.js";
import { Choice, SessionLink } from "../../lib/parts.js";
import { useAuthors } from "./authors.js";
import { ttlOf } from "./draft.js";
import { mergeOf } from "./merge.js";
import { namesTwice } from "./twice.js";
import { shortType } from "./types.js";
import { comparable, decoded, Diff, pretty } from "./value.js";

/** @typedef {{bytes: Uint8Array, type: string, ttl: string}} Contents what a form saves */
/** @typedef {{theirs: any, mine: Contents}} Sides */
/** @typedef {import("../../lib/diff.js").Lines} Lines */

/** Maximum number of characters that are shown of one side of a part. */
const SHOWN = 4000;
/** Maximum number of places that a sentence names. */
const PLACES = 8;

/** Why a value is not merged line by line. */
const WHOLE = {
  binary: "the value is not text",
  scalar: "the value is a single boolean or number",
  moved: "hundreds of lines have moved",
};

/** @param {import("./value.js").Read} read @returns {Contents} */
function contentsOf({ item, bytes = new Uint8Array() }) {
  return { bytes, type: item.content_type, ttl: ttlOf(item) };
}

/** Returns values in one notation for a comparison. @param {Uint8Array[]} values */
function textsOf(values) {
  const texts = values.map(utf8);
  return texts.includes(null) ? values.map(plain) : comparable(texts);
}

/** Names lines: "line 2", "lines 2 to 4" or "new lines after line 2". @param {Lines} lines */
function place({ from, to }) {
  if (from === to) return from ? `new lines after line ${from}` : "new lines at the top";
  return to - from === 1 ? `line ${to}` : `lines ${from + 1} to ${to}`;
}

/** @param {Lines[]} all */
function places(all) {
  const rest = all.length > PLACES ? ` and ${count(all.length - PLACES, "more place")}` : "";
  return all.slice(0, PLACES).map(place).join(", ") + rest || "no line";
}

/** Says why two edits are not simply merged. @param {import("./merge.js").Merge} merge */
function reason({ whole, clashes }) {
  if (whole) return WHOLE[whole];
  const overlaps = clashes.filter((clash) => clash.overlaps || clash.from === clash.to).length;
  if (overlaps === clashes.length) return "you both changed the same place";
  return `you changed ${overlaps ? "the same or " : ""}neighbouring lines`;
}

/**
 * A part in which the two sides differ, as it was and as each has it, with the choice between them.
 * @param {object} props
 * @param {string} props.title
 * @param {{base: string, mine: string, theirs: string, both?: string[]}} props.part
 * @param {string | undefined} props.choice
 * @param {(choice: string) => void} props.onChoose
 */
function Part({ title, part, choice, onChoose }) {
  const options = [["mine", "Mine"], ["theirs", "Theirs"]];
  if (part.both?.length && part.mine && part.theirs) options.push(["both", "Both"]);
  /** @param {string} kind @param {string} label @param {string} text */
  const side = (kind, label, text) => {
    const shown = text.slice(0, SHOWN).replace(/\r?\n$/, "") + (text.length > SHOWN ? "…" : "");
    return html`<span class=${kind}><b>${label}</b>${text ? shown : html`<i>nothing</i>`}</span>`;
  };
  return html`
    <div class="part">
      <div class="row">
        <h3 class="spring">${title}</h3>
        <${Choice} label=${title} value=${choice} options=${options} onChange=${onChoose} />
      </div>
      <pre class="diff" tabindex="0" role="group" aria-label=${`${title}, compared`}>
        ${side("same", "was", part.base)}
        ${side("out", "theirs", part.theirs)}
        ${side("in", "mine", part.mine)}
      </pre>
    </div>
  `;
}

/** Shows what a merge would save. @param {{result: Contents, sides: Contents[]}} props */
function Result({ result, sides: [mine, theirs] }) {
  const { from, to, twice } = useMemo(() => {
    const [from, to] = textsOf([theirs.bytes, result.bytes]);
    const texts = [result, mine, theirs].map(({ bytes }) => utf8(bytes) ?? "");
    const [text, ...edits] = texts.map((text) => pretty(text) ?? text);
    return { from, to, twice: namesTwice(text, edits) };
  }, [result.bytes]);
  return html`
    <${Diff} from=${from} to=${to} label="The merge" />
    ${twice.length > 0 && html`
      <p class="caution" role="alert">
        The merge has ${twice.map((name) => `“${visible(name)}”`).join(", ")} twice. Most programs
        read only one of them.
      </p>
    `}
  `;
}

/** @type {{field: "type" | "ttl", title: string, show: (value: string) => string}[]} */
const PROPERTIES = [
  { field: "type", title: "Type", show: shortType },
  { field: "ttl", title: "Time to live", show: (ttl) => ttl || "until it is deleted" },
];

/**
 * Returns the properties in which the sides differ. Each begins with the side that has changed it.
 * @param {Contents[]} sides the base, mine and theirs @param {boolean} isEphemeral
 */
function differingProperties(sides, isEphemeral) {
  return PROPERTIES.flatMap(({ field, title, show }) => {
    const [base, mine, theirs] = sides.map((side) => show(side[field]));
    if (mine === theirs || (field === "ttl" && isEphemeral)) return [];
    const preset = mine === base ? "theirs" : theirs === base ? "mine" : undefined;
    return { field, title, base, mine, theirs, preset };
  });
}

/** Says what becomes of a key's session. @param {{before: any, now: any}} props */
function Ownership({ before, now }) {
  if (now.session === before.session && (!now.session || now.ttl_ms === before.ttl_ms)) return null;
  if (!now.session) return html`<p class="caution">The key is no longer ephemeral.</p>`;
  return html`
    <p class="caution">
      The key is now ephemeral. Whatever you save, it ends with${" "}
      <${SessionLink} of=${{ session: now.session }} />, and${" "}
      ${now.ttl_ms ? `keeps their TTL of ${ttlOf(now)}` : "has no TTL"}.
    </p>
  `;
}

/**
 * @param {object} props
 * @param {import("../../lib/api.js").Name} props.name
 * @param {Sides} props.conflict
 * @param {any} props.from the key as the edit began from it
 * @param {boolean} props.isBusy true if it has changed again since the last conflict
 * @param {() => void} props.onClose
 * @param {() => void} props.onTheirs
 * @param {(contents: Contents, save?: import("./draft.js").Edit["save"]) => void} props.onResolved
 */
export function Conflict({ name, conflict, from, isBusy, onClose, onTheirs, onResolved }) {
  const { mine, theirs: item } = conflict;
  const { base, theirs, merge, texts } = useMemo(() => {
    const base = contentsOf(from);
    const theirs = contentsOf(decoded(item));
    const texts = textsOf([theirs.bytes, mine.bytes]);
    return { base, theirs, merge: mergeOf(base, mine, theirs), texts };
  }, [conflict]);
  const authors = useAuthors(name.id, from.item.version, item);
  const properties = differingProperties([base, mine, theirs], Boolean(item.session));
  const [choices, setChoices] = useState(
    /** @type {Record<string, string | undefined>} */
    (Object.fromEntries(properties.map(({ field, preset }) => [field, preset]))),
  );
  const ids = [...merge.clashes.keys(), ...properties.map(({ field }) => field)];
  const open = ids.filter((id) => !choices[id]).length;
  const bytes = useMemo(
    () => (open ? null : merge.result(merge.clashes.map((_, at) => choices[at] ?? ""))),
    [choices],
  );
  const chosen = (/** @type {"type" | "ttl"} */ field) =>
    (choices[field] === "mine" ? mine : theirs)[field];
  const result = bytes && { bytes, type: chosen("type"), ttl: chosen("ttl") };
  /** @param {string | number} id @param {string} title @param {any} part */
  const part = (id, title, part) => html`
    <${Part}
      key=${id}
      ...${{ title, part }}
      choice=${choices[id]}
      onChoose=${(/** @type {string} */ choice) => setChoices({ ...choices, [id]: choice })}
    />
  `;
  const hasClash = merge.clashes.length > 0;
  const isSameValue = texts[0] === texts[1];
  const isSame = isSameValue && properties.length === 0;
  const title = isSame ? "It already has your value" : "Edit conflict";
  const differences = html`
    <p><span class="out">− theirs</span> <span class="in">+ mine</span></p>
    <${Diff} from=${texts[0]} to=${texts[1]} />
  `;
  return html`
    <${Dialog} title=${title} onClose=${onClose} wide>
      <div class="dialog-body">
        <p>
          <b class="name">${visible(name.text)}</b> was changed by ${authors.join(" and ")}. It is
          now at version ${number(item.version)}; yours began from ${number(from.item.version)}.
        </p>
        ${!isSameValue && !merge.whole && html`
          <ul class="links">
            <li>Changed by you: ${places(merge.changed[0])}.</li>
            <li>Changed by ${authors.join(" or ")}: ${places(merge.changed[1])}.</li>
          </ul>
        `}
        <${Ownership} before=${from.item} now=${item} />
        ${hasClash ? html`
          <p>The edits were not merged, because ${reason(merge)}. Choose what to keep.</p>
        ` : !isSameValue && differences}
        ${merge.clashes.map((clash, at) =>
          part(at, merge.whole ? "The whole value" : `Part ${at + 1}: ${place(clash)}`, clash),
        )}
        ${properties.map((property) => part(property.field, property.title, property))}
        ${hasClash && html`<details><summary>All differences</summary>${differences}</details>`}
        ${result && !isSame && html`
          <div class="row">
            <p class="spring">
              ${hasClash || isSameValue ? "The result" : "The edits do not overlap. A merge"}${" "}
              changes their version like this:
            </p>
            <button type="button" class="small" onClick=${() => onResolved(result)}>
              Edit the result
            </button>
          </div>
          <${Result} result=${result} sides=${[mine, theirs]} />
        `}
        ${isBusy && html`
          <p class="caution">It changed again. “Keep mine” now overwrites later versions too.</p>
        `}
      </div>
      <footer class="dialog-foot">
        <button type="button" class=${isSame ? "primary" : ""} onClick=${onTheirs}>
          Take theirs
        </button>
        <button
          type="button"
          class="danger-quiet"
          onClick=${() => onResolved(mine, { isChecked: true, isForced: isBusy })}
        >
          Keep mine, overwrite ${isBusy ? "any version" : `version ${number(item.version)}`}
        </button>
        <span class="spring note" role="status">
          ${open > 0 && `${count(open, "choice")} left`}
        </span>
        <button type="button" onClick=${onClose}>Continue editing</button>
        ${!isSame && html`
          <button
            type="button"
            class="primary"
            disabled=${!result}
            onClick=${() => result && onResolved(result, { isChecked: false, isForced: false })}
          >
            ${hasClash || isSameValue ? "Save the result" : "Merge and save"}
          </button>
        `}
      </footer>
    <//>
  `;
}
