// The header: the health of the cluster, the server, and the age of the data.

import { pause } from "../lib/connection.js";
import { setUnsaved } from "../lib/draft.js";
import { duration } from "../lib/format.js";
import { health } from "../lib/health.js";
import { html, useState } from "../lib/html.js";
import { STALE, age, changed, isFresh, live } from "../lib/live.js";
import { Menu } from "../lib/menu.js";
import { Badge, Icon } from "../lib/parts.js";
import { others, pageAt } from "../lib/peers.js";
import { caller, isOpen, mayCluster } from "../lib/rights.js";
import { change, href, route } from "../lib/route.js";
import { Account, Rights } from "./account.js";
import { pages } from "./pages.js";

/** Returns the theme: the chosen one, else that of the system. */
export function theme() {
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

/** @param {{moment: import("../lib/moment.js").Moment | null, onSearch: () => void}} props */
export function Top({ moment, onSearch }) {
  const [rights, showRights] = useState(false);
  const { state } = live;
  const { kind, text } = mayCluster("read")
    ? health(moment)
    : { kind: "off", text: "No right to see the cluster's health" };
  const other = theme() === "dark" ? "light" : "dark";
  const toggle = () => {
    try {
      localStorage.setItem("theme", other);
    } catch {
      // Without local storage, only the URL keeps the choice.
    }
    change({ theme: other });
  };
  const name = moment?.cluster.cluster_id?.slice(0, 8) ?? "…";
  return html`
    <header class="top">
      <a class="brand" href=${href(pages()[0]?.id || "overview")}>
        <img src="ui/icon.svg" alt="" width="22" height="22" />
        <b>Copycat</b>${" "}
        ${mayCluster("read") && html`
          <span class="cluster" title=${moment?.cluster.cluster_id || ""}>
            ${name}
          </span>
        `}
      </a>
      <p class="health" role="status" aria-live="polite">
        <${Badge} kind=${kind}>${text}</${Badge}>
      </p>
      <div class="controls">
        <${Pill} fresh=${isFresh()} past=${moment?.past} />
        ${state && mayCluster("read") && html`
          <span class="through">
            <span>via</span>
            <${Menu}
              label=${`Connected to: server ${state.server.id}`}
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
          disabled=${live.phase === "replay"}
          title="Pause or resume updates"
          aria-label=${live.phase === "paused" ? "Resume updates" : "Pause updates"}
        >
          <${Icon} of=${live.phase === "paused" ? "play" : "pause"} />
          <span class="word">${live.phase === "paused" ? "Resume updates" : "Pause updates"}</span>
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

/** Shows the connection and the age of the data. @param {{fresh: boolean, past: boolean}} props */
function Pill({ fresh, past }) {
  const old = live.state ? age() : 0;
  /** @type {Record<string, [string, "ok" | "warn" | "bad" | "off", string]>} */
  const words = {
    connecting: ["connecting", "off", "Asking the server"],
    live: ["live", "ok", "Events as they happen"],
    polling: ["polling", "warn", "Streams do not get through: asked each second"],
    paused: ["paused", "off", "Updates are paused"],
    replay: ["replay", "off", "A saved incident"],
    asleep: ["asleep", "off", "The page was hidden"],
    lost: ["no answer", "bad", "This server does not answer; others are looked for"],
  };
  if (fresh && !mayCluster("read")) words.polling = ["live", "ok", "Asked each second"];
  if (past) words.live = ["past", "warn", "A recorded moment"];
  if (!caller.self) words.connecting = ["signed out", "off", "A token is needed"];
  const [word, kind, about] =
    fresh || live.phase !== "live"
      ? words[live.phase]
      : ["late", /** @type {"warn"} */ ("warn"), "Nothing was heard for a while"];
  return html`
    <span class="pill" title=${about}>
      <${Badge} kind=${kind}>${word}</${Badge}>
      <span class=${`age ${old > STALE ? "old" : ""}`}>
        ${live.state && !past ? `${old < 1000 ? "<1" : Math.round(old / 1000)} s old` : ""}
      </span>
    </span>
  `;
}

export function Notices() {
  const fresh = isFresh();
  const { state } = live;
  return html`
    ${live.movedFrom && state && live.movedFrom !== String(state.server.id) && html`
      <p class="notice" role="status">
        <span>
          <b>Server ${live.movedFrom} did not answer.</b> You are connected to server${" "}
          ${state.server.id} now.
        </span>
        <button
          type="button"
          class="quiet"
          onClick=${() => {
            live.movedFrom = null;
            changed();
            change({ left: null });
          }}
        >
          Dismiss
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
          Switch server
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
  `;
}
