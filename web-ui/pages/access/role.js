// The form that creates or edits a role.

import { fields, fromTyped, get, named, Problem, typedOf } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { html, useRef, useState } from "../../lib/html.js";
import { Field } from "../../lib/parts.js";
import { Check, jsonCall, nameError, Select, typed } from "./form.js";

/** @typedef {{text: string, id: string, keys: string, locks: string}} Rule */
/** @typedef {{name: string, rules: any[], sessions: boolean, cluster: string}} Role */

const RULES = 64;
const UNSET = "unset";
const RIGHTS = [UNSET, "none", "read", "write"];
/** @type {Rule} */
const BLANK = { text: "", id: "", keys: UNSET, locks: UNSET };
/** @type {Record<string, string>} */
const CLUSTER = {
  none: "No access to members, settings or backups",
  backup: "Take and download backups, which contain all data",
  read: "See members, settings, metrics and all sessions",
  admin: "Manage members, settings, backups, roles and tokens",
};

/** @param {any} rule @returns {Rule} */
function editable(rule) {
  const { id } = named(rule, "prefix");
  return { id, text: typedOf(id), keys: rule.keys ?? UNSET, locks: rule.locks ?? UNSET };
}

const grants = (/** @type {Rule} */ rule) => rule.keys !== UNSET || rule.locks !== UNSET;

/** @param {Rule} rule */
function stored({ id, keys, locks }) {
  const rights = Object.entries({ keys, locks }).filter(([, right]) => right !== UNSET);
  return { ...fields("prefix", id), ...Object.fromEntries(rights) };
}

/** @param {{rule: Rule, n: number, onChange: (...replacement: Rule[]) => void}} props */
function RuleFields({ rule, n, onChange }) {
  const right = (/** @type {string} */ label, /** @type {"keys" | "locks"} */ space) => html`
    <${Select}
      label=${label}
      value=${rule[space]}
      options=${RIGHTS}
      onChange=${(/** @type {string} */ value) => onChange({ ...rule, [space]: value })}
    />
  `;
  return html`
    <div class="rule" role="group" aria-label=${`Rule ${n}`}>
      <${Field}
        label="Prefix"
        placeholder="all names"
        hint=${fields("prefix", rule.id).prefix_encoding && "This prefix is binary."}
        value=${rule.text}
        onInput=${typed((text) => onChange({ ...rule, text, id: fromTyped(text) }))}
      />
      ${right("Keys", "keys")}${right("Locks", "locks")}
      <button type="button" class="quiet" onClick=${() => onChange()}>Remove</button>
    </div>
  `;
}

/**
 * @param {{role?: Role, tokens: string, onClose: () => void, onDone: (text: string) => void}} props
 */
export function RoleForm({ role, tokens, onClose, onDone }) {
  const [text, setText] = useState(role?.name ?? "");
  const [rules, setRules] = useState(role?.rules.map(editable) ?? [BLANK]);
  const [sessions, setSessions] = useState(role?.sessions ?? false);
  const [cluster, setCluster] = useState(role?.cluster ?? "none");
  const name = text.trim();
  const invalid = nameError(name);
  const isUnfinished = rules.some((rule) => rule.id && !grants(rule));
  const body = { rules: rules.filter(grants).map(stored), sessions, cluster };
  const adder = useRef(/** @type {HTMLButtonElement | null} */ (null));
  const replace = (/** @type {number} */ at, /** @type {Rule[]} */ by) => {
    setRules(rules.toSpliced(at, 1, ...by));
    // The last row goes, and its button with it.
    if (by.length === 0 && at === rules.length - 1) adder.current?.focus();
  };
  const [sent, setSent] = useState("");
  /**
   * A put of a role takes no precondition, so the form checks first.
   * @param {import("../../lib/action.js").Write} write @param {any} call
   */
  const send = async (write, call) => {
    // After a lost response, the role may have changed by this very call.
    if (sent === JSON.stringify(call)) return write(call);
    const { roles } = await get("/v1/auth/roles");
    const current = roles.find((/** @type {Role} */ other) => other.name === name);
    if (JSON.stringify(current) === JSON.stringify(role)) {
      return write(call).catch((e) => {
        if (e.body.outcome === "unknown") setSent(JSON.stringify(call));
        throw e;
      });
    }
    const detail = `the role ${name} ${role ? "has changed: open it again" : "already exists"}`;
    throw new Problem(409, { code: "conflict", detail });
  };
  return html`
    <${Confirm}
      title=${role ? `Edit the role ${name}` : "New role"}
      verb=${role ? "Save" : "Create"}
      call=${jsonCall("PUT", `/v1/auth/roles/${(!invalid && name) || "NAME"}`, body)}
      send=${send}
      disabled=${!name || isUnfinished}
      refused=${invalid}
      onClose=${onClose}
      onDone=${() => onDone(`The role ${name} is saved.`)}
    >
      ${role ? html`<p>The change applies at once to its tokens: ${tokens || "none"}.</p>` : html`
        <${Field} label="Name" autofocus value=${text} onInput=${typed(setText)} />
      `}
      ${rules.map((rule, i) => html`
        <${RuleFields}
          rule=${rule}
          n=${i + 1}
          onChange=${(/** @type {Rule[]} */ ...by) => replace(i, by)}
        />
      `)}
      <div class="row">
        <button
          type="button"
          ref=${adder}
          disabled=${rules.length >= RULES}
          onClick=${() => setRules([...rules, BLANK])}
        >
          Add a rule
        </button>
        <span class="note">The longest prefix that sets a right decides.</span>
      </div>
      <${Check} label="May open sessions" checked=${sessions} onChange=${setSessions} />
      <${Select}
        label="Cluster"
        value=${cluster}
        options=${Object.keys(CLUSTER)}
        hint=${CLUSTER[cluster]}
        onChange=${setCluster}
      />
      ${isUnfinished && html`<p class="caution">Choose a right for each prefix.</p>`}
      ${!sessions && rules.some((rule) => rule.locks === "write") && html`
        <p class="caution">Taking a lock also needs the right to open sessions.</p>
      `}
    <//>
  `;
}
