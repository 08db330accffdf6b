import { ConditionFailed, CopycatError, SessionLost } from "./errors.js";
import { type ReadOptions, readKey, readPages, readPrefix } from "./reads.js";
import { putBack, take, warnOfLoss } from "./take.js";
import { endOf, now, sleep } from "./time.js";
import type { Call, Params, Transport } from "./transport.js";
import { allOf, type Condition, type Operation, type Result } from "./txn.js";
import { bytes, checked, decodeItem, decodeKey, digits, duration } from "./values.js";
import type { Data, Item, WireItem, WireKey } from "./values.js";

const LONGEST_CONFLICT_PAUSE_MS = 1000;
// Servers give this type to a value without one, but only if it is valid text.
const INFERRED_TYPE = "text/plain; charset=utf-8";

export interface CallOptions {
  /** Ends the call with an `AbortError`, which tells the outcome. */
  signal?: AbortSignal;
}

export interface WriteOptions extends CallOptions {
  /**
   * The call throws `ConditionFailed` if the key has another version. A missing key has 0, so pass
   * `item?.version ?? 0`, or use `update`. Passing `undefined` throws a `TypeError`.
   */
  version?: number;
}

export interface PutOptions extends WriteOptions {
  ttlMs?: number;
  contentType?: string;
}

export function writeOf(params: Params, options: PutOptions, body?: Data): Call {
  if (typeof options !== "object") throw new TypeError("expected options such as `{ version }`");
  const { version, contentType, signal } = options;
  const headers: Record<string, string> = {};
  if (version === 0) headers["if-none-match"] = "*";
  else if (version !== undefined) headers["if-match"] = `"${digits(version)}"`;
  else if ("version" in options) {
    throw new TypeError(
      "`version` is undefined: use update() or `{ version: item?.version ?? 0 }`, " +
        "or leave `version` out to overwrite the key",
    );
  }
  if (contentType) {
    if (/[^ -~]/.test(contentType)) throw new TypeError("the content type has invalid characters");
    headers["content-type"] = contentType;
  }
  const ttl = duration(options.ttlMs);
  // `fetch` would name a type for a string, and so turn a boolean or a number into one.
  const bytes = typeof body === "string" ? new TextEncoder().encode(body) : body;
  return { params: { ...params, ttl }, body: bytes, headers, signal, write: true };
}

export function transactionOf(
  when: readonly Condition[],
  yes: Operation[],
  no: Operation[] = [],
): string {
  const json = (branch: Operation[]) => `[${branch.map((it) => `${it.operation}`)}]`;
  return `{"if":${allOf(...when).condition},"then":${json(yes)},"else":${json(no)}}`;
}

/** Operations on keys, which clients and locks have alike. */
export class Keys {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Sends a write, or a wait that leads to one. Locks add their fence here. */
  protected async send<T>(method: string, path: string, call: Call): Promise<T> {
    return (await this.#transport.request<T>(method, path, call)).body;
  }

  /** Reads a key, now or `at` a past index. Returns null if it does not exist. */
  async get(key: Data, options: ReadOptions & { at?: number } = {}): Promise<Item | null> {
    return (await readKey(this.#transport, checked(key), options)).items[0] ?? null;
  }

  /** Lists the keys of one state in order. With only `limit`, each page has its own state. */
  async list(
    prefix: Data = "",
    { at, limit, consistency, signal }: ReadOptions & { at?: number; limit?: number } = {},
  ): Promise<Item[]> {
    if (limit === undefined) {
      const options = { at, consistency, signal };
      return (await readPrefix(this.#transport, checked(prefix), options)).items;
    }
    const call = { params: { prefix: checked(prefix), at, consistency }, signal };
    return (await readPages<WireItem>(this.#transport, "kv", "items", call, limit)).map(decodeItem);
  }

  /** Sets a key, and returns its new version. */
  async put(key: Data, value: Data, options: PutOptions = {}): Promise<number> {
    const call = writeOf({ key: checked(key) }, options, bytes(value));
    return (await this.send<{ version: number }>("PUT", "kv", call)).version;
  }

  /**
   * Sets a key to what `change` makes of it, and returns the new version. If another write comes
   * between, `change` is called again. The key keeps its content type and its session, and its TTL
   * starts again, unless the options replace them.
   */
  async update(
    key: Data,
    change: (item: Item | undefined) => Data | Promise<Data>,
    options: Omit<PutOptions, "version"> = {},
  ): Promise<number> {
    const [name, { signal }] = [checked(key), options];
    const read = { params: { key: name, meta: "" }, missing: "key_not_found", signal };
    for (let pause = 10; ; pause = Math.min(pause * 2, LONGEST_CONFLICT_PAUSE_MS)) {
      const found = await this.send<WireItem | null>("GET", "kv", read);
      const value = bytes(await change(found ? decodeItem(found) : undefined));
      const kept = found?.content_type === INFERRED_TYPE ? undefined : found?.content_type;
      const contentType = options.contentType ?? kept;
      const how = { ...options, contentType, version: found?.version ?? 0 };
      // Only the server knows of a `touch` meanwhile, which changes no version.
      const call = writeOf({ key: name, keep: "" }, how, value);
      try {
        return (await this.send<{ version: number }>("PUT", "kv", call)).version;
      } catch (error) {
        const isConflict = error instanceof ConditionFailed && error.outcome === "not_applied";
        // Whatever an earlier attempt wrote has ended with its session.
        if (!isConflict && !(error instanceof SessionLost)) throw error;
      }
      await sleep(pause * Math.random(), [signal, this.#transport.closing]);
    }
  }

  /** Lets an existing key live for `ttlMs` from this call on. Its value and version stay. */
  async touch(key: Data, ttlMs: number, options: WriteOptions = {}): Promise<void> {
    await this.send("POST", "kv", writeOf({ key: checked(key), touch: "" }, { ...options, ttlMs }));
  }

  /** Deletes a key. Returns true if it existed. */
  async delete(key: Data, options: WriteOptions = {}): Promise<boolean> {
    const call = writeOf({ key: checked(key) }, options);
    return (await this.send<{ deleted: boolean }>("DELETE", "kv", call)).deleted;
  }

  /** Deletes the keys with a non-empty prefix, 10,000 at a time. Returns their number. */
  async deletePrefix(prefix: Data, options: CallOptions = {}): Promise<number> {
    const call = writeOf({ prefix: checked(prefix), limit: 10_000 }, options);
    for (let count = 0; ; ) {
      try {
        const done = await this.send<{ deleted: number; more: boolean }>("DELETE", "kv", call);
        count += done.deleted;
        if (!done.more) return count;
      } catch (error) {
        if (count && error instanceof CopycatError) error.outcome = "unknown";
        throw error;
      }
    }
  }

  /** Adds to a counter, and returns the sum. `ttlMs` applies only if this creates the key. */
  async add(
    key: Data,
    amount: number | bigint = 1,
    options: WriteOptions & { ttlMs?: number } = {},
  ): Promise<bigint> {
    const call = writeOf({ key: checked(key), add: digits(amount) }, options);
    return BigInt((await this.send<{ value: string }>("POST", "kv", call)).value);
  }

  /** Appends to the queue with this prefix. Returns the new key. */
  async push(
    prefix: Data,
    value: Data,
    options: Omit<PutOptions, "version"> = {},
  ): Promise<Uint8Array> {
    const call = writeOf({ prefix: checked(prefix) }, options, bytes(value));
    return decodeKey(await this.send<WireKey>("POST", "kv", call));
  }

  /**
   * Takes the oldest item of a queue, or returns null after `waitMs`, which may be Infinity. A call
   * that is aborted puts its item back. The item is lost if its taker dies: see `Client.claim`.
   */
  async pop(
    prefix: Data,
    { waitMs = 0, signal }: CallOptions & { waitMs?: number } = {},
  ): Promise<Item | null> {
    type Page = { items?: WireItem[]; index?: number };
    const first = { prefix: checked(prefix), limit: 1 };
    const end = endOf(waitMs);
    const call = { ...writeOf({ ...first, return: "" }, { signal }), end, settle: true };
    const undo = async ({ items, index = 0 }: Page) =>
      items?.[0] && putBack(this.#transport, items[0], index);
    const lose = ({ items }: Page, error: unknown) => items?.[0] && warnOfLoss(items[0], error);
    let precheck = false;
    // A long wait begins with a read, which unlike a write can be retried through any outage.
    for (let isDue = waitMs < this.#transport.settings.timeoutMs; ; ) {
      if (isDue) {
        const sending = this.send<Page | null>("DELETE", "kv", { ...call, precheck });
        const taking = sending.then((page) => page ?? {});
        const { items } = await take(this.#transport, signal, taking, undo, lose);
        if (items?.[0]) return decodeItem(items[0]);
      }
      if (now() >= end) return null;
      const peek = { params: { ...first, values: "none" }, waitMs: end - now(), end, signal };
      isDue = Boolean((await this.send<Page>("GET", "kv", peek)).items?.length);
      precheck = true;
    }
  }

  /** Atomically runs `then` if all of `when` hold, or else `otherwise`. See `txn`. */
  async transaction<
    const Then extends readonly Operation[],
    const Otherwise extends readonly Operation[] = [],
  >(
    when: readonly Condition[],
    then: Then,
    otherwise?: Otherwise,
    options: CallOptions = {},
  ): Promise<Result<Then, Otherwise>> {
    type Done = { succeeded: boolean; results: never[]; index: number };
    const [yes, no] = [[...then], [...(otherwise ?? [])]];
    const body = transactionOf(when, yes, no);
    const done = await this.send<Done>("POST", "transactions", writeOf({}, options, body));
    const results = done.results.map((it, at) => (done.succeeded ? yes : no)[at]?.decode(it));
    return { ...done, results } as Result<Then, Otherwise>;
  }
}
