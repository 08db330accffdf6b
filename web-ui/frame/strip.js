// The incident strip: the worst alarm, and on request all of them with causes and commands.

import { alarms, beginning } from "../lib/alarms.js";
import { curl, get, named } from "../lib/api.js";
import { duration, located, time, visible } from "../lib/format.js";
import { useAsked } from "../lib/asked.js";
import { html, useEffect, useState } from "../lib/html.js";
import { age, live } from "../lib/live.js";
import { Badge } from "../lib/parts.js";
import { probeAll } from "../lib/peers.js";
import { quorum } from "../lib/quorum.js";
import { here, href } from "../lib/route.js";
import { tape } from "../lib/tape.js";
import { pages } from "./pages.js";

/** @typedef {import("../lib/alarms.js").Alarm} Alarm */
/** @typedef {import("../lib/moment.js").Moment} Moment */

const WORDS = { bad: "Alarm", warn: "Warning", info: "Note" };

/** @param {Moment} moment @returns {Alarm[]} */
function ofOutage({ outage }) {
  if (!outage) return [];
  const next = "No leader reached a majority, so nothing could be written.";
  return [{ id: "leader", kind: "bad", title: "No quorum.", next, since: outage.from }];
}

/** Returns the alarms of a moment and of this page. @param {Moment} moment @returns {Alarm[]} */
export function allAlarms(moment) {
  const found = alarms(moment);
  const own = moment.members.find((m) => m.id === moment.server.id);
  const name = `Server ${located(own ?? moment.server)}`;
  if (moment.past && !moment.fresh) {
    const [title, since] = [`${name} recorded nothing.`, tape.frames[moment.index].time];
    const next = "It was down or paused. Another member may have this time.";
    return [...ofOutage(moment), { id: "gap", kind: "warn", title, next, since }];
  }
  // The frame may be from before this server has noticed the outage.
  const noticed = found.find((alarm) => alarm.id === "leader");
  if (noticed) noticed.since = moment.outage?.from;
  else found.unshift(...ofOutage(moment));
  if (!moment.fresh && ["live", "polling", "lost"].includes(live.phase)) {
    const title = `${name} has not answered for ${duration(age())}.`;
    const next = "All else is as it was then. The page looks for another member.";
    found.unshift({ id: "silent", kind: "bad", title, next, since: moment.time });
  } else if (live.phase === "polling" && !moment.past) {
    const next = "The page polls. Turn off buffering in the proxy, or close other tabs.";
    found.push({ id: "starved", kind: "info", title: "No stream gets through.", next, since: -1 });
  }
  if (moment.server.type === "reserve") {
    const next = "Switch to another member to see deadlocks and lost sessions.";
    found.push({ id: "reserve", kind: "info", title: `${name} keeps no state.`, next, since: -1 });
  }
  return found;
}

/** @param {{moment: Moment, found: Alarm[]}} props */
export function Strip({ moment, found }) {
  const [open, setOpen] = useState(false);
  const probes = !moment.past && moment.fresh && quorum(moment.members).spare < 0;
  useEffect(() => {
    live.probes = {};
    if (!probes) return undefined;
    void probeAll();
    const timer = setInterval(probeAll, 2000);
    return () => clearInterval(timer);
  }, [probes]);
  // Old data is no all-clear.
  const isClear = moment.fresh && moment.index >= 0;
  return html`
    <section class=${`alarms ${found[0]?.kind ?? "none"}`} aria-label="Alarms">
      <p class="offscreen" role="alert">${found[0] && `${WORDS[found[0].kind]}: ${found[0].id}`}</p>
      ${found.length === 0 ? html`
        <${Badge} kind=${isClear ? "ok" : "off"}>${isClear ? "No alarm" : "Status unknown"}<//>
      ` : html`
        <ul class=${open ? "open" : ""}>
          ${found.slice(0, open ? undefined : 1).map((alarm) => html`
            <${One} key=${alarm.id} alarm=${alarm} moment=${moment} open=${open} />
          `)}
        </ul>
        <button type="button" class="quiet" aria-expanded=${open} onClick=${() => setOpen(!open)}>
          ${open ? "Less" : found.length > 1 ? `${found.length - 1} more` : "Details"}
        </button>
      `}
    </section>
  `;
}

/**
 * Names the keys of an alarm. They are not recorded, since not every user may read them.
 * @param {{alarm: Alarm}} props
 */
function DamagedKeys({ alarm: { id, damaged } }) {
  const { data } = useAsked(() => get("/v1/server"), [damaged], { every: 5000, quiet: true });
  const disk = data?.disks?.find((/** @type {any} */ it) => it.server === damaged);
  /** @type {any[]} */
  const damage = disk?.damage ?? [];
  /** @type {any[]} */
  const keys = id === "lost" ? disk?.lost_keys : damage.flatMap((it) => it.keys);
  const names = (keys ?? []).map((it) => visible(named(it, "key").text));
  return names.length > 0 && ` Keys: ${names.join(", ")}.`;
}

/** @param {{alarm: Alarm, moment: Moment, open: boolean}} props */
function One({ alarm: a, moment, open }) {
  const { since, older } = beginning(a, moment);
  const lasted = moment.time - since;
  const probed = Object.entries(a.id === "leader" ? live.probes : {}).map(
    ([id, alive]) => `server ${id} ${alive ? "answers" : "does not answer"}`,
  );
  // The commands of a replay would go to a cluster that has nothing to do with it.
  const commands = moment.past ? [] : (a.commands ?? []);
  return html`
    <li class=${a.kind}>
      <${Badge} kind=${a.kind}><b class="word">${WORDS[a.kind]}</b><//>
      <div>
        <p>
          <strong>${a.title}</strong>${" "}
          ${since > 0 && html`
            <a class="since" href=${here({ at: String(Math.round(since)), zoom: null })}>
              since ${older && "before "}${time(since)}${lasted >= 1000 && `, ${duration(lasted)}`}
            </a>
          `}${" "}
          <span class="cure">${a.next}</span>
          ${a.damaged && !moment.past && html`<${DamagedKeys} alarm=${a} />`}
          ${probed.length > 0 && ` From this browser, ${probed.join(", ")}.`}
        </p>
        ${open && a.cause && html`<p class="note">${a.cause}</p>`}
        ${open && commands.length > 0 && html`
          <pre>${commands.map((c) => (typeof c === "string" ? c : curl(c))).join("\n")}</pre>
        `}
      </div>
      ${a.page && pages().some((p) => p.id === a.page) && html`
        <a class="button small" href=${href(a.page, a.params)}>View</a>
      `}
    </li>
  `;
}
