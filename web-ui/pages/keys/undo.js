// The dialog that previews the undo of a change, and then applies it.

import { ask, fields, named, Problem, typedOf } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { actor, count, number, time, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html, useRef, useState } from "../../lib/html.js";
import { Choice, NameText } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { cancelledSince } from "./cancelled.js";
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

/** @param {number[]} indexes @param {object} range @param {boolean} skips */
function bodyOf(indexes, range, skips) {
  const chosen = indexes.length === 1 ? { index: indexes[0] } : { indexes };
  return { ...chosen, ...range, skip_changed: skips || undefined };
}

/**
 * Returns the dry run of an undo, with the later writes that it includes.
 * @param {number[]} indexes @param {object} range @param {boolean} skips
 * @param {AbortSignal} signal
 */
async function preview(indexes, range, skips, signal) {
  /** @type {import("./cancelled.js").DryRun} */
  const dryRun = async (of, skipsChanged) => {
    const call = callOf({ ...bodyOf(of, range, skipsChanged), dry_run: true, limit: NAMED });
    return (await ask({ ...call, isDry: true }, { signal })).json;
  };
  const plain = await dryRun(indexes, false).catch((problem) => {
    if (problem.code !== "version_mismatch") throw problem;
  });
  if (plain) return { ...plain, cancelled: [] };
  // The search fails if, for example, the token may not write all keys of a later write.
  const cancelled = await cancelledSince(indexes, dryRun).catch(() => []);
  return { ...(await dryRun([...indexes, ...cancelled], skips).catch(explain)), cancelled };
}

/**
 * Returns the scope that an undo starts with.
 * @param {string} kind @param {import("./writes.js").Write} [write]
 */
function firstScope(kind, write) {
  if (!write || (write.count === 1 && isRemoval({ kind }))) return "key";
  // An expiry may share its index with an unrelated write, which a wider undo would revert instead.
  return kind === "expired" ? "prefix" : "all";
}

/**
 * @param {object} props
 * @param {any} props.change
 * @param {import("./writes.js").Write} [props.write] all that is known of the change's write
 * @param {number[]} [props.series] the indexes of the write and of what may be its other steps
 * @param {string} [props.prefix] a prefix to which the user may narrow the undo
 * @param {string} [props.action] names the folder action that the write was, which is undone whole
 * @param {() => void} props.onClose
 * @param {(report: string) => void} props.onDone
 */
export function Undo({ change, write, series = [], prefix = "", action, onClose, onDone }) {
  const { index, author, author_token, time_ms } = change;
  const { indexes = [index], count: keys = 1, kind = change.kind } = write ?? {};
  const [isOneKey, isOneStep] = [keys === 1, indexes.length === 1];
  const isExpiry = kind === "expired";
  const [scope, setScope] = useState(firstScope(kind, write));
  const name = named(change, "key");
  const narrowed = scope === "key" ? name.id : scope === "prefix" && prefix;
  const range = narrowed ? fields(scope, narrowed) : {};
  const [skips, setSkips] = useState(false);
  const chosen = scope === "series" ? series : indexes;
  const load = (/** @type {AbortSignal} */ signal) => preview(chosen, range, skips, signal);
  const { data, problem } = useAsked(load, [JSON.stringify(bodyOf(chosen, range, skips))]);
  const plan = problem ? null : data;
  const body = bodyOf([...chosen, ...(plan?.cancelled ?? [])], range, skips);
  const status = useRef(/** @type {HTMLElement | null} */ (null));
  const others = series.length - indexes.length;
  const scopes = [
    ["all", "Whole change"],
    ...(others > 0 ? [["series", `All ${series.length} writes`]] : []),
    ...(prefix ? [["prefix", "This prefix"]] : []),
    ...(isOneKey ? [["key", "This key"]] : []),
  ];
  const mayBeStep = kind === "deleted" && plan && plan.restored >= LARGE && plan.restored > keys;
  // A list may show only a part of a write, and then its name does not stand for all keys.
  const isListed = scope === "all" && plan && plan.restored + plan.deleted + plan.skipped <= keys;
  const listed = isListed && (isOneKey ? name.id : write?.folder);
  const subject = action ?? subjectOf(chosen, narrowed || listed);
  const done = (/** @type {any} */ { json: { restored, deleted, skipped } }) => {
    const rest = skipped ? ` It skipped ${number(skipped)}.` : "";
    const counts = `restored ${count(restored, "key")} and deleted ${number(deleted)}`;
    onDone(`The undo of ${subject} ${counts}.${rest}`);
  };
  const skipChanged = () => {
    setSkips(true);
    // The button that has the focus goes away.
    status.current?.focus();
  };
  const offer = problem?.code === "version_mismatch" && scope !== "key" && html`
    <button type="button" onClick=${skipChanged}>Undo the rest…</button>
  `;
  /** @type {(write: import("../../lib/action.js").Write, call: any) => Promise<unknown>} */
  const send = (write, call) => write(call).catch(explain);
  return html`
    <${Confirm}
      title=${isOneStep ? `Undo change ${number(index)}` : `Undo ${indexes.length} steps`}
      verb="Undo"
      call=${callOf(body)}
      ...${{ send, problem, offer }}
      danger=${plan && plan.deleted > 0}
      disabled=${!plan || plan.restored + plan.deleted === 0}
      onClose=${onClose}
      onDone=${done}
    >
      ${action ? html`<p class="name">This undoes ${action}.</p>` : html`
        <p>
          ${isOneKey ? html`Key <${NameText} name=${name} show=${visible} />` : count(keys, "key")}
          ${isExpiry ? " " : isOneKey ? " was " : " were "}${kind}${" "}
          at ${time(time_ms)}${author && ` by ${actor(author, author_token)}`}.
        </p>
      `}
      ${!isExpiry && !action && scopes.length > 1 && html`
        <div><${Choice} label="Scope" value=${scope} options=${scopes} onChange=${setScope} /></div>
      `}
      <p role="status" tabindex="-1" ref=${status}>
        ${plan ? effect(plan, skips) : !problem && "Loading the preview…"}
      </p>
      ${plan && plan.keys.length > 0 && html`<${Steps} plan=${plan} />`}
      ${plan && plan.cancelled.length > 0 && html`
        <p class="note">
          It includes ${count(plan.cancelled.length, "later write")} of these keys, whose own undo
          would change nothing.
        </p>
      `}
      ${mayBeStep && others <= 0 && html`
        <p class="caution">
          This may be only one step of a larger delete. To undo all steps at once, open Recent
          changes with the prefix that was deleted.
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

/**
 * Names writes, with their key or folder if that is known.
 * @param {number[]} indexes @param {string | false | null} [id]
 */
function subjectOf(indexes, id) {
  const writes = indexes.length === 1 ? `change ${number(indexes[0])}` : `${indexes.length} writes`;
  return id ? `${writes} (${visible(typedOf(id))})` : writes;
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
