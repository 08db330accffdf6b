import type { CopycatError } from "./errors.js";
import { type ReadOptions, readKey, readPrefix } from "./reads.js";
import { sleep } from "./time.js";
import type { Call, Transport } from "./transport.js";
import { type Data, decodeKey, decodeValue, text, type WireItem } from "./values.js";

export interface WatchOptions extends ReadOptions {
  /** Watches only this key, and not all that have it as a prefix. */
  exact?: boolean;
  /** Resumes after the index of an earlier update, without listing the keys first. */
  after?: number;
}

/** A change of a watched key. The value is null if the key was deleted or has expired. */
export interface Change {
  key: Uint8Array;
  value: Uint8Array | null;
  index: number;
}

/** The changes up to an index. With `reset`, they list all keys: forget any others. */
export class Update {
  constructor(
    readonly index: number,
    readonly reset: boolean,
    readonly changes: Change[],
  ) {}

  /** Brings a copy of the watched keys up to date. Keys that are not UTF-8 need a `nameOf`. */
  apply(values: Map<string, Uint8Array>, nameOf: (key: Uint8Array) => string = text): void {
    // The copy stays whole if `nameOf` throws, and a loop over it meets no key twice in a reset.
    const changes = new Map(this.changes.map(({ key, value }) => [nameOf(key), value]));
    if (this.reset) for (const name of values.keys()) if (!changes.has(name)) values.delete(name);
    for (const [name, value] of changes) {
      if (value) values.set(name, value);
      else values.delete(name);
    }
  }
}

const OUTAGE_PAUSE_MS = 500;

export async function* watch(transport: Transport, prefix: Data, options: WatchOptions) {
  const { exact, signal } = options;
  const range = exact ? { key: prefix } : { prefix };
  for (let { after, consistency } = options; ; ) {
    const isLocal = consistency === "sequential" || consistency === "stale";
    let update: Update;
    try {
      // A server that lags must not take a sequential watch back in time.
      const least = isLocal ? after : undefined;
      const isProbe = consistency !== options.consistency;
      const timeoutMs = isProbe ? transport.settings.attemptTimeoutMs : undefined;
      const call = { params: { ...range, consistency, index: least }, signal, timeoutMs };
      const changes = after === undefined ? null : await poll(transport, call, after);
      update = changes ?? (await list(transport, prefix, { exact, signal, consistency, least }));
    } catch (error) {
      if (transport.closing.aborted) return;
      if (after === undefined || !transport.isOutage(error)) throw error;
      // Only a leader can tell that the index will never come, as in a cluster that was rebuilt.
      consistency = isLocal ? "linearizable" : options.consistency;
      const pause = Math.max((error as CopycatError).retryAfterMs, OUTAGE_PAUSE_MS);
      await sleep(pause, [signal, transport.closing]);
      continue;
    }
    consistency = options.consistency;
    after = update.index;
    if (update.reset || update.changes.length) yield update;
  }
}

const UNUSABLE = ["not_a_document", "body_too_large", "value_lost"];
const UNUSABLE_PAUSE_MS = 2500;

export async function* watchDocument<T>(transport: Transport, prefix: Data, signal?: AbortSignal) {
  const call = { params: { prefix, format: "json" }, document: true, signal };
  let { body: known, index: after } = await transport.request<string>("GET", "kv", call);
  yield JSON.parse(known) as T;
  for (;;) {
    let text: string | null;
    try {
      const params = { ...call.params, after };
      const poll = { ...call, params, missing: "key_not_found", waitMs: Infinity };
      ({ body: text, index: after } = await transport.request<string | null>("GET", "kv", poll));
    } catch (error) {
      if (transport.closing.aborted) return;
      const { code, retryAfterMs } = error as CopycatError;
      const isUnusable = UNUSABLE.includes(code);
      if (!isUnusable && !transport.isOutage(error)) throw error;
      const pause = Math.max(retryAfterMs, isUnusable ? UNUSABLE_PAUSE_MS : OUTAGE_PAUSE_MS);
      await sleep(pause, [signal, transport.closing]);
      continue;
    }
    if (text === null || text === known) continue;
    known = text;
    yield JSON.parse(known) as T;
  }
}

async function list(transport: Transport, prefix: Data, how: WatchOptions & { least?: number }) {
  const { items, index } = await (how.exact ? readKey : readPrefix)(transport, prefix, how);
  const changes = items.map(({ key, value, version }) => ({ key, value, index: version }));
  return new Update(index, true, changes);
}

/** Waits for changes. Returns null if they were trimmed, or undone by a restore. */
export async function poll(transport: Transport, call: Call, after: number) {
  type Page = { changes: (WireItem & { type: string; index: number })[]; index: number };
  const { body } = await transport.request<Page | null>("GET", "changes", {
    ...call,
    params: { ...call.params, after },
    missing: "changes_trimmed",
    waitMs: call.waitMs ?? Infinity,
  });
  if (!body) return null;
  const changes = body.changes.map((it) => ({
    key: decodeKey(it),
    value: it.type === "put" ? decodeValue(it) : null,
    index: it.index,
  }));
  return new Update(body.index, false, changes);
}
