// The trace of a write: its stages on each server.

import { useAction } from "../../lib/action.js";
import { ask, fromTyped } from "../../lib/api.js";
import { between, share } from "../../lib/axis.js";
import { micros, number, servers } from "../../lib/format.js";
import { html, useState } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Curl, Empty, Panel, Trouble } from "../../lib/parts.js";
import { mayAll } from "../../lib/rights.js";
import { waterfall } from "../../lib/trace.js";

const millis = (/** @type {number} */ ms) => micros(ms * 1000);

export function Write() {
  const [prefix, setPrefix] = useState("lens/");
  const [found, setFound] = useState(/** @type {any} */ ({}));
  const id = fromTyped(prefix);
  const allowed = mayAll("write", "keys", id);
  const call = () => ({
    method: "PUT",
    path: `/v1/kv?key=${id}${Math.random().toString(36).slice(2)}&ttl=10s&trace`,
    headers: { "If-None-Match": "*" },
    body: "traced",
  });
  const { busy, problem, run } = useAction();
  const trace = async () => {
    // An idempotency key would be a part of what is measured.
    const answer = await ask(call()).catch((e) => {
      setFound({});
      throw e;
    });
    const { server, cluster } = live.state;
    const voters = cluster.members.flatMap((/** @type {any} */ m) =>
      m.type === "active" ? m.id : [],
    );
    const leader = Number(answer.headers.get("copycat-served-by"));
    const header = answer.headers.get("server-timing") || "";
    const life = waterfall(header, { asked: server.id, leader, voters });
    setFound({ life, leader, voters: voters.length, index: answer.json.index });
  };
  const submit = (/** @type {Event} */ e) => {
    e.preventDefault();
    void run(trace);
  };
  const form = html`
    <form class="row" onSubmit=${submit}>
      <input
        class="filter"
        aria-label="Prefix of the traced key"
        value=${prefix}
        onInput=${(/** @type {any} */ e) => setPrefix(e.currentTarget.value)}
      />
      <button type="submit" class="primary" disabled=${!allowed}>
        ${busy ? "Tracing…" : "Trace a write"}
      </button>
      <${Curl} call=${call} />
    </form>
  `;
  const hint = found.index && `entry ${number(found.index)}`;
  return html`
    <${Panel} title="Write trace" hint=${hint} actions=${form}>
      <${Trouble} problem=${problem} />
      ${found.life ? html`<${Waterfall} ...${found} />` : html`
        <${Empty}>
          ${found.index && "The leader kept no times of that write: try again. "}
          ${!allowed && "Your token may not write below this prefix. "}
          A trace writes a new key below the prefix, which expires after ten seconds.
        <//>
      `}
    <//>
  `;
}

/** @param {{life: ReturnType<typeof waterfall> & {}, leader: number, voters: number}} props */
function Waterfall({ life, leader, voters }) {
  const { majority, late, took } = life;
  const ends = life.rows.map((row) => row.from + row.took).filter(Number.isFinite);
  // A very late follower would leave no room for the stages that the caller waited for.
  const axis = { from: 0, to: Math.min(Math.max(...ends), 3 * took) * 1.02 };
  const made = servers(majority.toSorted((a, b) => a - b));
  return html`
    <p class="verdict" role="status">
      <b>${millis(took)}</b>, bounded by ${life.bound} (${millis(life.bounding)}).
      ${majority[0] && html` <b>The majority was ${made}</b>, ${majority.length} of ${voters}.`}
      ${late.map((f) => f.by > 0 && ` Server ${f.server} had it ${millis(f.by)} later.`)}
    </p>
    <ol class="waterfall">
      ${life.rows.map((/** @type {any} */ row) => html`
        <li class=${row.kind}>
          <span class="muted">Server ${row.server}${row.server === leader && " ★"}</span>
          <span>${row.stage}${row.kind === "counted" && " ✓"}</span>
          <span class="course">
            <i
              class=${row.from + row.took > axis.to ? "stage cut" : "stage"}
              style=${between(share(axis, row.from), share(axis, row.from + row.took))}
            ></i>
            <i class="hair" style=${between(share(axis, life.committed))}></i>
          </span>
          <b>${row.took < Infinity ? millis(row.took) : "not yet"}</b>
        </li>
      `)}
    </ol>
    <p class="legend">★ leader · ✓ part of the majority · the line marks the commit</p>
  `;
}
