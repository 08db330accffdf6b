// Dialogs.

import { Problem, ask, curl, isFolded } from "./api.js";
import { html, useLayoutEffect, useRef, useState } from "./html.js";
import { Close, Curl, Trouble } from "./parts.js";

/**
 * A dialog over the page. Escape closes it, and the focus returns to where it was.
 * @param {{title: string, children?: any, onClose: () => void, wide?: boolean}} props
 */
export function Dialog({ title, children, onClose, wide }) {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const before = document.activeElement;
    ref.current?.showModal();
    return () => {
      if (before instanceof HTMLElement) before.focus();
    };
  }, []);
  const id = `dialog-${title.replace(/\W+/g, "-")}`;
  const cancel = (/** @type {Event} */ e) => {
    e.preventDefault();
    onClose();
  };
  return html`
    <dialog ref=${ref} class=${wide ? "wide" : ""} aria-labelledby=${id} onCancel=${cancel}>
      <header class="panel-head">
        <h2 id=${id}>${title}</h2>
        <div class="actions">
          <${Close} onClick=${onClose} />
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
 * @param {import("./api.js").Call} props.call
 * @param {typeof ask} [props.send] sends the call, if that takes more than one request
 * @param {string} props.verb
 * @param {boolean} [props.danger]
 * @param {boolean} [props.disabled] for a reason that the children give
 * @param {string | null} [props.refused] why it cannot be done now
 * @param {() => void} props.onClose
 * @param {(answer: import("./api.js").Answer) => void} [props.onDone]
 */
export function Confirm(props) {
  const { title, children, call, send, verb, danger, disabled, onClose, onDone } = props;
  let { refused } = props;
  const [busy, setBusy] = useState(false);
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  if (isFolded(call)) refused = "A browser cannot send this name. Use the command.";
  const run = async () => {
    setBusy(true);
    setProblem(null);
    try {
      const answer = await (send ?? ask)(call);
      onDone?.(answer);
      onClose();
    } catch (e) {
      setProblem(e instanceof Problem ? e : new Problem(0, { detail: String(e) }));
      setBusy(false);
    }
  };
  const isBlocked = busy || disabled || Boolean(refused);
  const enter = (/** @type {any} */ e) => {
    if (e.key === "Enter" && e.target.type === "text" && !e.isComposing && !isBlocked) void run();
  };
  return html`
    <${Dialog} title=${title} onClose=${onClose}>
      <div class="dialog-body" onKeyDown=${enter} onInput=${() => setProblem(null)}>
        ${children}
        <pre class="curl" tabindex="0" role="region" aria-label="Equivalent command">
          ${curl(call)}
        </pre>
        ${refused && html`
          <p class="trouble" role="alert">
            <span class="mark" aria-hidden="true">
              !
            </span>
            ${refused}
          </p>
        `}
        <${Trouble} problem=${problem} />
      </div>
      <footer class="dialog-foot">
        <${Curl} call=${call} />
        <span class="spring"></span>
        <button type="button" onClick=${onClose}>
          Cancel
        </button>
        <button
          type="button"
          class=${danger ? "danger" : "primary"}
          disabled=${isBlocked}
          onClick=${run}
        >
          ${busy ? "…" : verb}
        </button>
      </footer>
    </${Dialog}>
  `;
}
