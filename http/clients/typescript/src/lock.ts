import { CopycatError, LockHeld, SessionLost } from "./errors.js";
import { Keys } from "./keys.js";
import { Lease } from "./lease.js";
import { loaded, ownerName } from "./platform.js";
import { isCutOff } from "./reply.js";
import { awhile, endOf, now, sleep } from "./time.js";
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
    const until = call.write && !call.settle ? undefined : this.lost;
    const fence = call.write
      ? { params: { ...call.params, lock: this.name, token: this.token }, until }
      : { until };
    return (await this.#lease.sendFenced<T>(method, path, { ...call, ...fence })).body;
  }
}

export function lockPath(name: Data): string {
  const segment = percent(checked(name));
  // Fetch resolves dot segments, even if they are percent-encoded.
  if (/^\.{0,2}$/.test(segment)) throw new RangeError(`a lock cannot be named "${segment}"`);
  return `locks/${segment}`;
}

/**
 * Waits for a lock. The task that awaits this very promise counts as the holder, so callers must
 * return it as it is, and not from an async function.
 */
export function acquire(
  transport: Transport,
  given: Data,
  options: LockOptions,
  ask: () => Call,
): Promise<Lock> {
  return new Promise((resolve, reject) => {
    const [name, path] = [checked(given), lockPath(given)];
    const cluster = [...transport.settings.endpoints].sort().join();
    const outer = loaded?.heldLocks() ?? [];
    // A task that the holder has started may well wait for the same lock.
    const within = outer.filter((it) => it.cluster === cluster && it.path !== path);
    const sessions = within.map((it) => it.session);
    const granted = ([lock, { id, lost }]: [Lock, Lease]) => {
      if (!loaded) return resolve(lock);
      loaded.handOver(outer, { cluster, path, session: id, lost }, () => resolve(lock));
    };
    waitFor(transport, name, options, ask(), sessions).then(granted).catch(reject);
  });
}

/** Waits for a lock in a session of its own, so that ending the session undoes any request. */
async function waitFor(
  transport: Transport,
  name: Data,
  options: LockOptions,
  ask: Call,
  within: number[],
): Promise<[Lock, Lease]> {
  const { waitMs = Infinity, signal } = options;
  const [path, end] = [lockPath(name), endOf(waitMs)];
  const session = { ...options, name: await ownerName(within) };
  try {
    const own = await Lease.lock(transport, path, ask, session);
    if (own.held && !own.lost.aborted) return [new Lock(own, name, own.held.token), own];
    await own.close();
  } catch (error) {
    const isFull = error instanceof CopycatError && error.code === "overloaded";
    // If the lock was granted after all, it expires.
    const mayPass = error instanceof LockHeld || transport.isOutage(error) || isCutOff(error);
    const needsSession = isFull || error instanceof SessionLost;
    if (!((mayPass && now() < end) || needsSession)) throw error;
  }
  // A wait needs its session beforehand, to keep its place and to be withdrawn.
  let lease = await Lease.open(transport, session, end);
  try {
    for (;;) {
      if (lease.lost.aborted) {
        void lease.close();
        lease = await Lease.open(transport, session, end);
      }
      try {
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
          return [new Lock(lease, name, body.token), lease];
        }
      } catch (error) {
        if (!(error instanceof CopycatError)) throw error;
        // The next session takes the client's current token, or fails to open.
        const isRevoked = error.code === "unauthenticated" && !transport.isOutage(error);
        if (isRevoked) lease.lose(error.message);
        const isTransient = isRevoked || error instanceof SessionLost || transport.isOutage(error);
        if (!isTransient || now() >= end) throw error;
        const pause = Math.max(error.retryAfterMs, lease.attemptTimeoutMs);
        await sleep(Math.min(pause, end - now()), [signal, transport.closing]);
        if (now() >= end) throw error;
      }
      if (now() >= end) throw new LockHeld("lock_held", `${path} was not granted in ${waitMs} ms`);
    }
  } catch (error) {
    // In an outage, the caller waits for one attempt, and the others go on in the background.
    await awhile(lease.attemptTimeoutMs, lease.close());
    throw error;
  }
}
