// The state that the server has sent last, and its age.

/** @typedef {"connecting" | "live" | "polling" | "paused" | "asleep" | "lost" | "replay"} Phase */

/** Age in milliseconds after which the data is no longer live. */
export const STALE = 1750;

export const live = {
  /** @type {Phase} */
  phase: "connecting",
  /** @type {any} server, cluster and checks, as of `heard` */
  state: null,
  /** @type {any} The cluster, if it was read after `state`, as it is while the page is paused. */
  newerCluster: null,
  /** @type {Record<number, boolean>} Whether each member answers `/livez`, without a quorum. */
  probes: {},
  /** Time when data was last received, by performance.now(). */
  heard: 0,
  /** Time of the server's last frame when the state was read. */
  recorded: 0,
  /** This server's clock minus this machine's, in milliseconds. */
  skew: 0,
  /** The id of the cluster. A restore gives it another. */
  cluster: "",
  /** Number of the actions of this page that have ended. */
  actions: 0,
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
export function changed() {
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
  if (!live.state || !["live", "polling", "connecting"].includes(live.phase)) return false;
  return age() < STALE + (live.phase === "polling" ? 1000 : 0);
}

/** Returns true if the server knows no leader, so that its data may be stale. */
export function isLeaderless() {
  return Boolean(live.state) && !live.state.cluster.leader;
}

/** Returns a text that changes whenever all views must read their data again. */
export function epoch() {
  return [live.state?.server.id, isLeaderless(), live.actions].join();
}

/** Returns the parameter of a read. Without a leader, the server can only offer its own state. */
export function consistency() {
  return isLeaderless() ? "&consistency=sequential" : "";
}

/** Returns true if the servers have keys and locks, which is assumed until it is known. */
export function hasKeys() {
  return live.state?.keys_and_locks !== false;
}

/** Returns the current time by the server's clock. */
export function serverNow() {
  return Date.now() + live.skew;
}
