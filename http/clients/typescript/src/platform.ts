// The differences between Node and browsers.

import { type Connector, type Credentials, type Fetch, sendWith } from "./connector.js";

export const isNode = Boolean(globalThis.process?.versions?.node);

const NAME_BYTES = 255;
const MOST_OUTER_LOCKS = 8;

/** Node's part of the package, from the first request on. */
export let loaded: typeof import("./node.js") | undefined;

async function load() {
  if (isNode) loaded ??= await import("./node.js");
  return loaded;
}

export async function connect(settings: Credentials & { fetch?: Fetch }): Promise<Connector> {
  const { token, fetch: given } = settings;
  const senderFor = (endpoint: string) => sendWith(given ?? fetch, endpoint);
  return (await load())?.connect(settings, given) ?? { token, senderFor };
}

/** Names a session. Servers read the sessions that wait with it from the name's end. */
export async function ownerName(within: number[] = []): Promise<string> {
  const owner = (await load())?.processName() ?? `browser ${globalThis.location?.host ?? ""}`;
  const suffix = within.length ? ` (within ${within.slice(-MOST_OUTER_LOCKS)})` : "";
  const plain = owner.replace(/[\p{C}()]/gu, "_");
  const { read } = new TextEncoder().encodeInto(plain, new Uint8Array(NAME_BYTES - suffix.length));
  return plain.slice(0, read).trim() + suffix;
}

/** Each of these is called once when Node has nothing left to do, unless it is removed before. */
const lastTasks = new Set<() => void>();

function runLastTasks() {
  for (const task of [...lastTasks]) {
    beforeExit(task, false);
    task();
  }
}

export function beforeExit(task: () => void, isWanted: boolean): void {
  if (!isNode || lastTasks.has(task) === isWanted) return;
  if (!lastTasks.size) process.on("beforeExit", runLastTasks);
  if (isWanted) lastTasks.add(task);
  else lastTasks.delete(task);
  if (!lastTasks.size) process.off("beforeExit", runLastTasks);
}

export function warn(message: string): void {
  if (isNode) process.emitWarning(`copycat-client: ${message}`);
  else console.warn(`copycat-client: ${message}`);
}
