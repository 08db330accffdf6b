// The requests of OpenID Connect, for a public client with the authorization code and PKCE. Its
// library is large, so this module is loaded only for those who sign in through an issuer.
//
// The page does not verify the signature of an ID token, because the servers do.

import * as oauth from "../vendor/oauth4webapi.js";
import { Problem } from "./api.js";
import { visible } from "./format.js";
import { redirectUri } from "./root.js";

/**
 * An entry of `/v1/auth/sign-in`.
 * @typedef {{name: string, url: string, client_id: string, name_claim: string | null}} Issuer
 */

/**
 * A sign-in that waits for its callback.
 * @typedef {{issuer: Issuer, state: string, nonce: string, verifier: string}} Attempt
 */

/** @typedef {{idToken: string, lifetimeMs: number, refreshToken?: string}} Tokens */

/** The scopes with claims that tokens are often bound to, and the one for a refresh token. */
const SCOPES = ["email", "profile", "groups", "offline_access"];
const TIMEOUT_MS = 10000;

const clientOf = (/** @type {Issuer} */ issuer) => ({ client_id: issuer.client_id });

/** @param {Issuer} issuer @param {string} code @param {string} text */
function failure(issuer, code, text) {
  return new Problem(0, { code, detail: `the issuer ${issuer.name} ${visible(text)}` });
}

/** Turns an error of the library into a {@link Problem}. @param {Issuer} issuer @param {any} e */
function explained(issuer, e) {
  if (e instanceof Problem) return e;
  if (e instanceof oauth.AuthorizationResponseError || e instanceof oauth.ResponseBodyError) {
    const reason = e.error_description ? `: ${e.error_description.replace(/\.$/, "")}` : "";
    return failure(issuer, visible(e.error), `refused the sign-in${reason}`);
  }
  if (e instanceof oauth.WWWAuthenticateChallengeError)
    return failure(issuer, "invalid_client", `has no public client ${issuer.client_id}`);
  if (e.cause instanceof Response && !e.cause.ok)
    return failure(issuer, "invalid_response", `answered with status ${e.cause.status}`);
  return failure(issuer, "invalid_response", `sent an invalid response: ${e.message}`);
}

/** Returns the library's options for a request. @param {Issuer} issuer */
function optionsFor(issuer) {
  const unreachable = `does not answer, or does not allow requests from ${location.origin}`;
  return {
    signal: AbortSignal.timeout(TIMEOUT_MS),
    [oauth.allowInsecureRequests]: issuer.url.startsWith("http:"),
    [oauth.customFetch]: (/** @type {string} */ url, /** @type {any} */ init) =>
      fetch(url, init).catch(() => {
        throw failure(issuer, "issuer_unavailable", unreachable);
      }),
  };
}

/**
 * Reads the issuer's metadata, and runs a step with it. Throws only a {@link Problem}.
 * @template T
 * @param {Issuer} issuer @param {(server: oauth.AuthorizationServer) => Promise<T>} step
 */
async function withMetadata(issuer, step) {
  try {
    const url = new URL(issuer.url);
    const response = await oauth.discoveryRequest(url, optionsFor(issuer));
    return await step(await oauth.processDiscoveryResponse(url, response));
  } catch (e) {
    throw explained(issuer, e);
  }
}

/**
 * Returns the scopes to ask for. Some issuers refuse a scope that they do not list.
 * @param {Issuer} issuer @param {oauth.AuthorizationServer} server
 */
function scopeFor(issuer, server) {
  const offered = server.scopes_supported ?? [issuer.name_claim === "email" ? "email" : "profile"];
  return ["openid", ...SCOPES.filter((scope) => offered.includes(scope))].join(" ");
}

/**
 * Returns a new attempt, and the URL of its login page.
 * @param {Issuer} issuer @param {boolean} isSilent true if the issuer must not ask the person
 */
export function authorize(issuer, isSilent) {
  return withMetadata(issuer, async (server) => {
    const { origin, protocol } = new URL(issuer.url);
    // The content security policy would block it, but only after the person has logged in.
    if (URL.parse(server.token_endpoint ?? "")?.origin !== origin)
      throw failure(issuer, "unsupported", `has no token endpoint at ${origin}`);
    const url = URL.parse(server.authorization_endpoint ?? "");
    if (!url || !["https:", protocol].includes(url.protocol))
      throw failure(issuer, "unsupported", "has no authorization endpoint with https");
    /** @type {Attempt} */
    const attempt = {
      issuer,
      state: oauth.generateRandomState(),
      nonce: oauth.generateRandomNonce(),
      verifier: oauth.generateRandomCodeVerifier(),
    };
    const params = {
      response_type: "code",
      client_id: issuer.client_id,
      redirect_uri: redirectUri(),
      scope: scopeFor(issuer, server),
      state: attempt.state,
      nonce: attempt.nonce,
      code_challenge: await oauth.calculatePKCECodeChallenge(attempt.verifier),
      code_challenge_method: "S256",
      ...(isSilent && { prompt: "none" }),
    };
    for (const [name, value] of Object.entries(params)) url.searchParams.set(name, value);
    return { attempt, url: url.href };
  });
}

/** @param {oauth.TokenEndpointResponse} result @returns {Tokens} */
function tokensOf(result) {
  const claims = oauth.getValidatedIdTokenClaims(result);
  if (!claims || !result.id_token) throw new Error("it has no ID token");
  const lifetimeMs = (claims.exp - claims.iat) * 1000;
  return { idToken: result.id_token, lifetimeMs, refreshToken: result.refresh_token };
}

/** Exchanges the code of a callback. @param {Attempt} attempt @param {URLSearchParams} callback */
export function redeem({ issuer, state, nonce, verifier }, callback) {
  const client = clientOf(issuer);
  return withMetadata(issuer, async (server) => {
    const response = await oauth.authorizationCodeGrantRequest(
      server,
      client,
      oauth.None(),
      oauth.validateAuthResponse(server, client, callback, state),
      redirectUri(),
      verifier,
      optionsFor(issuer),
    );
    const checks = { expectedNonce: nonce };
    return tokensOf(await oauth.processAuthorizationCodeResponse(server, client, response, checks));
  });
}

/** @param {Issuer} issuer @param {string} refreshToken */
export function refresh(issuer, refreshToken) {
  const client = clientOf(issuer);
  return withMetadata(issuer, async (server) => {
    const response = await oauth.refreshTokenGrantRequest(
      server,
      client,
      oauth.None(),
      refreshToken,
      optionsFor(issuer),
    );
    return tokensOf(await oauth.processRefreshTokenResponse(server, client, response));
  });
}

/** Revokes a refresh token, if the issuer can. @param {Issuer} issuer @param {string} token */
export function revoke(issuer, token) {
  const client = clientOf(issuer);
  return withMetadata(issuer, async (server) => {
    if (server.revocation_endpoint)
      await oauth.revocationRequest(server, client, oauth.None(), token, optionsFor(issuer));
  });
}
