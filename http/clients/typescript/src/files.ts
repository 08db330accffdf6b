// The files with credentials. Only Node loads this module.

import { X509Certificate } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { createSecureContext } from "node:tls";
import { CopycatError } from "./errors.js";

const TOKEN_FILE_BYTES = 16384;

export type Certificates = { ca: string; cert?: string; key?: string };

function expanded(file: string): string {
  return file.replace(/^~(?=\/)/, () => homedir());
}

/** Returns whether a file can get another content, unlike a pipe. */
export async function isReplaceable(file: string): Promise<boolean> {
  return Boolean((await stat(expanded(file)).catch(() => undefined))?.isFile());
}

/** Reads a file. The `last` good result stays if it is a pipe, or is being replaced. */
export async function latest<T>(
  file: string,
  last: T | undefined,
  read: (path: string) => Promise<T>,
): Promise<T> {
  const path = expanded(file);
  if (!last) return read(path);
  try {
    return (await stat(path)).isFile() ? await read(path) : last;
  } catch {
    return last;
  }
}

/** Reads the token in a file. The errors omit the path, because it may be the token by mistake. */
export async function readToken(path: string): Promise<string> {
  const data = await buffer(createReadStream(path, { end: TOKEN_FILE_BYTES })).catch(({ code }) => {
    throw new CopycatError("unauthenticated", `cannot read COPYCAT_TOKEN_FILE: ${code}`);
  });
  const text = new TextDecoder().decode(data).trim();
  const token = text.replace(/^["']|["']$/g, "");
  if (data.length <= TOKEN_FILE_BYTES && /^[!-~]+$/.test(token)) return token;
  const why = "COPYCAT_TOKEN_FILE must name a file with one token, in UTF-8";
  throw new CopycatError("unauthenticated", why);
}

async function readCa(file: string): Promise<string> {
  try {
    const pem = await readFile(file, "utf8");
    // TLS would silently ignore an invalid file, or the end of one that is half written.
    const parts = pem.split(/(?=-----BEGIN CERTIFICATE)/).slice(1);
    for (const part of [pem, ...parts]) new X509Certificate(part);
    return pem;
  } catch (cause) {
    throw new CopycatError("certificate", `cannot read a PEM certificate from ${file}: ${cause}`);
  }
}

/** Reads the CAs, and the client's own certificate if the directory has one. */
export async function readCertificates(caFile: string, directory?: string): Promise<Certificates> {
  const ca = await readCa(caFile);
  const own = directory ? [join(directory, "client.crt"), join(directory, "client.key")] : [];
  if (!own.some((file) => existsSync(file))) return { ca };
  try {
    const [cert, key] = await Promise.all(own.map((file) => readFile(file, "utf8")));
    if (!cert || !key) throw new Error("a file is empty");
    createSecureContext({ cert, key });
    return { ca, cert, key };
  } catch (cause) {
    throw new CopycatError("certificate", `cannot use ${own.join(" and ")}: ${cause}`);
  }
}
