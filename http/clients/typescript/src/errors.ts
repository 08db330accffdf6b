/** After `unknown`, the write may have been applied, or may yet be. */
export type Outcome = "not_applied" | "applied" | "unknown";

/** A failed call. `code` is the server's, if it sent one. */
export class CopycatError extends Error {
  override name = "CopycatError";
  /** The HTTP status, if there was a response. */
  status?: number;
  /** The pause that the server asked for. */
  retryAfterMs = 0;
  /** The server's whole error. */
  problem?: Record<string, unknown>;

  constructor(
    readonly code: string,
    detail: string,
    public outcome: Outcome = "not_applied",
    options?: { cause?: unknown },
  ) {
    super(`${code}: ${detail.replace(/\p{Cc}/gu, encodeURIComponent)}`, options);
  }
}

/** No server served the call within the client's timeout. */
export class Unavailable extends CopycatError {
  override name = "Unavailable";
}

/** The call's signal was aborted (code `aborted`), or the client was closed (code `closed`). */
export class AbortError extends CopycatError {
  override name = "AbortError";
}

/** The key does not have the expected version. */
export class ConditionFailed extends CopycatError {
  override name = "ConditionFailed";
}

/** The lock was not granted within the wait. */
export class LockHeld extends CopycatError {
  override name = "LockHeld";
}

/** The lock is lost or released. */
export class LockLost extends CopycatError {
  override name = "LockLost";
}

/** The claim on a job has expired or was ended, or the job was deleted or replaced. */
export class ClaimLost extends CopycatError {
  override name = "ClaimLost";
}

/** The session has expired or was closed. */
export class SessionLost extends CopycatError {
  override name = "SessionLost";
}
