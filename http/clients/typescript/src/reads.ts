// Reads that keys, history and watches share.

import { NDJSON } from "./reply.js";
import type { Call, Transport } from "./transport.js";
import { bytes, type Data, decodeItem, type Item, type WireItem } from "./values.js";

const PAGE = 1000;

export type Consistency = "linearizable" | "lease" | "sequential" | "stale";

export interface ReadOptions {
  /** Linearizable by default. A sequential read needs no quorum, and may be stale. */
  consistency?: Consistency;
  /** Ends the call with an `AbortError`. */
  signal?: AbortSignal;
}

/** `least` is the lowest index from which a sequential read may be answered. */
type Options = ReadOptions & { at?: number; least?: number };
type Found = { items: Item[]; index: number };

export async function readKey(transport: Transport, key: Data, options: Options): Promise<Found> {
  const { at, consistency, least, signal } = options;
  const params = { key, at, consistency, index: least };
  const call = { params, raw: true, missing: "key_not_found", signal };
  const { body, index } = await transport.request<Omit<Item, "key"> | null>("GET", "kv", call);
  return { items: body ? [{ key: bytes(key), ...body }] : [], index };
}

/** Reads a stream of keys, which is of one state however long it is. */
export async function readPrefix(transport: Transport, prefix: Data, options: Options) {
  const { at, consistency, least, signal } = options;
  const params = { prefix, at, consistency, index: least, limit: PAGE };
  const call = { params, headers: { accept: NDJSON }, signal };
  const { body, index } = await transport.request<WireItem[]>("GET", "kv", call);
  return { items: body.map(decodeItem), index };
}

export async function readPages<T>(
  transport: Transport,
  path: string,
  field: "items" | "versions" | "differences",
  call: Call,
  limit = Infinity,
): Promise<T[]> {
  type Page = Record<typeof field, T[]> & { next: string | null };
  const found: T[] = [];
  for (let cursor: string | undefined; ; ) {
    const size = limit < Infinity ? Math.min(PAGE, limit - found.length) : undefined;
    const params = { ...call.params, cursor, limit: size };
    const page: Page = (await transport.request<Page>("GET", path, { ...call, params })).body;
    for (const it of page[field]) found.push(it);
    if (!page.next || found.length >= limit) return found;
    cursor = page.next;
  }
}
