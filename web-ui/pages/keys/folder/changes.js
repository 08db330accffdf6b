// The list of the changes that a folder action would make.

import { nameOf, unpercent } from "../../../lib/api.js";
import { count, number, visible } from "../../../lib/format.js";
import { html } from "../../../lib/html.js";
import { NameText } from "../../../lib/parts.js";
import { excerpt } from "../value.js";

/** @typedef {import("./plan.js").Change} Change */

/** Maximum number of keys that are named. */
const NAMED = 100;
/** Numbers of characters that are shown of a value, and of those before its first change. */
const [SHOWN, BEFORE] = [160, 40];

/** Shows two values around their first difference. @param {any} from @param {any} to */
function differing(from, to) {
  if ([from, to].some((it) => it.encoding === "base64")) return [from, to].map(excerpt);
  let same = 0;
  while (same < from.value.length && from.value[same] === to.value[same]) same += 1;
  const isLong = Math.max(from.value.length, to.value.length) > SHOWN;
  const start = isLong ? Math.max(0, same - BEFORE) : 0;
  return [from, to].map(({ value }) => {
    const [head, tail] = [start > 0, value.length > start + SHOWN].map((is) => (is ? "…" : ""));
    return head + visible(value.slice(start, start + SHOWN)) + tail;
  });
}

/** @param {{from: any, to: any}} props */
function Overwrite({ from, to }) {
  const [before, after] = differing(from, to);
  const type = from.content_type !== to.content_type && `It becomes ${visible(to.content_type)}.`;
  const ttl = from.ttl_ms ? !to.ttl && "It loses its TTL." : to.ttl && "It gets a TTL.";
  const effects = [type, ttl].filter(Boolean);
  return html`
    <code class="muted">${before} → ${after}</code><span class="note">${effects.join(" ")}</span>
  `;
}

/** @param {{changes: Change[]}} props */
export function Changes({ changes }) {
  const of = (/** @type {string} */ action) => changes.filter((it) => it.action === action);
  const [deleted, changed, created] = ["delete", "change", "create"].map(of);
  const removed = deleted.length + changes.filter((it) => it.renames).length;
  // What is lost comes first, so that a long list hides neither kind of it.
  const first = deleted.slice(0, Math.max(NAMED / 2, NAMED - changed.length));
  const named = [...first, ...changed, ...created].slice(0, NAMED);
  if (changes.length === 0) return html`<p role="status">Nothing would change.</p>`;
  return html`
    <p role="status">
      It creates ${count(created.length, "key")}, overwrites ${number(changed.length)} and
      deletes ${number(removed)}.
    </p>
    <ul class="links undo-steps" tabindex="0" aria-label="Affected keys">
      ${named.map(({ action, id, from, to }) => html`
        <li>
          <span class="tag">${action}</span>
          <div>
            <${NameText} name=${nameOf(unpercent(id))} show=${visible} />
            ${to && (from ? html`<${Overwrite} from=${from} to=${to} />` : html`
              <code class="muted one-line">${excerpt(to)}</code>
            `)}
          </div>
        </li>
      `)}
    </ul>
    ${changes.length > NAMED && html`
      <p class="note">The list omits ${count(changes.length - NAMED, "more key")}.</p>
    `}
  `;
}
