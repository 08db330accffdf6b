// The frame around the pages: the server, the health of the cluster, the age of the data, and the
// page that the URL's hash names.

import { Account, Rights, SignInNotice, SignInPage } from "./lib/account.js";
import { watchCaller } from "./lib/auth.js";
import { duration } from "./lib/format.js";
import { health } from "./lib/health.js";
import { html, render, useEffect, useReducer, useState } from "./lib/html.js";
import {
  STALE,
  age,
  hasKeys,
  isFresh,
  live,
  others,
  pageAt,
  pause,
  restart,
  start,
} from "./lib/live.js";
import { Menu } from "./lib/menu.js";
import { Badge, Icon, useLive } from "./lib/parts.js";
import { caller, isOpen, mayCluster, mayVisit } from "./lib/rights.js";
import { change, guard, href, instead, route } from "./lib/route.js";
import { isUnsaved, setUnsaved } from "./lib/draft.js";
import { Search } from "./lib/search.js";
import Overview from "./pages/overview.js";

/**
 * The pages. All but the first are loaded on demand. `keys` marks those that need keys and locks.
 */
const PAGES = [
  { id: "overview", title: "Overview", load: async () => Overview },
  {
    id: "members",
    title: "Members",
    load: async () => (await import("./pages/members.js")).default,
  },
  {
    id: "elections",
    title: "Elections",
    load: async () => (await import("./pages/elections.js")).default,
  },
  { id: "log", title: "Log", load: async () => (await import("./pages/log.js")).default },
  {
    id: "keys",
    title: "Keys",
    keys: true,
    load: async () => (await import("./pages/keys.js")).default,
  },
  {
    id: "sessions",
    title: "Sessions",
    load: async () => (await import("./pages/sessions.js")).default,
  },
  {
    id: "locks",
    title: "Locks",
    keys: true,
    load: async () => (await import("./pages/locks.js")).default,
  },
  { id: "tail", title: "Live tail", load: async () => (await import("./pages/tail.js")).default },
  {
    id: "lens",
    title: "Read lens",
    keys: true,
    load: async () => (await import("./pages/lens.js")).default,
  },
];

/** Returns the pages that this cluster has and the caller may see. */
const pages = () => PAGES.filter((p) => (!p.keys || hasKeys()) && mayVisit(p.id));

/** Returns the theme: the chosen one, else that of the system. */
function theme() {
  const chosen = route().params.get("theme") || stored();
  return chosen === "light" || chosen === "dark"
    ? chosen
    : matchMedia("(prefers-color-scheme: dark)").matches
      ? "dark"
      : "light";
}

function stored() {
  try {
    return localStorage.getItem("theme");
  } catch {
    return null;
  }
}

function App() {
  useLive();
  const [, draw] = useReducer((/** @type {number} */ n) => n + 1, 0);
  const [searching, setSearching] = useState(false);
  const [said, setSaid] = useState("");
  const { page } = route();
  const Page = usePage(page);
  useEffect(() => {
    const redraw = () => draw(undefined);
    addEventListener("hashchange", redraw);
    const dark = matchMedia("(prefers-color-scheme: dark)");
    dark.addEventListener("change", redraw);
    const keys = (/** @type {KeyboardEvent} */ e) => {
      if (pages().length === 0) return;
      const target = /** @type {HTMLElement} */ (e.target);
      const typing = /^(INPUT|TEXTAREA|SELECT)$/.test(target.tagName);
      if ((e.key === "/" && !typing) || (e.key === "k" && (e.ctrlKey || e.metaKey))) {
        e.preventDefault();
        setSearching(true);
      }
    };
    addEventListener("keydown", keys);
    return () => {
      removeEventListener("hashchange", redraw);
      dark.removeEventListener("change", redraw);
      removeEventListener("keydown", keys);
    };
  }, []);
  const now = theme();
  useEffect(() => {
    document.documentElement.dataset.theme = now;
  }, [now]);
  useEffect(() => {
    // On narrow screens, the list of pages is a strip that scrolls.
    document
      .querySelector(".side [aria-current]")
      ?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [page]);
  const title = caller.self ? PAGES.find((p) => p.id === page)?.title || "Copycat" : "Sign in";
  useEffect(() => {
    document.title = `${title} · Copycat${live.state ? `, server ${live.state.server.id}` : ""}`;
  }, [title, live.state?.server.id]);
  useEffect(() => {
    if (!said) return undefined;
    const timer = setTimeout(() => setSaid(""), 6000);
    return () => clearTimeout(timer);
  }, [said]);
  const known = Boolean(live.state);
  useEffect(() => {
    // For measuring how long this took.
    if (known) performance.mark("copycat-shown");
  }, [known]);
  const fresh = isFresh();
  if (!caller.self && !isUnsaved()) return html`<${SignInPage} />`;
  return html`
    <a
      class="skip"
      href="#main"
      onClick=${(/** @type {Event} */ e) => {
        e.preventDefault();
        document.getElementById("main")?.focus();
      }}
    >
      To the page
    </a>
    <${Top} theme=${now} fresh=${fresh} onSearch=${() => setSearching(true)} />
    <nav class="side" aria-label="Pages">
      <ul>
        ${pages().map((p) => html`
          <li key=${p.id}>
            <a href=${href(p.id)} aria-current=${p.id === page ? "page" : undefined}>
              ${p.title}
            </a>
          </li>
        `)}
      </ul>
    </nav>
    <main id="main" tabindex="-1" class=${fresh || !live.state ? "" : "is-stale"}>
      ${caller.self ? html`<${Notices} fresh=${fresh} />` : html`<${SignInNotice} />`}
      ${live.state && Page ? html`
        <${Page} live=${live} theme=${now} fresh=${fresh} say=${setSaid} />
      ` : pages().length === 0 ? html`
        <h1>Nothing to show</h1>
        <p>Your token has no rights. Ask an administrator for some, or sign in with another.</p>
      ` : html`
        <p class="boot" role="status">
          ${live.state ? "Loading the page." : "Asking the server how it is."}
        </p>
      `}
    </main>
    <div class="said" role="status" aria-live="polite">
      ${said && html`
        <span>
          <b aria-hidden="true">✓</b> ${said}
        </span>
      `}
    </div>
    ${searching && html`<${Search} pages=${pages()} onClose=${() => setSearching(false)} />`}
  `;
}

/** @param {string} id */
function usePage(id) {
  const [loaded, setLoaded] = useState(/** @type {Record<string, any>} */ ({ overview: Overview }));
  // An unsaved edit outlasts the right to its page.
  const page = (isUnsaved() ? PAGES : pages()).find((p) => p.id === id);
  useEffect(() => {
    const [first] = pages();
    if (!page && first) instead(first.id);
    else if (page && !loaded[id])
      page.load().then(
        (component) => setLoaded((all) => ({ ...all, [id]: component })),
        () => {},
      );
  }, [id, live.phase, page]);
  return page && loaded[id];
}

/** @param {{theme: string, fresh: boolean, onSearch: () => void}} props */
function Top({ theme: now, fresh, onSearch }) {
  const [rights, showRights] = useState(false);
  const { state } = live;
  const { kind, text } = mayCluster("read")
    ? health(state, fresh)
    : { kind: "off", text: "No right to see the cluster's health" };
  const other = now === "dark" ? "light" : "dark";
  const toggle = () => {
    try {
      localStorage.setItem("theme", other);
    } catch {
      // Without local storage, only the URL keeps the choice.
    }
    change({ theme: other });
  };
  const name = state?.cluster.cluster_id ? state.cluster.cluster_id.slice(0, 8) : "…";
  return html`
    <header class="top">
      <a class="brand" href=${href(pages()[0]?.id || "overview")}>
        <img src="ui/icon.svg" alt="" width="22" height="22" />
        <b>Copycat</b>${" "}
        ${mayCluster("read") && html`
          <span class="cluster" title=${state?.cluster.cluster_id || ""}>
            ${name}
          </span>
        `}
      </a>
      <p class="health" role="status" aria-live="polite">
        <${Badge} kind=${kind}>${text}</${Badge}>
      </p>
      <div class="controls">
        <${Pill} fresh=${fresh} />
        ${state && mayCluster("read") && html`
          <span class="through">
            <span>through</span>
            <${Menu}
              label=${`The server that you look through: server ${state.server.id}`}
              text=${`server ${state.server.id}`}
              onChoose=${(/** @type {string} */ url) => location.assign(pageAt(url))}
              options=${others().map((o) => [
                o.url,
                `server ${o.id}${o.id === state.cluster.leader ? ", leader" : ""}`,
              ])}
            />
          </span>
        `}
        <button
          type="button"
          onClick=${() => pause(live.phase !== "paused")}
          aria-pressed=${live.phase === "paused"}
          title="Hold what is shown"
          aria-label=${live.phase === "paused" ? "Resume" : "Pause"}
        >
          <${Icon} of=${live.phase === "paused" ? "play" : "pause"} />
          <span class="word">${live.phase === "paused" ? "Resume" : "Pause"}</span>
        </button>
        <button
          type="button"
          onClick=${toggle}
          aria-label=${`Change to ${other}`}
          title=${`Change to ${other}`}
        >
          <${Icon} of="theme" />
        </button>
        ${pages().length > 0 && html`
          <button type="button" onClick=${onSearch} title="Search: /" aria-label="Search">
            <${Icon} of="search" />
            <span class="word">
              Search <kbd>/</kbd>
            </span>
          </button>
        `}
        <${Account} onOpen=${() => showRights(true)} />
      </div>
    </header>
    ${rights && caller.self?.enabled && html`
      <${Rights} self=${caller.self} onClose=${() => showRights(false)} />
    `}
  `;
}

/** Shows the state of the connection and the age of the data. @param {{fresh: boolean}} props */
function Pill({ fresh }) {
  const old = live.state ? age() : 0;
  /** @type {Record<string, [string, "ok" | "warn" | "bad" | "off", string]>} */
  const words = {
    connecting: ["connecting", "off", "Asking the server"],
    live: ["live", "ok", "Events as they happen"],
    polling: ["polling", "warn", "Streams do not get through: asked each second"],
    paused: ["paused", "off", "What is shown is held"],
    asleep: ["asleep", "off", "The page was hidden"],
    lost: ["no answer", "bad", "This server does not answer; others are looked for"],
  };
  if (fresh && !mayCluster("read")) words.polling = ["live", "ok", "Asked each second"];
  if (!caller.self) words.connecting = ["signed out", "off", "A token is needed"];
  const [word, kind, about] =
    fresh || live.phase !== "live"
      ? words[live.phase]
      : ["late", /** @type {"warn"} */ ("warn"), "Nothing was heard for a while"];
  return html`
    <span class="pill" title=${about}>
      <${Badge} kind=${kind}>${word}</${Badge}>
      <span class=${`age ${old > STALE ? "old" : ""}`}>
        ${live.state ? `${old < 500 ? "<1" : Math.round(old / 1000)} s old` : ""}
      </span>
    </span>
  `;
}

/** @param {{fresh: boolean}} props */
function Notices({ fresh }) {
  const { state } = live;
  const [hidden, hide] = useState(false);
  return html`
    ${live.movedFrom && !hidden && state && html`
      <p class="notice" role="status">
        <span>
          <b>Server ${live.movedFrom} did not answer.</b> You look through server${" "}
          ${state.server.id} now.
        </span>
        <button
          type="button"
          class="quiet"
          onClick=${() => {
            hide(true);
            change({ left: null });
          }}
        >
          All right
        </button>
      </p>
    `}
    ${live.offer && html`
      <p class="notice bad" role="alert">
        <span>
          <b>This server does not answer.</b> What you are writing is not saved: copy it, then go
          on through another server.
        </span>
        <a class="button" href=${live.offer} onClick=${() => setUnsaved(false)}>
          Go on there
        </a>
      </p>
    `}
    ${state && !fresh && live.phase !== "connecting" && html`
      <p class="notice stale-note" role="status">
        <span>
          <b>Not live.</b>${" "}
          ${live.phase === "paused"
            ? "Paused by you. "
            : `This is how it was ${duration(age())} ago, as server ${state.server.id} knew it.`}
          ${live.phase === "lost" && !isOpen() &&
            " This page keeps trying. At another server, you sign in again."}
        </span>
        ${live.phase === "lost" && html`
          <span class="row">
            ${others().map((o) => html`
              <a
                key=${o.id}
                class="button"
                href=${pageAt(o.url, state.server.id)}
                onClick=${() => setUnsaved(false)}
              >
                Try server ${o.id}
              </a>
            `)}
          </span>
        `}
      </p>
    `}
    ${state && fresh && !state.cluster.leader && html`
      <p class="notice bad" role="alert">
        <span>
          <b>No quorum that this server knows of.</b> What you see is server ${state.server.id}'s
          own view: what it says of the others is as last heard.
        </span>
      </p>
    `}
  `;
}

guard();
document.documentElement.dataset.theme = theme();
const place = document.getElementById("app");
/** Number of the caller. A new one gets new components, which hold no data of the one before. */
let callers = 0;
watchCaller(() => {
  if (callers === 0) {
    place?.replaceChildren();
    start();
  }
  if (!isUnsaved()) callers += 1;
  restart();
  if (place) render(html`<${App} key=${callers} />`, place);
});
