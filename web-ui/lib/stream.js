// Server-sent events with a token. An EventSource cannot send the header for it.

import { ROOT } from "./root.js";
import { bearer, token } from "./token.js";

/**
 * @typedef {object} Stream
 * @property {(kind: string, listener: (message: any) => void) => void} addEventListener
 * @property {() => void} close
 */

/** Opens a stream, whose end is the event `error`. @param {string} path @returns {Stream} */
export function openStream(path) {
  if (!token.secret) return new EventSource(ROOT + path);
  const [target, stop] = [new EventTarget(), new AbortController()];
  const end = () => stop.signal.aborted || target.dispatchEvent(new Event("error"));
  read(path, target, stop.signal).then(end, end);
  return Object.assign(target, { close: () => stop.abort() });
}

/** @param {string} path @param {EventTarget} target @param {AbortSignal} signal */
async function read(path, target, signal) {
  const headers = { Accept: "text/event-stream", ...bearer() };
  const url = token.base + ROOT + path;
  const response = await fetch(url, { headers, signal, cache: "no-store", redirect: "error" });
  if (!response.ok || !response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const messages = (rest + part.value).split("\n\n");
    rest = messages.pop() || "";
    for (const lines of messages.map((message) => message.split("\n"))) {
      // The server writes each field on one line.
      const [kind, data] = ["event: ", "data: "].map((name) =>
        lines.find((line) => line.startsWith(name))?.slice(name.length),
      );
      if (kind) target.dispatchEvent(new MessageEvent(kind, { data }));
    }
  }
}
