// The scrubber: the last hour with its leaders, alarms and marks, and the moment that is shown.

import { alarmsAt } from "../lib/alarms.js";
import { Marks, between, pointed, share, stretches } from "../lib/axis.js";
import { restart } from "../lib/connection.js";
import { mayLeave } from "../lib/draft.js";
import { isMilestone } from "../lib/events.js";
import { clock, duration, time, zone } from "../lib/format.js";
import { html, useEffect, useMemo, useRef, useState } from "../lib/html.js";
import { play, saveIncident, unpack } from "../lib/incident.js";
import { live } from "../lib/live.js";
import { Menu } from "../lib/menu.js";
import { chosenTime, travel } from "../lib/moment.js";
import { outages } from "../lib/outages.js";
import { Icon } from "../lib/parts.js";
import { caller } from "../lib/rights.js";
import { change } from "../lib/route.js";
import { FINE, indexAt, loadAll, tape } from "../lib/tape.js";

/** Moves by some frames. After the last one comes the present. @param {number} frames */
export function stepBy(frames) {
  travel(tape.frames[Math.max(0, indexAt(chosenTime() || Infinity) + frames)]?.time ?? 0);
}

/** Moves to the first frame after the next mark in a direction. @param {number} way 1 or -1 */
export async function stepToMark(way) {
  await loadAll();
  const now = indexAt(chosenTime() || Infinity);
  const steps = tape.events.filter(isMilestone).map((e) => indexAt(e.time_ms) + 1 - now);
  const found = way > 0 ? steps.find((n) => n > 0) : steps.findLast((n) => n < 0);
  if (found) stepBy(found);
}

/** Maps times to places and back. The last ten minutes get at least half of the width. */
function ruler() {
  const to = tape.frames.at(-1)?.time ?? Date.now();
  const from = Math.min(tape.oldest || to, to - 1000);
  const middle = Math.max((from + to) / 2, to - FINE);
  return {
    from,
    to,
    place: (/** @type {number} */ at) =>
      (share({ from, to: middle }, at) + share({ from: middle, to }, at)) / 2,
    timeAt: (/** @type {number} */ x) =>
      middle + (2 * x - 1) * (x < 0.5 ? middle - from : to - middle),
  };
}

function drawTrack() {
  const { place, ...axis } = ruler();
  const over = (/** @type {import("../lib/axis.js").Axis} */ s) =>
    between(place(s.from), place(s.to));
  const terms = stretches(({ cluster: c }) => (c.leader ? `${c.leader} ${c.term}` : "none"));
  return html`
    ${terms.map((s) => {
      const [leader, term] = s.value.split(" ");
      const name = term && place(s.to) - place(s.from) > 0.08 ? `leader ${leader}` : "";
      const kind = term ? `term-${Number(term) % 2}` : leader;
      return html`<i class=${`reign ${kind}`} style=${over(s)} data-name=${name}></i>`;
    })}
    ${outages(tape.events, axis.to).filter((s) => s.to > axis.from).map((s) => html`
      <i
        class="reign none outage"
        style=${over(s)}
        title=${`No quorum from ${clock(s.from)} to ${clock(s.to)}`}
        data-name="no quorum"
      ></i>
    `)}
    ${stretches((_, i) => alarmsAt(i).worst ?? "")
      .filter((s) => s.value === "bad" || s.value === "warn")
      .map((s) => html`<i class=${`alarmed ${s.value}`} style=${over(s)}></i>`)}
    <${Marks} axis=${axis} place=${place} />
  `;
}

/** @param {{moment: import("../lib/moment.js").Moment, fail: (e: any) => void}} props */
export function Scrubber({ moment, fail }) {
  const { from, to, place, timeAt } = ruler();
  const track = useMemo(drawTrack, [tape.frames, tape.events, zone.utc]);
  const [playing, setPlaying] = useState(false);
  const file = useRef(/** @type {HTMLInputElement | null} */ (null));
  const replay = live.phase === "replay";
  useEffect(() => {
    if (!playing) return undefined;
    const timer = setInterval(() => (chosenTime() ? stepBy(1) : setPlaying(false)), 500);
    return () => clearInterval(timer);
  }, [playing]);
  const first = tape.frames[0]?.time;
  const drag = (/** @type {any} */ e) => {
    if (e.type === "pointerdown" && !e.button) e.currentTarget.setPointerCapture(e.pointerId);
    if (e.currentTarget.hasPointerCapture(e.pointerId))
      travel(pointed(e) < 1 ? timeAt(pointed(e)) : 0);
  };
  const key = (/** @type {KeyboardEvent} */ e) => {
    const arrows = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1 };
    const by = { ...arrows, PageDown: -30, PageUp: 30, Home: -Infinity, End: Infinity }[e.key];
    if (!by || e.altKey) return;
    e.preventDefault();
    stepBy(by);
  };
  const open = async (/** @type {any} */ { currentTarget: input }) => {
    const [chosen] = input.files;
    fail(null);
    const incident = await unpack(chosen);
    input.value = "";
    if (!mayLeave()) return;
    play(incident);
    change({ at: String(incident.at_ms), zoom: null }, true);
  };
  const toLive = () => {
    travel(0);
    if (replay) restart();
  };
  return html`
    <section class=${`scrubber ${moment.past ? "past" : ""}`} aria-label="Time">
      <button
        type="button"
        aria-label=${playing ? "Stop playing" : "Play"}
        disabled=${!chosenTime()}
        onClick=${() => setPlaying(!playing)}
      >
        <${Icon} of=${playing ? "pause" : "play"} />
      </button>
      <span class="note word reach">−${duration(Math.round((to - from) / 1000) * 1000)}</span>
      <div
        class="track"
        role="slider"
        tabindex="0"
        aria-label="The moment that is shown"
        aria-valuemin=${Math.round((from - to) / 1000)}
        aria-valuemax="0"
        aria-valuenow=${moment.past ? Math.round((moment.time - to) / 1000) : 0}
        aria-valuetext=${moment.past ? time(moment.time) : "live"}
        onPointerDown=${drag}
        onPointerMove=${drag}
        onKeyDown=${key}
      >
        ${track}
        <i class="thumb" style=${{ left: `${place(moment.time) * 100}%` }}></i>
      </div>
      <button
        type="button"
        class="quiet when"
        title=${zone.utc ? "Show local times" : "Show times in UTC"}
        onClick=${() => change({ utc: zone.utc ? null : "1" })}
      >
        <b>${time(moment.time)}</b> <small>${zone.utc ? "UTC" : "local"}</small>
      </button>
      ${!caller.self?.replay && html`
        <button type="button" class=${`to-live ${moment.past ? "primary" : ""}`} onClick=${toLive}>
          ${moment.past ? "Back to live" : "Live"}
        </button>
      `}
      <${Menu}
        label="Incident"
        text=${html`<span class="word">Incident</span>`}
        options=${[...(first ? [["save", "Save incident"]] : []), ["open", "Open an incident…"]]}
        onChoose=${(/** @type {string} */ what) =>
          what === "save" ? saveIncident().then(() => fail(null), fail) : file.current?.click()}
      />
      <input
        type="file"
        hidden
        ref=${file}
        onChange=${(/** @type {Event} */ e) => open(e).catch(fail)}
      />
    </section>
  `;
}
