// Loads the page again when it lacks what only a new document can have: the right to connect to a
// new member, or a module whose import has failed. The address has all of its state.

import { isUnsaved } from "./draft.js";
import { isFresh, subscribe } from "./live.js";
import { allowedIn, mayAsk, others } from "./peers.js";
import { storedSecret, token } from "./token.js";

/** Milliseconds after the user's last input, and between two attempts. */
const [REST, AGAIN] = [1500, 5000];

export const files = { areMissing: false };
let notBefore = 0;
let lastInput = -Infinity;

/** Returns true if a reload would take nothing from the user. */
function isIdle() {
  if (isUnsaved() || document.querySelector("dialog[open], :popover-open")) return false;
  return performance.now() - lastInput > REST && storedSecret() === token.secret;
}

async function renew() {
  const lacking = others().filter((other) => !mayAsk(other));
  const isWanted = files.areMissing || lacking.length > 0;
  if (!isWanted || !isFresh() || performance.now() < notBefore || !isIdle()) return;
  notBefore = performance.now() + AGAIN;
  // Without an answer of its own server, a reload would lose the page.
  const answer = await fetch("./", { headers: { Accept: "text/html" }, cache: "no-store" });
  const allowed = allowedIn(await answer.text());
  const helps = allowed && (files.areMissing || lacking.some((other) => mayAsk(other, allowed)));
  if (helps && isIdle()) location.reload();
}

export function startRenewing() {
  for (const type of ["keydown", "pointerdown", "wheel"])
    addEventListener(type, () => (lastInput = performance.now()), { passive: true });
  subscribe(() => void renew().catch(() => {}));
}
