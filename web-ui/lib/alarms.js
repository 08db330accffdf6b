// Everything that is wrong at a moment: since when, why, and what cures it.

import { quoted } from "./api.js";
import { wallTime } from "./dating.js";
import { difference, exceeds, highest, isKnown } from "./figures.js";
import { count, duration, located, micros, number, servers, time } from "./format.js";
import { loss, visible, who } from "./format.js";
import { usages } from "./limits.js";
import { momentOf } from "./moment.js";
import { quorum } from "./quorum.js";
import { tape, total } from "./tape.js";

/** @typedef {import("./figures.js").Member} Member */
/** @typedef {import("./moment.js").Moment} Moment */
/**
 * @typedef {object} Alarm
 * @property {string} id stays the same while the text changes
 * @property {"bad" | "warn" | "info"} kind
 * @property {string} title
 * @property {string} next the cure
 * @property {string} [cause]
 * @property {string} [page]
 * @property {Record<string, string>} [params]
 * @property {(string | import("./api.js").Call)[]} [commands]
 * @property {number} [since]
 * @property {number} [damaged] the member whose damaged and lost keys belong to it
 */

/** Lag in entries and in milliseconds above which a member is behind. */
const LAG_ENTRIES = 5000;
const LAG_MS = 3000;
/** Microseconds of a flush or a round trip above which a member is slow. */
const SLOW = 250000;
/** Milliseconds for which news and failed requests are shown, and for which trouble is. */
const NEWS = 15000;
const TROUBLE = 60000;
const DAY = 86400000;

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofCluster({ members, cluster, server }) {
  const q = quorum(members);
  const down = members.filter((m) => m.type === "active" && !m.up).map(located);
  const commands = [{ path: "/readyz?verbose" }];
  if (q.spare < 0) {
    const title = `No quorum: ${q.up} of ${q.voters} voters reachable from server ${server.id}.`;
    const next = `Start or reconnect ${-q.spare} of ${servers(down)}.`;
    const cause = "Nothing can be written. If they are lost for good, see copycat recover.";
    yield { id: "leader", kind: "bad", title, next, cause, page: "members", commands };
  } else if (!cluster.leader) {
    const next = "A majority answers, so an election should end this. If not, read the votes.";
    yield { id: "leader", kind: "bad", title: "No leader.", next, page: "elections", commands };
  }
  if (server.lost_values) {
    const title = `Lost to damage on every member: ${count(server.lost_values, "value")}.`;
    const next = "Put or delete their keys. Backups fail until then.";
    const doctor = ["copycat doctor"];
    yield { id: "lost", kind: "bad", title, next, commands: doctor, damaged: server.id };
  }
  for (const zone of q.spare < 0 ? [] : (cluster.critical_zones ?? [])) {
    yield {
      id: `zone ${zone}`,
      kind: "warn",
      title: `The loss of zone ${zone} would stop the cluster.`,
      next: "Spread the voters evenly over three zones, and bring back those that are down.",
      page: "members",
      commands: ["copycat doctor"],
    };
  }
  const levels = members.map((m) => m.report.supported_level);
  const higher = levels.filter((level) => exceeds(level, cluster.level));
  const couldRise = higher.length > 0 && (cluster.level_held || higher.length === levels.length);
  if (cluster.cluster_id && couldRise) {
    yield {
      id: "level",
      kind: "info",
      title: `The feature level is held at ${cluster.level}.`,
      next: "Raise it, and drop --hold-level, once you need no way back to the older release.",
      page: "members",
      commands: [
        { method: "PUT", path: "/v1/cluster/level", body: `{"level":${highest(levels)}}` },
      ],
    };
  }
}

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofLimits(moment) {
  for (const { name, title, percent, amount, remedy } of usages(moment).filter((it) => it.warns)) {
    const state = percent < 100 ? `${Math.floor(percent)} % used` : "reached";
    yield {
      id: `limit ${name}`,
      kind: "warn",
      title: `The limit on ${title} is ${state}.`,
      next: `Usage is ${amount}: ${remedy}.`.replaceAll("`", ""),
      page: "overview",
      params: { quotas: "all" },
      commands: ["copycat doctor", { path: "/v1/server/limits" }],
    };
  }
}

/**
 * Returns the cure for missing backups. The target is to blame only if a server that is up says so.
 * @param {Moment} moment @param {{server: number} | undefined} failure
 */
function backupCure({ members, server }, failure) {
  const down = members.filter((m) => !m.up);
  if (failure && !down.some((m) => m.id === failure.server))
    return "Check the target of --backup-to. The servers retry by themselves.";
  const writer = down.find((m) => m.id === (failure ?? server.backup?.last)?.server);
  if (writer) return `Start server ${located(writer)}: it has a backup target, and is down.`;
  if (down.length === 0) return "No server reports a failure. Run copycat doctor for the cause.";
  return `No server that is up saves anything. Start ${servers(down.map(located))}.`;
}

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofBackups(moment) {
  const { server } = moment;
  const { overdue, last, failure } = server.backup ?? {};
  if (!overdue && !failure) return;
  const good = last ? `The last good one is ${duration(last.age_ms)} old.` : "None is known.";
  yield {
    id: "backup",
    kind: overdue ? "bad" : "warn",
    title: `${overdue ? "A backup is overdue" : "The last backup failed"}. ${good}`,
    next: backupCure(moment, failure),
    cause: failure && `Server ${failure.server} says: ${visible(failure.error)}`,
    page: "overview",
    commands: [{ path: "/v1/server" }],
  };
}

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofChanges(moment) {
  const { server } = moment;
  const { unsaved_ms, behind, shipping_failures: [failure] = [] } = server.backup ?? {};
  if (!behind && !failure) return;
  const lost = `A loss of all servers would lose ${loss(unsaved_ms)}.`;
  yield {
    id: "unsaved",
    kind: behind ? "bad" : "warn",
    title: behind ? lost : `Server ${failure.server} cannot write changes to its backup target.`,
    next: backupCure(moment, failure),
    cause: failure && `Server ${failure.server} says: ${visible(failure.error)}`,
    page: "overview",
    commands: ["copycat doctor"],
  };
}

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofTokens({ members, time: now }) {
  // Each member knows of its own callers first.
  const all = members.flatMap((m) => m.report.expiring_token ?? []);
  const [first] = all.sort((a, b) => a.end_ms - b.end_ms);
  if (!first) return;
  const left = first.end_ms - now;
  const ends = left > 60000 ? `in ${duration(left)}` : "within minutes";
  yield {
    id: "token",
    kind: left < DAY ? "bad" : "warn",
    title: `The token ${first.name} is in use and expires ${ends}.`,
    next: "Rotate it with a new TTL, and hand out the new secret. Its sessions go on.",
    cause: first.count > 1 ? `Tokens of ${first.count} names expire within a week.` : undefined,
    page: "access",
    commands: ["copycat auth token list"],
  };
}

/** @param {Member} m @param {Moment} moment @returns {Generator<Alarm>} */
function* ofMember(m, { cluster, server, time: now }) {
  const { report } = m;
  const [name, where] = [`Server ${located(m)}`, `server ${located(m)}`];
  /** @type {(id: string, kind: Alarm["kind"], title: string, next: string) => Alarm} */
  const alarm = (id, kind, title, next) => {
    const [params, commands] = [{ member: String(m.id) }, [{ path: "/v1/cluster/view?all" }]];
    return { id: `${id} ${m.id}`, kind, title, next, page: "members", params, commands };
  };
  const cause = m.error && `Server ${server.id} says: ${m.error}.`;
  if (!m.up) {
    const path = `/v1/cluster/members/${m.id}?configuration=${cluster.configuration_index}`;
    const next = m.mute
      ? "It is connected but silent: see whether it is paused or overloaded."
      : "Start it again. If its machine is gone for good, remove it and join another.";
    const kind = m.type === "active" ? "bad" : "warn";
    const removal = ["# Only if it is gone for good:", { method: "DELETE", path }];
    const commands = cluster.leader ? removal : [];
    yield { ...alarm("member", kind, `${name} does not answer.`, next), cause, commands };
    return;
  }
  if (m.cut && m.type === "active" && server.type === "active") {
    const title = `Server ${server.id} cannot reach ${where}.`;
    yield { ...alarm("member", "warn", title, `Check the network to ${m.peer}.`), cause };
  }
  if (m.mute) {
    const next = "See whether it is paused or overloaded.";
    yield { ...alarm("member", "warn", `${name} does not answer in time.`, next), cause };
  }
  if (m.disk_full) {
    const next = "Run copycat doctor for the remedy. Writes stop when no majority has space.";
    const commands = [`copycat log compact --endpoint ${quoted(String(m.http))}`];
    yield { ...alarm("disk", "bad", `The disk of ${where} is full.`, next), commands };
  }
  if (report.damage) {
    const next = "Start all members, so that it finds a good copy. Then check its disk.";
    const found = alarm("damage", "bad", `${name} has damaged files.`, next);
    yield { ...found, cause: visible(report.damage), commands: ["copycat doctor"], damaged: m.id };
  }
  const unapplied = difference(report.commit_index, report.applied_index);
  if (report.log_lost) {
    const next = "Leave it running: it neither votes nor counts until it has caught up.";
    yield alarm("log", "bad", `${name} lost its log and is getting it back.`, next);
  } else if (m.type !== "reserve" && (exceeds(m.lag, LAG_ENTRIES) || exceeds(m.lag_ms, LAG_MS))) {
    const title = `${name} is ${count(m.lag, "entry", "entries")} (${duration(m.lag_ms)}) behind.`;
    yield alarm("lag", "warn", title, "It catches up if its disk and network are fast enough.");
  } else if (m.type !== "reserve" && exceeds(unapplied, LAG_ENTRIES)) {
    const title = `${name} has yet to apply ${number(unapplied)} entries.`;
    yield alarm("lag", "warn", title, "If this lasts, its processor is too busy.");
  }
  for (const { us, what, where } of [
    { us: report.flush_us, what: "flush", where: "disk" },
    { us: m.trip, what: "round trip", where: "network" },
  ].filter(({ us }) => exceeds(us, SLOW))) {
    const next = `Look at its ${where}${m.leads ? ", and let another member lead" : ""}.`;
    yield alarm(what, "warn", `${name} is slow: a ${what} takes ${micros(us)}.`, next);
  }
  const left = difference(report.certificate?.end_ms, now);
  if (report.certificate && isKnown(left) && left < 14 * DAY) {
    const { file, end_ms } = report.certificate;
    const ends = left > 0 ? `ends in ${duration(left)}` : "expired";
    const title = `A certificate of ${where} ${ends}.`;
    const next = "Renew it. The server reads the new one without a restart.";
    yield {
      ...alarm("certificate", left < 2 * DAY ? "bad" : "warn", title, next),
      cause: `${file} is valid until ${time(end_ms)}.`,
      commands: [`copycat cert ${/ca\.crt$/.test(file) ? "rotate" : "renew"} "$CA_DIRECTORY"`],
    };
  }
}

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofSessions({ troubles, time: now }) {
  for (const circle of troubles.deadlocks) {
    const names = circle.slice(0, 3).map(who).join(circle.length > 2 ? ", " : " and ");
    const wait = circle.length > 1 ? "wait for each other" : "waits for itself";
    yield {
      id: `deadlock ${circle.map((s) => s.session)}`,
      kind: "bad",
      title: `Deadlock: ${names}${circle.length > 3 ? " and more" : ""} ${wait}.`,
      next: "Revoke one of their locks, or end one of them.",
      page: "locks",
      commands: [{ method: "DELETE", path: `/v1/sessions/${circle.at(-1).session}` }],
    };
  }
  const some = (/** @type {any[]} */ all) => who(all[0]) + (all.length > 1 ? " and others" : "");
  if (troubles.resyncs.length) {
    const session = String(troubles.resyncs[0].session);
    yield {
      id: "resync",
      kind: "warn",
      title: `Events were dropped for ${some(troubles.resyncs)}: a resync is unread.`,
      next: "The client must poll its events faster, and read its keys again.",
      page: "sessions",
      params: { session },
      commands: [{ path: `/v1/sessions/${session}` }],
    };
  }
  // A full queue is also an event of the kind `trouble`.
  const expired = troubles.lost
    .map((s) => ({ ...s, time_ms: wallTime(s.time_ms) }))
    .filter((s) => s.reason === "timeout" && now - s.time_ms < NEWS);
  if (expired.length) {
    const title = `Expired without a keep-alive: ${some(expired)}.`;
    const next = "Locks and ephemeral keys are gone. Check the client, or use a longer timeout.";
    yield { id: "expired", kind: "info", title, next, page: "sessions", since: expired[0].time_ms };
  }
}

/** @param {Moment} moment @returns {Generator<Alarm>} */
function* ofRecent({ time: now, index, cluster, members }) {
  const host = (/** @type {number} */ id) => located(members.find((m) => m.id === id) ?? { id });
  const frames = tape.frames.slice(Math.max(0, index - NEWS / 1000), index + 1);
  const recent = frames.filter((f) => now - f.time < NEWS);
  const failed = total(recent, "failed");
  if (failed) {
    const all = count(total(recent, "count"), "request");
    const title = `${number(failed)} of ${all} failed in ${duration(NEWS)}.`;
    const next = "The Requests page lists those over HTTP. For others, see the servers' logs.";
    const commands = [{ path: "/v1/server/slow?all" }];
    yield { id: "failed", kind: "warn", title, next, page: "lens", commands };
  }
  const events = tape.events.filter((e) => e.time_ms <= now && now - e.time_ms < TROUBLE);
  // Repeated trouble is one alarm.
  const troubles = events.filter((e) => e.type === "trouble");
  const latest = new Map(troubles.map((e) => [String(e.reason).replace(/\d+/g, ""), e]));
  for (const [id, e] of [...latest].slice(-5)) {
    const next = `The log of server ${host(e.seen_by)} says more.`;
    const title = `Server ${host(e.member)}: ${e.reason}.`;
    yield { id, kind: "warn", title, next, page: "tail" };
  }
  const ofTerm = events.filter((e) => e.term === cluster.term && now - e.time_ms < NEWS);
  const won = ofTerm.find((e) => e.role === "leader" && e.member === cluster.leader);
  if (won && cluster.term > 1) {
    const [title, next] = ofTerm.some((e) => e.type === "transfer")
      ? [`Leadership was transferred to server ${host(won.member)}.`, "Nothing needs to be done."]
      : [`Server ${host(won.member)} was elected.`, "Find out why the last leader was missed."];
    yield { id: "elected", kind: "info", title, next, page: "elections", since: won.time_ms };
  }
}

/** Returns the alarms of a moment, the worst first. @param {Moment} moment */
export function alarms(moment) {
  const members = moment.members.flatMap((m) => [...ofMember(m, moment)]);
  const others = [ofBackups, ofChanges, ofTokens, ofLimits, ofSessions, ofRecent];
  const found = [...ofCluster(moment), ...members, ...others.flatMap((of) => [...of(moment)])];
  return ["bad", "warn", "info"].flatMap((kind) => found.filter((a) => a.kind === kind));
}

/** @type {WeakMap<object, {ids: string[], worst?: string}>} */
const known = new WeakMap();

/** Returns the ids of the alarms in a frame, and the kind of the worst. @param {number} index */
export function alarmsAt(index) {
  const frame = tape.frames[index];
  let found = known.get(frame);
  if (!found) {
    const all = alarms(momentOf(frame.state, frame.time, index));
    known.set(frame, (found = { ids: all.map((a) => a.id), worst: all[0]?.kind }));
  }
  return found;
}

/**
 * Returns the time at which an alarm began, and whether it may be older than the frames.
 * @param {Alarm} alarm @param {Moment} moment
 */
export function beginning(alarm, moment) {
  if (alarm.since) return { since: alarm.since, older: false };
  let first = moment.index + 1;
  while (first > 0 && alarmsAt(first - 1).ids.includes(alarm.id)) first -= 1;
  return { since: first > moment.index ? moment.time : tape.frames[first].time, older: !first };
}
