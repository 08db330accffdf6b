// One attempt of a request.

import type { Fetch } from "./connector.js";
import { now, onAbort, type Signals } from "./time.js";
import { concat } from "./values.js";

/** Sends one request, and reads its body. A long body may take until the deadline if it flows. */
export async function exchange(
  fetch: Fetch,
  url: string,
  init: RequestInit,
  limits: { silenceMs: number; deadline: number; signals: Signals },
): Promise<[Response, Uint8Array]> {
  const attempt = new AbortController();
  const unsubscribe = onAbort(limits.signals, () => attempt.abort());
  let heard = now();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const check = () => {
    const left = Math.min(heard + limits.silenceMs, limits.deadline) - now();
    if (left > 0) timer = setTimeout(check, Math.ceil(left));
    else attempt.abort(new Error("no response in time"));
  };
  check();
  try {
    const { signal } = attempt;
    const response = await fetch(url, { ...init, signal, redirect: "manual", cache: "no-store" });
    const reader = response.body?.getReader();
    const chunks: Uint8Array[] = [];
    for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
      chunks.push(part.value);
      heard = now();
    }
    return [response, concat(chunks)];
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}
