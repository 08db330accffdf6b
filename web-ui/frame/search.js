// The search dialog: pages, members, actions, and what the cluster has by a name or a number.

import { fromTyped, get, getAll, named } from "../lib/api.js";
import { Dialog } from "../lib/dialog.js";
import { count, visible } from "../lib/format.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { saveIncident } from "../lib/incident.js";
import { hasKeys, live } from "../lib/live.js";
import { shown } from "../lib/moment.js";
import { ListedName } from "../lib/names.js";
import { others, pageAt } from "../lib/peers.js";
import { mayCluster, maySome, mayVisit } from "../lib/rights.js";
import { go } from "../lib/route.js";
import { contains, keyContains, scan } from "../lib/scan.js";

/** @typedef {{title: string, about: string, run: () => void}} Target */

const NOTHING = { of: "", targets: [], note: "" };
const SEARCHING = "Searching…";
const titleOf = (/** @type {Target} */ target) => ({ text: target.title, isText: true });

/** Maximum number of results of each kind. */
const OFFERED = 5;
/** Pause in typing after which the search starts, in milliseconds. */
const REST = 150;
/** The kinds of results, each with the page that it needs. */
const KINDS = Object.entries({
  members: "a server",
  keys: "a key",
  sessions: "a session",
  locks: "a lock",
  access: "a token or issuer",
});

/** @param {{pages: {id: string, title: string}[], onClose: () => void}} props */
export function Search({ pages, onClose }) {
  const [written, setText] = useState("");
  const text = written.trim();
  // Read once, because there may be thousands.
  const lists = useRef(/** @type {Promise<any[][]> | null} */ (null));
  const keys = useRef(/** @type {ReturnType<typeof scan> | null} */ (null));
  const [at, setAt] = useState(0);
  const [stored, setStored] = useState(
    /** @type {{of: string, targets: Target[], note: string}} */ (NOTHING),
  );
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  // The text for which Enter was pressed before the results arrived.
  const eager = useRef("");
  useLayoutEffect(() => input.current?.focus(), []);
  useLayoutEffect(() => {
    document.getElementById(`search-${at}`)?.scrollIntoView({ block: "nearest" });
  }, [at]);
  useEffect(() => {
    if (!text) return undefined;
    let current = true;
    const timer = setTimeout(async () => {
      const targets = await lookUp(text, (lists.current ??= listed()));
      if (!current) return;
      if (eager.current === text && targets[0]) return run(targets[0]);
      const mayScan = live.state && hasKeys() && maySome("read", "keys");
      setStored({ of: text, targets, note: mayScan ? SEARCHING : "" });
      if (!mayScan) return;
      keys.current ??= scan("prefix=&consistency=sequential", null, () => input.current !== null);
      const { more, note } = await containing(text, keys.current);
      if (!current) return;
      setStored({ of: text, targets: [...targets, ...more], note });
      if (eager.current === text) run(more[0]);
    }, REST);
    return () => {
      current = false;
      clearTimeout(timer);
    };
  }, [text]);
  const run = (/** @type {Target | undefined} */ target) => {
    if (!target) return;
    onClose();
    target.run();
  };
  const found = [...places(pages, text), ...(stored.of === text ? stored.targets : [])];
  const key = (/** @type {KeyboardEvent} */ e) => {
    if (e.key === "ArrowDown" || e.key === "ArrowUp") {
      e.preventDefault();
      setAt((at + (e.key === "ArrowDown" ? 1 : found.length - 1)) % Math.max(1, found.length));
    } else if (e.key === "Enter") {
      e.preventDefault();
      // Uses the typed text, which may not be rendered yet.
      const typed = /** @type {HTMLInputElement} */ (e.currentTarget).value.trim();
      const target = typed === text ? found[at] : places(pages, typed)[0];
      eager.current = target ? "" : typed;
      run(target);
    }
  };
  const has = (/** @type {string} */ id) => pages.some((p) => p.id === id);
  const what = ["a page", ...KINDS.filter(([id]) => has(id)).map(([, kind]) => kind)].join(", ");
  const note = text && (stored.of === text ? stored.note : SEARCHING);
  return html`
    <${Dialog} title="Search" onClose=${onClose}>
      <div class="dialog-body search">
        <input
          ref=${input}
          autofocus
          role="combobox"
          aria-expanded="true"
          aria-controls="search-list"
          aria-activedescendant=${found.length ? `search-${at}` : undefined}
          aria-label=${`Search: ${what}`}
          placeholder=${what}
          value=${written}
          onInput=${(/** @type {any} */ e) => {
            setText(e.currentTarget.value);
            setAt(0);
          }}
          onKeyDown=${key}
          spellcheck=${false}
          autocomplete="off"
        />
        <ul id="search-list" role="listbox" aria-label=${count(found.length, "place")}>
          ${found.map((t, i) => html`
            <li
              key=${`${t.about} ${t.title}`}
              id=${`search-${i}`}
              role="option"
              aria-selected=${i === at ? "true" : "false"}
              onClick=${() => run(t)}
            >
              <${ListedName} row=${t} rows=${found} name=${titleOf} />
              <small>${t.about}</small>
            </li>
          `)}
        </ul>
        <p class="note" role="status">${note || (found.length === 0 && "No matches.")}</p>
      </div>
    </${Dialog}>
  `;
}

/** Returns the members, and the actions that are possible now. @returns {Target[]} */
function actions() {
  const moment = shown();
  if (!moment || !mayCluster("read")) return [];
  /** @type {(title: string, page: string, params: Record<string, string>) => Target} */
  const to = (title, page, params) => {
    return { title, about: params.do ? "action" : "open it", run: () => go(page, params) };
  };
  const found = moment.members.map((m) => to(`Member ${m.id}`, "members", { member: `${m.id}` }));
  if (moment.index >= 0) found.push({ title: "Save incident", about: "action", run: saveIncident });
  if (moment.past || !mayCluster("admin")) return found;
  const heirs = moment.members.filter((m) => m.type === "active" && m.up && !m.leads);
  for (const { id } of moment.cluster.leader ? heirs : [])
    found.push(to(`Transfer to ${id}`, "members", { do: `lead ${id}` }));
  for (const kind of ["minor", "major"]) found.push(to(`Compact, ${kind}`, "log", { do: kind }));
  return [...found, to("Take a snapshot", "log", { do: "snapshot" })];
}

/** Returns the sessions, locks, tokens and issuers that the caller may see. */
function listed() {
  const all = async (/** @type {"sessions" | "locks"} */ kind) => {
    if (!live.state || !mayVisit(kind) || (kind === "locks" && !hasKeys())) return [];
    return (await getAll(kind).catch(() => null))?.items ?? [];
  };
  const ofAccess = async (/** @type {"tokens" | "issuers"} */ kind) => {
    if (!live.state || !mayVisit("access")) return [];
    return (await get(`/v1/auth/${kind}`).catch(() => null))?.[kind] ?? [];
  };
  return Promise.all([all("sessions"), all("locks"), ofAccess("tokens"), ofAccess("issuers")]);
}

/**
 * Returns the tokens with a matching name or id, and the issuers with a matching name or URL.
 * @param {string} text @param {any[]} tokens @param {any[]} issuers @returns {Target[]}
 */
function accessTargets(text, tokens, issuers) {
  const ofTokens = tokens.filter((t) => String(t.id) === text || contains(t.name, text));
  const ofIssuers = issuers.filter((it) => contains(it.name, text) || contains(it.url, text));
  return [
    ...best(ofTokens, (t) => (String(t.id) === text ? text : t.name), text).map((t) => ({
      title: `Token ${t.id}, ${visible(t.name)}`,
      about: "open it",
      run: () => go("access", { id: String(t.id) }),
    })),
    ...best(ofIssuers, (it) => it.name, text).map(({ name }) => ({
      title: `Issuer ${name}`,
      about: "open it",
      run: () => go("access", { issuer: name }),
    })),
  ];
}

/**
 * Returns the matching pages and servers.
 * @param {{id: string, title: string}[]} pages @param {string} text @returns {Target[]}
 */
function places(pages, text) {
  const low = text.toLowerCase();
  return [
    ...pages
      .filter((p) => p.title.toLowerCase().includes(low))
      .map((p) => ({ title: p.title, about: "page", run: () => go(p.id) })),
    ...actions().filter((a) => low && a.title.toLowerCase().includes(low)),
    ...others()
      .filter((o) => `server ${o.id}`.includes(low))
      .map((o) => ({
        title: `Server ${o.id}`,
        about: "open its dashboard",
        run: () => location.assign(pageAt(o.url)),
      })),
  ];
}

/**
 * Returns the best matches: the text itself, then names that end with it, the shortest first.
 * @type {<T>(all: T[], nameOf: (one: T) => string, text: string) => T[]}
 */
function best(all, nameOf, text) {
  const rank = (/** @type {string} */ name) =>
    name === text ? -1 : name.length + (name.toLowerCase().endsWith(text.toLowerCase()) ? 0 : 1e4);
  return all.toSorted((a, b) => rank(nameOf(a)) - rank(nameOf(b))).slice(0, OFFERED);
}

/**
 * Offers all matches, if some are left out.
 * @param {string} page @param {number} found @param {string} filter @returns {Target[]}
 */
function rest(page, found, filter) {
  const title = `All ${count(found, page.slice(0, -1))} that contain ${filter}`;
  return found > OFFERED ? [{ title, about: "list them", run: () => go(page, { filter }) }] : [];
}

/** @param {any} item @returns {Target} */
function keyTarget(item) {
  const { text, id } = named(item, "key");
  return { title: `Key ${visible(text)}`, about: "open it", run: () => go("keys", { key: id }) };
}

/**
 * Returns the keys that contain a text but do not begin with it, and a note if there may be others.
 * @param {string} text @param {ReturnType<typeof scan>} scanning
 */
async function containing(text, scanning) {
  const failed = (/** @type {any} */ problem) => ({ items: [], next: null, problem });
  const { items, next, problem } = await scanning.catch(failed);
  const id = fromTyped(text);
  const found = items.filter((it) => keyContains(it, text) && !named(it, "key").id.startsWith(id));
  const more = best(found, (it) => it.key, text).map(keyTarget);
  const stopped = `The substring search stopped early, after ${count(items.length, "key")}.`;
  const note = next || problem ? `${stopped} ${problem?.sentence ?? ""}` : "";
  if (note || found.length > OFFERED) {
    const run = () => go("keys", { filter: text });
    more.push({ title: `Keys that contain ${text}`, about: "search further", run });
  }
  return { more, note };
}

/**
 * Returns the matching keys, sessions, locks, tokens, issuers and log entries of this server.
 * @param {string} text @param {Promise<any[][]>} lists @returns {Promise<Target[]>}
 */
async function lookUp(text, lists) {
  const id = fromTyped(text);
  const path = `/v1/kv?prefix=${id}&values=none&limit=${OFFERED + 1}&consistency=sequential`;
  const mayList = live.state && hasKeys() && maySome("read", "keys", id);
  const { items = [] } = mayList ? await get(path).catch(() => ({})) : {};
  const [sessions, locks, tokens, issuers] = await lists;
  /** @type {Target[]} */
  const found = items.slice(0, OFFERED).map(keyTarget);
  if (items.length > 1)
    found.push({
      title: `Keys below ${text}`,
      about: "list them",
      run: () => go("keys", { prefix: id, view: "list" }),
    });
  const ofSessions = sessions.filter(
    (/** @type {any} */ s) => String(s.session) === text || contains(s.name, text),
  );
  for (const s of best(ofSessions, (s) => (String(s.session) === text ? text : s.name), text)) {
    found.push({
      title: `Session ${s.session}${s.name ? `, ${visible(s.name)}` : ""}`,
      about: "open it",
      run: () => go("sessions", { session: String(s.session) }),
    });
  }
  found.push(...rest("sessions", ofSessions.length, text));
  const ofLocks = locks
    .map((/** @type {any} */ l) => named(l, "lock"))
    .filter((/** @type {any} */ l) => contains(l.text, text));
  for (const l of best(ofLocks, (l) => l.text, text))
    found.push({
      title: `Lock ${visible(l.text)}`,
      about: "open it",
      run: () => go("locks", { lock: l.id }),
    });
  found.push(...rest("locks", ofLocks.length, text));
  found.push(...accessTargets(text, tokens, issuers));
  const log = live.state?.server.log;
  if (!log || !mayVisit("log")) return found;
  if (/^\d+$/.test(text) && Number(text) >= log.first_index && Number(text) <= log.last_index)
    found.push({
      title: `Log entry ${text}`,
      about: "open it",
      run: () => go("log", { from: text }),
    });
  return found;
}
