// The options of a client, and their defaults from the environment.

import type { Fetch } from "./connector.js";
import { isNode } from "./platform.js";
import type { GetToken } from "./token-function.js";

export interface ClientOptions {
  /**
   * The access token. Defaults to the one in the file COPYCAT_TOKEN_FILE, or to COPYCAT_TOKEN.
   * A function is called for the first request, shortly before a JWT ends, and after a 401.
   */
  token?: string | GetToken;
  /** In Node, the PEM file of the only CAs to trust. Defaults to COPYCAT_CA or COPYCAT_TLS. */
  ca?: string;
  /** A request is retried for this long, 30 s by default. Keep it below the idempotency window. */
  timeoutMs?: number;
  /** A request moves to the next server after this much silence, 2 s by default. */
  attemptTimeoutMs?: number;
  /** Replaces `fetch`, for example to present a client certificate. Excludes `ca`. */
  fetch?: Fetch;
}

export type Settings = ReturnType<typeof settingsOf>;

// This is half of the time for which servers recognise a retry by default.
export const LONGEST_TIMEOUT_MS = 300_000;

export function settingsOf(given: string | readonly string[] | undefined, options: ClientOptions) {
  const env = isNode ? process.env : {};
  const { fetch, timeoutMs = 30_000, attemptTimeoutMs = 2000 } = options;
  for (const ms of [timeoutMs, attemptTimeoutMs]) {
    if (!(Number.isFinite(ms) && ms > 0 && ms <= LONGEST_TIMEOUT_MS)) {
      throw new RangeError(`a timeout must be above 0 and at most ${LONGEST_TIMEOUT_MS}: ${ms}`);
    }
  }
  if (options.ca && (fetch || !isNode)) throw new TypeError("`ca` needs Node, and no `fetch`");
  const tls = env.COPYCAT_TLS;
  const ca = options.ca ?? (env.COPYCAT_CA || (tls && `${tls}/ca.crt`));
  const getToken = typeof options.token === "function" ? options.token : undefined;
  const secret = typeof options.token === "function" ? "" : options.token;
  const tokenFile = typeof secret === "string" ? "" : env.COPYCAT_TOKEN_FILE?.trim();
  const token = tokenFile ? "" : (secret ?? env.COPYCAT_TOKEN ?? "").trim();
  if (/[^!-~]/.test(token)) throw new TypeError("the token has invalid characters");

  const list = given ?? (env.COPYCAT_ENDPOINT || "127.0.0.1:8700");
  const names = typeof list === "string" ? list.split(",") : list;
  if (!names.length) throw new TypeError("expected at least one endpoint");
  const hasToken = Boolean(token || tokenFile || getToken);
  const needsTls = ca && hasToken;
  const endpoints = names
    .map((name) => endpointOf(name.trim(), Boolean(ca), hasToken))
    .filter((endpoint) => !needsTls || endpoint.startsWith("https:"));
  if (!endpoints.length) {
    throw new TypeError("with a CA, the token is sent only to https:// endpoints");
  }
  return { endpoints, token, tokenFile, getToken, ca, tls, fetch, timeoutMs, attemptTimeoutMs };
}

/** Adds a missing scheme, such that a token never leaves the machine in clear text. */
function endpointOf(name: string, hasCa: boolean, hasToken: boolean): string {
  const plain = urlOf(name, "http");
  const isLocal = /^(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/.test(plain.hostname);
  const url = hasCa || (hasToken && !isLocal) ? urlOf(name, "https") : plain;
  return url.href.replace(/\/+$/, "");
}

function urlOf(name: string, scheme: string): URL {
  if (name.includes("@")) throw new TypeError("an endpoint cannot hold credentials: use `token`");
  const whole = name.includes("://") ? name : `${scheme}://${name}`;
  if (!/^https?:\/\/[^/\s?#][^\s?#]*$/i.test(whole) || !URL.canParse(whole)) {
    throw new TypeError(`expected an endpoint like http://host:8700, not ${JSON.stringify(name)}`);
  }
  return new URL(whole);
}
