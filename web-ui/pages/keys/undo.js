// The dialog that previews the undo of a change, and then applies it.

import { ask, fields, named, Problem } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { count, number, time, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/hooks.js";
import { html, useState } from "../../lib/html.js";
import { Choice, NameText, Trouble } from "../../lib/parts.js";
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

/** Sends an undo, and names the key of a conflict as the lists do. @type {typeof ask} */
async function send(call, options) {
  try {
    return await ask(call, options);
  } catch (e) {
    if (!(e instanceof Problem) || e.code !== "version_mismatch") throw e;
    const { text, isText } = named(e.body, "key");
    const key = isText ? `“${visible(text)}”` : `${text} (base64)`;
    const index = number(e.body.index);
    const detail = `key ${key} changed again at index ${index}. This blocks the undo`;
    throw new Problem(e.status, { code: e.code, detail });
  }
}

/**
 * @param {object} props
 * @param {any} props.change
 * @param {import("./writes.js").Write} [props.write] all that is known of the change's write
 * @param {string} [props.prefix] a prefix to which the user may narrow the undo
 * @param {() => void} props.onClose
 * @param {(report: string) => void} props.onDone
 */
export function Undo({ change, write, prefix = "", onClose, onDone }) {
  const { index, author, time_ms } = change;
  const { indexes = [index], count: keys = 1, kind = change.kind } = write ?? {};
  const [isOneKey, isOneStep] = [keys === 1, indexes.length === 1];
  // An expiry may share its index with an unrelated write, which a wider undo would revert instead.
  const isExpiry = kind === "expired";
  const [scope, setScope] = useState(!isExpiry ? "all" : isOneKey ? "key" : "prefix");
  const name = named(change, "key");
  const narrowed = scope === "key" ? name.id : scope === "prefix" && prefix;
  const range = narrowed && fields(scope, narrowed);
  const body = { ...(isOneStep ? { index } : { indexes }), ...range };
  const dryRun = callOf({ ...body, dry_run: true, limit: NAMED });
  const { data, problem } = useAsked(
    async (signal) => ({ ...(await send(dryRun, { signal })).json, scope }),
    [dryRun.body],
  );
  const plan = data?.scope === scope ? data : null;
  // A dry run has no effect, even if its answer is lost.
  const failure = problem && new Problem(problem.status, { ...problem.body, outcome: undefined });
  const scopes = [
    ["all", "Whole change"],
    ...(prefix ? [["prefix", "This prefix"]] : []),
    ...(isOneKey ? [["key", "This key"]] : []),
  ];
  const mayBeStep = kind === "deleted" && plan?.restored >= LARGE && plan.restored > keys;
  const done = (/** @type {any} */ { json: { restored, deleted } }) =>
    onDone(`The undo restored ${count(restored, "key")} and deleted ${number(deleted)}.`);
  return html`
    <${Confirm}
      title=${isOneStep ? `Undo change ${number(index)}` : `Undo ${indexes.length} steps`}
      verb="Undo"
      call=${callOf(body)}
      send=${send}
      danger=${plan?.deleted > 0}
      disabled=${!plan || plan.restored + plan.deleted === 0}
      onClose=${onClose}
      onDone=${done}
    >
      <p>
        ${isOneKey ? html`Key <${NameText} name=${name} show=${visible} />` : count(keys, "key")}
        ${isExpiry ? " " : isOneKey ? " was " : " were "}${kind}${" "}
        at ${time(time_ms)}${author && ` by ${visible(author)}`}.
      </p>
      ${!isExpiry && scopes.length > 1 && html`
        <div><${Choice} label="Scope" value=${scope} options=${scopes} onChange=${setScope} /></div>
      `}
      <p role="status">${plan ? effect(plan) : !problem && "Loading the preview…"}</p>
      ${plan?.keys.length > 0 && html`<${Steps} plan=${plan} />`}
      ${mayBeStep && html`
        <p class="caution">
          If this is one step of a larger delete, its undo may push the others out of the history.
          To undo them all, open Recent changes with the prefix that was deleted.
        </p>
      `}
      <${Trouble} problem=${failure} />
    <//>
  `;
}

/** @param {{restored: number, deleted: number, skipped: number}} plan */
function effect({ restored, deleted, skipped }) {
  const skips = skipped ? ` It skips ${count(skipped, "ephemeral key")}.` : "";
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
