// The dialogs that create and revoke a token, and the one that shows its secret. The secret stays
// in the state of the page until that closes, and reaches neither storage nor the address.

import { getAll, Problem } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { Confirm, Dialog } from "../../lib/dialog.js";
import { count, who } from "../../lib/format.js";
import { html, useState } from "../../lib/html.js";
import { copy, Field } from "../../lib/parts.js";
import { caller } from "../../lib/rights.js";
import { Check, jsonCall, nameError, typed } from "./form.js";

/** @typedef {{name: string, secret: string}} Issued */

/** Says what to do if the reply with the secret is lost. @param {any} write @param {any} call */
async function send(write, call) {
  try {
    return await write(call);
  } catch (e) {
    if (!(e instanceof Problem) || e.body.outcome !== "unknown") throw e;
    const detail = "no secret arrived. If the token appears in the list, revoke it";
    throw new Problem(e.status, { code: "outcome_unknown", detail });
  }
}

/** @param {{roles: {name: string}[], onClose: () => void, onDone: (t: Issued) => void}} props */
export function TokenForm({ roles, onClose, onDone }) {
  const [texts, setTexts] = useState({ name: "", ttl: "", rate: "" });
  const [checked, setChecked] = useState(/** @type {string[]} */ ([]));
  const [name, ttl, rate] = [texts.name, texts.ttl, texts.rate].map((text) => text.trim());
  const field = (/** @type {keyof typeof texts} */ key) => ({
    value: texts[key],
    onInput: typed((text) => setTexts({ ...texts, [key]: text })),
  });
  const names = roles.map((role) => role.name);
  const body = {
    name,
    roles: names.filter((role) => checked.includes(role)),
    ttl: ttl || undefined,
    requests_per_second: Number(rate) || undefined,
  };
  const rateError = !/^([1-9]\d{0,8})?$/.test(rate) && "The rate must be a positive whole number.";
  const toggle = (/** @type {string} */ role) => (/** @type {boolean} */ on) =>
    setChecked(on ? [...checked, role] : checked.filter((other) => other !== role));
  return html`
    <${Confirm}
      title="New token"
      verb="Create"
      call=${jsonCall("POST", "/v1/auth/tokens", body)}
      send=${send}
      disabled=${!name || body.roles.length === 0}
      refused=${nameError(name) || rateError}
      onClose=${onClose}
      onDone=${(/** @type {any} */ { json }) => onDone({ name, secret: json.token })}
    >
      <${Field} label="Name" hint="shown in the audit log" autofocus ...${field("name")} />
      <div class="field" role="group" aria-label="Roles">
        <span>Roles, at least one</span>
        <div class="checks">
          ${names.map((role) => html`
            <${Check} label=${role} checked=${checked.includes(role)} onChange=${toggle(role)} />
          `)}
        </div>
      </div>
      <${Field} label="TTL" hint="such as 90d; empty: until it is revoked" ...${field("ttl")} />
      <${Field} label="Requests per second" hint="per server; optional" ...${field("rate")} />
      ${!isSecureContext && html`
        <p class="caution">This connection is not encrypted: others may read the secret.</p>
      `}
    <//>
  `;
}

/** @param {Issued & {onClose: () => void}} props */
export function Secret({ name, secret, onClose }) {
  const [said, say] = useState("");
  const take = async () => say((await copy(secret)) ? "Copied" : "Select and copy it");
  return html`
    <${Dialog} title=${`Token ${name} was created`} onClose=${onClose}>
      <div class="dialog-body">
        <p class="caution">Copy the secret now. It is not stored and cannot be shown again.</p>
        <pre class="secret" translate=${false} role="region" aria-label="Secret">${secret}</pre>
      </div>
      <footer class="dialog-foot">
        <button type="button" class="primary" autofocus onClick=${take}>Copy secret</button>
        <span class="spring note" role="status">${said}</span>
        <button type="button" onClick=${onClose}>Done</button>
      </footer>
    <//>
  `;
}

/** @param {{token: any, exists: boolean, onClose(): void, onDone(text: string): void}} props */
export function Revoke({ token: { id, name }, exists, onClose, onDone }) {
  const { data } = useAsked((signal) => getAll("sessions", signal), []);
  const sessions = data?.items.filter((it) => it.principal === name) ?? [];
  return html`
    <${Confirm}
      title=${`Revoke the token ${name}`}
      verb="Revoke"
      danger
      call=${{ method: "DELETE", path: `/v1/auth/tokens/${id}` }}
      refused=${!exists && "It has been revoked meanwhile."}
      onClose=${onClose}
      onDone=${() => onDone(`The token ${name} is revoked.`)}
    >
      <p>
        Its requests will be refused, and its sessions end with their locks and ephemeral keys.
        ${id === caller.self?.id && " It is yours."}
      </p>
      ${sessions.length > 0 && html`
        <p class="caution">
          Tokens of this name have ${count(sessions.length, "session")}:${" "}
          ${sessions.slice(0, 20).map(who).join(", ")}${sessions[20] ? " and more" : ""}.
        </p>
      `}
    <//>
  `;
}
