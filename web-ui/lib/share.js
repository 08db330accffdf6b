// One stream for all tabs of this origin. Over HTTP/1.1, a browser opens at most six connections to
// an origin, and a stream occupies one of them permanently. One tab leads: it has the stream, and
// passes on what it receives. The others hold no connection.
//
// Web Locks need a secure context, which a plain LAN address is not. A broadcast channel is
// available everywhere, and reveals a frozen leader as well as a closed one by its silence.

import { ROOT } from "./root.js";

/**
 * Time in milliseconds for a leader to answer a new tab, plus a random delay, so that few tabs take
 * the lead at once.
 */
const ASK = 400;
const SPREAD = 200;

/** Additional delay in milliseconds before a hidden tab takes the lead. */
const HIDDEN = 500;

/** The random id of this tab. Of two leaders, the one with the lower id stays. */
const ME = Math.random().toString(36).slice(2).padEnd(12, "0");

/**
 * @typedef {object} Tab
 * @property {() => void} lead opens the stream
 * @property {() => void} yield closes the stream: another tab leads
 * @property {(kind: string, data: any) => void} hear receives a message from the leading tab
 * @property {() => any} current returns the state for a tab that joins later, or null
 */

/**
 * Follows the tab that leads, or takes the lead if there is none.
 * @param {Tab} tab
 * @param {string} group the tab's token and server: only tabs with the same ones share
 */
export function join(tab, group) {
  // Several clusters may share an origin.
  const name = `copycat-dashboard-2 ${group}${ROOT}`;
  const channel = typeof BroadcastChannel === "undefined" ? null : new BroadcastChannel(name);
  let leads = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  const post = (/** @type {any} */ message) => channel?.postMessage({ from: ME, ...message });
  const lead = () => {
    leads = true;
    post({ kind: "lead" });
    tab.lead();
  };
  const stand = (/** @type {number} */ after) => {
    clearTimeout(timer);
    timer = setTimeout(lead, after + Math.random() * SPREAD + (document.hidden ? HIDDEN : 0));
  };
  const take = (/** @type {MessageEvent} */ { data: { from, to, kind, data } }) => {
    if (to && to !== ME) return;
    if (kind === "hello") {
      const snapshot = leads && tab.current();
      if (snapshot) post({ to: from, kind: "snapshot", data: snapshot });
      else if (leads) post({ to: from, kind: "lead" });
    } else if (kind === "bye") {
      if (!leads) stand(0);
    } else if (leads && from > ME) {
      post({ kind: "lead" });
    } else {
      clearTimeout(timer);
      if (leads) tab.yield();
      leads = false;
      if (kind !== "lead") tab.hear(kind, data);
    }
  };
  if (channel) {
    channel.onmessage = take;
    post({ kind: "hello" });
    stand(ASK);
  } else {
    timer = setTimeout(lead, 0);
  }
  return {
    /** Passes on a message to the other tabs. @param {string} kind @param {any} data */
    tell(kind, data) {
      if (leads) post({ kind, data });
    },
    leave() {
      clearTimeout(timer);
      if (leads) post({ kind: "bye" });
      leads = false;
      channel?.close();
    },
  };
}
