// Pictures and words for the segments of a log.

import { number } from "../../lib/format.js";
import { html } from "../../lib/html.js";

export const STATES = /** @type {const} */ (["live", "released", "tombstones", "holes"]);

/**
 * Counts the indexes of a segment by state. Each index has one of the four states.
 * @param {any} s
 */
function parts(s) {
  // The released entries include the tombstones.
  return {
    live: s.live,
    released: s.released - s.tombstones,
    tombstones: s.tombstones,
    holes: s.holes,
  };
}

/**
 * Returns the length to which a segment is drawn. Holes take at most half of it, because the 10^9
 * indexes that a restore skips would leave no room for the entries.
 * @param {any} s
 */
function length(s) {
  const entries = s.live + s.released;
  return Math.max(1, entries + Math.min(s.holes, entries));
}

/** Returns the share of a segment up to an index. @param {any} s @param {number} index */
function through(s, index) {
  if (index < s.first_index) return 0;
  // Counts back from the end, because the named positions are recent and holes are mostly old.
  const after = Math.max(0, s.last_index - index);
  return Math.max(0, 1 - after / length(s));
}

/** Returns the named positions in the log. @param {any} server @param {any} log */
export function cursors(server, log) {
  // A server learns the indexes of the cluster from its leader, and starts with older ones or 0.
  const isCurrent = Boolean(server.machine);
  const all = [
    ["snapshot", server.snapshot?.index, "through here the state is in a durable snapshot"],
    ["global", server.global_index || null, "durable on every available member"],
    ["applied", server.applied_index || null, "what queries here see"],
    ["commit", isCurrent ? server.commit_index : null, "durable on a majority"],
    ["durable", Math.max(log.durable_index, server.log.durable_index), "on this server's disk"],
    ["last", Math.max(log.last_index, server.log.last_index), "the end of the log"],
  ];
  return all
    .filter(([name]) => name !== "snapshot" || server.snapshot)
    .map(([name, index, about]) => ({
      name: String(name),
      index: typeof index === "number" ? index : null,
      about: String(about),
    }));
}

/** @param {ReturnType<typeof cursors>} marks */
function known(marks) {
  return marks.flatMap(({ name, index }) => (index === null ? [] : [{ name, index }]));
}

/** @param {any} s */
export function inNumbers(s) {
  const p = parts(s);
  return (
    STATES.filter((k) => p[k] > 0)
      .map((k) => `${number(p[k])} ${k}`)
      .join(", ") || (s.last_index < s.first_index ? "no entry yet" : "not applied yet")
  );
}

/** @param {{segment: any, marks: ReturnType<typeof cursors>}} props */
export function Contents({ segment: s, marks }) {
  const p = { ...parts(s), holes: Math.min(s.holes, length(s) - s.live - s.released) };
  const width = (/** @type {number} */ n) => `${(n / length(s)) * 100}%`;
  const here = known(marks).filter((m) => m.index >= s.first_index && m.index <= s.last_index);
  const place = (/** @type {number} */ index) => `${through(s, index) * 100}%`;
  const named = here.map((m) => `${m.name} ${m.index}`).join(", ");
  return html`
    <div class="strip" role="img" aria-label=${inNumbers(s) + (named ? `; here: ${named}` : "")}>
      <div class="strip-parts">
        ${STATES.map(
          (k) =>
            p[k] > 0 && html`<span key=${k} class=${k} style=${{ width: width(p[k]) }}></span>`,
        )}
      </div>
      ${here.map((m) => html`
        <i
          key=${m.name}
          class=${`cursor ${m.name}`}
          style=${{ left: place(m.index) }}
        ></i>
      `)}
    </div>
  `;
}

/**
 * The whole log with its named positions.
 * @param {{log: any, marks: ReturnType<typeof cursors>, fresh: boolean}} props
 */
export function Ruler({ log, marks, fresh }) {
  /** @type {any[]} */
  const segments = log.segments;
  const upTo = (/** @type {number} */ index) =>
    segments.reduce((sum, s) => sum + length(s) * through(s, index), 0) +
    // The positions may be newer than the list of segments.
    Math.max(0, index - (segments.at(-1)?.last_index ?? 0));
  const drawn = known(marks);
  const span = upTo(Math.max(segments.at(-1)?.last_index ?? 1, ...drawn.map((m) => m.index))) || 1;
  const left = (/** @type {number} */ index) => `${(upTo(index) / span) * 100}%`;
  return html`
    <div class=${`ruler ${fresh ? "" : "stale"}`}>
      <div class="ruler-line" aria-hidden="true">
        ${segments.map((s) => html`
          <span key=${s.first_index} style=${{ left: left(s.first_index - 1) }}></span>
        `)}
        ${drawn.map((m) => html`
          <i
            key=${m.name}
            class=${`cursor ${m.name}`}
            style=${{ left: left(m.index) }}
          ></i>
        `)}
      </div>
      <dl class="cursors">
        ${marks.map((m) => html`
          <div key=${m.name} title=${m.about}>
            <dt>
              <i class=${`cursor-key ${m.name}`} aria-hidden="true"></i>
              ${m.name}
            </dt>
            <dd>${number(m.index)}</dd>
          </div>
        `)}
      </dl>
    </div>
  `;
}

/** Says why compaction has not dropped a segment. @param {any} s @param {any} server */
export function whyKept(s, { snapshot, global_index }) {
  if (!s.sealed || s.pinned_by === "active") return "New entries are written to it.";
  if (s.pinned_by === "above the snapshot")
    return snapshot
      ? `A restart needs it: the snapshot ends at ${number(snapshot.index)}.`
      : "A restart needs it: there is no snapshot yet.";
  if (s.pinned_by === "needed by a member") return "A member needs it to catch up.";
  if (s.pinned_by === "above the global index")
    return global_index
      ? `A member still needs its deletions: all have only ${number(global_index)}.`
      : "A member may still need its deletions.";
  return s.pinned_by ? "The snapshot refers to values in it." : "Nothing: compaction may drop it.";
}
