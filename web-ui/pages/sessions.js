// Sessions, the worst first: those in a deadlock, with dropped events, or about to expire.

import { MOST, get, getAll } from "../lib/api.js";
import { wallTime } from "../lib/dating.js";
import { actor, count, duration, number, time, visible, who } from "../lib/format.js";
import { useAsked } from "../lib/asked.js";
import { deadlocks, waitsOf } from "../lib/graph.js";
import { html, useMemo } from "../lib/html.js";
import { listedSession } from "../lib/ids.js";
import { hasKeys, isLeaderless, live, serverNow } from "../lib/live.js";
import { allLocks } from "../lib/locks.js";
import { ListedName } from "../lib/names.js";
import { Badge, Bar, Curl, Empty, Filter, Panel, Trouble } from "../lib/parts.js";
import { isOpen, mayCluster, maySome } from "../lib/rights.js";
import { here, route } from "../lib/route.js";
import { contains } from "../lib/scan.js";
import { Table } from "../lib/table.js";
import { HOUR, tape } from "../lib/tape.js";
import { Session } from "./sessions/session.js";

/** Number of sessions above which the list is read seldom. */
const MANY = 1000;
/** Maximum number of sessions whose details are read in one round. */
const ASKED = 20;

const idOf = (/** @type {any} */ { session }) => session;
const nameOf = (/** @type {any} */ session) => ({ text: session.name, isText: true });
const ownerOf = (/** @type {any} */ { person, principal }) =>
  person ? actor(person, principal) : (principal ?? "–");
const isReserve = () => live.state?.server.type === "reserve";
const seesLocks = () => hasKeys() && maySome("read", "locks");

const isLate = (/** @type {any} */ s) => s.keep_alive_age_ms > 0.7 * s.timeout_ms;

/**
 * @param {AbortSignal} signal
 * @param {{items: any[]}} [before]
 */
async function load(signal, before) {
  const wasPaused = isLeaderless();
  // A caller without a right to the cluster sees only the sessions of its own token.
  const checksTokens = !isOpen() && mayCluster("read") && hasKeys();
  const knowsTokens = !isReserve();
  const [{ items, more }, { locks }] = await Promise.all([
    getAll("sessions", signal),
    seesLocks() ? allLocks() : { locks: [] },
  ]);
  for (const s of items) {
    // A reserve has no log time, and reports each age as 0.
    s.keep_alive_age_ms ||= Math.max(0, serverNow() - wallTime(s.last_keep_alive_ms));
    if (checksTokens) s.hasToken = knowsTokens ? Boolean(s.principal) : null;
  }
  const byId = new Map(items.map((s) => [s.session, Object.assign(s, { holds: [], waits: [] })]));
  for (const { holders, queue, name } of locks) {
    for (const { session } of holders) byId.get(session)?.holds.push(name.text);
    for (const { session } of queue) byId.get(session)?.waits.push(name);
  }
  for (const { holder } of deadlocks(locks, waitsOf(locks)).flat())
    if (byId.has(holder.session)) byId.get(holder.session).isDeadlocked = true;
  // A session that a request for a lock has opened sends no keep-alive while it waits.
  for (const { session, isRenewed } of before?.items ?? [])
    if (byId.has(session)) byId.get(session).isRenewed = isRenewed;
  const unclear = items.filter((s) => s.waits[0] && isLate(s) && s.isRenewed === undefined);
  for (const s of unclear.slice(0, ASKED)) {
    const view = await get(`/v1/sessions/${s.session}?consistency=sequential`).catch(() => null);
    if (view) s.isRenewed = !view.ends_with;
  }
  return { items, more, wasPaused };
}

const DEADLOCK = { weight: 5, kind: "bad", word: "deadlock" };
const UNKNOWN = { weight: 0, kind: "off", word: "unknown" };

/**
 * Returns the trouble of a session.
 * @param {any} s @param {Map<number, any>} known @param {boolean} isPaused
 */
function trouble(s, known, isPaused) {
  if (s.isDeadlocked) return DEADLOCK;
  if (known.has(s.session)) return known.get(s.session);
  if (s.hasToken === false) return { weight: 3, kind: "warn", word: "no token" };
  if (isPaused) return UNKNOWN;
  if (isLate(s) && (!s.waits[0] || s.isRenewed)) return { weight: 3, kind: "warn", word: "late" };
  if (s.queue_depth > 500) return { weight: 2, kind: "warn", word: "backlog" };
  if (s.waits[0]) return { weight: 1, kind: "info", word: "waits" };
  return s.hasToken === null ? UNKNOWN : { weight: 0, kind: "ok", word: "ok" };
}

const left = (/** @type {any} */ s) => s.timeout_ms - s.keep_alive_age_ms;

/** @param {import("../lib/moment.js").PageProps} props */
export default function Sessions({ moment, say }) {
  const { params } = route();
  const wanted = params.get("session")?.match(/^\d+$/)?.[0];
  const filter = params.get("filter") || "";
  const many = live.state.server.sessions > MANY;
  const asked = useAsked(load, [], { every: many ? 15000 : 2000 });
  // A new leader restarts all timeouts, so the ages of keep-alives mean nothing until then.
  const isPaused = isLeaderless() || Boolean(asked.data?.wasPaused);
  const troubles = tape.frames.at(-1)?.state.troubles;
  const sessions = useMemo(() => {
    const known = new Map();
    for (const s of troubles?.resyncs ?? [])
      known.set(s.session, { weight: 4, kind: "warn", word: "resync" });
    for (const s of troubles?.deadlocks.flat() ?? []) known.set(s.session, DEADLOCK);
    const all = asked.data?.items.map((s) => Object.assign(s, trouble(s, known, isPaused))) ?? [];
    return all.sort((a, b) => b.weight - a.weight || left(a) - left(b));
  }, [asked.data, troubles, isPaused]);
  const rows = useMemo(
    () => sessions.filter((s) => contains(s.name, filter) || String(s.session).includes(filter)),
    [sessions, filter],
  );
  // Without a right to the cluster, the list has only the token's own sessions.
  const chosen = (mayCluster("read") || sessions.some((s) => `${s.session}` === wanted)) && wanted;
  /** @type {(title: string, field: string, from: number) => import("../lib/table.js").Column} */
  const figure = (title, field, from) => {
    const order = (/** @type {any} */ s) => s[field];
    return { title, from, width: "4.8rem", align: "end", order, cell: (s) => number(s[field]) };
  };
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    {
      title: "Session",
      width: "minmax(9.5rem, 2fr)",
      order: (s) => s.name,
      cell: (s) =>
        s.name
          ? html`<${ListedName} row=${s} rows=${rows} name=${nameOf} />`
          : listedSession({ session: s.session }),
    },
    { title: "Id", width: "3.5rem", from: 560, index: idOf, order: idOf, cell: idOf },
    {
      title: "State",
      width: "6.2rem",
      order: (s) => -s.weight,
      cell: (s) => html`<${Badge} kind=${s.kind}>${s.word}<//>`,
    },
    {
      title: "Expires in",
      width: "clamp(5.5rem, 12vw, 10rem)",
      order: left,
      cell: (s) => isPaused
        ? "paused"
        : html`<${Bar} share=${left(s) / s.timeout_ms} label=${duration(left(s))} />`,
    },
    {
      title: "Holds",
      from: 720,
      order: (s) => s.holds.length,
      cell: (s) => (seesLocks() ? visible(s.holds.slice(0, 20).join(", ")) : "–"),
    },
    { title: "Principal", from: 800, order: ownerOf, cell: ownerOf },
    figure("Queue", "queue_depth", 640),
    figure("Sequence", "sequence", 900),
    figure("Server", "server", 1000),
  ];
  const hint = [
    asked.data?.more && `the first ${number(MOST)}`,
    !mayCluster("read") && "only those of your token",
    !isOpen() && isReserve() && "a reserve does not know their tokens",
    !params.has("sort") && "the worst first",
    many && asked.data && `as of ${time(serverNow() - performance.now() + asked.at)}`,
  ];
  const { waits = [], hasToken } = sessions.find((s) => `${s.session}` === chosen) ?? {};
  const example = { method: "POST", path: "/v1/sessions", body: '{"name":"worker-1"}' };
  const lost = moment.troubles.lost.filter((s) => moment.time - wallTime(s.time_ms) < HOUR);
  return html`
    <h1>Sessions</h1>
    <div class=${`split ${chosen ? "open" : ""}`}>
      <${Panel}
        title=${count(asked.data ? sessions.length : undefined, "session")}
        hint=${hint.filter(Boolean).join(", ")}
        class="grow"
        actions=${html`
          <${Filter} label="Name or number" />
          <${Curl} call=${{ path: "/v1/sessions" }} />
        `}
      >
        <${Trouble} problem=${asked.problem} />
        <${Table}
          label="Sessions"
          columns=${columns.filter((c) => c.title !== "Principal" || !isOpen())}
          rows=${rows}
          rowKey=${(/** @type {any} */ s) => String(s.session)}
          link=${(/** @type {any} */ s) => here({ session: String(s.session) })}
          selected=${chosen}
          empty=${asked.loading ? "Loading…" : asked.problem ? "Not available." : html`
            <${Empty} call=${example}>No ${filter && "such "}session is open. This begins one:<//>
          `}
        />
      <//>
      ${chosen && html`
        <${Session}
          key=${chosen}
          id=${chosen}
          say=${say}
          waits=${waits}
          lacksToken=${hasToken === false}
        />
      `}
    </div>
    ${lost.length > 0 && html`
      <${Panel} title="Expired sessions">
        <ol class="events">
          ${lost.map((s) => html`
            <li>
              <time>${time(wallTime(s.time_ms))}</time>
              ${who(s)}: ${s.reason === "timeout" ? "no keep-alive" : "too many unread events"}
            </li>
          `)}
        </ol>
      <//>
    `}
  `;
}
