// The dialog that previews the undo of a change, and then applies it.

import { ask, fields, named, Problem } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { actor, count, number, time, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html, useState } from "../../lib/html.js";
import { Choice, NameText } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { isRemoval } from "./history.js";
import { LARGE } from "./writes.js";

/** Maximum number of keys that a preview names. */
const NAMED = 100;

/** Returns true if the page offers to undo a change. @param {any} change */
export function mayUndo(change) {
  if (change.isOld || (isRemoval(change) && change.session)) return false;
  return may("write", "keys", named(change, "key").id);
}

/** @param {object} body */
function callOf(body) {
  const headers = { "Content-Type": "application/json" };
  return { method: "POST", path: "/v1/undo", headers, body: JSON.stringify(body) };
}

/** Names the key of a conflict as the lists do. @param {Problem} e @returns {never} */
function explain(e) {
  if (e.code !== "version_mismatch" || e.body.key === undefined) throw e;
  const { text, isText } = named(e.body, "key");
  const key = isText ? `“${visible(text)}”` : `${text} (base64)`;
  const detail = `key ${key} changed again at index ${number(e.body.index)}. This blocks the undo`;
  throw new Problem(e.status, { code: e.code, detail });
}

/**
 * @param {object} props
 * @param {any} props.change
 * @param {import("./writes.js").Write} [props.write] all that is known of the change's write
 * @param {number[]} [props.series] the indexes of the write and of what may be its other steps
 * @param {string} [props.prefix] a prefix to which the user may narrow the undo
 * @param {() => void} props.onClose
 * @param {(report: string) => void} props.onDone
 */
export function Undo({ change, write, series = [], prefix = "", onClose, onDone }) {
  const { index, author, author_token, time_ms } = change;
  const { indexes = [index], count: keys = 1, kind = change.kind } = write ?? {};
  const [isOneKey, isOneStep] = [keys === 1, indexes.length === 1];
  // An expiry may share its index with an unrelated write, which a wider undo would revert instead.
  const isExpiry = kind === "expired";
  const [scope, setScope] = useState(!isExpiry ? "all" : isOneKey ? "key" : "prefix");
  const name = named(change, "key");
  const narrowed = scope === "key" ? name.id : scope === "prefix" && prefix;
  const range = narrowed && fields(scope, narrowed);
  const [skips, setSkips] = useState(false);
  const chosen = scope === "series" ? { indexes: series } : isOneStep ? { index } : { indexes };
  const body = { ...chosen, ...range, skip_changed: skips || undefined };
  const dryRun = { ...callOf({ ...body, dry_run: true, limit: NAMED }), isDry: true };
  const load = async (/** @type {AbortSignal} */ signal) =>
    (await ask(dryRun, { signal }).catch(explain)).json;
  const { data, problem } = useAsked(load, [dryRun.body]);
  const plan = problem ? null : data;
  const others = series.length - indexes.length;
  const scopes = [
    ["all", "Whole change"],
    ...(others > 0 ? [["series", `All ${series.length} writes`]] : []),
    ...(prefix ? [["prefix", "This prefix"]] : []),
    ...(isOneKey ? [["key", "This key"]] : []),
  ];
  const mayBeStep = kind === "deleted" && plan?.restored >= LARGE && plan.restored > keys;
  const done = (/** @type {any} */ { json: { restored, deleted, skipped } }) => {
    const rest = skipped ? ` It skipped ${number(skipped)}.` : "";
    onDone(`The undo restored ${count(restored, "key")} and deleted ${number(deleted)}.${rest}`);
  };
  const offer = problem?.code === "version_mismatch" && scope !== "key" && html`
    <button type="button" onClick=${() => setSkips(true)}>Undo the rest…</button>
  `;
  /** @type {(write: import("../../lib/action.js").Write, call: any) => Promise<unknown>} */
  const send = (write, call) => write(call).catch(explain);
  return html`
    <${Confirm}
      title=${isOneStep ? `Undo change ${number(index)}` : `Undo ${indexes.length} steps`}
      verb="Undo"
      call=${callOf(body)}
      ...${{ send, problem, offer }}
      danger=${plan?.deleted > 0}
      disabled=${!plan || plan.restored + plan.deleted === 0}
      onClose=${onClose}
      onDone=${done}
    >
      <p>
        ${isOneKey ? html`Key <${NameText} name=${name} show=${visible} />` : count(keys, "key")}
        ${isExpiry ? " " : isOneKey ? " was " : " were "}${kind}${" "}
        at ${time(time_ms)}${author && ` by ${actor(author, author_token)}`}.
      </p>
      ${!isExpiry && scopes.length > 1 && html`
        <div><${Choice} label="Scope" value=${scope} options=${scopes} onChange=${setScope} /></div>
      `}
      <p role="status">${plan ? effect(plan, skips) : !problem && "Loading the preview…"}</p>
      ${plan?.keys.length > 0 && html`<${Steps} plan=${plan} />`}
      ${mayBeStep && others <= 0 && html`
        <p class="caution">
          If this is one step of a larger delete, its undo may push the others out of the history.
          To undo them all, open Recent changes with the prefix that was deleted.
        </p>
      `}
      ${others > 0 && scope !== "series" && html`
        <p class="caution">
          This may be only one step of an action: its author made ${count(others, "other write")} of
          many keys within seconds. The scope “All ${series.length} writes” undoes them together.
        </p>
      `}
    <//>
  `;
}

/** @param {{restored: number, deleted: number, skipped: number}} plan @param {boolean} isRest */
function effect({ restored, deleted, skipped }, isRest) {
  const kind = isRest ? "changed or ephemeral key" : "ephemeral key";
  const skips = skipped ? ` It skips ${count(skipped, kind)}.` : "";
  if (restored + deleted === 0) return `The undo would change nothing.${skips}`;
  return `One new write restores ${count(restored, "key")} and deletes ${number(deleted)}.${skips}`;
}

/** @param {{plan: {restored: number, deleted: number, skipped: number, keys: any[]}}} props */
function Steps({ plan: { restored, deleted, skipped, keys } }) {
  const rest = restored + deleted + skipped - keys.length;
  return html`
    <ul class="links undo-steps" tabindex="0" aria-label="Affected keys">
      ${keys.map((step) => html`
        <li>
          <span class="tag">${step.action}</span>
          <${NameText} name=${named(step, "key")} show=${visible} />
        </li>
      `)}
    </ul>
    ${rest > 0 && html`<p class="note">The list omits ${count(rest, "more key")}.</p>`}
  `;
}
