// The issuers of JWTs: their list, and the dialogs that put and delete one.

import { Confirm } from "../../lib/dialog.js";
import { count, visible } from "../../lib/format.js";
import { html, useEffect, useState } from "../../lib/html.js";
import { Menu } from "../../lib/menu.js";
import { Badge, Field, Panel } from "../../lib/parts.js";
import { redirectUri } from "../../lib/root.js";
import { route } from "../../lib/route.js";
import { Area, Check, jsonCall, nameError, typed } from "./form.js";

/**
 * @typedef {object} Issuer
 * @property {string} name
 * @property {string} url
 * @property {string} audience
 * @property {string | null} name_claim
 * @property {boolean} sign_in
 * @property {boolean} fetched
 * @property {number} keys
 * @property {string | null} error
 */
/** @typedef {{onClose: () => void, onDone: (text: string) => void}} Ends */

/** Parses keys: undefined if there are none, null if they are no set. @param {string} text */
function keysOf(text) {
  try {
    const set = text.trim() ? JSON.parse(text) : undefined;
    return set === undefined || Array.isArray(set?.keys) ? set : null;
  } catch {
    return null;
  }
}

/** @param {Ends & {issuer?: Issuer, taken: string[]}} props */
function IssuerForm({ issuer, taken, onClose, onDone }) {
  const [texts, setTexts] = useState({ name: "", url: "", audience: "", ...issuer, jwks: "" });
  const [name, url, audience] = [texts.name, texts.url, texts.audience].map((it) => it.trim());
  const field = (/** @type {"name" | "url" | "audience" | "jwks"} */ key) => ({
    value: texts[key],
    onInput: typed((text) => setTexts({ ...texts, [key]: text })),
  });
  const [nameClaim, setNameClaim] = useState(issuer?.name_claim ?? "");
  const [signIn, setSignIn] = useState(issuer?.sign_in ?? false);
  const [mayDiscard, setMayDiscard] = useState(false);
  const [invalid, jwks] = [nameError(name), keysOf(texts.jwks)];
  // A put replaces the whole issuer, and the server does not return the keys that it was given.
  const discardsKeys = issuer && !issuer.fetched && !jwks;
  const path = `/v1/auth/issuers/${(!invalid && name) || "NAME"}`;
  const exists = !issuer && taken.includes(name) && `The issuer ${name} already exists.`;
  const body = { url, audience, jwks, name_claim: nameClaim.trim() || null, sign_in: signIn };
  return html`
    <${Confirm}
      title=${issuer ? `Edit the issuer ${name}` : "New issuer"}
      verb=${issuer ? "Save" : "Create"}
      call=${jsonCall("PUT", path, body)}
      brief=${Boolean(jwks)}
      disabled=${!name || !url || !audience || (discardsKeys && !mayDiscard)}
      refused=${invalid || exists || (jwks === null && 'The keys are not like {"keys": [...]}.')}
      onClose=${onClose}
      onDone=${() => onDone(`The issuer ${name} is saved.`)}
    >
      ${!issuer && html`<${Field} label="Name" autofocus ...${field("name")} />`}
      <${Field} label="URL" hint="the claim iss of its JWTs" ...${field("url")} />
      <${Field} label="Audience" hint="the claim aud for this cluster" ...${field("audience")} />
      <${Field}
        label="Name claim"
        hint="the claim that names a person, such as email; empty: the token is the author"
        value=${nameClaim}
        onInput=${typed(setNameClaim)}
      />
      <${Check} label="Offer it on the sign-in page" checked=${signIn} onChange=${setSignIn} />
      ${signIn && html`
        <p class="note">
          Register a public client at the issuer. Its id is the audience, and its redirect URI is
          ${" "}<code class="name">${redirectUri()}</code>.
        </p>
      `}
      <${Area} label="Keys" hint="a JWK Set; empty: fetched from the URL" ...${field("jwks")} />
      ${discardsKeys && html`
        <p class="caution">
          Saving replaces the ${count(issuer.keys, "key")} that it was given, which this page cannot
          read. Paste its keys again to keep them.
        </p>
        <${Check}
          label="Discard the given keys, and fetch keys from the URL"
          checked=${mayDiscard}
          onChange=${setMayDiscard}
        />
      `}
    <//>
  `;
}

/** @param {Ends & {name: string, bound: string}} props */
function Delete({ name, bound, onClose, onDone }) {
  return html`
    <${Confirm}
      title=${`Delete the issuer ${name}`}
      verb="Delete"
      danger
      call=${{ method: "DELETE", path: `/v1/auth/issuers/${name}` }}
      refused=${bound && `These tokens are still bound to it: ${bound}.`}
      onClose=${onClose}
      onDone=${() => onDone(`The issuer ${name} is deleted.`)}
    >
      <p>An issuer can be deleted only if no token is bound to it.</p>
    <//>
  `;
}

/** @param {{issuers: Issuer[], tokens: any[], say: (text: string) => void}} props */
export function Issuers({ issuers, tokens, say }) {
  const [form, setForm] = useState(/** @type {{kind: string, issuer?: Issuer} | null} */ (null));
  const ends = { onClose: () => setForm(null), onDone: say };
  const name = form?.issuer?.name;
  const boundTo = (/** @type {string | undefined} */ to) => tokens.filter((t) => t.issuer === to);
  const bound = boundTo(name).map((t) => t.name);
  // Somebody may give it keys while the form is open.
  const edited = issuers.find((it) => it.name === name) ?? form?.issuer;
  const chosen = issuers.find((it) => it.name === route().params.get("issuer"))?.name;
  useEffect(() => {
    const menu = document.querySelector(".issuers [aria-current] + dd .menu-button");
    if (menu instanceof HTMLElement) menu.focus();
  }, [chosen]);
  return html`
    <${Panel}
      title=${count(issuers.length, "issuer")}
      hint="of JWTs with which people, pods and CI jobs log in"
      actions=${html`
        <button type="button" onClick=${() => setForm({ kind: "put" })}>New issuer</button>
      `}
    >
      ${issuers.length > 0 && html`
        <dl class="roles issuers">
          ${issuers.map((issuer) => html`
            <dt aria-current=${issuer.name === chosen ? "true" : undefined}>${issuer.name}</dt>
            <dd>
              <span class="tag">${visible(issuer.url)}</span>
              <span class="tag">for ${visible(issuer.audience)}</span>
              ${issuer.name_claim && html`
                <span class="tag">names by ${visible(issuer.name_claim)}</span>
              `}
              ${issuer.sign_in && html`<span class="tag">sign-in</span>`}
              <span class="tag">
                ${count(issuer.keys, "key")} ${issuer.fetched ? "fetched" : "given"}
              </span>
              <span class="tag">${count(boundTo(issuer.name).length, "token")}</span>
              ${issuer.error && html`
                <${Badge} kind="warn">fetch failed<//> <span>${visible(issuer.error)}</span>
              `}
              <${Menu}
                label=${`Actions for the issuer ${issuer.name}`}
                text="Actions"
                class="quiet small"
                options=${[["put", "Edit"], ["delete", "Delete"]]}
                onChoose=${(/** @type {string} */ kind) => setForm({ kind, issuer })}
              />
            </dd>
          `)}
        </dl>
      `}
    <//>
    ${form?.kind === "put" && html`
      <${IssuerForm} issuer=${edited} taken=${issuers.map((it) => it.name)} ...${ends} />
    `}
    ${form?.kind === "delete" && html`
      <${Delete} name=${name} bound=${bound.join(", ")} ...${ends} />
    `}
  `;
}
