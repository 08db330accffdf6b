// The path below which a proxy serves the page (`--public-url`); empty without one.

export const ROOT = (globalThis.location?.pathname ?? "").replace(/\/$/, "");
