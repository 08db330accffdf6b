import { CopycatError } from "./errors.js";
import { readKey, readPages, readPrefix } from "./reads.js";
import { endOf, now } from "./time.js";
import type { Call, Params, Transport } from "./transport.js";
import { allOf, type Condition, type Operation, type Result } from "./txn.js";
import { bytes, checked, decodeItem, decodeKey, digits, duration } from "./values.js";
import type { Data, Item, WireItem, WireKey } from "./values.js";

export interface CallOptions {
  /** Ends the call with an `AbortError`, which tells the outcome. */
  signal?: AbortSignal;
}

export interface WriteOptions extends CallOptions {
  /** The call throws `ConditionFailed` if the key has another version. A missing key has 0. */
  version?: number;
}

export interface PutOptions extends WriteOptions {
  ttlMs?: number;
  contentType?: string;
}

export function writeOf(params: Params, options: PutOptions, body?: Data): Call {
  const { version, contentType, signal } = options;
  const headers: Record<string, string> = {};
  if (version === 0) headers["if-none-match"] = "*";
  else if (version !== undefined) headers["if-match"] = `"${digits(version)}"`;
  if (contentType) {
    if (/[^ -~]/.test(contentType)) throw new TypeError("the content type has invalid characters");
    headers["content-type"] = contentType;
  }
  const ttl = duration(options.ttlMs);
  return { params: { ...params, ttl }, body, headers, signal, write: true };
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
  async get(key: Data, options: CallOptions & { at?: number } = {}): Promise<Item | null> {
    return (await readKey(this.#transport, checked(key), options)).items[0] ?? null;
  }

  /** Lists the keys of one state in order. With only `limit`, each page has its own state. */
  async list(
    prefix: Data = "",
    { at, limit, signal }: CallOptions & { at?: number; limit?: number } = {},
  ): Promise<Item[]> {
    if (limit === undefined) {
      return (await readPrefix(this.#transport, checked(prefix), { at, signal })).items;
    }
    const call = { params: { prefix: checked(prefix), at }, signal };
    return (await readPages<WireItem>(this.#transport, "kv", "items", call, limit)).map(decodeItem);
  }

  /** Sets a key, and returns its new version. */
  async put(key: Data, value: Data, options: PutOptions = {}): Promise<number> {
    const call = writeOf({ key: checked(key) }, options, bytes(value));
    return (await this.send<{ version: number }>("PUT", "kv", call)).version;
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
    const call = writeOf({ prefix: checked(prefix) }, options);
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
  async push(prefix: Data, value: Data, options: Omit<PutOptions, "version"> = {}) {
    const call = writeOf({ prefix: checked(prefix) }, options, bytes(value));
    return decodeKey(await this.send<WireKey>("POST", "kv", call));
  }

  /**
   * Takes the oldest item of a queue, or returns null after `waitMs`, which may be Infinity. A call
   * whose outcome is unknown may have taken an item.
   */
  async pop(
    prefix: Data,
    { waitMs = 0, signal }: CallOptions & { waitMs?: number } = {},
  ): Promise<Item | null> {
    type Page = { items?: WireItem[] };
    const first = { prefix: checked(prefix), limit: 1 };
    const take = writeOf({ ...first, return: "" }, { signal });
    for (const end = endOf(waitMs); ; ) {
      let { items } = await this.send<Page>("DELETE", "kv", take);
      if (items?.[0]) return decodeItem(items[0]);
      while (!items?.length) {
        if (now() >= end) return null;
        const peek = { params: { ...first, values: "none" }, waitMs: end - now(), signal };
        ({ items } = await this.send<Page>("GET", "kv", peek));
      }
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
    const json = (branch: Operation[]) => `[${branch.map((it) => `${it.operation}`)}]`;
    const body = `{"if":${allOf(...when).condition},"then":${json(yes)},"else":${json(no)}}`;
    const done = await this.send<Done>("POST", "transactions", writeOf({}, options, body));
    const results = done.results.map((it, at) => (done.succeeded ? yes : no)[at]?.decode(it));
    return { ...done, results } as Result<Then, Otherwise>;
  }
}
