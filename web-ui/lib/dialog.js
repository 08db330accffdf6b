// Dialogs.

import { useAction } from "./action.js";
import { curl, isFolded } from "./api.js";
import { markFocus, wrapTab } from "./focus.js";
import { html, useLayoutEffect, useRef, useState } from "./html.js";
import { Close, Curl, Trouble } from "./parts.js";

/** @typedef {import("./api.js").Call} Call */

/**
 * A dialog over the page. Escape closes it unless it is busy, and the focus then returns.
 * @param {{title: string, children?: any, onClose(): void, wide?: boolean, busy?: boolean}} props
 */
export function Dialog({ title, children, onClose, wide, busy }) {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const returnFocus = markFocus();
    ref.current?.showModal();
    return returnFocus;
  }, []);
  const id = `dialog-${title.replace(/\W+/g, "-")}`;
  const cancel = (/** @type {Event} */ e) => {
    // A file field has an event of the same name.
    if (e.target !== ref.current) return;
    e.preventDefault();
    if (!busy) onClose();
  };
  // At a second Escape, browsers close it without asking.
  const closed = () => (busy ? ref.current?.showModal() : onClose());
  return html`
    <dialog
      ref=${ref}
      class=${wide ? "wide" : ""}
      aria-labelledby=${id}
      aria-busy=${busy}
      onCancel=${cancel}
      onClose=${closed}
      onKeyDown=${(/** @type {any} */ e) => wrapTab(e, e.target.closest("dialog"))}
    >
      <header class="panel-head">
        <h2 id=${id}>${title}</h2>
        <div class="actions">
          <${Close} onClick=${onClose} disabled=${busy} />
        </div>
      </header>
      ${children}
    </dialog>
  `;
}

/**
 * A dialog that asks before an action, and shows its effect and the call that performs it.
 * @param {object} props
 * @param {string} props.title
 * @param {any} [props.children]
 * @param {Call} [props.call]
 * @param {Call} [props.anyway] the call without its condition, offered once that has failed
 * @param {boolean} [props.brief] true if the call is too long to show
 * @param {(write: import("./action.js").Write, call: Call) => Promise<any>} [props.send] carries
 * out the action, if that takes more than the call
 * @param {string} props.verb
 * @param {boolean} [props.danger]
 * @param {boolean} [props.disabled] for a reason that the children give
 * @param {string | null | false} [props.refused] why it cannot be done now
 * @param {import("./api.js").Problem | null} [props.problem] that of a preview
 * @param {any} [props.offer] a further button
 * @param {() => void} props.onClose
 * @param {(answer: any) => void} [props.onDone]
 */
export function Confirm(props) {
  const { title, children, call, anyway, brief, verb, danger, disabled, onClose, onDone } = props;
  const { send = (write, it) => write(it) } = props;
  const { busy, problem, run, forget } = useAction();
  const [isOvertaken, setOvertaken] = useState(false);
  const refused =
    call && isFolded(call) ? "A browser cannot send this name. Use the command." : props.refused;
  const act = (chosen = call) =>
    run(async (write) => {
      const answer = await send(write, /** @type {Call} */ (chosen)).catch((e) => {
        if (anyway && e.code === "version_mismatch" && e.body.version) setOvertaken(true);
        throw e;
      });
      onDone?.(answer);
      onClose();
    });
  // The action itself may have removed what it needs, though its response was lost.
  const isRefused = Boolean(refused) && !busy && problem?.body.outcome !== "unknown";
  const isBlocked = busy || disabled || isRefused || isOvertaken;
  const enter = (/** @type {any} */ e) => {
    if (e.key === "Enter" && e.target.type === "text" && !e.isComposing && !isBlocked) void act();
  };
  const shown = isOvertaken ? anyway : call;
  return html`
    <${Dialog} title=${title} onClose=${onClose} busy=${busy}>
      <fieldset class="dialog-body" disabled=${busy} onKeyDown=${enter} onInput=${forget}>
        ${children}
        ${shown && !brief && html`
          <pre class="curl" tabindex="0" role="region" aria-label="Equivalent command">
            ${curl(shown)}
          </pre>
        `}
      </fieldset>
      <footer class=${`dialog-foot ${busy || problem ? "has-acted" : ""}`}>
        <${Trouble} problem=${isRefused ? { sentence: refused } : (problem ?? props.problem)} />
        ${isOvertaken && html`
          <p class="caution">
            The key has changed since you saw it. “${verb} anyway” takes no notice of its version.
          </p>
          <button type="button" class="danger" disabled=${busy} onClick=${() => act(anyway)}>
            ${verb} anyway
          </button>
        `}
        ${shown && html`<${Curl} call=${brief ? () => shown : shown} />`}
        <span class="spring"></span>
        ${!busy && props.offer}
        <button type="button" disabled=${busy} onClick=${onClose}>Cancel</button>
        <button
          type="button"
          class=${danger ? "danger" : "primary"}
          disabled=${isBlocked}
          onClick=${() => act()}
        >
          ${busy ? "Working…" : verb}
        </button>
      </footer>
    </${Dialog}>
  `;
}
