// The clock, and waits that a signal ends.

export type Signals = readonly (AbortSignal | undefined)[];

const LONGEST_TIMER_MS = 2 ** 31 - 1;
const SHORTEST_SUSPENSION_MS = 100;

let offset = Date.now() - performance.now();
let suspended = 0;

/**
 * Returns monotonic milliseconds. The system's monotonic clock may stop while the machine is
 * suspended, so forward jumps of the wall clock are added.
 */
export function now(): number {
  const before = performance.now();
  const wall = Date.now();
  const after = performance.now();
  // Two readings keep a pause of the process between these lines from counting as a jump.
  const jump = wall - after - offset;
  if (jump > SHORTEST_SUSPENSION_MS) suspended += jump;
  offset = wall - before;
  return after + suspended;
}

export function endOf(waitMs: number): number {
  if (typeof waitMs === "number" && waitMs >= 0) return now() + waitMs;
  throw new RangeError(`a wait must be a number that is not negative: ${waitMs}`);
}

// Calls share one listener per signal, because Node warns of a leak above ten.
const subscribers = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal) {
  for (const callback of subscribers.get(this) ?? []) callback();
}

/** Calls back when one of the signals is aborted. Returns a function that unsubscribes. */
export function onAbort(signals: Signals, callback: () => void): () => void {
  for (const signal of signals) {
    if (!signal || subscribers.get(signal)?.add(callback)) continue;
    signal.addEventListener("abort", notify);
    subscribers.set(signal, new Set([callback]));
  }
  return () => {
    for (const signal of signals) {
      const callbacks = signal && subscribers.get(signal);
      if (!callbacks?.delete(callback) || callbacks.size || !signal) continue;
      signal.removeEventListener("abort", notify);
      subscribers.delete(signal);
    }
  };
}

/** Resolves after the time, or as soon as one of the signals is aborted. */
export function sleep(ms: number, signals: Signals): Promise<void> {
  return new Promise((resolve) => {
    if (signals.some((signal) => signal?.aborted)) return resolve();
    const unsubscribe = onAbort(signals, wake);
    const timer = setTimeout(wake, Math.min(Math.max(ms, 0), LONGEST_TIMER_MS));
    function wake() {
      clearTimeout(timer);
      unsubscribe();
      resolve();
    }
  });
}

/** Waits until a promise has settled, but at most for the time. */
export function awhile(ms: number, promise: Promise<unknown>): Promise<void> {
  const settled = new AbortController();
  void Promise.allSettled([promise]).then(() => settled.abort());
  return sleep(ms, [settled.signal]);
}
