// Writes that take something out of a queue, which an abort must not lose.

import { ConditionFailed, CopycatError, SessionLost } from "./errors.js";
import { warn } from "./platform.js";
import { LONGEST_TIMEOUT_MS } from "./settings.js";
import { awhile, now, onAbort, sleep } from "./time.js";
import type { Params, Transport } from "./transport.js";
import { decodeKey, decodeValue, duration, percent, type WireItem } from "./values.js";

/** The pause before a write that a quota refused is tried again. */
export const NO_SPACE_PAUSE_MS = 500;

/**
 * Returns the result of a write with `settle`, or undoes it if the call was aborted meanwhile. The
 * caller waits for that as long as for one attempt, and the closing of the client until it is done.
 * `lose` is called for a result that reaches neither the cluster nor the caller.
 */
export function take<T>(
  transport: Transport,
  signal: AbortSignal | undefined,
  taking: Promise<T>,
  undo: (taken: T) => Promise<unknown>,
  lose?: (taken: T, error: unknown) => void,
): Promise<T> {
  const signals = [signal, transport.closing];
  const doubt = () => Object.assign(transport.aborted(signal), { outcome: "unknown" });
  return new Promise((resolve, reject) => {
    let isAwaited = true;
    const fail = (error: unknown) => {
      unsubscribe();
      reject(error);
    };
    const deliver = async (taken: T) => {
      unsubscribe();
      if (!signals.some((it) => it?.aborted)) return resolve(taken);
      try {
        await undo(taken);
        reject(transport.aborted(signal));
      } catch (error) {
        // What the cluster refuses to take back is safest with the caller.
        const isRefused = error instanceof CopycatError && error.outcome === "not_applied";
        if (isRefused && isAwaited) return resolve(taken);
        lose?.(taken, error);
        reject(doubt());
      }
    };
    const unsubscribe = onAbort(signals, async () => {
      await awhile(transport.settings.attemptTimeoutMs, done);
      isAwaited = false;
      reject(doubt());
    });
    const pending = { close: () => done };
    transport.held.add(pending);
    const done: Promise<void> = taking.then(deliver, fail);
    void done.then(() => transport.held.delete(pending));
  });
}

/** Returns the parameters of a put that gives a key the TTL and the session that it had. */
function asBefore(item: WireItem): Params {
  const owner = item.session ? { session: item.session, ephemeral: "" } : {};
  return { key: decodeKey(item), ttl: duration(item.ttl_ms ?? undefined), ...owner };
}

/** Restores an item from the history. Returns false if the cluster cannot do that. */
async function revive(transport: Transport, item: WireItem, index: number): Promise<boolean> {
  const body = JSON.stringify({ index, revive: item.session ? true : undefined });
  try {
    await transport.request("POST", "undo", { body, write: true, until: transport.overdue });
    return true;
  } catch (error) {
    if (error instanceof CopycatError && error.outcome === "not_applied") return false;
    throw error;
  }
}

/** Puts an item that was popped at an index back under its key, and so at its place. */
export async function putBack(transport: Transport, item: WireItem, index: number): Promise<void> {
  const deadline = now() + LONGEST_TIMEOUT_MS;
  for (let { session } = item; ; ) {
    try {
      await transport.request("PUT", "kv", {
        params: asBefore({ ...item, session }),
        headers: { "if-none-match": "*", "content-type": item.content_type },
        body: decodeValue(item),
        write: true,
        timeoutMs: deadline - now(),
        until: transport.overdue,
      });
      return;
    } catch (error) {
      // In these cases, the item would have been replaced or deleted in the queue too.
      if (error instanceof ConditionFailed || error instanceof SessionLost) return;
      if (!(error instanceof CopycatError && error.outcome === "not_applied")) throw error;
      const isForeign = session && error.status === 403;
      // No put can name another token's session, or carry all that the etcd API takes.
      if ((isForeign || error.status === 413) && (await revive(transport, item, index))) return;
      if (isForeign) session = null;
      else if (error.status !== 507 || now() + NO_SPACE_PAUSE_MS >= deadline) throw error;
      else await sleep(NO_SPACE_PAUSE_MS, [transport.overdue]);
    }
  }
}

export function warnOfLoss(item: WireItem, error: unknown): void {
  const key = percent(decodeKey(item)).replaceAll("%2F", "/");
  warn(`an aborted pop could not put ${key} back, so the item may be lost: ${error}`);
}
