// The one way in which the page changes something. An action shows that it is busy, finds out what
// became of a write whose response is lost, and lets all views read again afterwards.

import { Problem, ask, base64, sleep } from "./api.js";
import { useRef, useState } from "./html.js";
import { changed, live } from "./live.js";

/** @typedef {import("./api.js").Call} Call */
/** @typedef {typeof ask} Write */

/** The routes that take an idempotency key. */
const KEYED = /^\/v1\/(kv|undo|commands|locks)\b/;
/** Number of attempts of such a write, and the pause between them in milliseconds. */
const [ATTEMPTS, PAUSE] = [3, 1000];

const newKey = () => base64(crypto.getRandomValues(new Uint8Array(18)));
const isInDoubt = (/** @type {Problem} */ problem) => problem.body.outcome === "unknown";

/** Returns a function that sends writes. The repeat of one that is in doubt has its key again. */
function writer() {
  /** @type {Map<string, string>} */
  const doubts = new Map();
  /** @type {Write} */
  return async (call, options) => {
    const { body } = call;
    const id = JSON.stringify({ ...call, body: body instanceof Uint8Array ? base64(body) : body });
    let key = KEYED.test(call.path) ? (doubts.get(id) ?? newKey()) : "";
    for (let attempt = 1; ; attempt += 1) {
      const headers = key ? { ...call.headers, "Idempotency-Key": key } : call.headers;
      const got = await ask({ ...call, headers }, options).catch(Problem.of);
      if (got instanceof Problem && isInDoubt(got)) doubts.set(id, key);
      const doubted = doubts.has(id);
      if (!(got instanceof Problem) || (key && !got.mayPass)) doubts.delete(id);
      if (!(got instanceof Problem)) return got;
      // A full table of keys must not keep an operator from acting.
      if (key && !doubted && got.code === "overloaded") key = "";
      else if (key && doubts.has(id) && attempt < ATTEMPTS) await sleep(PAUSE);
      else if (!doubts.has(id) || isInDoubt(got)) throw got;
      else throw new Problem(got.status, { ...got.body, outcome: "earlier" });
    }
  };
}

export function useAction() {
  /** @type {{busy: boolean, problem: Problem | null}} */
  const idle = { busy: false, problem: null };
  const [state, setState] = useState(idle);
  const [write] = useState(writer);
  const running = useRef(false);
  /** @param {(write: Write) => Promise<unknown>} act */
  const run = async (act) => {
    if (running.current) return;
    running.current = true;
    setState({ busy: true, problem: null });
    const problem = await act(write).then(() => null, Problem.of);
    running.current = false;
    setState({ busy: false, problem });
    live.actions += 1;
    changed();
  };
  return { ...state, run, forget: () => setState((it) => ({ ...it, problem: null })) };
}
