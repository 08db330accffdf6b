// The dialogs that create and revoke a token, and the one that shows its secret. The secret stays
// in the state of the page until that closes, and reaches neither storage nor the address.

import { getAll, Problem } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { Confirm, Dialog } from "../../lib/dialog.js";
import { count, who } from "../../lib/format.js";
import { html, useState } from "../../lib/html.js";
import { hasKeys, live } from "../../lib/live.js";
import { copy, Field } from "../../lib/parts.js";
import { caller } from "../../lib/rights.js";
import { Area, Check, jsonCall, nameError, Select, typed } from "./form.js";

/** @typedef {{title: string, secret: string}} Issued */

const BY_SECRET = "a secret";

/** Returns a sender that says what to do if the reply is lost. @param {string} advice */
export function sendForSecret(advice) {
  return async (/** @type {any} */ write, /** @type {any} */ call) => {
    try {
      return await write(call);
    } catch (e) {
      if (!(e instanceof Problem) || e.body.outcome !== "unknown") throw e;
      const detail = `no secret arrived. ${advice}`;
      throw new Problem(e.status, { code: "outcome_unknown", detail });
    }
  };
}

/** Warns if a secret would travel as plain text. */
export function Exposed() {
  if (isSecureContext) return null;
  return html`<p class="caution">This connection is not encrypted: others may read the secret.</p>`;
}

/** Returns the claims in lines of KEY=VALUE, or null if they are not such. @param {string} text */
function claimsOf(text) {
  const lines = text.split("\n").filter((line) => line.trim());
  const pairs = lines.map((line) => line.split(/=(.*)/, 2).map((part) => part.trim()));
  const claims = Object.fromEntries(pairs.filter(([key, value]) => key && value));
  return Object.keys(claims).length === lines.length ? claims : null;
}

/**
 * @param {object} props
 * @param {{name: string}[]} props.roles
 * @param {{name: string}[]} props.issuers
 * @param {() => void} props.onClose
 * @param {(t: Issued) => void} props.onDone
 */
export function TokenForm({ roles, issuers, onClose, onDone }) {
  const [texts, setTexts] = useState({ name: "", ttl: "", rate: "", claims: "" });
  const [login, setLogin] = useState(BY_SECRET);
  const [checked, setChecked] = useState(/** @type {string[]} */ ([]));
  const [name, ttl, rate] = [texts.name, texts.ttl, texts.rate].map((text) => text.trim());
  const field = (/** @type {keyof typeof texts} */ key) => ({
    value: texts[key],
    onInput: typed((text) => setTexts({ ...texts, [key]: text })),
  });
  const names = roles.map((role) => role.name);
  const issuer = issuers.find((it) => `a JWT of ${it.name}` === login)?.name;
  const claims = issuer && claimsOf(texts.claims);
  const body = {
    name,
    issuer,
    claims,
    roles: names.filter((role) => checked.includes(role)),
    ttl: ttl || undefined,
    requests_per_second: Number(rate) || undefined,
  };
  const rateError = !/^([1-9]\d{0,8})?$/.test(rate) && "The rate must be a positive whole number.";
  const claimsError = claims === null && "Write each claim once, on its own line, as KEY=VALUE.";
  const title = `Token ${name} was created`;
  const toggle = (/** @type {string} */ role) => (/** @type {boolean} */ on) =>
    setChecked(on ? [...checked, role] : checked.filter((other) => other !== role));
  return html`
    <${Confirm}
      title="New token"
      verb="Create"
      call=${jsonCall("POST", "/v1/auth/tokens", body)}
      send=${sendForSecret("If the token appears in the list, revoke it")}
      disabled=${!name || body.roles.length === 0 || (issuer && !texts.claims.trim())}
      refused=${nameError(name) || rateError || claimsError}
      onClose=${onClose}
      onDone=${(/** @type {any} */ { json }) => onDone({ title, secret: json.token })}
    >
      <${Field} label="Name" hint="the author of its changes" autofocus ...${field("name")} />
      <div class="field" role="group" aria-label="Roles">
        <span>Roles, at least one</span>
        <div class="checks">
          ${names.map((role) => html`
            <${Check} label=${role} checked=${checked.includes(role)} onChange=${toggle(role)} />
          `)}
        </div>
      </div>
      ${issuers.length > 0 && html`
        <${Select}
          label="Logs in with"
          value=${login}
          options=${[BY_SECRET, ...issuers.map((it) => `a JWT of ${it.name}`)]}
          onChange=${setLogin}
        />
      `}
      ${issuer && html`
        <${Area} label="Claims" hint="one on each line, such as sub=worker" ...${field("claims")} />
      `}
      <${Field} label="TTL" hint="such as 90d; empty: until it is revoked" ...${field("ttl")} />
      <${Field} label="Requests per second" hint="per server; optional" ...${field("rate")} />
      ${!issuer && html`<${Exposed} />`}
    <//>
  `;
}

/** @param {Issued & {onClose: () => void}} props */
export function Secret({ title, secret, onClose }) {
  const [said, say] = useState("");
  const take = async () => say((await copy(secret)) ? "Copied" : "Select and copy it");
  return html`
    <${Dialog} title=${title} onClose=${onClose}>
      <div class="dialog-body">
        <p class="caution">Copy the secret now. It cannot be shown again.</p>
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
export function Revoke({ token: { id, name, issuer }, exists, onClose, onDone }) {
  const { data, problem } = useAsked((signal) => getAll("sessions", signal), []);
  const sessions = data?.items.filter((it) => it.principal === name) ?? [];
  // A reserve does not know the tokens of sessions, nor does a server with another state machine.
  const isUnknown = problem || data?.more || live.state?.server.type === "reserve" || !hasKeys();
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
        Its requests are refused from now on.${id === caller.self?.id && " It is yours."}
      </p>
      <p>
        Its sessions keep their locks and ephemeral keys until they time out, because it can no
        longer keep them alive. To end them sooner, expire them on the Sessions page.
      </p>
      ${issuer && html`
        <p>A JWT that also matches another token keeps the rights of that one, and its sessions.</p>
      `}
      ${isUnknown && html`<p class="caution">This server cannot list all of its sessions.</p>`}
      ${sessions.length > 0 && html`
        <p class="caution">
          Tokens of this name have ${count(sessions.length, "session")}:${" "}
          ${sessions.slice(0, 20).map(who).join(", ")}${sessions[20] ? " and more" : ""}.
        </p>
      `}
    <//>
  `;
}
