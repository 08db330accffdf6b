// The secret of this tab's token, or the ID token of the person who has signed in.

import { store, stored } from "./storage.js";

/** Returns the stored secret, or the empty string. */
export function storedSecret() {
  return stored("token");
}

export const token = {
  secret: storedSecret(),
  /** The origin of the member that is asked since the page's own server has gone. */
  base: "",
  /** Called when the server refuses a request with 401 or 403, or cannot verify its JWT. */
  onRefused: () => {},
  /** Called when a new ID token has replaced one that ends soon. */
  onRenewed: () => {},
};

/** @param {string} secret empty to forget it */
export function keepSecret(secret) {
  token.secret = secret;
  store("token", secret);
}

/** Returns true if the tab has signed in with a JWT. A secret has no dots. */
export function hasJwt() {
  return token.secret.split(".").length === 3;
}

/** Returns the header that carries a secret. @returns {Record<string, string>} */
export function bearer(secret = token.secret) {
  return secret ? { Authorization: `Bearer ${secret}` } : {};
}
