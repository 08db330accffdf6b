// Saves the recording as a file, and plays such a file. `docs/file-format.md` describes its form.

import { stop } from "./connection.js";
import { changed, live } from "./live.js";
import { chosenTime, momentOf } from "./moment.js";
import { change } from "./route.js";
import { addEvents, addFrames, clear, loadAll, merge, tape } from "./tape.js";

const FORMAT = "copycat-incident";
/** Maximum size of an unpacked incident in bytes. */
const LARGEST = 64 * 1024 * 1024;

/** @param {Blob} blob @param {string} name */
export function saveFile(blob, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

/** Returns the merge patch between two states. @param {any} from @param {any} to @returns {any} */
function patch(from, to) {
  if (from?.constructor !== Object || to?.constructor !== Object) return to ?? null;
  const names = Object.keys({ ...from, ...to }).filter((name) => from[name] !== to[name]);
  return Object.fromEntries(names.map((name) => [name, patch(from[name], to[name])]));
}

/** Saves the hour. If the server is gone, it saves the part that the page has. */
export async function saveIncident() {
  await loadAll();
  const frames = tape.frames.map((f, i, all) => ({
    time_ms: f.time,
    span_ms: f.span,
    previous_ms: all[i - 1]?.time ?? 0,
    patch: patch(all[i - 1]?.state, f.state),
    operations: f.operations.filter((o) => !o.protocol),
    other_operations: f.operations.filter((o) => o.protocol),
  }));
  const at_ms = chosenTime() || frames[frames.length - 1].time_ms;
  const text = JSON.stringify({ format: FORMAT, version: 1, at_ms, frames, events: tape.events });
  const packed = new Blob([text]).stream().pipeThrough(new CompressionStream("gzip"));
  const stamp = new Date().toISOString().slice(0, 19).replaceAll(":", "");
  saveFile(await new Response(packed).blob(), `copycat-incident-${stamp}Z.json.gz`);
}

/** Returns the JSON in a file, or null. @param {Blob} file */
export async function unpack(file) {
  const [first] = new Uint8Array(await file.slice(0, 1).arrayBuffer());
  const bytes = file.stream();
  const plain = first === 0x1f ? bytes.pipeThrough(new DecompressionStream("gzip")) : bytes;
  let size = 0;
  const limit = new TransformStream({
    transform: (part, to) => ((size += part.length) > LARGEST ? to.error() : to.enqueue(part)),
  });
  return new Response(plain.pipeThrough(limit)).json().catch(() => null);
}

/** Returns true if each frame leads to a state that pages can draw. @param {any} incident */
function isSound({ frames, events }) {
  let [state, last] = [null, 0];
  const follows = (/** @type {any} */ f) => {
    state = merge(f.previous_ms ? state : null, f.patch);
    const isLater = f.time_ms > last && f.span_ms > 0;
    last = f.time_ms;
    return isLater && f.operations.every(Boolean) && momentOf(state, last, 0).server.log;
  };
  try {
    return frames[0] && frames.every(follows) && events.every((/** @type {any} */ e) => e.type);
  } catch {
    return false;
  }
}

/** Shows an incident in place of the cluster. Throws if it is none. @param {any} incident */
export function play(incident) {
  if (incident?.format !== FORMAT) throw new Error("This file is not a saved incident.");
  if (incident.version !== 1) throw new Error("This incident is of a later release.");
  if (!isSound(incident)) throw new Error("This incident is damaged.");
  stop();
  clear();
  Object.assign(live, { phase: "replay", state: null, offer: null, movedFrom: null });
  addFrames(incident.frames);
  addEvents(incident.events);
  tape.whole = true;
  if (!chosenTime()) change({ at: String(incident.at_ms) }, true);
  changed();
}
