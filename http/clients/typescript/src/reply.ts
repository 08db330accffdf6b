// Turns the end of one attempt into a result or an error. `Unavailable` is worth a retry.

import type { Head } from "./connector.js";
import {
  ConditionFailed,
  CopycatError,
  LockHeld,
  LockLost,
  SessionLost,
  Unavailable,
} from "./errors.js";

export const NDJSON = "application/x-ndjson";

export interface Expected {
  /** This error code gives a body of null. */
  missing?: string;
  /** A success is the bytes of a value, and not JSON. */
  raw?: boolean;
  /** A success is a document of the user, which stays text. */
  document?: boolean;
}

const decoder = new TextDecoder();
const TRANSIENT = [408, 429, 502, 503, 504];
const BY_CODE = new Map<string, typeof CopycatError>([
  ["version_mismatch", ConditionFailed],
  ["lock_held", LockHeld],
  ["waiter_removed", LockHeld],
  ["lock_token_stale", LockLost],
  ["session_expired", SessionLost],
  ["session_not_found", SessionLost],
]);

/** Returns whether a write stays in doubt because the token that could repeat it has ended. */
export function isCutOff(error: unknown): boolean {
  return error instanceof CopycatError && error.status === 401 && error.outcome === "unknown";
}

/** Returns the same refusal as an error that is worth a retry. */
export function asOutage({ code, message, outcome, status, problem }: CopycatError): Unavailable {
  return Object.assign(new Unavailable(code, "", outcome), { message, status, problem });
}

/** Parses JSON. Sums become strings, because a number cannot hold 64 bits. */
function parse(json: string) {
  try {
    // The pattern cannot match inside a string, where quotes are escaped.
    return JSON.parse(json.replace(/([{,]\s*"value":\s*)(-?\d+)/g, '$1"$2"'));
  } catch {
    return undefined;
  }
}

/** Returns the body of a success, or else the error. */
export function interpret(endpoint: string, response: Head, data: Uint8Array, call: Expected) {
  const { status, headers } = response;
  const isSuccess = status >= 200 && status < 300;
  const header = headers.get("copycat-index") ?? null;
  const index = Number(header);
  const isOurs = header !== null || Boolean(headers.get("copycat-served-by"));
  if (!Number.isSafeInteger(index)) {
    return new CopycatError("bad_reply", `the index ${header} is not a safe integer`, "unknown");
  }
  if (isOurs && status === 304) return { body: null, index };
  const contentType = headers.get("content-type") ?? "";
  if (isOurs && isSuccess && call.raw) {
    // A proxy that compresses may weaken the tag, or add a suffix.
    const version = Number(/^(?:W\/)?"(\d+)["-]/.exec(headers.get("etag") ?? "")?.[1]);
    if (version) return { body: { value: data, version, contentType }, index };
    return new CopycatError("bad_reply", `${endpoint} sent a value without its version as ETag`);
  }
  const content = decoder.decode(data);
  if (isOurs && isSuccess && call.document) return { body: content, index };
  if (isOurs && contentType.startsWith(NDJSON)) {
    const items = content.trimEnd().split("\n").map(parse);
    const last = items.pop();
    if (last?.end && items.every(Boolean)) return { body: items, index };
    return new Unavailable("bad_reply", `the list broke off: ${last?.error?.detail ?? endpoint}`);
  }
  const body = parse(content);
  if (isOurs && isSuccess && body) return { body, index };

  const isTransient = TRANSIENT.includes(status) || (isOurs && isSuccess);
  const Kind = isTransient ? Unavailable : CopycatError;
  let error: CopycatError;
  if (status >= 400 && body?.code && body.outcome) {
    if (body.code === call.missing) return { body: null, index };
    error = new (BY_CODE.get(body.code) ?? Kind)(body.code, `${body.detail}`, body.outcome);
    error.problem = body;
  } else if (response.type === "opaqueredirect" || (status >= 300 && status < 400)) {
    const target = headers.get("location") ?? "another address";
    error = new CopycatError("redirect", `${endpoint} redirects to ${target}`);
  } else {
    const detail = `${endpoint} sent status ${status} without a valid Copycat response`;
    const isRefusal = status >= 400 && status < 500;
    error = new Kind("bad_reply", detail, isRefusal ? "not_applied" : "unknown");
  }
  const after = headers.get("retry-after") ?? "";
  const pause = /^\d+$/.test(after) ? Number(after) * 1000 : Date.parse(after) - Date.now();
  error.retryAfterMs = Math.max(pause || 0, 0);
  error.status = status;
  return error;
}

type Failure = Error & { code?: unknown; syscall?: string; errors?: Failure[] };

function isUnsent({ code, syscall, errors }: Failure): boolean {
  if (errors) return errors.every(isUnsent);
  return syscall === "connect" || syscall === "getaddrinfo" || code === "UND_ERR_CONNECT_TIMEOUT";
}

/** Explains a failure of fetch. Browsers hide its cause, so there the outcome is always unknown. */
export function unanswered(endpoint: string, thrown: unknown): CopycatError {
  const cause: Failure = Object(Object(thrown).cause ?? thrown);
  const detail = `${endpoint}: ${cause.message || cause.code}`;
  if (/CERT(_|$)|^UNABLE_TO_VERIFY|^INVALID_(CA|PURPOSE)$/.test(`${cause.code}`)) {
    return new CopycatError("certificate", detail, "not_applied", { cause });
  }
  return isUnsent(cause)
    ? new Unavailable("unreachable", detail, "not_applied", { cause })
    : new Unavailable("no_reply", detail, "unknown", { cause });
}
