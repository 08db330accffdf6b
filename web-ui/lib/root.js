// The path below which a proxy serves the page (`--public-url`); empty without one.

export const ROOT = (globalThis.location?.pathname ?? "").replace(/\/$/, "");

/** Returns the address to which an issuer sends a person after the login. */
export const redirectUri = () => `${location.origin}${ROOT}/`;
