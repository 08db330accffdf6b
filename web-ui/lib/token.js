// The secret of this tab's token. Session storage keeps it across reloads, and apart from other
// tabs and other servers.

import { ROOT } from "./root.js";

const NAME = `token${ROOT}`;

/** Returns the stored secret, or the empty string. */
export function storedSecret() {
  try {
    return sessionStorage.getItem(NAME) || "";
  } catch {
    return "";
  }
}

export const token = {
  secret: storedSecret(),
  /** The origin of the member that is asked since the page's own server has gone. */
  base: "",
  /** Called when the server refuses a request with 401 or 403. */
  onRefused: () => {},
};

/** @param {string} secret empty to forget it */
export function keepSecret(secret) {
  token.secret = secret;
  try {
    if (secret) sessionStorage.setItem(NAME, secret);
    else sessionStorage.removeItem(NAME);
  } catch {
    // Without session storage, the secret lasts until the next reload.
  }
}

/** Returns the header that carries a secret. @returns {Record<string, string>} */
export function bearer(secret = token.secret) {
  return secret ? { Authorization: `Bearer ${secret}` } : {};
}
