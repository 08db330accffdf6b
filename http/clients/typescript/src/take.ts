// Writes that take something out of a queue, which an abort must not lose.

import { ConditionFailed, CopycatError, SessionLost } from "./errors.js";
import { LONGEST_TIMEOUT_MS } from "./settings.js";
import { awhile, onAbort } from "./time.js";
import type { Params, Transport } from "./transport.js";
import { decodeKey, decodeValue, duration, type WireItem } from "./values.js";

/**
 * Returns the result of a write with `settle`, or undoes it if the call was aborted meanwhile. The
 * caller waits for that as long as for one attempt, and the closing of the client until it is done.
 */
export function take<T>(
  transport: Transport,
  signal: AbortSignal | undefined,
  taking: Promise<T>,
  undo: (taken: T) => Promise<unknown>,
): Promise<T> {
  const signals = [signal, transport.closing];
  const doubt = () => Object.assign(transport.aborted(signal), { outcome: "unknown" });
  return new Promise((resolve, reject) => {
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
        if (error instanceof CopycatError && error.outcome === "not_applied") resolve(taken);
        else reject(doubt());
      }
    };
    const unsubscribe = onAbort(signals, async () => {
      await awhile(transport.settings.attemptTimeoutMs, done);
      reject(doubt());
    });
    const pending = { close: () => done };
    transport.held.add(pending);
    const done: Promise<void> = taking.then(deliver, fail);
    void done.then(() => transport.held.delete(pending));
  });
}

/** Returns the parameters of a put that gives a key the TTL and the session that it had. */
export function asBefore(item: WireItem): Params {
  const owner = item.session ? { session: item.session, ephemeral: "" } : {};
  return { key: decodeKey(item), ttl: duration(item.ttl_ms ?? undefined), ...owner };
}

/** Puts a popped item back under its key, and so at its place in the queue. */
export async function putBack(transport: Transport, item: WireItem): Promise<void> {
  try {
    await transport.request("PUT", "kv", {
      params: asBefore(item),
      headers: { "if-none-match": "*", "content-type": item.content_type },
      body: decodeValue(item),
      write: true,
      timeoutMs: LONGEST_TIMEOUT_MS,
      until: transport.overdue,
    });
  } catch (error) {
    // In these cases, the item would have been replaced or deleted in the queue too.
    if (error instanceof ConditionFailed || error instanceof SessionLost) return;
    const isForeign = item.session && error instanceof CopycatError && error.status === 403;
    if (!isForeign) throw error;
    await putBack(transport, { ...item, session: null });
  }
}
