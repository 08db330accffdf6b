// The connection to the server. All tabs share one stream. If streams do not get through, the
// server is polled. If the server is gone, the page goes on at another member.

import { Problem, ask } from "./api.js";
import { glimpse } from "./auth.js";
import { isUnsaved, mustStay } from "./draft.js";
import { age, changed, isFresh, live } from "./live.js";
import { PROBE, living, move, unprobed } from "./peers.js";
import { caller, mayCluster } from "./rights.js";
import { route } from "./route.js";
import { join } from "./share.js";
import { openStream } from "./stream.js";
import { catchUp, clear, extend, merge, tape } from "./tape.js";
import { token } from "./token.js";

/** Silence in milliseconds after which the server is asked. It sends every half second. */
const SILENT = 800;
/** Time for a silent server to answer, before the page leaves it. */
const ANSWER = 1200;
/** Interval of the checks for silence, and the delay of one that shows the page was held up. */
const LOOK = 100;
const HELD_UP = 500;
/** Time limits for a stream to begin, and for a poll. */
const OPENING = 5000;
const POLL = 5000;
/** Time after which a hidden page stops listening. */
const SLEEP = 30000;
/** Time between attempts to reach a server that does not answer. */
const RETRY = 700;
/** Number of such attempts before the page goes to a member that it cannot probe. */
const LAST_RESORT = 4;
/** Interval at which a page that is paused or asleep reads who the members are. */
const MEMBERS = 5000;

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
let wasFresh = false;
let streamsFailed = 0;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let sleeping;

/** Starts to listen to the tab that leads, or to the server. */
function connect() {
  stop();
  const mine = life;
  if (!caller.self || live.phase === "replay") return;
  if (!mayCluster("read")) {
    void poll(mine, POLL).then((ok) => (mine !== life ? null : ok ? polls(mine) : lost()));
    return;
  }
  began = performance.now();
  const hear = (/** @type {string} */ kind, /** @type {any} */ data) => {
    // A tab that joins later needs a complete state first: a patch would apply to an old one.
    if (mine !== life || (kind === "delta" && !begun)) return;
    begun = true;
    take(kind, data);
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
  const current = () =>
    begun && isFresh() ? { state: live.state, last_point: tape.frames.at(-1)?.time } : null;
  const group = JSON.stringify([caller.self.id, caller.self.tokens, token.base]);
  tabs = join({ lead: open, yield: drop, hear, current }, group);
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

/** @param {any} state */
function adopt(state) {
  const cluster = state.cluster.cluster_id ?? live.cluster;
  if (live.cluster && live.cluster !== cluster) clear();
  Object.assign(live, { state, cluster, newerCluster: null });
}

/** @param {any} snapshot */
function whole({ state, last_point }) {
  // Each server has its own recording.
  if (live.state && live.state.server.id !== state.server.id) clear();
  adopt(state);
  live.recorded = last_point ?? live.recorded;
  live.heard = performance.now();
  if (mayCluster("read")) void catchUp();
}

/** @param {string} kind @param {any} data */
function take(kind, data) {
  if (kind === "snapshot") {
    streamsFailed = 0;
    whole(data);
    live.offer = null;
  } else {
    if (data.patch) adopt(merge(live.state, data.patch));
    if (data.frames) extend(data.frames);
    live.heard = performance.now();
  }
  live.phase = "live";
  changed();
}

/** Stops listening. */
export function stop() {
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
  if (url && move(url, connect)) return;
  const last = token.base;
  for (let tries = 0; mine === life; tries += 1) {
    // Not at the first try: a server that has closed its connections may be restarting.
    const other = tries > 0 ? living() : null;
    if (await poll(mine, tries === 0 ? PROBE : 3 * PROBE)) {
      if (mine !== life) return;
      if (streamsFailed < 2) return connect();
      return polls(mine);
    }
    if (mine !== life) return;
    // Another member refuses this page once tokens are off, so its own server gets a turn, too.
    token.base = token.base ? "" : last;
    if (live.phase === "polling") live.phase = "lost";
    changed();
    const to = (await other) ?? (tries >= LAST_RESORT ? unprobed() : null);
    if (mine !== life || (to && move(to, connect))) return;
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

/** @param {boolean} paused */
export function pause(paused) {
  if (paused) {
    stop();
    live.phase = "paused";
  } else {
    wake();
  }
  changed();
}

/** Stops listening after a while if the page is hidden. */
function sleepIfHidden() {
  clearTimeout(sleeping);
  if (!document.hidden) return;
  sleeping = setTimeout(() => {
    if (live.phase === "paused" || live.phase === "replay") return;
    stop();
    live.phase = "asleep";
  }, SLEEP);
}

function wake() {
  live.phase = "connecting";
  connect();
  sleepIfHidden();
}

/**
 * Follows the members while the page does not listen, because its server may be gone when it wants
 * to go on. A page that is asleep wakes up for a change, so that it can reload itself or move.
 */
async function followMembers() {
  if (!["paused", "asleep"].includes(live.phase) || !live.state || !mayCluster("read")) return;
  const mine = life;
  const answer = await ask({ path: "/v1/dashboard" }, { patience: POLL }).catch(() => null);
  if (mine !== life) return;
  const cluster = answer?.json?.state.cluster;
  if (live.phase === "paused") live.newerCluster = cluster ?? live.newerCluster;
  else if (cluster?.configuration_index !== live.state.cluster.configuration_index) wake();
}

/** Checks whether the stream is silent. */
function watch() {
  const now = performance.now();
  // Messages that arrived while this page was held up are still unread.
  if (now - looked > HELD_UP) heldUp = now;
  looked = now;
  if (wasFresh !== isFresh()) changed();
  wasFresh = isFresh();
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
  if (!mustStay()) live.state = null;
  Object.assign(live, { phase: "connecting", offer: null });
  clear();
  streamsFailed = 0;
  connect();
  // Shows the state before it is known whether another tab leads.
  if (mayCluster("read")) void poll(life, POLL).then(changed);
}

/** Starts to check for silence, and to follow the visibility of the page. */
export function start() {
  const { params } = route();
  live.movedFrom = params.get("left");
  // A stream ends with the JWT that has opened it.
  token.onRenewed = () => {
    if (stream) connect();
  };
  setInterval(watch, LOOK);
  setInterval(() => isFresh() || changed(), 1000);
  setInterval(followMembers, MEMBERS);
  sleepIfHidden();
  document.addEventListener("visibilitychange", () => {
    if (!document.hidden && live.phase === "asleep") wake();
    else sleepIfHidden();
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
