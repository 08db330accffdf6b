// The recording of the last hour: the frames of `/v1/cluster/history`, each with its whole state.
// States share the parts that did not change.

import { get } from "./api.js";
import { changed, live } from "./live.js";
import { isOfQuorum, withOutages } from "./outages.js";

/**
 * @typedef {object} Frame
 * @property {number} time
 * @property {number} span the milliseconds before `time` that it covers
 * @property {any} state
 * @property {any[]} operations
 */

export const HOUR = 3600000;
/** Age in milliseconds at which frames are rolled up, and the span of a roll-up. */
export const FINE = 600000;
const ROLL_UP = 10000;
/** The part that is loaded at first. The rest follows once that is shown. */
export const FIRST = 120000;
const EVENTS = 2000;
/** Time between two frames, beyond their span, from which on nothing is known. */
export const GAP = 2500;

export const tape = {
  /** @type {Frame[]} Replaced at each change, as `events` is. */
  frames: [],
  /** @type {any[]} The events of all members in order of time, each once. */
  events: [],
  /** The time of the oldest frame that the server has. */
  oldest: 0,
  /** True once all frames are loaded. */
  whole: false,
};

/** @type {any[]} The events as they were recorded, without the outages. */
let recorded = [];
/** Number of the recording. Answers for earlier ones are ignored. */
let life = 0;
/** @type {Promise<void> | null} */
let running = null;
/** True once the first part has arrived. */
let wanted = false;

/** Applies a JSON merge patch (RFC 7396). @param {any} target @param {any} patch @returns {any} */
export function merge(target, patch) {
  if (patch === null || typeof patch !== "object" || Array.isArray(patch)) return patch;
  const merged =
    target !== null && typeof target === "object" && !Array.isArray(target) ? { ...target } : {};
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) delete merged[name];
    else merged[name] = merge(merged[name], value);
  }
  return merged;
}

export function clear() {
  life += 1;
  recorded = [];
  [running, wanted] = [null, false];
  Object.assign(tape, { frames: [], events: [], oldest: 0, whole: false });
}

/** Returns the position of the frame in force at a time, or of the first. @param {number} time */
export function indexAt(time) {
  return Math.max(0, tape.frames.findLastIndex((f) => f.time <= time));
}

/** Adds events. Several members report the same vote or change. @param {any[]} events */
export function addEvents(events) {
  if (events.length === 0) return;
  const last = new Map();
  const ids = new Set();
  let quorum = "";
  const isNew = (/** @type {any} */ e) => {
    if (isOfQuorum(e)) {
      const isChange = e.type !== quorum;
      quorum = e.type;
      return isChange;
    }
    const id = `${e.seen_by} ${e.id}`;
    const what = [e.type, e.term, e.member, e.voter, e.role, e.status, e.reason].join();
    const twin = last.get(what);
    const isEcho = twin && twin.seen_by !== e.seen_by && e.time_ms - twin.time_ms < 5000;
    if (ids.has(id) || isEcho || (twin && e.type === "leader")) return false;
    ids.add(id);
    last.set(what, e);
    return true;
  };
  const all = [...recorded, ...events].sort((a, b) => a.time_ms - b.time_ms);
  // Frequent compactions must not displace the elections.
  const chores = all.filter((e) => e.type === "compaction" || e.type === "snapshot");
  const surplus = new Set(chores.slice(0, -EVENTS / 2));
  recorded = all.filter((e) => !surplus.has(e) && isNew(e)).slice(-EVENTS);
  tape.events = withOutages(recorded, tape.frames.at(-1)?.state);
}

/** Adds frames of the API in place of those from their time on. @param {any[]} frames */
export function addFrames(frames) {
  if (frames.length === 0) return;
  const outages = tape.frames.at(-1)?.state.outages;
  const kept = tape.frames.filter((f) => f.time < frames[0].time_ms);
  for (const { time_ms: time, span_ms: span, previous_ms, patch, ...rest } of frames) {
    const state = merge(previous_ms ? kept.at(-1)?.state : null, patch);
    const operations = [...rest.operations, ...(rest.other_operations ?? [])];
    kept.push({ time, span, state, operations });
  }
  tape.frames = rolledUp(kept);
  const start = frames.at(-1).time_ms - HOUR;
  tape.oldest = Math.max(start, Math.min(tape.oldest || Infinity, tape.frames[0].time));
  addEvents(frames.flatMap((f) => f.events ?? []));
  const { state } = kept[kept.length - 1];
  if (state.outages !== outages) tape.events = withOutages(recorded, state);
}

/** Returns the leader, its term, and the members that have not answered. @param {any} state */
function outline({ cluster, servers = {} }) {
  const unheard = Object.keys(servers).filter((id) => servers[id].error);
  return [cluster?.leader, cluster?.term, ...unheard].join();
}

/**
 * Returns true if a frame must keep its time, because a state is shown until the next frame: it is
 * the first with another outline, or it borders on a gap.
 * @param {Frame | undefined} before @param {Frame} frame @param {Frame} next
 */
function isTurn(before, frame, next) {
  if (next.time - frame.time > next.span + GAP) return true;
  if (!before) return false;
  if (frame.time - before.time > frame.span + GAP) return true;
  return outline(before.state) !== outline(frame.state);
}

/** Thins out old frames as the server does, so that memory is bounded. @param {Frame[]} frames */
function rolledUp(frames) {
  const end = frames[frames.length - 1].time;
  const slot = (/** @type {Frame} */ f) => Math.floor(f.time / ROLL_UP);
  /** @type {Frame[]} */
  const kept = [];
  for (const f of frames.filter((one) => end - one.time <= HOUR)) {
    const last = kept.at(-1);
    const isFine = end - f.time < FINE + ROLL_UP;
    if (!last || isFine || slot(last) !== slot(f) || isTurn(kept.at(-2), last, f)) {
      kept.push(f);
      continue;
    }
    const sums = new Map();
    for (const o of [...last.operations, ...f.operations]) {
      const sum = { ...o };
      const series = `${o.protocol} ${kindOf(o)}`;
      const before = sums.get(series) ?? {};
      for (const name of ["count", "failed"]) sum[name] += before[name] ?? 0;
      for (const name of ["p50_us", "p99_us", "max_us"])
        if (before[name] > sum[name]) sum[name] = before[name];
      sums.set(series, sum);
    }
    kept[kept.length - 1] = { ...f, span: last.span + f.span, operations: [...sums.values()] };
  }
  return kept;
}

/** Names a kind of requests. @param {any} o @returns {string} */
export function kindOf(o) {
  return o.consistency ? `${o.operation}, ${o.consistency}` : o.operation;
}

/** Sums a count over the requests of frames. @param {Frame[]} frames @param {string} name */
export function total(frames, name) {
  return frames.flatMap((f) => f.operations).reduce((sum, o) => sum + o[name], 0);
}

/** Adds the frames of the stream, or fetches them if some are missing. @param {any[]} frames */
export function extend(frames) {
  const last = tape.frames.at(-1)?.time ?? 0;
  const news = frames.filter((f) => f.time_ms > last);
  live.skew = frames.at(-1).time_ms - Date.now();
  if (news[0]?.previous_ms === last) addFrames(news);
  else if (news.length) void catchUp();
  void loadAll();
}

/** Returns all frames of the server after a time. @param {number} after */
async function fetchFrames(after) {
  const page = await get(`/v1/cluster/history?after=${after}`);
  for (let next = page; next.more; page.frames.push(...next.frames))
    next = await get(`/v1/cluster/history?after=${next.frames.at(-1).time_ms}`);
  return page;
}

/** Fetches the frames from before the stream began, or from while there was none. */
export async function catchUp() {
  if (live.state) await (running ??= load());
}

async function load() {
  const [mine, all] = [life, wanted && !tape.whole];
  const recent = Math.max(0, live.recorded - FIRST);
  const after = all ? 0 : (tape.frames.at(-1)?.time ?? recent);
  const page = await fetchFrames(after).catch(() => null);
  if (mine !== life) return;
  running = null;
  if (!page) return;
  tape.oldest = page.oldest_ms;
  tape.whole ||= page.oldest_ms === 0 || after < page.oldest_ms;
  if (tape.frames.length === 0) addEvents(page.earlier);
  if (page.frames.length && live.phase !== "live")
    live.skew = page.frames.at(-1).time_ms - Date.now();
  addFrames(page.frames);
  changed();
  wanted = true;
  await loadAll();
}

/** Waits until the whole hour is loaded, or that has failed. */
export async function loadAll() {
  if (!tape.whole) await catchUp();
}
