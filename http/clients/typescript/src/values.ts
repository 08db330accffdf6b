// Results, and the encoding of bytes and numbers.

/** Bytes, or text that is sent as UTF-8. */
export type Data = string | Uint8Array;

/** A key with its value. The version is the index of its last change. */
export interface Item {
  key: Uint8Array;
  value: Uint8Array;
  version: number;
  contentType: string;
}

/** A past change, with the key as it was put or removed. */
export interface Revision {
  index: number;
  kind: "created" | "replaced" | "deleted" | "expired";
  item: Item;
}

/** A key in two states. It is null where it is absent. */
export interface Difference {
  key: Uint8Array;
  before: Item | null;
  after: Item | null;
}

/** A session that holds a lock, with its fencing token and the value that it announces. */
export interface Holder {
  session: number;
  token: number;
  value: Uint8Array;
}

export type WireKey = { key: string; key_encoding?: string };
export type WireValue = { value?: string; encoding?: string };
export type WireItem = WireKey &
  WireValue & {
    version: number;
    content_type: string;
    ttl_ms?: number | null;
    session?: number | null;
  };

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8. Throws a TypeError for any other bytes. */
export function text(data: Uint8Array): string {
  return decoder.decode(data);
}

/** Validates data. Bytes are copied, so that a retry is not affected by later changes to them. */
export function checked(data: Data): Data {
  if (typeof data === "string") {
    if (/\p{Cs}/u.test(data)) throw new TypeError("text with a lone surrogate has no UTF-8 form");
    return data;
  }
  if (!ArrayBuffer.isView(data)) throw new TypeError("expected a string or a Uint8Array");
  return new Uint8Array(data.buffer, data.byteOffset, data.byteLength).slice();
}

export function bytes(data: Data): Uint8Array {
  const valid = checked(data);
  return typeof valid === "string" ? encoder.encode(valid) : valid;
}

export function concat(chunks: Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
  let at = 0;
  for (const chunk of chunks) {
    whole.set(chunk, at);
    at += chunk.length;
  }
  return whole;
}

// Servers refuse a prefix that ends with a bare star, which may be meant as a wildcard.
const encode = (part: string | number) => encodeURIComponent(part).replaceAll("*", "%2A");

export function percent(data: Data | number): string {
  if (typeof data !== "object") return encode(data);
  return Array.from(data, (byte) =>
    byte < 128 ? encode(String.fromCharCode(byte)) : `%${byte.toString(16)}`,
  ).join("");
}

export function base64(data: Data): string {
  return bytes(data).toBase64();
}

export function digits(number: number | bigint): string {
  if (typeof number === "bigint" || Number.isSafeInteger(number)) return `${number}`;
  throw new RangeError(`expected a safe integer or a bigint, not ${number}`);
}

export function duration(ms: number | undefined): string | undefined {
  if (ms === undefined) return undefined;
  if (Number.isFinite(ms) && ms >= 0) return `${Math.ceil(ms)}ms`;
  throw new RangeError(`a duration must be finite and not negative: ${ms}`);
}

function decode(data: string, encoding: string | undefined): Uint8Array {
  return encoding === "base64" ? Uint8Array.fromBase64(data) : encoder.encode(data);
}

export const decodeKey = (wire: WireKey): Uint8Array => decode(wire.key, wire.key_encoding);
export const decodeValue = (wire: WireValue): Uint8Array => decode(wire.value ?? "", wire.encoding);

export function decodeItem(wire: WireItem): Item {
  const { version, content_type: contentType } = wire;
  return { key: decodeKey(wire), value: decodeValue(wire), version, contentType };
}
