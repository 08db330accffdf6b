// The versions of a key, and the differences between any two of them.

import { Confirm } from "../../lib/dialog.js";
import { actor, duration, number, time } from "../../lib/format.js";
import { plain } from "../../lib/hex.js";
import { html, useEffect, useMemo, useState } from "../../lib/html.js";
import { Choice } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { change, here, route } from "../../lib/route.js";
import { Extent, isRemoval, newest, useHistory } from "./history.js";
import { shortType } from "./types.js";
import { mayUndo, Undo } from "./undo.js";
import { comparable, decoded, Diff, EXISTS, keyPath, unchanged, Value } from "./value.js";

const PAGE = 20;
/** Size in bytes of a value above which a dialog does not show the command that writes it. */
const SHOWN_CALL = 64 * 1024;
/** @type {[string, string][]} */
const MODES = [["changes", "Changes"], ["whole", "In full"]];

/**
 * @typedef {object} Props
 * @property {string} id
 * @property {any} item the key at present, if it exists
 * @property {boolean} isEdited true if a draft is open, which a restore would lose
 * @property {(answer: any) => void} onRestored
 * @property {(report: string) => void} onUndone
 */

/** @param {any} version */
function describe({ time_ms, kind, author, author_token }) {
  const parts = [time_ms ? time(time_ms) : "older than the history", kind];
  return parts.join(" · ") + (author ? ` by ${actor(author, author_token)}` : "");
}

/** Returns two values in one notation, with `null` for an absent key. @param {any[]} pair */
function textsOf(pair) {
  const reads = pair.map((version) => (version && !isRemoval(version) ? decoded(version) : {}));
  if (reads.some(({ text }) => text === null))
    return reads.map(({ bytes }) => (bytes ? plain(bytes) : null));
  return comparable(reads.map(({ text }) => text ?? null));
}

/** @param {{versions: any[], at: number, against: number}} props */
function Comparison({ versions, at, against }) {
  const own = versions[at];
  const others = versions.filter((v) => v !== own);
  const other = others.find((v) => v.index === against) ?? versions[at + 1];
  const pair = other?.index > own.index ? [own, other] : [other, own];
  const [from, to] = useMemo(() => textsOf(pair), pair);
  const types = from === null || to === null ? [] : pair.map((v) => v.content_type);
  const choose = (/** @type {any} */ e) =>
    change({ version: own.index, against: e.currentTarget.value });
  return html`
    ${others.length > 0 && html`
      <label class="row note">
        Compare with
        <select value=${other?.index ?? ""} onChange=${choose}>
          ${others.map((v) => html`
            <option key=${v.index} value=${v.index}>${number(v.index)} · ${describe(v)}</option>
          `)}
          ${!versions[at + 1] && html`<option value="">nothing</option>`}
        </select>
      </label>
    `}
    ${(from ?? to) !== null && html`<${Diff} from=${from} to=${to} />`}
    ${other && html`
      <p class="note">
        From ${number(pair[0].index)} to ${number(pair[1].index)}.
        ${from === to && " The value is the same."}
        ${types[0] !== types[1] && ` The type changed from ${types[0]} to ${types[1]}.`}
      </p>
    `}
  `;
}

/** @param {{version: any}} props */
function WholeValue({ version }) {
  const [view, setView] = useState("json");
  const { bytes, text } = useMemo(() => decoded(version), [version.index]);
  return html`<${Value} bytes=${bytes} text=${text} view=${view} onView=${setView} />`;
}

/**
 * @param {object} props
 * @param {string} props.id
 * @param {any} props.version
 * @param {any} props.item the key at present, if it exists
 * @param {() => void} props.onClose
 * @param {(answer: any) => void} props.onDone
 */
function Restore({ id, version, item, onClose, onDone }) {
  // The condition is the version that the user saw, and must not follow later writes.
  const [seen] = useState(item);
  const put = (/** @type {Record<string, string>} */ condition) => ({
    method: "PUT",
    path: keyPath(id) + (seen ? "&keep" : ""),
    headers: { ...condition, "Content-Type": version.content_type },
    body: decoded(version).bytes,
  });
  // With `keep`, a key that has expired would return for ever.
  const [calls] = useState(() => ({
    call: put(unchanged(seen?.version)),
    anyway: put(seen ? EXISTS : {}),
  }));
  const type = shortType(version.content_type);
  const kept = seen && item;
  return html`
    <${Confirm}
      title=${`Restore version ${number(version.index)}`}
      verb="Restore"
      ...${{ ...calls, onClose, onDone }}
      brief=${version.size > SHOWN_CALL}
      refused=${seen && !item && "The key is gone now. To create it, cancel and restore again."}
    >
      <p>Its value is written as a new version, unless the key has changed meanwhile.</p>
      ${item && shortType(item.content_type) !== type && html`
        <p>The key's type changes from ${shortType(item.content_type)} to ${type}.</p>
      `}
      ${kept?.ttl_ms > 0 && html`
        <p>The key keeps its TTL of ${duration(kept.ttl_ms)}, which starts again.</p>
      `}
      ${kept?.session && html`<p>The key stays ephemeral, and ends with its session.</p>`}
      ${!seen && html`<p class="caution">The key returns without a TTL or session.</p>`}
    <//>
  `;
}

/** @param {Props} props */
export function Versions({ id, item, isEdited, onRestored, onUndone }) {
  const history = useHistory(`/v1/history?key=${id}&limit=${PAGE}`, newest((v) => v.index));
  const [restoring, setRestoring] = useState(/** @type {any} */ (null));
  const [undoing, setUndoing] = useState(/** @type {any} */ (null));
  const [mode, setMode] = useState("changes");
  const { versions = [], index: readAt = Infinity } = history.data ?? {};
  const [chosen, against] = ["version", "against"].map((name) => Number(route().params.get(name)));
  const at = Math.max(0, versions.findIndex((v) => v.index === chosen));
  // The address may name a version on a later page, and the last one needs its predecessor.
  useEffect(() => {
    const wanted = [chosen || versions[0]?.index, against];
    if (wanted.some((index) => index && index <= versions.at(-1)?.index)) history.more?.();
  }, [history.data, chosen, against]);
  const isOutdated = item ? item.version > readAt : versions[0] && !isRemoval(versions[0]);
  const mayRestore = may("write", "keys", id) && !isEdited;
  return html`
    ${isOutdated && html`
      <p><button type="button" onClick=${history.reload}>Show newer changes</button></p>
    `}
    <ol class="versions">
      ${versions.map((v, i) => html`
        <li key=${v.index} aria-current=${i === at}>
          <div class="row">
            <a href=${here({ version: v.index, against: null })}>${number(v.index)}</a>
            <span class="spring">${describe(v)}</span>
            ${v.index === item?.version ? html`<span class="tag">current</span>` : (
              mayRestore && !isRemoval(v) && html`
                <button type="button" class="small" onClick=${() => setRestoring(v)}>
                  Restore
                </button>
              `
            )}
            ${i === 0 && !isEdited && mayUndo(v) && html`
              <button type="button" class="small" onClick=${() => setUndoing(v)}>Undo</button>
            `}
          </div>
          ${i === at && !isRemoval(v) && html`
            <${Choice} label="Version shown" value=${mode} options=${MODES} onChange=${setMode} />
          `}
          ${i === at && (mode === "whole" && !isRemoval(v)
            ? html`<${WholeValue} version=${v} />`
            : html`<${Comparison} versions=${versions} at=${at} against=${against} />`)}
        </li>
      `)}
    </ol>
    <${Extent} history=${history} />
    ${undoing && html`
      <${Undo} change=${undoing} onClose=${() => setUndoing(null)} onDone=${onUndone} />
    `}
    ${restoring && html`
      <${Restore}
        ...${{ id, item }}
        version=${restoring}
        onClose=${() => setRestoring(null)}
        onDone=${onRestored}
      />
    `}
  `;
}
