// The sign-in page, and the signed-in caller in the frame.

import { Problem, named } from "../lib/api.js";
import { auth, signIn, signOut } from "../lib/auth.js";
import { Dialog } from "../lib/dialog.js";
import { hasKeptDialog, mayLeave } from "../lib/draft.js";
import { duration, visible } from "../lib/format.js";
import { grantingIssuer } from "../lib/grant.js";
import { html, useEffect, useRef, useState } from "../lib/html.js";
import { NameText, Trouble } from "../lib/parts.js";
import { caller } from "../lib/rights.js";
import { hasJwt, token } from "../lib/token.js";
import { IssuerButtons, useIssuers } from "./issuers.js";

/** Returns the name of a person, or else of the token. @param {any} self */
const nameOf = (self) => visible(self.person ?? self.name);

export function SignInPage() {
  const issuers = useIssuers();
  useEffect(() => document.querySelector("input")?.focus(), []);
  return html`
    <main class="sign-in">
      <div class="card">
        <h1 class="brand">
          <img src="ui/icon.svg" alt="" width="22" height="22" /> Sign in to Copycat
        </h1>
        ${auth.reason && html`<p class="notice" role="status">${auth.reason}</p>`}
        ${token.secret && html`
          <div class="row"><button type="button" onClick=${signOut}>Sign out</button></div>
        `}
        <${IssuerButtons} issuers=${issuers} problem=${auth.problem} />
        <p>
          ${issuers.length > 0
            ? "Or use a token from the cluster's administrator."
            : "This cluster needs a token. Its administrator can give you one."}
        </p>
        <${Form} isPrimary=${issuers.length === 0} />
        <p class="note">The token stays in this tab, and is sent only to this cluster.</p>
      </div>
    </main>
  `;
}

/** The form above a page that must stay because it has unsaved changes. */
export function SignInNotice() {
  const issuers = useIssuers();
  // An open dialog makes the notice inert, so another dialog goes on top of it.
  const [isOnTop, setOnTop] = useState(hasKeptDialog);
  const text = html`
    <p role="alert"><b>${auth.reason}</b> Sign in to save what you are writing.</p>
  `;
  const buttons = html`<${IssuerButtons} issuers=${issuers} problem=${auth.problem} />`;
  if (isOnTop) {
    return html`
      <${Dialog} title="Sign in again" onClose=${() => setOnTop(false)}>
        <div class="dialog-body">${text}${buttons}</div>
      <//>
    `;
  }
  return html`
    <div class="notice bad row">
      ${text}${buttons}
      <${Form} isPrimary=${issuers.length === 0} />
    </div>
  `;
}

/** @param {{isPrimary: boolean}} props */
function Form({ isPrimary }) {
  const [busy, setBusy] = useState(false);
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const submit = async (/** @type {Event} */ e) => {
    e.preventDefault();
    setBusy(true);
    setProblem(null);
    await signIn(input.current?.value.trim() || "").catch(setProblem);
    setBusy(false);
  };
  // The field has no name, so that no submission can put it into a URL.
  return html`
    <form class="form" onSubmit=${submit}>
      <label class="field">
        <span>Token</span>
        <input ref=${input} type="password" autocomplete="off" required />
      </label>
      ${!isSecureContext && html`
        <p class="caution">This connection is not encrypted: others may read the token.</p>
      `}
      <${Trouble} problem=${problem} />
      <div class="row">
        <button type="submit" class=${isPrimary ? "primary" : ""} disabled=${busy}>Sign in</button>
      </div>
    </form>
  `;
}

/** @param {{onOpen: () => void}} props */
export function Account({ onOpen }) {
  const { self } = caller;
  if (!self?.enabled) return null;
  return html`
    <button
      type="button"
      class="quiet account"
      aria-label=${`Signed in as ${nameOf(self)}`}
      title="Your token and its rights"
      onClick=${onOpen}
    >
      <span class="one-line">${nameOf(self)}</span>
    </button>
    <button type="button" onClick=${() => mayLeave() && signOut()}>Sign out</button>
  `;
}

/** Says when the sign-in ends. @param {any} self */
function expiry({ expires_in_ms: left }) {
  // Every JWT ends, but an older server tells only the end of its token.
  if (left === null) return hasJwt() ? duration(null) : "never";
  return `in ${duration(left)}${grantingIssuer() ? ", unless it is renewed" : ""}`;
}

/** @param {{self: any, onClose: () => void}} props */
export function Rights({ self, onClose }) {
  const issuer = grantingIssuer();
  const facts = [
    hasJwt() ? ["Tokens", self.tokens.join(", ")] : ["Token id", self.id],
    ["Roles", self.roles.join(", ") || "none"],
    ...(issuer ? [["Issuer", issuer.name]] : []),
    ["Expires", expiry(self)],
    ["Cluster", self.cluster],
    ["Backups", self.backup || self.cluster === "admin" ? "allowed" : "not allowed"],
    ["Sessions", self.sessions ? "allowed" : "not allowed"],
  ];
  const rows = self.rights.flatMap((/** @type {{name: string, rules: any[]}} */ role) =>
    role.rules.map((rule) => html`
      <tr>
        <th scope="row">
          ${rule.prefix
            ? html`<${NameText} name=${named(rule, "prefix")} show=${visible} />`
            : html`<span class="muted">all names</span>`}
        </th>
        <td>${rule.keys || "–"}</td>
        <td>${rule.locks || "–"}</td>
        <td class="name">${role.name}</td>
      </tr>
    `),
  );
  const titles = ["Prefix", "Keys", "Locks", "Role"];
  return html`
    <${Dialog} title=${`Signed in as ${nameOf(self)}`} onClose=${onClose}>
      <div class="dialog-body">
        <dl class="facts">
          ${facts.map(([k, v]) => html`<div key=${k}><dt>${k}</dt><dd>${v}</dd></div>`)}
        </dl>
        ${hasJwt() && html`
          <p class="note">
            You are signed in with a JWT. Your roles are those of the tokens that its claims match.
          </p>
        `}
        ${rows.length > 0 && html`
          <table class="compare">
            <thead><tr>${titles.map((title) => html`<th scope="col">${title}</th>`)}</tr></thead>
            <tbody>${rows}</tbody>
          </table>
          <p class="note">Within a role, the longest prefix decides. The best role counts.</p>
        `}
      </div>
    </${Dialog}>
  `;
}
