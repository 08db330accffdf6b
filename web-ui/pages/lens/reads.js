// The same read at all three consistencies, side by side: the cost of each, and what it may miss.

import {
  Problem,
  ask,
  fromTyped,
  percent,
  typedOf,
  unpercent,
  utf8,
  valueOf,
} from "../../lib/api.js";
import { count, micros, number, bytes as size, visible } from "../../lib/format.js";
import { dump } from "../../lib/hex.js";
import { html, useEffect, useRef, useState } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Badge, Curl, Facts, Panel } from "../../lib/parts.js";
import { forbidden, may } from "../../lib/rights.js";
import { change, route } from "../../lib/route.js";

const KINDS = /** @type {const} */ (["linearizable", "lease", "sequential"]);
const ABOUT = {
  linearizable:
    "As of a moment after the question: the leader asks a majority whether it still leads.",
  lease: "The same, without a round: while the leader's lease holds, nobody else can lead.",
  sequential: "What this server has applied. Fastest, and perhaps behind.",
};

export function Reads() {
  const id = percent(unpercent(route().params.get("key") || ""));
  const [typed, type] = useState("");
  useEffect(() => type(typedOf(id)), [id]);
  const [found, setFound] = useState(/** @type {Record<string, any>} */ ({}));
  const [again, setAgain] = useState(false);
  const readable = may("read", "keys", id);
  const refused = typed !== "" && !may("read", "keys", fromTyped(typed));
  const shownId = useRef(id);
  shownId.current = id;
  const look = async () => {
    if (!id) return;
    // One after another, because parallel reads would delay each other.
    for (const kind of KINDS) {
      const call = { path: `/v1/kv?key=${id}&meta&consistency=${kind}` };
      const got = readable ? await ask(call).catch((e) => e) : forbidden("read this key");
      if (shownId.current !== id) return;
      // A read that got no service is null. One that was refused has no latency to show.
      const isRefused = got instanceof Problem && got.status > 0 && got.status < 500;
      const latencies = isRefused ? [] : [got.ms ?? null];
      setFound((f) => ({
        ...f,
        [kind]: {
          call,
          got,
          history: [...(f[kind]?.history || []), ...latencies].slice(-40),
        },
      }));
    }
  };
  useEffect(() => {
    setFound({});
    void look();
  }, [id]);
  useEffect(() => {
    if (!again) return undefined;
    const timer = setInterval(() => void (document.hidden || look()), 1000);
    return () => clearInterval(timer);
  }, [again, id]);
  const submit = (/** @type {Event} */ e) => {
    e.preventDefault();
    const next = typed === typedOf(id) ? id : fromTyped(typed);
    if (next === id) void look();
    else change({ key: next });
  };
  // The linearizable read comes first, so a read with a lower index is behind.
  const first = Number(found.linearizable?.got.headers?.get("copycat-index") || 0);
  return html`
    <${Panel} title="Read consistency" hint=${`asked of server ${live.state.server.id}`}>
      <form class="bar-form" onSubmit=${submit}>
        <label class="field grow">
          <span class="offscreen">Key</span>
          <input
            value=${typed}
            placeholder="key"
            required
            onInput=${(/** @type {any} */ e) => type(e.currentTarget.value)}
            spellcheck=${false}
            autocomplete="off"
          />
        </label>
        ${refused && html`<span class="note">Your token may not read this key.</span>`}
        <button type="submit" class="primary" disabled=${refused}>
          Read
        </button>
        <button
          type="button"
          aria-pressed=${again}
          onClick=${() => setAgain(!again)}
          disabled=${!id || !readable}
        >
          ${again ? "Stop" : "Every second"}
        </button>
      </form>
    </${Panel}>
    <div class="lens">
      ${id && KINDS.map((kind) => html`
        <${One} key=${kind} kind=${kind} found=${found[kind]} first=${first} />
      `)}
    </div>
  `;
}

/** @param {{kind: (typeof KINDS)[number], found: any, first: number}} props */
function One({ kind, found, first }) {
  const { got, call, history } = found || {};
  const failed = got instanceof Problem;
  const head = (/** @type {string} */ name) => got?.headers?.get(name);
  const served = head("copycat-consistency");
  const index = Number(head("copycat-index") || 0);
  const value = got && !failed ? valueOf(got.json) : null;
  const text = value && utf8(value);
  return html`
    <${Panel}
      title=${kind}
      hint=${ABOUT[kind]}
      actions=${call && html`<${Curl} call=${call} />`}
    >
      ${!got ? html`<p class="empty">No answer yet.</p>` : failed ? html`
        <p class=${got.code === "key_not_found" ? "empty" : "trouble"} role="status">
          ${got.code === "key_not_found" ? "There is no such key." : got.sentence}
        </p>
      ` : html`
        <${Facts}
          of=${[
            ["Latency", micros(got.ms * 1000)],
            ["Served by", `server ${head("copycat-served-by")}`],
            ["Index seen", number(index) + (index < first ? `, ${first - index} behind` : "")],
            ["Served as", served === kind ? served : html`<${Badge} kind="warn">${served}<//>`],
            ["Version", number(got.json.version)],
            ["Size", size(value?.length)],
          ]}
        />
        <pre tabindex="0" role="region" aria-label=${`Value, ${kind}`}>
          ${text === null ? dump(value || new Uint8Array(), 4096) : visibleLines(text || "")}
        </pre>
        <${Spark} values=${history} />
      `}
    </${Panel}>
  `;
}

/** @param {string} text */
function visibleLines(text) {
  return text.slice(0, 4096).split("\n").map(visible).join("\n");
}

/** @param {{values: (number | null)[]}} props */
function Spark({ values }) {
  if (values.length < 2) return null;
  const served = values.filter((v) => v !== null);
  const most = Math.max(0.1, ...served);
  const step = 200 / (values.length - 1);
  const points = values.flatMap((v, i) => (v === null ? [] : [i * step, 38 - (v / most) * 34]));
  const failed = values.length - served.length;
  const summary =
    `at most ${most.toFixed(1)} ms in ${count(served.length, "read")}` +
    (failed ? `; ${failed} failed` : "");
  return html`
    <figure class="spark">
      <svg
        viewBox="0 0 200 40"
        preserveAspectRatio="none"
        role="img"
        aria-label=${`Latency: ${summary}`}
      >
        ${values.map((v, i) => v === null && html`
          <rect class="shade outage" x=${(i - 0.5) * step} width=${step} height="40" />
        `)}
        <polyline points=${points.join(" ")} />
      </svg>
      <figcaption>${summary}</figcaption>
    </figure>
  `;
}
