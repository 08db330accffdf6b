// Components that several pages use: buttons, badges, panels, curl commands.

import { curl } from "./api.js";
import { markFocus } from "./focus.js";
import { useMessage } from "./hooks.js";
import { html, useEffect, useState } from "./html.js";
import { listedSession } from "./ids.js";
import { mayCluster } from "./rights.js";
import { change, href, route } from "./route.js";

/** Copies text, even if the page has no access to the clipboard API. @param {string} text */
export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    const area = document.createElement("textarea");
    area.value = text;
    area.className = "offscreen";
    // Nothing outside of a modal dialog can be selected.
    (document.querySelector("dialog[open]") ?? document.body).append(area);
    const returnFocus = markFocus();
    area.select();
    const done = document.execCommand("copy");
    area.remove();
    returnFocus();
    return done;
  }
}

/**
 * A button that copies a call as a curl command. If the body may be large, `call` is a function
 * that creates the call on demand.
 * @param {{call: import("./api.js").Call | (() => import("./api.js").Call), label?: string}} props
 */
export function Curl({ call, label = "Copy as curl" }) {
  const [said, say] = useMessage(1500);
  const click = async () => {
    say(
      (await copy(curl(typeof call === "function" ? call() : call)))
        ? "Copied"
        : "Select and copy it",
    );
  };
  return html`
    <button
      type="button"
      class="quiet"
      onClick=${click}
      title=${typeof call === "function" ? undefined : curl(call)}
    >
      <${Icon} of="copy" />
      <span class=${said ? "" : "wordy"} aria-live="polite">${said || label}</span>
    </button>
  `;
}

/** Icons as paths: fonts differ in the symbols that they have. */
const ICONS = {
  copy:
    "M5.5 5.5V3a1 1 0 0 1 1-1H13a1 1 0 0 1 1 1v6.500a1 1 0 0 1-1 1h-2.500" +
    "M3 5.500h6.500a1 1 0 0 1 1 1V13a1 1 0 0 1-1 1H3a1 1 0 0 1-1-1V6.500a1 1 0 0 1 1-1z",
  pause: "M5 3v10M11 3v10",
  play: "M5 3l8 5-8 5z",
  theme: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 2v12M10 3v10M12 4.500v7",
  search: "M7 2.500a4.500 4.500 0 1 0 0 9 4.500 4.500 0 0 0 0-9zM10.500 10.500 14 14",
  close: "M3.500 3.500l9 9M12.500 3.500l-9 9",
  folder: "M2 4.500a1 1 0 0 1 1-1h3l1.500 1.700H13a1 1 0 0 1 1 1V12a1 1 0 0 1-1 1H3a1 1 0 0 1-1-1z",
  key:
    "M4 2.500h5.500L12.500 5.500V13a.5.5 0 0 1-.5.500H4a.5.5 0 0 1-.5-.500V3A.5.5 0 0 1 4 2.500z" +
    "M9.500 2.500v3h3",
};

/** @param {{of: keyof typeof ICONS}} props */
export function Icon({ of }) {
  return html`
    <svg class="icon" viewBox="0 0 16 16" width="16" height="16" aria-hidden="true">
      <path d=${ICONS[of]} />
    </svg>
  `;
}

/**
 * A button that closes the element around it.
 * @param {{onClick: () => void, disabled?: boolean}} props
 */
export function Close({ onClick, disabled }) {
  return html`
    <button type="button" class="quiet" onClick=${onClick} disabled=${disabled} aria-label="Close">
      <${Icon} of="close" />
    </button>
  `;
}

/** @param {{problem?: {sentence: any} | null}} props */
export function Trouble({ problem }) {
  if (!problem) return null;
  return html`
    <p class="trouble" role="alert">
      <span class="mark" aria-hidden="true">
        !
      </span>
      ${problem.sentence}
    </p>
  `;
}

/**
 * @param {{
 *   title: string,
 *   children?: any,
 *   hint?: any,
 *   actions?: any,
 *   class?: string,
 *   level?: string,
 * }} props
 */
export function Panel({ title, children, hint, actions, class: extra = "" }) {
  return html`
    <section class=${`panel ${extra}`}>
      <header class="panel-head">
        <h2 title=${title.length > 60 ? title : undefined}>${title}</h2>
        ${hint && html`<p class="hint">${hint}</p>`}
        <div class="actions">${actions}</div>
      </header>
      ${children}
    </section>
  `;
}

/**
 * A word with a symbol before it, which has the same meaning as the colour.
 * @param {{kind: "ok"|"warn"|"bad"|"info"|"off", children?: any, title?: string}} props
 */
export function Badge({ kind, children, title }) {
  const marks = { ok: "●", warn: "▲", bad: "✕", info: "◆", off: "○" };
  return html`
    <span class=${`badge ${kind}`} title=${title}>
      <span aria-hidden="true">${marks[kind]}</span> ${children}
    </span>
  `;
}

/**
 * Says what would be here, with the call that makes it.
 * @param {{children?: any, call?: import("./api.js").Call}} props
 */
export function Empty({ children, call }) {
  return html`<p class="empty">${children}${call && html`<code>${curl(call)}</code>`}</p>`;
}

/** A list of names and values. @param {{of: any[][]}} props */
export function Facts({ of }) {
  const isLong = (/** @type {any} */ it) => typeof it === "string" && /\d(,\d{3}){3}/.test(it);
  return html`
    <dl class=${`facts ${of.some(([, value]) => isLong(value)) ? "long" : ""}`}>
      ${of.map(([name, value]) => html`<div key=${name}><dt>${name}</dt><dd>${value}</dd></div>`)}
    </dl>
  `;
}

/** A field whose text is the parameter `filter` of the address. @param {{label: string}} props */
export function Filter({ label }) {
  // The letter is painted before thousands of rows are filtered.
  const [typed, type] = useState(/** @type {string | null} */ (null));
  useEffect(() => {
    if (typed === null) return;
    const timer = setTimeout(() => {
      change({ filter: typed });
      type((now) => (now === typed ? null : now));
    });
    return () => clearTimeout(timer);
  }, [typed]);
  return html`
    <input
      class="filter"
      aria-label=${label}
      placeholder=${label}
      value=${typed ?? route().params.get("filter") ?? ""}
      onInput=${(/** @type {any} */ e) => type(e.currentTarget.value)}
      spellcheck=${false}
    />
  `;
}

/**
 * A bar that shows a share, with a label beside it.
 * @param {{share: number, label: string}} props
 */
export function Bar({ share, label }) {
  const percent = Math.max(0, Math.min(1, share)) * 100;
  return html`
    <span class="bar-cell">
      <span class="bar" aria-hidden="true">
        <span style=${{ width: `${percent}%` }}></span>
      </span>
      <span class="bar-label">${label}</span>
    </span>
  `;
}

/**
 * A name that a user chose. It is shown as text, whatever it contains.
 * @param {{name: import("./api.js").Name, show: (text: string) => string}} props
 */
export function NameText({ name, show }) {
  return html`
    <span class="name">
      ${name.isText ? show(name.text) : html`
        <span class="tag" title="binary name, shown as base64">
          b64
        </span>
        ${name.text}
      `}
    </span>
  `;
}

/**
 * A link to a session, or only its text if the caller may not read the sessions of others.
 * @param {{of: {session: number, name?: string}}} props
 */
export function SessionLink({ of }) {
  const name = listedSession(of);
  if (!mayCluster("read")) return name;
  return html`<a href=${href("sessions", { session: String(of.session) })}>${name}</a>`;
}

/** A text field with a label. @param {any} props */
export function Field({ label, hint, ...rest }) {
  return html`
    <label class="field">
      <span>${label}</span>
      <input autocomplete="off" spellcheck=${false} ...${rest} />
      ${hint && html`<small>${hint}</small>`}
    </label>
  `;
}

/**
 * A choice between a few options.
 * @param {{
 *   label: string,
 *   value: string,
 *   options: [string, string][],
 *   onChange: (value: string) => void,
 * }} props
 */
export function Choice({ label, value, options, onChange }) {
  return html`
    <fieldset class="choice">
      <legend class="offscreen">${label}</legend>
      ${options.map(([id, text]) => html`
        <label key=${id} class=${id === value ? "on" : ""}>
          <input
            type="radio"
            name=${label}
            checked=${id === value}
            onChange=${() => onChange(id)}
          />
          ${text}
        </label>
      `)}
    </fieldset>
  `;
}
