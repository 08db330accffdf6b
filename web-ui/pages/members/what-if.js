// A thought experiment on the members. It sends nothing to the cluster.

import { html } from "../../lib/html.js";
import { Menu } from "../../lib/menu.js";
import { Badge, Panel } from "../../lib/parts.js";
import { abilities } from "../../lib/quorum.js";
import { change, route } from "../../lib/route.js";

export const TYPES = ["active", "passive", "reserve"];

/** @type {[string, (a: ReturnType<typeof abilities>) => any][]} */
const QUESTIONS = [
  ["Voters", (a) => a.voters],
  ["Up", (a) => a.up],
  ["Majority", (a) => a.needed],
  ["Can write", (a) => answer(a.works)],
  ["Can elect a leader", (a) => answer(a.works)],
  ["Can read the latest", (a) => answer(a.works)],
  ["Can read, perhaps stale", (a) => (a.readers[0] ? `at ${a.readers.join(", ")}` : answer(false))],
  ["Can lose", (a) => (a.works ? a.spare : `needs ${-a.spare} back`)],
  ["Stops without", (a) => a.critical.join(" or ") || (a.works ? `any ${a.spare + 1}` : "–")],
];
/** @type {(typeof QUESTIONS)[0]} */
const ZONES = ["Stops without zone", (a) => (a.works && a.zones?.join(" or ")) || "–"];

/** @param {boolean} yes */
function answer(yes) {
  return html`<${Badge} kind=${yes ? "ok" : "bad"}>${yes ? "yes" : "no"}<//>`;
}

/** The abilities of sets of members, by title. @param {{of: Record<string, any>}} props */
export function Compare({ of }) {
  const questions = Object.values(of).some((one) => one.zones) ? [...QUESTIONS, ZONES] : QUESTIONS;
  return html`
    <table class="compare">
      <thead>
        <tr><td></td>${Object.keys(of).map((title) => html`<th scope="col">${title}</th>`)}</tr>
      </thead>
      <tbody>
        ${questions.map(([title, cell]) => html`
          <tr>
            <th scope="row">${title}</th>
            ${Object.values(of).map((one) => html`<td>${cell(one)}</td>`)}
          </tr>
        `)}
      </tbody>
    </table>
  `;
}

/** @param {{members: import("../../lib/quorum.js").Seat[], basis: string}} props */
export function WhatIf({ members, basis }) {
  const given = (route().params.get("if") || "").matchAll(/(\d+)-(active|passive|reserve)-(up)?/g);
  const changes = [...given].map(([, id, type, up]) => {
    return { id: Number(id), type, up: !!up, zone: members.find((m) => m.id === Number(id))?.zone };
  });
  const seats = [...new Map([...members, ...changes].map((m) => [m.id, m])).values()];
  const suppose = (/** @type {(typeof members)[0]} */ seat) => {
    const all = [...changes.filter((m) => m.id !== seat.id), seat].sort((a, b) => a.id - b.id);
    change({ if: all.map((m) => `${m.id}-${m.type}-${m.up ? "up" : "dead"}`).join(" ") });
  };
  const spare = { id: Math.max(0, ...seats.map((m) => m.id)) + 1, type: "active", up: true };
  const then = abilities(seats);
  return html`
    <${Panel}
      title="What if"
      hint="a simulation: the cluster is not changed"
      class="thought"
      actions=${html`
        <button type="button" onClick=${() => suppose(spare)}>Add a server</button>
        <button type="button" onClick=${() => change({ if: null })}>Reset</button>
      `}
    >
      <div class="seats">
        ${seats.map((m) => html`
          <div key=${m.id}>
            <button
              type="button"
              class=${m.up ? "seat" : "seat dead"}
              onClick=${() => suppose({ ...m, up: !m.up })}
            >
              <b>Server ${m.id}</b> ${m.up ? "● up" : "✕ dead"}
            </button>
            <${Menu}
              label=${`Simulated type of server ${m.id}: ${m.type}`}
              text=${m.type}
              class="quiet small"
              options=${TYPES.map((type) => [type, type])}
              onChoose=${(/** @type {string} */ type) => suppose({ ...m, type })}
            />
          </div>
        `)}
      </div>
      <${Compare} of=${{ [basis]: abilities(members), Simulated: then }} />
      ${then.voters > 0 && then.voters % 2 === 0 && html`
        <p class="note">${then.voters} voters can lose no more than ${then.voters - 1} could.</p>
      `}
    <//>
  `;
}
