// The history of a key, as far as this server's log still has it.

import { ask, get, named, valueOf } from "../../lib/api.js";
import { author, operations } from "../../lib/commands.js";
import { dated } from "../../lib/dating.js";
import { Confirm } from "../../lib/dialog.js";
import { apiDuration, number, time } from "../../lib/format.js";
import { plain } from "../../lib/hex.js";
import { useAsked } from "../../lib/hooks.js";
import { html, useEffect, useMemo, useState } from "../../lib/html.js";
import { live } from "../../lib/live.js";
import { Trouble } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { here, route } from "../../lib/route.js";
import { loadAll } from "../../lib/tape.js";
import { replace } from "./replace.js";
import { Diff, decoded, keyPath, pretty, unchanged } from "./value.js";

/** Number of entries in a page, and of the requests after which a search pauses. */
const PAGE = 20;
const ROUNDS = 5;

/** Returns the last operation of an entry on a key. @param {any} entry @param {string} id */
function versionOf(entry, id) {
  const concerns = (/** @type {ReturnType<typeof operations>[0]} */ { verb, of }) => {
    if (of.key) return /put|delete|add|touch/.test(verb) && named(of, "key").id === id;
    const prefix = of.prefix ? named(of, "prefix").id : "";
    if (verb === "create") return id.startsWith(prefix + String(entry.index).padStart(20, "0"));
    return verb.startsWith("delete") && id.startsWith(prefix);
  };
  const last = operations(entry.command).findLast(concerns);
  if (!last) return [];
  const { verb, of } = last;
  // A deletion of many keys has a limit, and an addition needs a number.
  const sure = last.sure && verb !== "add" && (of.key !== undefined || verb === "create");
  const { index, term, time_ms } = entry;
  return [{ index, term, time_ms, by: author(entry), verb, of, sure }];
}

/**
 * Settles a conditional write by the server's window of changes, if that still has its index.
 * @param {any} version @param {string} id
 */
async function settled(version, id) {
  if (version.sure || version.verb === "touch") return version;
  const page = await get(`/v1/changes?key=${id}&after=${version.index - 1}&limit=1`).catch(() => 0);
  if (!(page.index >= version.index)) return version;
  const real = page.changes.findLast((/** @type {any} */ c) => c.index === version.index);
  if (!real) return { ...version, failed: true };
  return { ...version, sure: true, verb: real.type === "put" ? "put" : "delete", of: real };
}

/** @param {string} id @param {string | null} from @param {AbortSignal} signal */
async function search(id, from, signal) {
  const versions = [];
  let next = from;
  for (let round = 0; round < ROUNDS && versions.length < PAGE && (next || !round); round += 1) {
    const path = `/v1/log/entries?key=${id}&limit=${PAGE}${next ? `&from=${next}` : ""}`;
    const { json } = await ask({ path }, { signal });
    for (const one of json.entries.flatMap((/** @type {any} */ e) => versionOf(e, id)))
      versions.push(await settled(one, id));
    next = json.next;
  }
  return { versions: versions.filter((v) => !v.failed), next };
}

/** @param {any} version */
function textOf(version) {
  if (typeof version?.of.value !== "string") return "";
  const { bytes: raw = new Uint8Array(), text = null } = decoded(version.of);
  return pretty(text) ?? text ?? plain(raw);
}

/** @param {{id: string, item: any, onRestored: (answer: any) => void}} props */
export function Versions(props) {
  const isShown = route().params.has("history");
  const to = here({ history: isShown ? null : "1", before: null, version: null });
  return html`
    <h3><a href=${to}>${isShown ? "Hide the history" : "Show the history"}</a></h3>
    ${isShown && html`<${List} ...${props} />`}
  `;
}

/** @param {{id: string, item: any, onRestored: (answer: any) => void}} props */
function List({ id, item, onRestored }) {
  const { params } = route();
  const before = params.get("before");
  const asked = useAsked((signal) => search(id, before, signal), [id, before]);
  useEffect(() => void loadAll(), []);
  const [restoring, setRestoring] = useState(/** @type {any} */ (null));
  const { versions = [], next } = asked.data ?? {};
  const at = Math.max(0, versions.findIndex((v) => v.index === Number(params.get("version"))));
  const older = versions.slice(at + 1).find((v) => v.verb !== "touch");
  const [from, to] = useMemo(() => [older, versions[at]].map(textOf), [versions, at]);
  const [seen, see] = useState(item?.version);
  const reload = (/** @type {number} */ version) => {
    see(version);
    asked.refresh();
  };
  // The key keeps its present lifetime.
  const life = item?.ttl_ms ? `&ttl=${apiDuration(item.ttl_ms)}` : "";
  const restore = (/** @type {any} */ { index, of }) => {
    const headers = { ...unchanged(item?.version), "Content-Type": of.content_type };
    const call = { method: "PUT", path: keyPath(id) + life, headers, body: valueOf(of) };
    const title = `Restore version ${number(index)}`;
    setRestoring({ title, call, send: () => replace(id, call) });
  };
  const mayRestore = may("write", "keys", id) && !item?.session;
  const compacted = live.state.server.snapshot?.index;
  return html`
    <${Trouble} problem=${asked.problem} />
    ${seen !== item?.version && html`
      <p><button type="button" onClick=${() => reload(item?.version)}>Read newer ones</button></p>
    `}
    <ol class="versions">
      ${versions.map((v, i) => html`
        <li key=${v.index} aria-current=${i === at}>
          <div class="row">
            <a href=${here({ version: v.index })}>${number(v.index)}</a>
            <span>
              ${[dated(v, time), v.verb.replace("_", " "), v.by].filter(Boolean).join(" · ")}
            </span>
            ${!v.sure && html`<span class="tag">may not have applied</span>`}
            <span class="spring"></span>
            ${v.index === item?.version ? html`<span class="tag">current</span>` : (
              mayRestore && typeof v.of.value === "string" && html`
                <button type="button" class="small" onClick=${() => restore(v)}>Restore</button>
              `
            )}
          </div>
          ${i === at && !/touch|add/.test(v.verb) && html`<${Diff} from=${from} to=${to} />`}
        </li>
      `)}
    </ol>
    <p class="note">
      ${asked.loading ? "Searching the log…" : next ? html`
        <a href=${here({ before: next, version: null })}>Search on, from entry ${number(+next)}</a>
      ` : compacted ? `Compaction may have dropped versions up to ${number(compacted)}.` : (
        "The log has no older version."
      )}
    </p>
    ${restoring && html`
      <${Confirm}
        ...${restoring}
        verb="Restore"
        onClose=${() => setRestoring(null)}
        onDone=${(/** @type {any} */ answer) => {
          onRestored(answer);
          reload(answer.json.version);
        }}
      >
        <p>Its value is written as a new version, unless the key has changed meanwhile.</p>
        ${!item && html`<p class="caution">The key returns without a time to live or session.</p>`}
      <//>
    `}
  `;
}
