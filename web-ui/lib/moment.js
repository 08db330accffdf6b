// The cluster at one time. Pages draw a moment, and need not know whether it is the present, the
// past, or a part of a saved incident.

import { isFresh, live, serverNow } from "./live.js";
import { outages } from "./outages.js";
import { change, route } from "./route.js";
import { FINE, FIRST, GAP, HOUR, indexAt, tape } from "./tape.js";

/** @typedef {import("./figures.js").Member} Member */
/** @typedef {import("./figures.js").Report} Report */
/** @typedef {ReturnType<typeof momentOf>} Moment */
/** @typedef {{moment: Moment, say: (text: string) => void}} PageProps */

/** Milliseconds without contact after which a member counts as silent. */
const SILENT = 1500;
/** Milliseconds after its start for which a server's last frame may be of its earlier run. */
const FIRST_FRAME = 2200;

/**
 * Returns a server's report without the figures of a state that it does not have: it keeps none, or
 * has not caught up since its start.
 * @param {any} state @param {number} id @returns {Report & {error?: string}}
 */
export function reportOf({ servers, limits }, id) {
  const report = servers[id] ?? {};
  if (report.machine && report.type !== "reserve") return report;
  const own = (limits ?? []).filter((/** @type {any} */ it) => it?.scope === "server");
  const known = own.map((/** @type {any} */ { name }) => [name, report.limits?.[name]]);
  // These indexes are 0 until a leader has named them.
  const indexes = ["commit_index", "global_index", "compared_index"];
  return {
    ...report,
    ...Object.fromEntries(indexes.map((name) => [name, report[name] || null])),
    machine: undefined,
    sessions: null,
    limits: Object.fromEntries(known),
  };
}

/**
 * Joins what the leader says about a member with the member's own report.
 * @param {any} m @param {any} state @returns {Member}
 */
function memberOf(m, state) {
  const { cluster, servers, source, id, election_timeout_ms: timeout = 0 } = state;
  const { error = "", ...report } = reportOf(state, m.id);
  const [cut, mute] = [/no connection/.test(error), /no answer/.test(error)];
  const limit = Math.max(SILENT, timeout) / (cut ? 3 : 1);
  const heard = m.status === "available" && (m.heard_ms ?? (cut || mute ? Infinity : 0)) <= limit;
  // While there is a leader, a late report shows only that one of the two servers is busy.
  const isMissed = cut || (mute && !cluster.leader);
  const answers = !isMissed && (Boolean(report.id) || m.status === "available");
  const up = source === cluster.leader ? heard && !(cut && source === id) : answers;
  const leads = m.id === cluster.leader;
  // A deposed leader may not know it yet.
  const role = leads ? "leader" : report.role === "leader" ? "old leader" : (report.role ?? "");
  const trip = servers[cluster.leader ?? id]?.round_trip_us?.[m.id];
  // A new leader counts the whole log as missing until a member has answered.
  const lag = m.match_index ? {} : { lag: null, lag_ms: null };
  return { ...m, ...lag, report, error, cut, mute, up, leads, role, trip };
}

/** @param {any} state of a frame @param {number} time @param {number} index of that frame */
export function momentOf(state, time, index) {
  const members = Object.values(state.cluster.members).map((m) => memberOf(m, state));
  return {
    time,
    index,
    /** True unless this is the present. */
    past: true,
    /** False if the state is older than `time`. */
    fresh: true,
    /** @type {{from: number, to: number} | undefined} The outage around a past moment. */
    outage: undefined,
    members,
    /** @type {any} */
    cluster: state.cluster,
    /** @type {Report & {id: number, log?: any}} The server that has recorded it. */
    server: { ...reportOf(state, state.id), id: state.id },
    /** @type {number} The server whose view `cluster` is. */
    source: state.source,
    /** @type {any[]} */
    segments: Object.values(state.segments ?? {}),
    /** @type {import("./limits.js").Limit[]} */
    limits: state.limits?.filter(Boolean) ?? [],
    /** @type {{deadlocks: any[][], resyncs: any[], lost: any[]}} */
    troubles: { deadlocks: [], resyncs: [], lost: [], ...state.troubles },
  };
}

/** Returns the last frame, brought up to date with what the server has sent since. */
function present() {
  const { server, cluster } = live.state;
  const last = tape.frames.at(-1);
  const isRecorded = last && server.uptime_ms > FIRST_FRAME;
  const state = isRecorded ? last.state : { ...last?.state, cluster: {}, servers: {} };
  const own = { ...state.servers[server.id], vote: null, ...server, checks: live.state.checks };
  const agrees = ["term", "leader", "configuration_index"].every(
    (name) => state.cluster[name] === cluster[name],
  );
  const view = agrees && state.source !== server.id ? {} : { cluster, source: server.id };
  const now = { ...state, ...view, id: server.id, servers: { ...state.servers, [server.id]: own } };
  const fresh = isFresh();
  const time = Math.max(last?.time ?? 0, fresh || !last ? serverNow() : 0);
  return { ...momentOf(now, time, tape.frames.length - 1), past: false, fresh };
}

/** Returns the time in the address, or 0 for the present. */
export function chosenTime() {
  return Math.max(0, Number(route().params.get("at")) || 0);
}

/** Returns the moment that the address names, or null while nothing is known. */
export function shown() {
  const { frames } = tape;
  const at = chosenTime() || (live.phase === "replay" ? Infinity : 0);
  if (!at || frames.length === 0) return live.state ? present() : null;
  const time = Math.max(frames[0].time, Math.min(at, frames[frames.length - 1].time));
  const index = indexAt(time);
  const [frame, next] = [frames[index], frames[index + 1]];
  const fresh = !next || time - frame.time < GAP || !isGap(frame, next);
  const outage = outages(tape.events, Infinity).find(({ from, to }) => from <= time && time < to);
  return { ...momentOf(frame.state, time, index), fresh, outage };
}

/**
 * Returns true if the server did not record between two frames: it was down, or paused.
 * @param {import("./tape.js").Frame} frame @param {import("./tape.js").Frame} next
 */
export function isGap(frame, next) {
  const isFine = (tape.frames.at(-1)?.time ?? 0) - next.time < FINE;
  return next.time - frame.time > GAP + Math.min(next.span, isFine ? 1000 : 10000);
}

/** Shows another time, or the present. Only the first step is one for Back. @param {number} at */
export function travel(at) {
  change(at ? { at: String(Math.round(at)) } : { at: null, zoom: null }, !!at && !!chosenTime());
}

/** Returns the time axis of all charts. It contains the moment. @param {Moment} moment */
export function axisOf(moment) {
  const { params } = route();
  const [from, to] = (params.get("zoom") || "").split("-").map(Number);
  if (from > 0 && to > from && to - from <= 2 * HOUR) return { from, to };
  const span = Math.max(10000, Math.min(HOUR, Number(params.get("span")) * 1000 || FIRST));
  const last = tape.frames.at(-1)?.time ?? moment.time;
  const end = moment.time > last - span ? last : moment.time + span / 2;
  return { from: Math.min(end - 10000, Math.max(end - span, tape.oldest - 2000)), to: end };
}

/** Returns the events up to a moment. @param {Moment} moment */
export function eventsOf(moment) {
  return moment.past ? tape.events.filter((e) => e.time_ms <= moment.time) : tape.events;
}

/** Returns the time of the first frame that shows an event, for an address. @param {any} event */
export function timeAfter(event) {
  const isLoaded = event.time_ms > tape.frames[0]?.time;
  return String((isLoaded && tape.frames[indexAt(event.time_ms) + 1]?.time) || event.time_ms);
}
