// The time limits of one attempt of a request.

import type { Attempt, Outgoing, Send } from "./connector.js";
import { now, onAbort, type Signals } from "./time.js";

/** Sends one request, and reads its body. A long body may take until the deadline if it flows. */
export async function exchange(
  send: Send,
  target: string,
  request: Outgoing,
  limits: { silenceMs: number; deadline: number; signals: Signals },
): Attempt["result"] {
  let heard = now();
  const attempt = send(target, request, () => {
    heard = now();
  });
  const unsubscribe = onAbort(limits.signals, () => attempt.abort(new Error("aborted")));
  let timer: ReturnType<typeof setTimeout> | undefined;
  const check = () => {
    const left = Math.min(heard + limits.silenceMs, limits.deadline) - now();
    if (left > 0) timer = setTimeout(checkSoon, Math.ceil(left));
    else attempt.abort(new Error("no response in time"));
  };
  // Timers run before input is read, so a busy process first looks for the response.
  const checkSoon = () => {
    timer = setTimeout(check, 0);
  };
  check();
  try {
    return await attempt.result;
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}
