// Locks: deadlocks, the sessions that block others, and all holders and queues.

import { percent, unpercent } from "../lib/api.js";
import { wallTime } from "../lib/dating.js";
import { count, number, time, visible } from "../lib/format.js";
import { blockers, deadlocks, isElection, revocations, waitsOf } from "../lib/graph.js";
import { useAsked } from "../lib/asked.js";
import { html, useMemo, useState } from "../lib/html.js";
import { listedSession } from "../lib/ids.js";
import { allLocks, nextTask } from "../lib/locks.js";
import { ListedName } from "../lib/names.js";
import { Curl, Empty, Filter, Panel, SessionLink, Trouble } from "../lib/parts.js";
import { mayAll, mayCluster } from "../lib/rights.js";
import { here, href, route } from "../lib/route.js";
import { contains } from "../lib/scan.js";
import { Table } from "../lib/table.js";
import { excerpt } from "./keys/value.js";
import { OneLock, Take, elapsed, permitsTaken } from "./locks/lock.js";
import { effectOnDeadlock, Taking } from "./locks/taking.js";

/** Maximum number of deadlocks that get a card, and of sessions on one. */
const CARDS = 8;

async function load() {
  const { locks, more } = await allLocks();
  const circles = deadlocks(locks, waitsOf(locks));
  const trees = blockers(locks, circles);
  await nextTask();
  // A lock that the page does not see may keep a deadlock going.
  const isComplete = !more && mayAll("read", "locks");
  const verdicts = verdictsOn(locks, isComplete ? circles.slice(0, CARDS) : []);
  return { locks, more, circles, trees, verdicts };
}

/**
 * Returns whether the revocation of each hold on a card ends its deadlock, by its fencing token.
 * @param {any[]} locks @param {import("../lib/graph.js").Wait[][]} circles
 */
function verdictsOn(locks, circles) {
  /** @type {Map<number, boolean>} */
  const verdicts = new Map();
  if (circles.length === 0) return verdicts;
  const ends = revocations(locks);
  for (const circle of circles) {
    for (const wait of circle.slice(0, CARDS)) {
      const { token } = wait.holder;
      verdicts.set(token, verdicts.get(token) !== false && ends(circle, wait));
    }
  }
  return verdicts;
}

/** @param {import("../lib/moment.js").PageProps} props */
export default function Locks({ say }) {
  const { params } = route();
  const chosen = percent(unpercent(params.get("lock") || ""));
  const filter = params.get("filter") || "";
  const asked = useAsked(load, [], { every: 2000, quiet: true });
  const [plan, setPlan] = useState(/** @type {any} */ (null));
  const { locks = [], circles = [], trees = [], verdicts } = asked.data ?? {};
  const rows = useMemo(() => locks.filter((l) => contains(l.name.text, filter)), [locks, filter]);
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    { title: "Lock", cell: (l) => html`<${ListedName} row=${l} rows=${rows} name=${nameOf} />` },
    { title: "Held by", width: "minmax(10rem, 1.4fr)", cell: holders },
    { title: "Value", from: 760, cell: (l) => html`<code>${excerpt(l.holders[0])}</code>` },
    {
      title: "Fencing token",
      width: "7rem",
      align: "end",
      from: 560,
      index: (l) => l.holders.at(-1)?.token,
      cell: fence,
    },
    {
      title: "Held for",
      width: "6rem",
      align: "end",
      from: 460,
      order: (l) => -(l.holders[0]?.since_ms ?? Infinity),
      cell: (l) => l.holders[0] && elapsed(l.holders[0].since_ms),
    },
    { title: "Waiting", width: "4.2rem", align: "end", order: waiting, cell: waiting },
  ];
  const one = locks.find((l) => l.name.id === chosen);
  const now = plan && locks.find((l) => l.name.id === plan.lock.name.id);
  const blocking = trees.length > 0 && html`<${Blockers} trees=${trees} />`;
  return html`
    <h1>Locks</h1>
    ${!mayAll("read", "locks") && html`<p class="note">Only those that your token may read.</p>`}
    ${circles.slice(0, CARDS).map((circle) => html`
      <${Deadlock} of=${circle} verdicts=${verdicts} onTake=${setPlan} />
    `)}
    ${circles.length > CARDS && html`<p class="trouble">And ${circles.length - CARDS} more.</p>`}
    ${!chosen && blocking}
    <div class=${`split ${chosen ? "open" : ""}`}>
      <${Panel}
        title=${asked.data ? count(locks.length, "lock") : "All locks"}
        hint=${asked.data?.more ? "the first of more" : "held or waited for"}
        class="grow"
        actions=${html`<${Filter} label="Name" /><${Curl} call=${{ path: "/v1/locks" }} />`}
      >
        <${Trouble} problem=${asked.problem} />
        <${Table}
          label="Locks"
          columns=${columns}
          rows=${rows}
          rowKey=${(/** @type {any} */ l) => l.name.id}
          link=${(/** @type {any} */ l) => here({ lock: l.name.id })}
          selected=${chosen}
          empty=${asked.loading ? "Loading…" : asked.problem ? "Not available." : html`
            <${Empty} call=${{ method: "PUT", path: "/v1/locks/job?session=42" }}>
              Nobody has ${filter && "such "}a lock. With the id of a session, this takes one:
            <//>
          `}
        />
      <//>
      ${chosen && html`
        <${OneLock} id=${chosen} lock=${one} known=${Boolean(asked.data)} onTake=${setPlan} />
      `}
    </div>
    ${chosen && blocking}
    ${plan && html`
      <${Taking}
        ...${plan}
        now=${now}
        endsDeadlock=${verdicts?.get(plan.place.token)}
        onClose=${() => setPlan(null)}
        onDone=${say}
      />
    `}
  `;
}

const nameOf = (/** @type {any} */ lock) => lock.name;
const waiting = (/** @type {any} */ lock) => lock.queue.length;
const fence = (/** @type {any} */ lock) => number(lock.holders.at(-1)?.token);

/** @param {any} lock */
function holders(lock) {
  const { holders: [first, ...rest], delays } = lock;
  if (isElection(lock)) return html`<span class="tag">leader</span> ${listedSession(first)}`;
  if (!first) return html`<span class="muted">nobody${delays ? " yet" : ""}</span>`;
  const taken = lock.limit && html`<span class="tag">${permitsTaken(lock)}</span>${" "}`;
  return [taken, listedSession(first), rest.length > 0 && ` and ${rest.length} more`];
}

/** @param {any} lock */
function linked({ name }) {
  const text = visible(name.text);
  return html`<a href=${here({ lock: name.id })} title=${text}>${text}</a>`;
}

/**
 * @param {object} props
 * @param {import("../lib/graph.js").Wait[]} props.of
 * @param {Map<number, boolean>} props.verdicts
 * @param {(plan: any) => void} props.onTake
 */
function Deadlock({ of: circle, verdicts, onTake }) {
  const since = Math.max(...circle.flatMap((w) => [w.waiter.since_ms, w.holder.since_ms]));
  return html`
    <${Panel}
      title=${`✕ Deadlock of ${circle.length} ${circle.length > 1 ? "sessions" : "session"}`}
      hint=${`since ${time(wallTime(since))}`}
      class="deadlock"
    >
      <ul class="holders">
        ${circle.slice(0, CARDS).map(({ holder, lock }, i) => {
          const next = circle[(i + 1) % circle.length];
          return html`
            <li key=${holder.session}>
              <span>
                <b><${SessionLink} of=${holder} /></b> holds ${linked(lock)} and
                wants ${linked(next.lock)}, for ${elapsed(next.waiter.since_ms)}
                <span class="note effect">${effectOnDeadlock(verdicts.get(holder.token))}</span>
              </span>
              <${Take} lock=${lock} place=${holder} onTake=${onTake} />
            </li>
          `;
        })}
      </ul>
    <//>
  `;
}

/** @param {any} claim @param {any} lock */
function permits(claim, { limit }) {
  const verb = claim.token ? "holds" : "wants";
  return limit && html`<span class="muted"> · ${verb} ${claim.permits} of ${limit} permits</span>`;
}

/** @param {ReturnType<typeof blockers>[0]} tree */
function remedy({ root, frees, leads }) {
  if (leads) return "elected leader: revoke only the blocking lock";
  if (frees === 0) return "ending this session alone frees nobody";
  return `ending session ${root.session} frees ${number(frees)}`;
}

/** @param {{trees: ReturnType<typeof blockers>}} props */
function Blockers({ trees }) {
  const rows = useMemo(
    () => trees.flatMap((t) => [t, ...t.rows.map((row) => ({ ...row, root: t.root }))]),
    [trees],
  );
  /** @type {import("../lib/table.js").Column[]} */
  const columns = [
    {
      title: "Session",
      width: "minmax(12rem, 1fr)",
      cell: (r) => r.rows ? html`
        <b>${listedSession(r.root)}</b>${permits(r.root, r.rows[0].lock)}
      ` : html`
        <span class="twig" style=${{ marginLeft: `${Math.min(r.depth, 8) - 0.7}rem` }}></span>
        ${listedSession(r.waiter)}${permits(r.waiter, r.lock)}
      `,
    },
    {
      title: "Blocks, or waits for",
      width: "minmax(0, 0.8fr)",
      cell: (r) => (r.rows ? html`<b>blocks ${number(r.rows.length)}</b>` : linked(r.lock)),
    },
    {
      title: "Remedy",
      from: 700,
      cell: (r) => r.rows && remedy(r),
    },
    {
      title: "Longest wait",
      width: "6.5rem",
      align: "end",
      from: 480,
      cell: (r) => elapsed(r.since ?? r.waiter.since_ms),
    },
  ];
  return html`
    <${Panel} title="Who blocks whom" hint="freed sessions still take turns" class="blockers">
      <${Table}
        label="Blockers"
        columns=${columns}
        rows=${rows}
        height=${27}
        rowKey=${(/** @type {any} */ r) => `${r.root.session} ${r.waiter?.session}`}
        link=${(/** @type {any} */ r) =>
          mayCluster("read")
            ? href("sessions", { session: (r.waiter ?? r.root).session })
            : here({ lock: (r.rows?.[0] ?? r).lock.name.id })}
      />
    <//>
  `;
}
