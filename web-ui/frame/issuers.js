// The buttons with which people sign in through an issuer.

import { Problem, get, sleep } from "../lib/api.js";
import { signInThrough } from "../lib/auth.js";
import { mustStay } from "../lib/draft.js";
import { html, useEffect, useState } from "../lib/html.js";
import { Trouble } from "../lib/parts.js";

/** @typedef {import("../lib/oidc.js").Issuer} Issuer */

const RETRY_MS = 2000;

/** @param {AbortSignal} signal @returns {Promise<Issuer[]>} */
async function readIssuers(signal) {
  while (!signal.aborted) {
    try {
      return (await get("/v1/auth/sign-in", signal)).issuers;
    } catch (e) {
      if (!Problem.of(e).mayPass) break;
      await sleep(RETRY_MS);
    }
  }
  return [];
}

/** Returns the issuers that offer a sign-in. */
export function useIssuers() {
  const [issuers, setIssuers] = useState(/** @type {Issuer[]} */ ([]));
  useEffect(() => {
    const stop = new AbortController();
    void readIssuers(stop.signal).then(setIssuers);
    return () => stop.abort();
  }, []);
  return issuers;
}

/** @param {{issuers: Issuer[], problem: Problem | null}} props */
export function IssuerButtons({ issuers, problem }) {
  const [hasWindow, setHasWindow] = useState(false);
  const start = async (/** @type {Issuer} */ issuer) => {
    setHasWindow(mustStay());
    await signInThrough(issuer);
    setHasWindow(false);
  };
  if (issuers.length === 0 && !problem) return null;
  // PKCE needs SHA-256, which browsers offer only in a secure context.
  return html`
    <div class="form issuer-buttons">
      <${Trouble} problem=${problem} />
      ${issuers.map((issuer) => html`
        <button
          type="button"
          class="primary"
          disabled=${!isSecureContext}
          onClick=${() => start(issuer)}
        >
          Sign in with ${issuer.name}
        </button>
      `)}
      ${!isSecureContext && html`<p class="note">To use an issuer, open this page over https.</p>`}
      ${hasWindow && html`
        <p class="note" role="status">Go on in the new window. If none opens, allow pop-ups.</p>
      `}
    </div>
  `;
}
