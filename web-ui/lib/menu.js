// A button that opens a menu. A select element acts on every arrow key while it is closed; this one
// does nothing before a choice is made.

import { html, useRef, useState } from "./html.js";

let menus = 0;

/**
 * @param {{
 *   label: string,
 *   text: any,
 *   options: [string, any][],
 *   onChoose: (value: string) => void,
 *   class?: string,
 * }} props
 */
export function Menu({ label, text, options, onChoose, class: extra = "" }) {
  const [id] = useState(() => `menu-${(menus += 1)}`);
  const button = useRef(/** @type {HTMLButtonElement | null} */ (null));
  const list = useRef(/** @type {HTMLDivElement | null} */ (null));
  const items = () => /** @type {HTMLElement[]} */ ([...(list.current?.children || [])]);
  const toggle = (/** @type {ToggleEvent} */ e) => {
    const [from, menu] = [button.current, list.current];
    button.current?.setAttribute("aria-expanded", String(e.newState === "open"));
    if (!from || !menu || e.newState !== "open") return;
    const at = from.getBoundingClientRect();
    const below =
      at.bottom + menu.offsetHeight < innerHeight
        ? at.bottom
        : Math.max(0, at.top - menu.offsetHeight);
    menu.style.top = `${below}px`;
    menu.style.left = `${Math.max(0, Math.min(at.left, innerWidth - menu.offsetWidth - 8))}px`;
  };
  const key = (/** @type {KeyboardEvent} */ e) => {
    const all = items();
    const at = all.indexOf(/** @type {HTMLElement} */ (document.activeElement));
    /** @type {Record<string, number>} */
    const steps = { ArrowDown: at + 1, ArrowUp: at - 1 + all.length, Home: 0, End: all.length - 1 };
    if (e.key === "Tab") list.current?.hidePopover();
    if (steps[e.key] === undefined) return;
    e.preventDefault();
    all[steps[e.key] % all.length]?.focus();
  };
  const choose = (/** @type {string} */ value) => {
    list.current?.hidePopover();
    onChoose(value);
  };
  return html`
    <button
      type="button"
      ref=${button}
      class=${`menu-button ${extra}`}
      popovertarget=${id}
      aria-haspopup="menu"
      aria-expanded="false"
      aria-label=${label}
    >
      ${text} <span aria-hidden="true">▾</span>
    </button>
    <div
      id=${id}
      ref=${list}
      class="menu"
      popover="auto"
      role="menu"
      aria-label=${label}
      onToggle=${toggle}
      onKeyDown=${key}
    >
      ${options.map(([value, name], i) => html`
        <button
          type="button"
          key=${value}
          role="menuitem"
          tabindex="-1"
          autofocus=${i === 0}
          onClick=${() => choose(value)}
        >
          ${name}
        </button>
      `)}
    </div>
  `;
}
