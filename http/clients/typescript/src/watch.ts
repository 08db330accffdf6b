import { Unavailable } from "./errors.js";
import type { CallOptions } from "./keys.js";
import { readKey, readPrefix } from "./reads.js";
import { sleep } from "./time.js";
import type { Call, Transport } from "./transport.js";
import { type Data, decodeKey, decodeValue, text, type WireItem } from "./values.js";

export interface WatchOptions extends CallOptions {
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
    if (this.reset) values.clear();
    for (const { key, value } of this.changes) {
      if (value) values.set(nameOf(key), value);
      else values.delete(nameOf(key));
    }
  }
}

const OUTAGE_PAUSE_MS = 500;

export async function* watch(transport: Transport, prefix: Data, options: WatchOptions) {
  const { exact, signal } = options;
  const call = { params: exact ? { key: prefix } : { prefix }, signal };
  for (let { after } = options; ; ) {
    let update: Update;
    try {
      const changes = after === undefined ? null : await poll(transport, call, after);
      update = changes ?? (await list(transport, prefix, options));
    } catch (error) {
      if (transport.closing.aborted) return;
      if (after === undefined || !(error instanceof Unavailable)) throw error;
      await sleep(Math.max(error.retryAfterMs, OUTAGE_PAUSE_MS), [signal, transport.closing]);
      continue;
    }
    after = update.index;
    if (update.reset || update.changes.length) yield update;
  }
}

async function list(transport: Transport, prefix: Data, { exact, signal }: WatchOptions) {
  const { items, index } = await (exact ? readKey : readPrefix)(transport, prefix, { signal });
  const changes = items.map(({ key, value, version }) => ({ key, value, index: version }));
  return new Update(index, true, changes);
}

/** Waits for changes. Returns null if they were trimmed, or undone by a restore. */
async function poll(transport: Transport, call: Call, after: number): Promise<Update | null> {
  type Page = { changes: (WireItem & { type: string; index: number })[]; index: number };
  const { body } = await transport.request<Page | null>("GET", "changes", {
    ...call,
    params: { ...call.params, after },
    missing: "changes_trimmed",
    waitMs: Infinity,
  });
  if (!body) return null;
  const changes = body.changes.map((it) => ({
    key: decodeKey(it),
    value: it.type === "put" ? decodeValue(it) : null,
    index: it.index,
  }));
  return new Update(body.index, false, changes);
}
