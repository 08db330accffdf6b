// Signs in and out, and notices when tokens are turned on or off, a token ends, or rights change.

import { Problem, ask } from "./api.js";
import { caller, isOpen } from "./rights.js";
import { bearer, keepSecret, storedSecret, token } from "./token.js";

const SELF = "/v1/auth/self";
/** Age in milliseconds after which the rights are read again. */
const RECHECK = 3000;
/** Interval of the checks of that age. */
const LOOK = 1000;

export const auth = {
  /** The reason why the sign-in page is shown, unless it is the first page. */
  reason: "",
};

let onChange = () => {};
/** The caller and its rights as text, to notice changes. Empty until the server has answered. */
let known = "";
let checked = -Infinity;
let checking = false;

/** @param {any} self null if a token is needed @param {string} [reason] */
function become(self, reason = "") {
  const now = JSON.stringify(self && { ...self, expires_in_ms: null, time_lags: null });
  if (!self?.enabled) keepSecret("");
  caller.self = self;
  if (now === known) return;
  known = now;
  auth.reason = reason;
  onChange();
}

/** Reads the caller's rights. @param {number} [patience] */
async function identify(patience) {
  const { secret } = token;
  checked = performance.now();
  try {
    const answer = await ask({ path: SELF }, { patience });
    if (secret === token.secret) become(answer.json);
    return answer;
  } catch (e) {
    if (e instanceof Problem && secret === token.secret) {
      const turnedOn = known ? "Tokens were turned on." : "";
      if (e.isMissing) become({ enabled: false });
      if (e.code === "unauthenticated")
        become(null, secret ? "Your token was revoked or has expired." : turnedOn);
    }
    throw e;
  }
}

async function check() {
  // Nothing is asked for the sign-in page: each refusal is a line in the audit log.
  if (checking || !caller.self) return;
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
  keepSecret(secret);
  become(json);
}

export function signOut() {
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

/** Calls `listener` once the caller is known, and at each change. @param {() => void} listener */
export function watchCaller(listener) {
  onChange = listener;
  token.onRefused = check;
  void check();
  setInterval(() => {
    const due = !isOpen() && !document.hidden && performance.now() - checked > RECHECK;
    if (due || !known) void check();
  }, LOOK);
  // A page from the browser's cache must not undo a later sign-out.
  addEventListener("pageshow", (e) => {
    if (e.persisted && storedSecret() !== token.secret) location.reload();
  });
}
