// The public API and nothing else: calls, errors, names as bytes, and calls as curl commands.

import { live } from "./live.js";
import { ROOT } from "./root.js";
import { bearer, token } from "./token.js";

/**
 * @typedef {object} Call
 * @property {string} [method]
 * @property {string} path with its query
 * @property {Record<string, string>} [headers]
 * @property {string | Uint8Array} [body]
 * @property {boolean} [isDry] true if it changes nothing, whatever its method
 */

/**
 * @typedef {object} Answer
 * @property {number} status
 * @property {any} json the body, if it is JSON
 * @property {Headers} headers
 * @property {number} ms from the request to the complete response
 */

/** An error that the server reported, or that it did not answer. */
export class Problem extends Error {
  /** @param {number} status @param {any} body */
  constructor(status, body) {
    super(body.detail || body.title || `status ${status}`);
    this.status = status;
    /** @type {string} */
    this.code = body.code || "unknown";
    /** @type {any} */
    this.body = body;
  }

  /** Wraps any other error. @param {unknown} e */
  static of(e) {
    return e instanceof Problem ? e : new Problem(0, { code: "fault", detail: String(e) });
  }

  /** True if the same request may succeed later. */
  get mayPass() {
    return this.code === "unreachable" || this.status >= 500 || this.body.retryable === true;
  }

  /** True if this server is too old to support the request. */
  get isMissing() {
    return this.code === "no_such_endpoint" || this.code === "method_not_allowed";
  }

  /** True if the server works, but refuses the caller's token or its rate, or cannot verify it. */
  get isOfToken() {
    if (this.code === "issuer_unavailable") return true;
    if (this.code === "too_many_requests") return token.secret !== "";
    return this.code === "unauthenticated" || this.code === "forbidden";
  }

  /** The error as a sentence. */
  get sentence() {
    if (this.isMissing) return "This server does not offer it yet.";
    const outcome = {
      unknown: " Whether it was carried out is not known.",
      earlier: " The attempt before may have been carried out.",
      not_applied: "",
      applied: " It was carried out.",
    };
    const after = outcome[/** @type {"unknown"} */ (this.body.outcome)] || "";
    if (this.code === "unreachable") return `The server does not answer.${after}`;
    return `${capital(this.message)} (${this.code}).${after}`;
  }
}

/** @param {string} text */
function capital(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Time in milliseconds after which a server counts as not answering. */
const PATIENCE = 12000;

/**
 * Sends a request. Throws a {@link Problem} for an error.
 * @param {Call} call @param {{patience?: number, signal?: AbortSignal}} [options]
 * @returns {Promise<Answer>}
 */
export async function ask(call, { patience = PATIENCE, signal } = {}) {
  const start = performance.now();
  const limits = [AbortSignal.timeout(patience), ...(signal ? [signal] : [])];
  // A write may have applied although its answer is lost, here or at a proxy.
  const outcome = call.method && !call.isDry ? "unknown" : undefined;
  let response;
  let text;
  try {
    response = await fetch(token.base + ROOT + call.path, {
      method: call.method || "GET",
      headers: { ...bearer(), ...call.headers },
      body: /** @type {BodyInit | undefined} */ (call.body),
      cache: "no-store",
      redirect: "error",
      signal: AbortSignal.any(limits),
    });
    text = await response.text();
  } catch (e) {
    if (signal && signal.aborted) throw e;
    throw new Problem(0, { code: "unreachable", detail: "the server does not answer", outcome });
  }
  const kind = response.headers.get("content-type") || "";
  const json = kind.includes("json") && text ? parsed(text) : undefined;
  if ([401, 403].includes(response.status) || json?.code === "issuer_unavailable")
    token.onRefused();
  if (response.status >= 500 && !json?.code)
    throw new Problem(response.status, { code: "proxy", outcome });
  if (!response.ok && response.status !== 304)
    throw new Problem(response.status, json || { detail: text });
  return {
    status: response.status,
    json,
    headers: response.headers,
    ms: performance.now() - start,
  };
}

/** @param {string} text */
function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** @param {string} path @param {AbortSignal} [signal] */
export async function get(path, signal) {
  return (await ask({ path }, { signal })).json;
}

/** @param {number} ms */
export const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

/** Quotes a word for the shell. @param {string} text */
export function quoted(text) {
  return /^[A-Za-z0-9_./:=@%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Returns true if clients drop a `.` or `..` from a call's path. @param {Call} call */
export function isFolded(call) {
  return /^[^?]*\/\.\.?(\/|\?|$)/.test(call.path);
}

/** Size in bytes above which a body is piped. Linux limits an argument to 128 KiB. */
const ARGUMENT = 100000;

/** Returns true if a member itself ends the page's TLS. A proxy has another port. */
function hasOwnCa() {
  const port = `:${location.port || 443}`;
  const isDirect = (/** @type {any} */ member) => member.http?.endsWith(port);
  const members = live.state?.cluster.members ?? [];
  // A token without the right to the cluster sees no members.
  const isMember = members.length ? members.some(isDirect) : port !== ":443";
  return location.protocol === "https:" && isMember;
}

/** Returns the same call as a curl command. @param {Call} call */
export function curl(call) {
  const words = ["curl"];
  const method = call.method || "GET";
  if (method !== "GET") words.push("-X", method);
  if (isFolded(call)) words.push("--path-as-is");
  words.push(quoted((token.base || location.origin) + ROOT + call.path));
  if (hasOwnCa()) words.push("--cacert", '"$COPYCAT_CA"');
  if (token.secret) words.push("-H", '"Authorization: Bearer $COPYCAT_TOKEN"');
  for (const [name, value] of Object.entries(call.headers || {}))
    words.push("-H", quoted(`${name}: ${value}`));
  if (call.body instanceof Uint8Array) {
    const text = utf8(call.body);
    // A terminal acts on pasted control characters, also within quotes: it turns CR into LF, and
    // runs the text after a Ctrl-C as a command.
    if (text === null || /(?!\n)\p{Cc}/u.test(text)) {
      return `echo ${base64(call.body)} | base64 -d | ${words.join(" ")} --data-binary @-`;
    }
    // curl takes text that begins with @ as the name of a file.
    if (text.startsWith("@") || call.body.length > ARGUMENT)
      return `printf %s ${quoted(text)} | ${words.join(" ")} --data-binary @-`;
    words.push("--data-binary", quoted(text));
  } else if (call.body !== undefined) {
    words.push("-d", quoted(call.body));
  }
  return words.join(" ");
}

const ENCODER = new TextEncoder();

/** @param {string} text */
export function toBytes(text) {
  return ENCODER.encode(text);
}

/** @param {Uint8Array} bytes @returns {string | null} */
export function utf8(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** @param {string} text */
function fromBase64(text) {
  return Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
}

/** @param {Uint8Array} bytes */
export function base64(bytes) {
  let text = "";
  for (let i = 0; i < bytes.length; i += 0x8000)
    text += String.fromCharCode(...bytes.subarray(i, i + 0x8000));
  return btoa(text);
}

/** Percent-encodes bytes for a URL. @param {Uint8Array} bytes */
export function percent(bytes) {
  let text = "";
  for (const byte of bytes) {
    const c = String.fromCharCode(byte);
    text += /[A-Za-z0-9_.~-]/.test(c) ? c : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return text;
}

/** @param {string} text @returns {Uint8Array} */
export function unpercent(text) {
  const bytes = [];
  for (let i = 0; i < text.length; i += 1) {
    const hex = text.slice(i + 1, i + 3);
    if (text[i] === "%" && /^[0-9A-Fa-f]{2}$/.test(hex)) {
      bytes.push(parseInt(hex, 16));
      i += 2;
    } else {
      const character = String.fromCodePoint(text.codePointAt(i) ?? 0);
      bytes.push(...toBytes(character));
      i += character.length - 1;
    }
  }
  return Uint8Array.from(bytes);
}

/** A byte in a typed name. Names are full of percent signs and backslashes, but not of these. */
const BYTE = /‹([0-9A-F]{2})›/;

/**
 * Returns a name as a user types it. One that is not text has bytes such as `‹FF›`.
 * @param {string} id
 */
export function typedOf(id) {
  const text = utf8(unpercent(id));
  if (text !== null && !BYTE.test(text)) return text;
  const typed = (/** @type {number} */ byte) =>
    byte >= 32 && byte < 127 ? String.fromCharCode(byte) : `‹${percent(Uint8Array.of(byte))}›`;
  return Array.from(unpercent(id), typed).join("").replaceAll("‹%", "‹");
}

/** Returns a typed name as it stands in a URL. @param {string} typed */
export function fromTyped(typed) {
  const bytesOf = (/** @type {string} */ part, /** @type {number} */ at) =>
    at % 2 ? Uint8Array.of(parseInt(part, 16)) : toBytes(part);
  return typed.split(BYTE).map(bytesOf).map(percent).join("");
}

/**
 * Reads a name as the API writes it: text, or base64 with a field beside it that says so.
 * @param {any} item @param {string} field @returns {Name}
 */
export function named(item, field) {
  const text = item[field];
  return item[`${field}_encoding`] === "base64"
    ? nameOf(fromBase64(text))
    : { text, id: percent(toBytes(text)), isText: true };
}

/** Returns a name as the fields of a JSON body. @param {string} field @param {string} id */
export function fields(field, id) {
  const text = utf8(unpercent(id));
  // The body is also shown as a command, so it must not hide any characters.
  if (text !== null && !/\p{C}/u.test(text)) return { [field]: text };
  return { [field]: base64(unpercent(id)), [`${field}_encoding`]: "base64" };
}

/**
 * The name of a key or a lock.
 * @typedef {object} Name
 * @property {string} text the name as it is shown
 * @property {string} id the bytes as they stand in a URL
 * @property {boolean} isText
 */

/** @param {Uint8Array} bytes @returns {Name} */
export function nameOf(bytes) {
  const text = utf8(bytes);
  return { text: text === null ? base64(bytes) : text, id: percent(bytes), isText: text !== null };
}

/** Returns the bytes of a value. @param {any} item */
export function valueOf(item) {
  return item.encoding === "base64" ? fromBase64(item.value) : toBytes(item.value);
}

/** Maximum number of sessions or locks that are listed. */
export const MOST = 20000;

/**
 * Reads the sessions or the locks in this server's own state, page by page.
 * @param {"sessions" | "locks"} kind @param {AbortSignal} [signal]
 */
export async function getAll(kind, signal) {
  /** @type {any[]} */
  const items = [];
  let cursor = "";
  do {
    const path = `/v1/${kind}?consistency=sequential&limit=1000${cursor}`;
    const { json } = await ask({ path }, { signal });
    items.push(...json[kind]);
    cursor = json.next ? `&cursor=${json.next}` : "";
  } while (cursor && items.length < MOST);
  return { items, more: cursor !== "" };
}
