import type { Job } from "./job.js";
import { type CallOptions, Keys, writeOf } from "./keys.js";
import { Lease } from "./lease.js";
import { acquire, type Lock, type LockOptions, lockPath } from "./lock.js";
import { type ClaimOptions, claim } from "./queue.js";
import { type ReadOptions, readPages } from "./reads.js";
import { Session, type SessionOptions } from "./session.js";
import { type ClientOptions, settingsOf } from "./settings.js";
import { endOf, now } from "./time.js";
import { Transport } from "./transport.js";
import { bytes, checked, decodeItem, decodeKey, decodeValue, digits } from "./values.js";
import type { Data, Difference, Holder, Revision, WireItem, WireKey, WireValue } from "./values.js";
import { type Update, type WatchOptions, watch, watchDocument } from "./watch.js";

/** A client of one cluster. It fails over, and a write that it retries is applied once. */
export class Client extends Keys {
  readonly #transport: Transport;

  /** The endpoints default to COPYCAT_ENDPOINT, which separates them by commas. */
  constructor(endpoints?: string | readonly string[], options: ClientOptions = {}) {
    const transport = new Transport(settingsOf(endpoints, options));
    super(transport);
    this.#transport = transport;
  }

  /**
   * Claims a job that was pushed below the prefix, or returns undefined after `waitMs`. The job
   * stays in the queue until it is finished, and goes to another worker if this one dies.
   */
  async claim(prefix: Data, options: ClaimOptions = {}): Promise<Job | undefined> {
    return claim(this.#transport, bytes(prefix), options);
  }

  /** Opens a session for ephemeral keys. */
  async session(options: SessionOptions = {}): Promise<Session> {
    return new Session(await Lease.open(this.#transport, options));
  }

  /** Waits for a lock, and keeps it until it is released or lost. It is not reentrant. */
  lock(name: Data, options: LockOptions & { shared?: boolean } = {}): Promise<Lock> {
    const ask = () => ({ params: { mode: options.shared ? "shared" : undefined } });
    return acquire(this.#transport, name, options, ask);
  }

  /** Waits for some of `limit` permits, one by default. All users must name the same limit. */
  semaphore(
    name: Data,
    limit: number,
    options: LockOptions & { permits?: number } = {},
  ): Promise<Lock> {
    const ask = () => ({ params: { limit: digits(limit), permits: options.permits } });
    return acquire(this.#transport, name, options, ask);
  }

  /** Waits to become the leader, and announces `value` to callers of `leader`. */
  elect(name: Data, value: Data, options: LockOptions = {}): Promise<Lock> {
    return acquire(this.#transport, name, options, () => ({ body: bytes(value) }));
  }

  /** Returns the first holder of a lock, or null if there is none within `waitMs`. */
  async leader(
    name: Data,
    { waitMs = 0, consistency, signal }: ReadOptions & { waitMs?: number } = {},
  ): Promise<Holder | null> {
    type Found = { holders: (Omit<Holder, "value"> & WireValue)[] } | null;
    const [path, end] = [lockPath(name), endOf(waitMs)];
    const params = { consistency };
    do {
      const call = { params, missing: "lock_not_found", waitMs: end - now(), end, signal };
      const first = (await this.#transport.request<Found>("GET", path, call)).body?.holders[0];
      if (first) return { session: first.session, token: first.token, value: decodeValue(first) };
    } while (now() < end);
    return null;
  }

  /**
   * Yields the keys with a prefix, and then their changes, until the client closes. It lists them
   * again after a trim or a restore. Only its first list gives up in an outage.
   */
  watch(prefix: Data, options: WatchOptions = {}): AsyncGenerator<Update, void> {
    return watch(this.#transport, checked(prefix), options);
  }

  /**
   * Yields the keys with a prefix as one nested document, at once and after each change, until the
   * client closes. Only the first read fails in an outage, or if the prefix has no keys.
   */
  watchDocument<T = Record<string, unknown>>(
    prefix: Data,
    { signal }: { signal?: AbortSignal } = {},
  ): AsyncGenerator<T, void> {
    return watchDocument<T>(this.#transport, checked(prefix), signal);
  }

  /** Returns the retained changes of a key, the newest first. */
  async history(
    key: Data,
    { limit, consistency, signal }: ReadOptions & { limit?: number } = {},
  ): Promise<Revision[]> {
    type Found = WireItem & Omit<Revision, "item">;
    const call = { params: { key: checked(key), consistency }, signal };
    const found = await readPages<Found>(this.#transport, "history", "versions", call, limit);
    return found.map((it) => ({ index: it.index, kind: it.kind, item: decodeItem(it) }));
  }

  /** Compares the keys at the index `since` with those at `to`, or with the current ones. */
  async diff(
    prefix: Data,
    since: number,
    { to, consistency, signal }: ReadOptions & { to?: number } = {},
  ): Promise<Difference[]> {
    type Found = WireKey & { from: WireItem | null; to: WireItem | null };
    const call = { params: { prefix: checked(prefix), from: since, to, consistency }, signal };
    return (await readPages<Found>(this.#transport, "diff", "differences", call)).map((it) => ({
      key: decodeKey(it),
      before: it.from && decodeItem(it.from),
      after: it.to && decodeItem(it.to),
    }));
  }

  /** Reverts the write at an index, unless its keys have changed. Returns the new index. */
  async undo(index: number, options: CallOptions = {}): Promise<number> {
    const call = writeOf({}, options, `{"index":${digits(index)}}`);
    return (await this.send<{ index: number }>("POST", "undo", call)).index;
  }

  /** Ends the client's calls, watches, sessions, locks and claims, and closes its connections. */
  close(): Promise<void> {
    return this.#transport.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
