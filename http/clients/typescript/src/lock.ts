import { LockHeld, SessionLost, Unavailable } from "./errors.js";
import { Keys } from "./keys.js";
import { Lease } from "./lease.js";
import { endOf, now, sleep } from "./time.js";
import type { Call, Transport } from "./transport.js";
import { checked, type Data, percent } from "./values.js";

export interface LockOptions {
  /** The lock passes on after this long without a keep-alive, 15 s by default. */
  ttlMs?: number;
  /** The call throws `LockHeld` after this wait, which has no limit by default. */
  waitMs?: number;
  /** If the holder's session expires, nobody gets the lock for this long. */
  lockDelayMs?: number;
  /** Ends the wait, and undoes a grant that crosses it. It has no effect on a returned lock. */
  signal?: AbortSignal;
}

/** A held lock. Its writes are fenced: they throw `LockLost` once the lock has passed on. */
export class Lock extends Keys {
  readonly #lease: Lease;

  constructor(
    lease: Lease,
    readonly name: Data,
    /** The fencing token, for resources outside of the cluster. */
    readonly token: number,
  ) {
    super(lease.transport);
    this.#lease = lease;
  }

  /** Aborted before the lock can expire, at its release, and a keep-alive after a revocation. */
  get lost(): AbortSignal {
    return this.#lease.lost;
  }

  /** Releases the lock, or leaves it to expire if no server answers. It never throws. */
  release(): Promise<void> {
    return this.#lease.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  protected override async send<T>(method: string, path: string, call: Call): Promise<T> {
    // A loss ends a wait. A write goes on, because only the server knows its outcome.
    const fence = call.write
      ? { params: { ...call.params, lock: this.name, token: this.token } }
      : { until: this.lost };
    return (await this.#lease.send<T>(method, path, { ...call, ...fence })).body;
  }
}

export function lockPath(name: Data): string {
  const segment = percent(checked(name));
  // Fetch resolves dot segments, even if they are percent-encoded.
  if (/^\.{0,2}$/.test(segment)) throw new RangeError(`a lock cannot be named "${segment}"`);
  return `locks/${segment}`;
}

/** Waits for a lock in a session of its own, so that ending the session undoes any request. */
export async function acquire(transport: Transport, given: Data, options: LockOptions, ask: Call) {
  const { waitMs = Infinity, signal } = options;
  const [name, path, end] = [checked(given), lockPath(given), endOf(waitMs)];
  let lease = await Lease.open(transport, options);
  try {
    for (;;) {
      try {
        if (lease.lost.aborted) {
          void lease.close();
          lease = await Lease.open(transport, options);
        }
        const { body } = await lease.send<{ token?: number }>("PUT", path, {
          body: ask.body,
          // With `queue`, the session keeps its place between polls and across servers.
          params: { ...ask.params, session: lease.id, queue: waitMs ? "" : undefined },
          waitMs: Math.min(end - now(), lease.ttlMs / 2),
          signal,
          until: lease.lost,
        });
        if (signal?.aborted) continue; // The next request throws the error.
        if (body.token && !lease.lost.aborted) {
          lease.held = { path, token: body.token };
          return new Lock(lease, name, body.token);
        }
      } catch (error) {
        const isTransient = error instanceof Unavailable || error instanceof SessionLost;
        if (!isTransient || now() >= end) throw error;
        const pause = Math.max(error.retryAfterMs, lease.attemptTimeoutMs);
        await sleep(Math.min(pause, end - now()), [signal, transport.closing]);
        if (now() >= end) throw error;
      }
      if (now() >= end) throw new LockHeld("lock_held", `${path} was not granted in ${waitMs} ms`);
    }
  } catch (error) {
    // In an outage, the caller waits for one attempt, and the others go on in the background.
    const closed = new AbortController();
    void lease.close().then(() => closed.abort());
    await sleep(lease.attemptTimeoutMs, [closed.signal]);
    throw error;
  }
}
