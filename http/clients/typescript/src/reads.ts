// Reads that keys, history and watches share.

import { NDJSON } from "./reply.js";
import type { Call, Transport } from "./transport.js";
import type { WireItem } from "./values.js";

const PAGE = 1000;

export function readKey(transport: Transport, { params, signal }: Call) {
  const call = { params: { ...params, meta: "" }, missing: "key_not_found", signal };
  return transport.request<WireItem | null>("GET", "kv", call);
}

/** Reads a stream of keys, which is of one state however long it is. */
export function readPrefix(transport: Transport, { params, signal }: Call) {
  const call = { params: { ...params, limit: PAGE }, headers: { accept: NDJSON }, signal };
  return transport.request<WireItem[]>("GET", "kv", call);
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
