// The locks that the running task holds. Only Node loads this module.
//
// AsyncLocalStorage cannot do this: without a callback it needs `enterWith`, which also marks the
// code that started the task, and so every task that this code starts later.

import { createHook, executionAsyncResource } from "node:async_hooks";
import { onAbort } from "./time.js";

export type Held = { cluster: string; path: string; session: number; lost: AbortSignal };

const LOCKS = Symbol("copycat locks");
type Resource = { [LOCKS]?: Held[] };

let handed: Held[] | undefined;
let count = 0;

const current = () => handed ?? (executionAsyncResource() as Resource)[LOCKS];

// A hook slows all promises down, so it is enabled only while a lock is held.
const inheritance = createHook({
  init(_id, _type, _trigger, resource: Resource) {
    const locks = current();
    if (locks || resource[LOCKS]) resource[LOCKS] = locks;
  },
});

export function heldLocks(): Held[] {
  return (count && current()?.filter(({ lost }) => !lost.aborted)) || [];
}

/** Resolves a promise, and marks the code that awaits it as the holder of the locks. */
export function handOver(outer: Held[], lock: Held, resolve: () => void): void {
  if (!lock.lost.aborted) {
    if (++count === 1) inheritance.enable();
    onAbort([lock.lost], () => --count || inheritance.disable());
  }
  const hand = (locks?: Held[]) =>
    void Promise.resolve().then(() => {
      handed = locks;
    });
  // Microtasks run in order, so exactly the promise's reactions run between these two.
  hand([...outer, lock]);
  resolve();
  hand();
}
