// Tokens, roles and issuers: who may do what, which tokens end soon, and who was refused.

import { get, named, typedOf } from "../lib/api.js";
import { Confirm } from "../lib/dialog.js";
import { count, duration, number, time, visible } from "../lib/format.js";
import { useAsked } from "../lib/asked.js";
import { html, useState } from "../lib/html.js";
import { Menu } from "../lib/menu.js";
import { Badge, Close, Curl, Facts, Panel, Trouble } from "../lib/parts.js";
import { change, here, route } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { Issuers } from "./access/issuers.js";
import { RoleForm } from "./access/role.js";
import { Rotate } from "./access/rotate.js";
import { Revoke, Secret, TokenForm } from "./access/token.js";
import { Requests } from "./lens/requests.js";

/** Milliseconds before its end from which on a token is marked. */
const SOON = 7 * 86400000;

async function load() {
  const all = ["tokens", "roles", "issuers"].map((name) => get(`/v1/auth/${name}`));
  const [{ tokens }, { roles }, { issuers }] = await Promise.all(all);
  const end = (/** @type {any} */ t) => t.expires_in_ms ?? Number.MAX_VALUE;
  return { tokens: [...tokens].sort((a, b) => end(a) - end(b)), roles: [...roles], issuers };
}

/** @param {any} t */
function ends({ expires_in_ms: left }) {
  if (left === null || left > SOON) return left ? `in ${duration(left)}` : "never";
  return left ? html`<${Badge} kind="warn">in ${duration(left)}<//>` : "expired";
}

/** A restart forgets the uses of up to an hour, so "never" would be a guess. @param {any} t */
function lastUse({ last_used_at_ms: at, created_at_ms: created }) {
  if (!at) return created ? "no use seen" : "–";
  return Date.now() - at < 60000 ? "now" : `${duration(Date.now() - at)} ago`;
}

/** Lists the roles of a token, after a mark if JWTs get them. @param {any} t */
function rolesOf({ roles, issuer }) {
  const mark = issuer && html`<span class="tag" title=${`for JWTs of ${issuer}`}>JWT</span>${" "}`;
  return [mark, roles.join(", ")];
}

/** @param {any} t */
const rate = ({ requests_per_second: limit }) => (limit ? number(limit) : "any");

/** @param {{token: any}} props */
function About({ token: t }) {
  const claims = Object.entries(t.claims ?? {}).map((claim) => visible(claim.join("=")));
  const facts = [
    ["Created", t.created_at_ms ? time(t.created_at_ms) : "–"],
    ["Last used", t.last_used_at_ms ? time(t.last_used_at_ms) : lastUse(t)],
    ["Logs in with", t.issuer ? `a JWT of ${t.issuer}` : "a secret"],
    ...(t.grace_ms ? [["Old secret ends", `in ${duration(t.grace_ms)}`]] : []),
  ];
  return html`
    <${Facts} of=${facts} />
    ${t.issuer && html`<p class="claims">Claims: ${claims.join(", ")}</p>`}
  `;
}

/** Returns the rights of a role in words. @param {any} role */
function rights({ rules, cluster, sessions }) {
  const ofRule = (/** @type {any} */ rule) =>
    ["keys", "locks"].filter((space) => rule[space]).map((space) => {
      const verb = rule[space] === "none" ? "no" : rule[space];
      const prefix = visible(typedOf(named(rule, "prefix").id));
      return prefix ? `${verb} ${space} ${prefix}…` : `${verb} all ${space}`;
    });
  const ofCluster = cluster === "backup" ? "take backups" : `${cluster} cluster`;
  const all = [cluster !== "none" && ofCluster, sessions && "own sessions"];
  return [...all.filter(Boolean), ...rules.flatMap(ofRule)];
}

/** @param {import("../lib/moment.js").PageProps} props */
export default function Access({ say }) {
  const asked = useAsked(load, [], { every: 3000 });
  const { tokens = [], roles = [], issuers = [] } = asked.data ?? {};
  const [revoking, setRevoking] = useState(/** @type {any} */ (null));
  const [rotating, setRotating] = useState(/** @type {any} */ (null));
  const [form, setForm] = useState(/** @type {{kind: string, role?: any} | null} */ (null));
  const [issued, setIssued] = useState(/** @type {object | null} */ (null));
  const close = () => setForm(null);
  const having = (/** @type {any} */ role) =>
    tokens.filter((t) => t.roles.includes(role?.name)).map((t) => t.name).join(", ");
  const create = (/** @type {string} */ kind) => html`
    <button type="button" class="primary" onClick=${() => setForm({ kind })}>New ${kind}</button>
  `;
  const chosen = tokens.find((t) => t.id === Number(route().params.get("id")));
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    {
      title: "Token",
      width: "minmax(0, 1.5fr)",
      cell: (t) => html`<b>${t.name}</b> <span class="muted whole">${t.id}</span>`,
    },
    { title: "Roles", cell: rolesOf },
    { title: "Rate", width: "4rem", from: 480, cell: rate },
    { title: "Last used", width: "8rem", from: 760, align: "end", cell: lastUse },
    { title: "Expires", width: "8.5rem", align: "end", cell: ends },
  ];
  return html`
    <h1>Access</h1>
    <${Trouble} problem=${asked.problem} />
    <div class="pair">
      <${Panel}
        title=${count(asked.data?.tokens.length, "token")}
        hint="sorted by expiry"
        class="tokens"
        actions=${html`<${Curl} call=${{ path: "/v1/auth/tokens" }} />${create("token")}`}
      >
        <${Table}
          label="Tokens"
          columns=${columns}
          rows=${tokens}
          rowKey=${(/** @type {any} */ t) => String(t.id)}
          link=${(/** @type {any} */ t) => here({ id: t.id })}
          selected=${String(chosen?.id)}
          empty=${asked.loading ? "Loading…" : "Not available."}
        />
      <//>
      <${Panel}
        title=${chosen ? `Rights of ${chosen.name}` : count(asked.data?.roles.length, "role")}
        hint="the longest prefix decides"
        actions=${!chosen ? create("role") : html`
          ${!chosen.issuer && html`
            <button type="button" onClick=${() => setRotating(chosen)}>Rotate</button>
          `}
          <button type="button" class="danger-quiet" onClick=${() => setRevoking(chosen)}>
            Revoke
          </button>
          <${Close} onClick=${() => change({ id: null })} />
        `}
      >
        ${chosen && html`<${About} token=${chosen} />`}
        <dl class="roles">
          ${roles.filter((r) => !chosen || chosen.roles.includes(r.name)).map((role) => html`
            <dt>${role.name}</dt>
            <dd>
              ${rights(role).map((right) => html`<span class="tag">${right}</span>`)}
              ${!chosen && role.name !== "admin" && html`
                <${Menu}
                  label=${`Actions for the role ${role.name}`}
                  text="Actions"
                  class="quiet small"
                  options=${[["role", "Edit"], ["delete", "Delete"]]}
                  onChoose=${(/** @type {string} */ kind) => setForm({ kind, role })}
                />
              `}
            </dd>
          `)}
        </dl>
      <//>
    </div>
    ${asked.data && html`<${Issuers} issuers=${issuers} tokens=${tokens} say=${say} />`}
    <${Requests} title="Refusals" refused />
    ${form?.kind === "role" && html`
      <${RoleForm} role=${form.role} tokens=${having(form.role)} onClose=${close} onDone=${say} />
    `}
    ${form?.kind === "token" && html`
      <${TokenForm}
        roles=${roles}
        issuers=${issuers}
        onClose=${close}
        onDone=${(/** @type {any} */ it) => (it.secret ? setIssued(it) : say(`${it.title}.`))}
      />
    `}
    ${rotating && html`
      <${Rotate} token=${rotating} onClose=${() => setRotating(null)} onDone=${setIssued} />
    `}
    ${issued && html`<${Secret} ...${issued} onClose=${() => setIssued(null)} />`}
    ${form?.kind === "delete" && html`
      <${Confirm}
        title=${`Delete the role ${form.role.name}`}
        verb="Delete"
        danger
        call=${{ method: "DELETE", path: `/v1/auth/roles/${form.role.name}` }}
        refused=${having(form.role) && `These tokens still have it: ${having(form.role)}.`}
        onClose=${close}
        onDone=${() => say(`The role ${form.role.name} is deleted.`)}
      >
        <p>A role can be deleted only if no token has it.</p>
      <//>
    `}
    ${revoking && html`
      <${Revoke}
        token=${revoking}
        exists=${tokens.some((t) => t.id === revoking.id)}
        onClose=${() => setRevoking(null)}
        onDone=${say}
      />
    `}
  `;
}
