// Reads that keys, history and watches share.

import { NDJSON } from "./reply.js";
import type { Call, Transport } from "./transport.js";
import { bytes, type Data, decodeItem, type Item, type WireItem } from "./values.js";

const PAGE = 1000;

type Options = { at?: number; signal?: AbortSignal };
type Found = { items: Item[]; index: number };

export async function readKey(transport: Transport, key: Data, options: Options): Promise<Found> {
  const { at, signal } = options;
  const call = { params: { key, at }, raw: true, missing: "key_not_found", signal };
  const { body, index } = await transport.request<Omit<Item, "key"> | null>("GET", "kv", call);
  return { items: body ? [{ key: bytes(key), ...body }] : [], index };
}

/** Reads a stream of keys, which is of one state however long it is. */
export async function readPrefix(transport: Transport, prefix: Data, { at, signal }: Options) {
  const call = { params: { prefix, at, limit: PAGE }, headers: { accept: NDJSON }, signal };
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
    const params = { ...call.params, cursor, limit: Math.min(PAGE, limit - found.length) };
    const page: Page = (await transport.request<Page>("GET", path, { ...call, params })).body;
    found.push(...page[field]);
    if (!page.next || found.length >= limit) return found;
    cursor = page.next;
  }
}
