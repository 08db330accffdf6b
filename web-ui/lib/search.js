// The search dialog: finds pages, servers, and existing keys, sessions, locks and log entries.

import { fromTyped, get, named } from "./api.js";
import { count, visible } from "./format.js";
import { html, useEffect, useRef, useState } from "./html.js";
import { hasKeys, live, others, pageAt } from "./live.js";
import { Dialog } from "./parts.js";
import { maySome, mayVisit } from "./rights.js";
import { go } from "./route.js";

/** @typedef {{title: string, about: string, run: () => void}} Target */

/** Maximum number of results of each kind. */
const OFFERED = 5;
/** Maximum number of sessions and of locks that are searched. */
const LOOKED = 1000;
/** Pause in typing after which the search starts, in milliseconds. */
const REST = 150;
/** The kinds of results, each with the page that it needs. */
const KINDS = Object.entries({
  members: "a server",
  keys: "a key",
  sessions: "a session",
  locks: "a lock",
});

/** @param {{pages: {id: string, title: string}[], onClose: () => void}} props */
export function Search({ pages, onClose }) {
  const [text, setText] = useState("");
  const [at, setAt] = useState(0);
  const [stored, setStored] = useState(
    /** @type {{of: string, targets: Target[]}} */ ({ of: "", targets: [] }),
  );
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  // The text for which Enter was pressed before the results arrived.
  const eager = useRef("");
  useEffect(() => input.current?.focus(), []);
  useEffect(() => {
    if (!text) return undefined;
    let current = true;
    const timer = setTimeout(async () => {
      const targets = await lookUp(text);
      if (!current) return;
      setStored({ of: text, targets });
      if (eager.current === text) run(targets[0]);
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
  const said = stored.of === text || !text ? "Nothing of that name." : "Looking…";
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
          value=${text}
          onInput=${(/** @type {any} */ e) => {
            setText(e.currentTarget.value.trim());
            setAt(0);
          }}
          onKeyDown=${key}
          spellcheck=${false}
          autocomplete="off"
        />
        ${found.length === 0 && html`
          <p class="muted" role="status">
            ${said}
          </p>
        `}
        <ul id="search-list" role="listbox" aria-label=${count(found.length, "place")}>
          ${found.map((t, i) => html`
            <li
              key=${`${t.about} ${t.title}`}
              id=${`search-${i}`}
              role="option"
              aria-selected=${i === at ? "true" : "false"}
              onClick=${() => run(t)}
            >
              <span class="one-line">${t.title}</span>
              <small>${t.about}</small>
            </li>
          `)}
        </ul>
      </div>
    </${Dialog}>
  `;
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
    ...others()
      .filter((o) => `server ${o.id}`.includes(low))
      .map((o) => ({
        title: `Server ${o.id}`,
        about: "look through it",
        run: () => location.assign(pageAt(o.url)),
      })),
  ];
}

/**
 * Returns the matching keys, sessions, locks and log entries of this server.
 * @param {string} text @returns {Promise<Target[]>}
 */
async function lookUp(text) {
  const id = fromTyped(text);
  const seen = "consistency=sequential";
  const [sessions, keys = {}, locks = {}] = (
    await Promise.allSettled([
      mayVisit("sessions") ? get(`/v1/sessions?limit=${LOOKED}&${seen}`) : {},
      ...(hasKeys()
        ? [
            maySome("read", "keys", id)
              ? get(`/v1/kv?prefix=${id}&values=none&limit=${OFFERED + 1}&${seen}`)
              : {},
            mayVisit("locks") ? get(`/v1/locks?limit=${LOOKED}&${seen}`) : {},
          ]
        : []),
    ])
  ).map((r) => (r.status === "fulfilled" ? /** @type {any} */ (r.value) : {}));
  const { items = [] } = keys;
  /** @type {Target[]} */
  const found = items.slice(0, OFFERED).map((/** @type {any} */ item) => {
    const name = named(item, "key");
    return {
      title: `Key ${visible(name.text)}`,
      about: "open it",
      run: () => go("keys", { key: name.id }),
    };
  });
  if (items.length > 1)
    found.push({
      title: `Keys below ${text}`,
      about: "list them",
      run: () => go("keys", { prefix: id, view: "list" }),
    });
  const ofSessions = (sessions.sessions || []).filter(
    (/** @type {any} */ s) => String(s.session) === text || s.name.includes(text),
  );
  for (const s of ofSessions.slice(0, OFFERED)) {
    found.push({
      title: `Session ${s.session}${s.name ? `, ${visible(s.name)}` : ""}`,
      about: "open it",
      run: () => go("sessions", { session: String(s.session) }),
    });
  }
  const ofLocks = (locks.locks || [])
    .map((/** @type {any} */ l) => named(l, "lock"))
    .filter((/** @type {any} */ l) => l.text.includes(text));
  for (const l of ofLocks.slice(0, OFFERED))
    found.push({
      title: `Lock ${visible(l.text)}`,
      about: "open it",
      run: () => go("locks", { lock: l.id }),
    });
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
