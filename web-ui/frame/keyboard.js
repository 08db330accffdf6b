// Keys that work on every page.

import { Dialog } from "../lib/dialog.js";
import { html, useLayoutEffect } from "../lib/html.js";
import { travel } from "../lib/moment.js";
import { go, route } from "../lib/route.js";
import { pages } from "./pages.js";
import { stepBy, stepToMark } from "./scrubber.js";

const KEYS = [
  ["/", "Search, and actions (also Ctrl-K)"],
  ["[ ]", "One frame back, or forward"],
  ["{ }", "The mark before, or the next one"],
  [".", "Back to live"],
  ["↑ ↓ Enter", "Move through a table, and open a row"],
  ["?", "This list"],
];

/** The elements that take letters themselves. */
const FIELDS = "input:not([type=radio], [type=checkbox]), select, textarea";

/** @param {(dialog: string) => void} open */
export function useKeyboard(open) {
  useLayoutEffect(() => {
    let before = "";
    const press = (/** @type {KeyboardEvent} */ e) => {
      const target = /** @type {HTMLElement} */ (e.target);
      const held = (e.ctrlKey || e.metaKey) && !e.getModifierState("AltGraph");
      const isTaken = held || target.closest(FIELDS);
      const key = held && e.key === "k" ? "/" : isTaken ? "" : e.key;
      const page = before === "g" && pages().find((p) => p.letter === key);
      before = page ? "" : key;
      /** @type {Record<string, () => void>} */
      const actions = {
        "/": () => open("search"),
        "?": () => open("help"),
        "[": () => stepBy(-1),
        "]": () => stepBy(1),
        "{": () => stepToMark(-1),
        "}": () => stepToMark(1),
        ".": () => travel(0),
      };
      if (pages().length === 0 || !(page || actions[key])) return;
      e.preventDefault();
      // To leave the page would close the dialog, even while it works or shows a secret.
      if (document.querySelector("dialog[open]")) return;
      if (!page) return actions[key]();
      go(page.id);
      if (route().page === page.id) document.getElementById("main")?.focus();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
}

/** @param {{onClose: () => void}} props */
export function Help({ onClose }) {
  const all = [...KEYS, ...pages().map((p) => [`g ${p.letter}`, p.title])];
  return html`
    <${Dialog} title="Keyboard" onClose=${onClose}>
      <dl class="dialog-body shortcuts">
        ${all.map(([keys, what]) => html`
          <dt>${keys.split(" ").map((key) => html`<kbd>${key}</kbd>`)}</dt>
          <dd>${what}</dd>
        `)}
      </dl>
    </${Dialog}>
  `;
}
