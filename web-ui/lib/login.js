// The way to an issuer's login page and back. The tab goes there itself, unless it would lose a
// draft. Then another window goes, and hands its callback to the tab.

import { Problem, sleep } from "./api.js";
import { ROOT } from "./root.js";
import { storeJson, storedJson } from "./storage.js";

/** @typedef {import("./oidc.js").Issuer} Issuer */
/** @typedef {{issuer: Issuer, tokens: import("./oidc.js").Tokens}} Login */

/** The page's opener policy cuts the link between two windows, so they talk through a channel. */
const CHANNEL = `copycat-login ${ROOT}`;
/** Time for the tab that has opened this window to take its callback. */
const HANDOVER_MS = 1500;
/** The errors with which an issuer says that it must ask the person. */
const NEEDS_PERSON = /^(login|interaction|consent|account_selection)_required$/;

/** @param {Issuer} issuer @param {boolean} isSilent true if the issuer must not ask the person */
export async function leaveForLogin(issuer, isSilent) {
  const oidc = await import("./oidc.js");
  const { attempt, url } = await oidc.authorize(issuer, isSilent);
  storeJson("login", { attempt, hash: location.hash });
  if (isSilent) location.replace(url);
  else location.assign(url);
}

/**
 * Goes to the login page. If the issuer cannot be reached, it may be newer than this document's
 * content security policy, so a new document tries once more.
 * @param {Issuer} issuer
 */
export async function logInHere(issuer) {
  try {
    await leaveForLogin(issuer, false);
  } catch (e) {
    if (Problem.of(e).code !== "issuer_unavailable") throw e;
    storeJson("login", { retry: issuer });
    location.reload();
  }
}

/**
 * Opens the login page in another window. The promise stays pending if the person closes that.
 * @param {Issuer} issuer @returns {Promise<Login>}
 */
export async function logInBeside(issuer) {
  const oidc = await import("./oidc.js");
  const { attempt, url } = await oidc.authorize(issuer, false);
  const channel = new BroadcastChannel(CHANNEL);
  window.open(url, "_blank", "noopener,popup,width=520,height=680");
  /** @type {URLSearchParams} */
  const callback = await new Promise((resolve) => {
    channel.onmessage = ({ data }) => {
      const params = new URLSearchParams(data.query);
      if (params.get("state") === attempt.state) resolve(params);
    };
  });
  channel.postMessage({ taken: attempt.state });
  channel.close();
  return { issuer, tokens: await oidc.redeem(attempt, callback) };
}

/**
 * Offers a callback to the other tabs, and closes this window if one of them waits for it.
 * @param {URLSearchParams} callback
 */
async function handOver(callback) {
  const channel = new BroadcastChannel(CHANNEL);
  let isTaken = false;
  channel.onmessage = ({ data }) => {
    if (data.taken !== callback.get("state")) return;
    isTaken = true;
    window.close();
  };
  channel.postMessage({ query: callback.toString() });
  await sleep(HANDOVER_MS);
  if (isTaken) return;
  const detail = "this sign-in was not started in this tab, or was already used";
  throw new Problem(0, { code: "invalid_callback", detail });
}

/**
 * Goes on with a login after the page has loaded, and takes its callback out of the address at
 * once. Returns null if there is nobody to sign in.
 * @returns {Promise<Login | null>}
 */
export async function resumeLogin() {
  const { attempt, hash, retry } = storedJson("login") ?? {};
  if (retry) {
    storeJson("login", null);
    await leaveForLogin(retry, false);
    return null;
  }
  const callback = new URLSearchParams(location.search);
  if (!["code", "state", "error"].some((name) => callback.has(name))) return null;
  const isOwn = attempt && attempt.state === callback.get("state");
  history.replaceState(null, "", location.pathname + (isOwn ? hash : ""));
  if (!isOwn) {
    await handOver(callback);
    return null;
  }
  storeJson("login", null);
  if (NEEDS_PERSON.test(callback.get("error") ?? "")) {
    const detail = `your sign-in at ${attempt.issuer.name} has ended`;
    throw new Problem(0, { code: callback.get("error"), detail });
  }
  const oidc = await import("./oidc.js");
  return { issuer: attempt.issuer, tokens: await oidc.redeem(attempt, callback) };
}
