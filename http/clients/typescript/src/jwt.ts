// The end of a JWT as its bearer reads it, and the time to get the next one.

// A JWT is renewed at most this long before its end.
const LEAD_MS = 60_000;
const SHORTEST_DELAY_MS = 1000;
// The header Date may be this far behind its server's clock.
const DATE_PRECISION_MS = 2000;

/** Returns the claim `exp` in milliseconds, or Infinity for a secret. No signature is checked. */
export function expiry(token: string): number {
  try {
    const payload = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
    const { exp } = JSON.parse(atob(payload));
    return typeof exp === "number" ? exp * 1000 : Infinity;
  } catch {
    return Infinity;
  }
}

/**
 * Returns the time at which to ask for the next token. A source that fails, or that returns a
 * cached JWT, is asked again after half of the remaining time. Only a refusal renews a JWT that
 * seems to have expired, since this clock may be ahead.
 */
export function renewalTime(token: string): number {
  const now = Date.now();
  const left = expiry(token) - now;
  if (left <= 0) return Infinity;
  return now + Math.max(left - Math.min(LEAD_MS, left / 2), SHORTEST_DELAY_MS);
}

/** Returns whether a JWT has ended by the header Date of a response, or else by this clock. */
export function hasExpired(token: string, date: string): boolean {
  return expiry(token) <= (Date.parse(date) || Date.now()) + DATE_PRECISION_MS;
}
