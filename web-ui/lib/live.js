// The state of the cluster and its age. All tabs share one stream from the server that this page
// was loaded from. If streams do not get through, the server is polled. If the server is gone, the
// page moves to another member.

import { Problem, ask } from "./api.js";
import { glimpse } from "./auth.js";
import { isUnsaved } from "./draft.js";
import { caller, isOpen, mayCluster } from "./rights.js";
import { ROOT } from "./root.js";
import { href, route } from "./route.js";
import { join } from "./share.js";
import { openStream } from "./stream.js";

/** @typedef {"connecting" | "live" | "polling" | "paused" | "asleep" | "lost"} Phase */

/** Maximum number of history points and events that are kept. */
const POINTS = 600;
const EVENTS = 2000;

/**
 * Age in milliseconds after which the data is no longer live. A stream sends something every
 * second.
 */
export const STALE = 2500;
/**
 * Silence in milliseconds after which the server and the other members are probed. A server sends
 * something every half second.
 */
const SILENT = 1200;
/**
 * Time in milliseconds for a silent server to answer. The page leaves it if neither the server nor
 * its stream says anything.
 */
const ANSWER = 1800;
/**
 * Interval of the checks for silence. If a check is much later than that, the page itself was held
 * up.
 */
const LOOK = 250;
/** Time limit for a stream to begin. */
const OPENING = 5000;
/** Time limit for a poll. */
const POLL = 5000;
/** Time after which a hidden page stops listening. */
const SLEEP = 30000;
/** Time limit for another member to answer a probe. */
const PROBE = 1000;
/** Time between attempts to reach a server that does not answer. */
const RETRY = 700;

export const live = {
  /** @type {Phase} */
  phase: "connecting",
  /** @type {any} server, cluster and checks, as of `heard` */
  state: null,
  /** @type {any[]} */
  events: [],
  /** @type {any[]} */
  points: [],
  /** Time when data was last received, by performance.now(). */
  heard: 0,
  /** This server's clock minus this machine's, in milliseconds. */
  skew: 0,
  /** The server that the page has moved away from. @type {string | null} */
  movedFrom: null,
  /**
   * The page of another member, offered if the server is gone while something is unsaved.
   * @type {string | null}
   */
  offer: null,
};

/** @type {Set<() => void>} */
const listeners = new Set();
let scheduled = false;

/** Notifies the listeners, at most once a frame. */
function changed() {
  if (scheduled) return;
  scheduled = true;
  setTimeout(() => {
    scheduled = false;
    for (const listener of [...listeners]) listener();
  }, 16);
}

/** @param {() => void} listener */
export function subscribe(listener) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** Returns the age of the displayed data in milliseconds. */
export function age() {
  return performance.now() - live.heard;
}

/** Returns true if the displayed data is current. */
export function isFresh() {
  return (
    live.state !== null && ["live", "polling", "connecting"].includes(live.phase) && age() < STALE
  );
}

/** Returns true if the servers have keys and locks, which is assumed until it is known. */
export function hasKeys() {
  return live.state?.keys_and_locks !== false;
}

/** Returns the current time by the server's clock. */
export function serverNow() {
  return Date.now() + live.skew;
}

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

/** @type {import("./stream.js").Stream | null} The stream of this tab, if it leads. */
let stream = null;
/** @type {ReturnType<typeof join> | null} */
let tabs = null;
/** Number of the current connection. Results of earlier ones are ignored. */
let life = 0;
/**
 * Time when the current connection was started, by performance.now(). Infinite if there is none.
 */
let began = Infinity;
/** True if anything was received since then. */
let begun = false;
/** Number of the connection whose silence is being investigated. */
let doubted = 0;
/** Times of the last check for silence, and of the last check that was late. */
let looked = 0;
let heldUp = 0;
let streamsFailed = 0;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let sleeping;

/** @param {any} snapshot */
function whole(snapshot) {
  live.state = snapshot.state;
  live.heard = performance.now();
}

/** @param {any[]} events */
function addEvents(events) {
  const last = live.events.at(-1)?.id ?? 0;
  live.events.push(...events.filter((e) => e.id > last));
  live.events.splice(0, live.events.length - EVENTS);
}

/** @param {any[]} points */
function addPoints(points) {
  const last = live.points.at(-1)?.time_ms ?? 0;
  live.points.push(...points.filter((p) => p.time_ms > last));
  live.points.splice(0, live.points.length - POINTS);
  const newest = points.at(-1);
  if (newest) live.skew = newest.time_ms - Date.now();
}

/** Fetches what happened before the stream began, or while there was none. @param {number} mine */
async function catchUp(mine) {
  if (!mayCluster("read")) return;
  const after = live.points.at(-1)?.time_ms ?? 0;
  const [history, feed] = await Promise.allSettled([
    ask({ path: `/v1/server/history?after=${after}` }),
    feedBehind(live.events.at(-1)?.id),
  ]);
  if (mine !== life) return;
  if (history.status === "fulfilled") {
    const newer = live.points.filter((p) => p.time_ms > after);
    live.points = live.points.filter((p) => p.time_ms <= after);
    addPoints(history.value.json.points);
    addPoints(newer);
  }
  if (feed.status === "fulfilled") {
    const known = new Set(feed.value.map((/** @type {any} */ e) => e.id));
    live.events = [...live.events.filter((e) => !known.has(e.id)), ...feed.value].sort(
      (a, b) => a.id - b.id,
    );
    live.events.splice(0, live.events.length - EVENTS);
  }
  changed();
}

/** @param {number | undefined} after @returns {Promise<any[]>} */
async function feedBehind(after) {
  try {
    const path = after === undefined ? "/v1/cluster/events" : `/v1/cluster/events?after=${after}`;
    return (await ask({ path })).json.events;
  } catch (e) {
    // The server was restarted, and its numbers began anew.
    if (after !== undefined && e instanceof Problem && e.code === "feed_trimmed")
      return feedBehind(undefined);
    throw e;
  }
}

/** Starts to listen to the tab that leads, or to the server. */
function connect() {
  stop();
  const mine = life;
  if (!caller.self) return;
  if (!mayCluster("read")) {
    void poll(mine, POLL).then((ok) => (mine !== life ? null : ok ? polls(mine) : lost()));
    return;
  }
  began = performance.now();
  const hear = (/** @type {string} */ kind, /** @type {any} */ data) => {
    // A tab that joins later needs a complete state first: a patch would apply to an old one.
    if (mine !== life || (kind === "delta" && !begun)) return;
    begun = true;
    take(kind, data, mine);
  };
  const drop = () => {
    stream?.close();
    stream = null;
  };
  const open = () => {
    if (mine !== life) return;
    stream = listen(
      (kind, data) => {
        tabs?.tell(kind, data);
        hear(kind, data);
      },
      () => {
        if (!begun) streamsFailed += 1;
        void lost();
      },
    );
  };
  const current = () => (begun && isFresh() ? { state: live.state } : null);
  tabs = join({ lead: open, yield: drop, hear, current }, caller.self.id);
}

/**
 * Opens the server's stream.
 * @param {(kind: string, data: any) => void} hear @param {() => void} over
 */
function listen(hear, over) {
  const source = openStream("/v1/dashboard");
  for (const kind of ["snapshot", "delta"]) {
    source.addEventListener(kind, (message) => {
      if (stream === source) hear(kind, JSON.parse(message.data));
    });
  }
  source.addEventListener("error", () => {
    source.close();
    if (stream === source) over();
  });
  return source;
}

/** @param {string} kind @param {any} data @param {number} mine */
function take(kind, data, mine) {
  if (kind === "snapshot") {
    streamsFailed = 0;
    whole(data);
    live.offer = null;
    void catchUp(mine);
  } else {
    const { patch, events, points, gap } = data;
    if (patch) live.state = merge(live.state, patch);
    if (events) addEvents(events);
    if (points) addPoints(points);
    if (gap) void catchUp(mine);
    live.heard = performance.now();
  }
  live.phase = "live";
  changed();
}

function stop() {
  life += 1;
  began = Infinity;
  begun = false;
  stream?.close();
  stream = null;
  tabs?.leave();
  tabs = null;
}

/**
 * Handles the end of the stream. The server may still be there.
 * @param {string | null} [url] the page of another member, if known
 */
async function lost(url = null) {
  stop();
  const mine = life;
  if (live.phase !== "polling") live.phase = live.state ? "lost" : "connecting";
  changed();
  if (url && moved(url)) return;
  for (let tries = 0; mine === life; tries += 1) {
    // Not at the first try: a server that has closed its connections may be restarting.
    const other = tries > 0 ? living() : null;
    if (await poll(mine, tries === 0 ? PROBE : 3 * PROBE)) {
      if (mine !== life) return;
      if (streamsFailed < 2) return connect();
      return polls(mine);
    }
    if (mine !== life) return;
    if (live.phase === "polling") live.phase = "lost";
    changed();
    const to = await other;
    if (mine !== life || (to && moved(to))) return;
    await new Promise((done) => setTimeout(done, RETRY));
  }
}

/**
 * Polls the server once. Returns true if it answers.
 * @param {number} mine @param {number} patience
 */
async function poll(mine, patience) {
  try {
    const { json } = mayCluster("read")
      ? await ask({ path: "/v1/dashboard" }, { patience })
      : await glimpse(patience);
    if (mine !== life) return true;
    // A stream continues from the state that it sent itself.
    if (begun) live.heard = performance.now();
    else whole(json);
    return true;
  } catch (e) {
    return e instanceof Problem && e.isOfToken;
  }
}

/** Polls the server, because something in between holds streams back. @param {number} mine */
async function polls(mine) {
  live.phase = "polling";
  for (let round = 1; mine === life; round += 1) {
    void catchUp(mine);
    changed();
    await new Promise((done) => setTimeout(done, 1000));
    if (mine !== life) return;
    if (round % 30 === 0) {
      streamsFailed = 1;
      return connect();
    }
    if (!(await poll(mine, POLL))) return void lost();
  }
}

/**
 * Returns the pages of the other members, the leader's first.
 * @returns {{id: number, url: string}[]}
 */
export function others() {
  const { cluster, server } = live.state || {};
  if (!cluster || ROOT) return [];
  // Behind a proxy that ends TLS, the members do not speak it. The proxy has another port.
  const port = `:${location.port || 443}`;
  const own = cluster.members.find((/** @type {any} */ m) => m.id === server.id);
  if (location.protocol !== "http:" && !own?.http?.endsWith(port)) return [];
  const members = cluster.members.filter((/** @type {any} */ m) => m.id !== server.id && m.http);
  members.sort(
    (/** @type {any} */ a, /** @type {any} */ b) =>
      Number(b.id === cluster.leader) - Number(a.id === cluster.leader),
  );
  const { protocol } = location;
  return members.map((/** @type {any} */ m) => ({ id: m.id, url: `${protocol}//${m.http}/` }));
}

/**
 * Returns the URL of the current page at another member.
 * @param {string} url @param {number} [from]
 */
export function pageAt(url, from) {
  const { page, params } = route();
  return (
    url +
    href(page, { ...Object.fromEntries(params), left: from === undefined ? null : String(from) })
  );
}

/** Looks for another member that is alive. @returns {Promise<string | null>} its page */
function living() {
  const alive = others().map(async ({ url }) => {
    // Across origins, a page can only learn whether there is a response at all.
    await fetch(`${url}livez`, {
      mode: "no-cors",
      cache: "no-store",
      signal: AbortSignal.timeout(PROBE),
    });
    return url;
  });
  return Promise.any(alive).catch(() => null);
}

/**
 * Moves to another member, or offers to if something is unsaved. Returns true if it moves.
 * @param {string} url
 */
function moved(url) {
  const to = pageAt(url, live.state?.server.id);
  if (!isUnsaved()) {
    // The token cannot move along, and this server may come back.
    if (!isOpen()) return false;
    location.replace(to);
    return true;
  }
  live.offer = to;
  changed();
  return false;
}

/** @param {boolean} paused */
export function pause(paused) {
  if (paused) {
    stop();
    live.phase = "paused";
  } else {
    live.phase = "connecting";
    connect();
  }
  changed();
}

/** Checks whether the stream is silent. */
function watch() {
  const now = performance.now();
  // Messages that arrived while this page was held up are still unread.
  if (now - looked > 3 * LOOK) heldUp = now;
  looked = now;
  if (heldUp === now || doubted === life) return;
  if (begun && age() > SILENT) void doubt();
  if (!begun && now - began > OPENING) {
    // Something in between holds the stream back.
    if (stream) streamsFailed += 1;
    void lost();
  }
}

/** Probes a silent server and the other members, while its stream may still send something. */
async function doubt() {
  const mine = life;
  const [asked, heard] = [performance.now(), live.heard];
  doubted = mine;
  const [answered, url] = await Promise.all([poll(mine, ANSWER), living()]);
  if (mine !== life) return;
  doubted = 0;
  if (answered) connect();
  else if (live.heard === heard && heldUp < asked) void lost(url);
}

/** Starts to listen as a new caller. Forgets the earlier data, unless an edit still needs it. */
export function restart() {
  if (!isUnsaved()) live.state = null;
  Object.assign(live, { phase: "connecting", events: [], points: [], offer: null });
  streamsFailed = 0;
  connect();
  // Shows the state before it is known whether another tab leads.
  if (mayCluster("read")) void poll(life, POLL).then(changed);
}

/** Starts to check for silence, and to follow the visibility of the page. */
export function start() {
  const { params } = route();
  live.movedFrom = params.get("left");
  setInterval(watch, LOOK);
  setInterval(changed, 500);
  document.addEventListener("visibilitychange", () => {
    clearTimeout(sleeping);
    if (document.hidden) {
      sleeping = setTimeout(() => {
        if (live.phase === "paused") return;
        stop();
        live.phase = "asleep";
      }, SLEEP);
    } else if (live.phase === "asleep") {
      live.phase = "connecting";
      connect();
    }
  });
  // Another tab takes over at once when this page is hidden. A page that the browser restores from
  // its cache connects again.
  addEventListener("pagehide", stop);
  addEventListener("pageshow", (e) => {
    if (e.persisted && live.phase !== "paused") connect();
  });
  addEventListener("beforeunload", (event) => {
    if (isUnsaved()) event.preventDefault();
  });
}
