// Signs in and out, and notices when tokens are turned on or off, a token ends, or rights change.

import { Problem, ask } from "./api.js";
import { keepDialogs, mustStay } from "./draft.js";
import {
  forgetGrant,
  grantingIssuer,
  keepGrant,
  renewGrant,
  renewGrantIfDue,
  revokeGrant,
} from "./grant.js";
import { changed, live } from "./live.js";
import { leaveForLogin, logInBeside, logInHere } from "./login.js";
import { caller, isOpen } from "./rights.js";
import { bearer, keepSecret, storedSecret, token } from "./token.js";

/** @typedef {import("./login.js").Login} Login */
/** @typedef {import("./oidc.js").Issuer} Issuer */

const SELF = "/v1/auth/self";
/** Age in milliseconds after which the rights are read again. */
const RECHECK = 3000;
/** Interval of the checks of that age. */
const LOOK = 1000;

export const auth = {
  /** The reason why the sign-in page is shown, unless it is the first page. */
  reason: "",
  /** @type {Problem | null} Why the last sign-in through an issuer has failed. */
  problem: null,
};

let onChange = () => {};
/** The caller and its rights as text, to notice changes. Empty until the server has answered. */
let known = "";
let checked = -Infinity;
let checking = false;
let recovering = false;
/** True while the tab's own token is rotated. Its old secret may end before the new one arrives. */
let rotating = false;

/** @param {any} self null if a token is needed @param {string} [reason] */
function become(self, reason = "") {
  if (!self?.enabled) {
    keepSecret("");
    forgetGrant();
  }
  setCaller(self, reason);
}

/** @param {any} self null if nobody is signed in @param {string} reason */
function setCaller(self, reason) {
  const rights = self && { ...self, expires_in_ms: null, time_lags: null };
  const now = JSON.stringify({ rights, hasSecret: token.secret !== "" });
  if (self) auth.problem = null;
  caller.self = self;
  if (now === known) return;
  known = now;
  auth.reason = reason;
  onChange();
  if (self) keepDialogs(false);
}

/** Shows why a sign-in through an issuer has failed. @param {unknown} e */
function report(e) {
  auth.problem = Problem.of(e);
  changed();
}

/** Makes all views read again, because an ID token that had ended may have failed their reads. */
function readAgain() {
  live.actions += 1;
}

/** Signs a person out, but keeps the page if it has a draft or a dialog. */
function suspend() {
  keepDialogs(true);
  become(null, "Your sign-in has ended.");
}

/** Stops the page, but keeps its JWT, until the servers have the keys to verify that. */
function awaitIssuer() {
  keepDialogs(true);
  const reason = "The server works, but cannot reach your issuer to verify your JWT.";
  setCaller(null, `${reason} This page keeps trying.`);
}

/** Replaces an ID token that the server has refused. @param {Issuer} issuer */
async function recover(issuer) {
  if (await renewGrant()) {
    try {
      await identify();
      readAgain();
    } catch (e) {
      if (Problem.of(e).code !== "unauthenticated" || !grantingIssuer()) return;
      suspend();
      report(e);
    }
  } else if (grantingIssuer()) {
    suspend();
    // The issuer would send the tab back to its own server, which may be gone.
    if (mustStay() || token.base) return;
    auth.reason = "Renewing your sign-in…";
    await leaveForLogin(issuer, true).catch((e) => {
      auth.reason = "Your sign-in has ended.";
      report(e);
    });
  }
}

/** Handles a 401 for the tab's own token. */
async function refused() {
  if (rotating) return;
  const issuer = grantingIssuer();
  if (!issuer) {
    const turnedOn = known ? "Tokens were turned on." : "";
    become(null, token.secret ? "Your token was revoked or has expired." : turnedOn);
  } else if (!recovering) {
    recovering = true;
    await recover(issuer);
    recovering = false;
  }
}

/** Reads the caller's rights. @param {number} [patience] */
async function identify(patience) {
  const { secret } = token;
  checked = performance.now();
  try {
    const answer = await ask({ path: SELF }, { patience });
    if (secret === token.secret) {
      if (!caller.self) readAgain();
      become(answer.json);
    }
    return answer;
  } catch (e) {
    if (e instanceof Problem && secret === token.secret) {
      if (e.isMissing) become({ enabled: false });
      if (e.code === "unauthenticated") void refused();
      if (e.code === "issuer_unavailable") awaitIssuer();
    }
    throw e;
  }
}

async function check() {
  // Nothing is asked for the sign-in page: each refusal is a line in the audit log.
  if (checking || recovering || (!caller.self && !token.secret)) return;
  checking = true;
  await identify().catch(() => {});
  checking = false;
}

/** Signs in, or throws a {@link Problem}. @param {string} secret */
export async function signIn(secret) {
  if (!/^[!-~]+$/.test(secret)) {
    const detail = "a token has no spaces and only ASCII characters: copy it again";
    throw new Problem(0, { code: "bad_request", detail });
  }
  const { json } = await ask({ path: SELF, headers: bearer(secret) });
  revokeGrant();
  forgetGrant();
  keepSecret(secret);
  become(json);
}

/**
 * Rotates the tab's own token, and goes on with the new secret.
 * @param {() => Promise<import("./api.js").Answer>} rotate
 */
export async function rotateOwn(rotate) {
  rotating = true;
  const answer = await rotate().finally(() => {
    rotating = false;
  });
  keepSecret(answer.json.token);
  // The stream may have ended with the old secret. The page connects anew, and keeps its dialog.
  keepDialogs(true);
  onChange();
  keepDialogs(false);
  return answer;
}

/** Signs in with an ID token, if the server accepts it. @param {Login} login */
async function admit({ issuer, tokens }) {
  const { json } = await ask({ path: SELF, headers: bearer(tokens.idToken) });
  keepGrant(issuer, tokens);
  become(json);
  readAgain();
}

/** Sends the person to an issuer's login page. @param {Issuer} issuer */
export async function signInThrough(issuer) {
  auth.problem = null;
  changed();
  try {
    if (mustStay()) await admit(await logInBeside(issuer));
    else await logInHere(issuer);
  } catch (e) {
    report(e);
  }
}

export function signOut() {
  revokeGrant();
  become(null, "You are signed out.");
}

/**
 * Replaces `/v1/dashboard` for a token without a right to the cluster. The state has no members,
 * and its `leader` only says whether there is one.
 * @param {number} patience
 */
export async function glimpse(patience) {
  const [{ headers }, ready] = await Promise.all([
    identify(patience),
    ask({ path: "/readyz" }, { patience }).catch((e) => e),
  ]);
  const [id, index] = ["served-by", "index"].map((name) => Number(headers.get(`copycat-${name}`)));
  const server = { id, commit_index: index, applied_index: index };
  const cluster = { members: [], leader: (ready.body?.checks?.leader ?? "ok") === "ok" };
  return { json: { state: { server, cluster, checks: {} } } };
}

/**
 * Calls `listener` once the caller is known, and at each change.
 * @param {Promise<Login | null>} login the one with which the page was loaded
 * @param {() => void} listener
 */
export async function watchCaller(login, listener) {
  onChange = listener;
  await login.then((found) => found && admit(found)).catch(report);
  token.onRefused = check;
  void check();
  setInterval(() => {
    renewGrantIfDue();
    const due = !isOpen() && !document.hidden && performance.now() - checked > RECHECK;
    if (due || !known) void check();
  }, LOOK);
  // A page from the browser's cache must not undo a later sign-out.
  addEventListener("pageshow", (e) => {
    if (e.persisted && storedSecret() !== token.secret) location.reload();
  });
}
