// The frame around the pages. It finds the moment that the address names, and hands it to the page.

import { SignInNotice, SignInPage } from "./frame/account.js";
import { Help, useKeyboard } from "./frame/keyboard.js";
import { OutageNotice } from "./frame/outage.js";
import { MissingPage, PAGES, pages, usePage } from "./frame/pages.js";
import { Scrubber } from "./frame/scrubber.js";
import { Search } from "./frame/search.js";
import { Strip, allAlarms } from "./frame/strip.js";
import { Notices, Top, theme } from "./frame/top.js";
import { get } from "./lib/api.js";
import { watchCaller } from "./lib/auth.js";
import { restart, start } from "./lib/connection.js";
import { mustStay } from "./lib/draft.js";
import { keepFocus } from "./lib/focus.js";
import { time, zone } from "./lib/format.js";
import { useLive, useMessage } from "./lib/hooks.js";
import { html, render, useEffect, useLayoutEffect, useReducer, useState } from "./lib/html.js";
import { play } from "./lib/incident.js";
import { isLeaderless, live } from "./lib/live.js";
import { resumeLogin } from "./lib/login.js";
import { chosenTime, shown } from "./lib/moment.js";
import { Close } from "./lib/parts.js";
import { startRenewing } from "./lib/renew.js";
import { caller, mayCluster } from "./lib/rights.js";
import { guard, href, route } from "./lib/route.js";
import { tape } from "./lib/tape.js";

/** Shows the page and the worst alarm in the tab. @param {string} title @param {any} alarm */
function useTab(title, alarm) {
  const kind = alarm?.kind === "info" ? undefined : alarm?.kind;
  const text = `${kind ? `${kind === "bad" ? "✕" : "▲"} ${alarm.title} · ` : ""}${title}`;
  useLayoutEffect(() => void (document.title = text), [text]);
  useLayoutEffect(() => {
    const icon = kind ? `ui/icon-${kind}.svg` : "ui/icon.svg";
    document.querySelector("link[rel=icon]")?.setAttribute("href", icon);
  }, [kind]);
}

function App() {
  useLive();
  const [, draw] = useReducer((/** @type {number} */ n) => n + 1, 0);
  const [dialog, setDialog] = useState("");
  const [said, say] = useMessage(6000);
  const [failure, fail] = useState(/** @type {Error | null} */ (null));
  useLayoutEffect(() => {
    const redraw = () => draw(undefined);
    addEventListener("hashchange", redraw);
    if (caller.self?.replay) get(caller.self.replay).then(play).catch(fail);
    return () => removeEventListener("hashchange", redraw);
  }, []);
  useKeyboard(setDialog);
  const { page, params } = route();
  zone.utc = params.has("utc");
  const Page = usePage(page);
  const about = PAGES.find((p) => p.id === page);
  const moment = shown();
  const sees = moment && mayCluster("read");
  const found = sees ? allAlarms(moment) : [];
  const server = moment ? `, server ${moment.server.id}` : "";
  useTab(`${caller.self ? (about?.title ?? "") : "Sign in"} · Copycat${server}`, found[0]);
  useLayoutEffect(() => void (document.documentElement.dataset.theme = theme()), [theme()]);
  useEffect(() => {
    // On narrow screens, the list of pages is a strip that scrolls.
    const current = document.querySelector(".side [aria-current]");
    if (current instanceof HTMLElement) current.closest("nav")?.scroll(current.offsetLeft - 120, 0);
  }, [page, innerWidth]);
  // The failure to save or open an incident is over once the user goes on.
  useEffect(() => () => fail(null), [page, live.phase === "replay"]);
  // For measuring how long this took.
  useEffect(() => void (moment && Page && performance.mark("copycat-shown")), [!moment || !Page]);
  if (!caller.self && !mustStay()) return html`<${SignInPage} />`;
  const skip = (/** @type {Event} */ e) => {
    e.preventDefault();
    document.getElementById("main")?.focus();
  };
  const isOutage = isLeaderless() && !(moment?.past && about?.timed);
  // The recorded pages show the health of the members, which needs no leader.
  const isStale = (moment && !moment.fresh) || (isOutage && !about?.timed);
  const close = () => setDialog("");
  return html`
    <a class="skip" href="#main" onClick=${skip}>Skip to content</a>
    <${Top} moment=${moment} onSearch=${() => setDialog("search")} />
    ${sees && html`<${Scrubber} moment=${moment} fail=${fail} />`}
    ${sees && html`<${Strip} moment=${moment} found=${found} />`}
    <nav class="side" aria-label="Pages">
      <ul>
        ${pages().map((p) => html`
          <li key=${p.id}>
            <a href=${href(p.id)} aria-current=${p.id === page ? "page" : undefined}>${p.title}</a>
          </li>
        `)}
      </ul>
      <button type="button" class="quiet word" onClick=${() => setDialog("help")}>
        Keyboard <kbd>?</kbd>
      </button>
    </nav>
    <main id="main" tabindex="-1" class=${isStale ? "is-stale" : ""}>
      ${caller.self ? html`<${Notices} />` : html`<${SignInNotice} />`}
      ${isOutage && html`<${OutageNotice} />`}
      ${failure && html`
        <p class="notice bad" role="alert">
          ${failure.message} <${Close} onClick=${() => fail(null)} />
        </p>
      `}
      ${moment && tape.whole && chosenTime() > 0 && chosenTime() < moment.time - 20000 && html`
        <p class="notice">${time(chosenTime())} is no longer kept: this is the oldest moment.</p>
      `}
      ${moment?.past && !about?.timed && html`
        <p class="notice">This page is not recorded: below is the present.</p>
      `}
      ${moment && Page ? html`<${Page} moment=${moment} say=${say} />` : pages().length ? html`
        <p class="boot" role="status">
          ${moment ? html`<${MissingPage} />` : "Connecting to the server."}
        </p>
      ` : html`
        <h1>Nothing to show</h1>
        ${caller.self?.backup ? html`
          <p>Your token may only take backups. Use <code>copycat snapshot save</code>.</p>
        ` : html`
          <p>Your token has no rights. Ask an administrator for some, or sign in with another.</p>
        `}
      `}
    </main>
    <div class="said" role="status" aria-live="polite">
      ${said && html`<span><b aria-hidden="true">✓</b> ${said}</span>`}
    </div>
    ${dialog === "search" && html`<${Search} pages=${pages()} onClose=${close} />`}
    ${dialog === "help" && html`<${Help} onClose=${close} />`}
  `;
}

// This restores the address from before a login, so it comes first.
const login = resumeLogin();
guard();
keepFocus();
document.documentElement.dataset.theme = theme();
const place = document.getElementById("app");
/** Number of the caller. A new one gets new components, which hold no data of the one before. */
let callers = 0;
void watchCaller(login, () => {
  if (callers === 0) {
    place?.replaceChildren();
    start();
    startRenewing();
  }
  if (!mustStay()) callers += 1;
  if (caller.self?.replay) live.phase = "replay";
  else restart();
  if (place) render(html`<${App} key=${callers} />`, place);
});
