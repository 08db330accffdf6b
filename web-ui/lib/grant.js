// What an issuer has granted to this tab. It renews the ID token, if it has a refresh token.

import { storeJson, storedJson } from "./storage.js";
import { keepSecret, token } from "./token.js";

/** @typedef {import("./oidc.js").Issuer} Issuer */
/** @typedef {{issuer: Issuer, refreshToken?: string, renewAtMs: number}} Grant */

/** The share of an ID token's lifetime after which it is renewed. */
const RENEW_AFTER = 0.75;
const RETRY_MS = 10000;

/** @type {Grant | null} */
let grant = storedJson("grant");
/** @type {Promise<boolean> | null} An issuer may take each refresh token only once. */
let renewal = null;

// The page may outlive the server that has its files.
if (grant) import("./oidc.js").catch(() => {});

/** @param {Grant | null} next */
function setGrant(next) {
  grant = next;
  storeJson("grant", next);
}

/** Returns the issuer through which this tab is signed in, if there is one. */
export function grantingIssuer() {
  return grant?.issuer;
}

/** @param {Issuer} issuer @param {import("./oidc.js").Tokens} tokens */
export function keepGrant(issuer, { idToken, lifetimeMs, refreshToken }) {
  keepSecret(idToken);
  setGrant({ issuer, refreshToken, renewAtMs: Date.now() + RENEW_AFTER * lifetimeMs });
}

export function forgetGrant() {
  setGrant(null);
}

/** Asks the issuer to revoke the refresh token. A failure must not prevent a sign-out. */
export function revokeGrant() {
  if (!grant?.refreshToken) return;
  const { issuer, refreshToken } = grant;
  import("./oidc.js").then((oidc) => oidc.revoke(issuer, refreshToken)).catch(() => {});
}

async function refresh() {
  const before = grant;
  if (!before?.refreshToken) return false;
  const { issuer, refreshToken } = before;
  try {
    const oidc = await import("./oidc.js");
    const tokens = await oidc.refresh(issuer, refreshToken);
    // The person may have signed out meanwhile.
    if (grant !== before) return false;
    keepGrant(issuer, { ...tokens, refreshToken: tokens.refreshToken ?? refreshToken });
    token.onRenewed();
    return true;
  } catch {
    if (grant === before) setGrant({ ...before, renewAtMs: Date.now() + RETRY_MS });
    return false;
  }
}

/** Returns true if the tab has got a new ID token. */
export function renewGrant() {
  renewal ??= refresh().finally(() => {
    renewal = null;
  });
  return renewal;
}

export function renewGrantIfDue() {
  if (grant && Date.now() >= grant.renewAtMs) void renewGrant();
}
