// Tokens and roles: who may do what, which tokens end soon, and who was refused.

import { get, named, typedOf } from "../lib/api.js";
import { Confirm } from "../lib/dialog.js";
import { count, duration, number, visible } from "../lib/format.js";
import { useAsked } from "../lib/asked.js";
import { html, useState } from "../lib/html.js";
import { Menu } from "../lib/menu.js";
import { Badge, Close, Curl, Panel, Trouble } from "../lib/parts.js";
import { change, here, route } from "../lib/route.js";
import { Table } from "../lib/table.js";
import { RoleForm } from "./access/role.js";
import { Revoke, Secret, TokenForm } from "./access/token.js";
import { Requests } from "./lens/requests.js";

/** Milliseconds before its end from which on a token is marked. */
const SOON = 7 * 86400000;

async function load() {
  const all = [get("/v1/auth/tokens"), get("/v1/auth/roles")];
  const [{ tokens }, { roles }] = await Promise.all(all);
  const end = (/** @type {any} */ t) => t.expires_in_ms ?? Number.MAX_VALUE;
  return { tokens: [...tokens].sort((a, b) => end(a) - end(b)), roles: [...roles] };
}

/** @param {any} t */
function ends({ expires_in_ms: left }) {
  if (left === null || left > SOON) return left ? `in ${duration(left)}` : "never";
  return left ? html`<${Badge} kind="warn">in ${duration(left)}<//>` : "expired";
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
  const { tokens = [], roles = [] } = asked.data ?? {};
  const [revoking, setRevoking] = useState(/** @type {any} */ (null));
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
    { title: "Roles", cell: (t) => t.roles.join(", ") },
    { title: "Rate", width: "4rem", from: 480, cell: (t) => number(t.requests_per_second) },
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
        />
      <//>
      <${Panel}
        title=${chosen ? `Rights of ${chosen.name}` : count(asked.data?.roles.length, "role")}
        hint="the longest prefix decides"
        actions=${!chosen ? create("role") : html`
          <button type="button" class="danger-quiet" onClick=${() => setRevoking(chosen)}>
            Revoke
          </button>
          <${Close} onClick=${() => change({ id: null })} />
        `}
      >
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
    <${Requests} title="Refusals" refused />
    ${form?.kind === "role" && html`
      <${RoleForm} role=${form.role} tokens=${having(form.role)} onClose=${close} onDone=${say} />
    `}
    ${form?.kind === "token" && html`
      <${TokenForm} roles=${roles} onClose=${close} onDone=${setIssued} />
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
