// Replaces the value of a key and keeps its time to live. A touch changes that but not the version,
// so the condition of a put does not notice one.

import { ask, get, Problem } from "../../lib/api.js";
import { apiDuration } from "../../lib/format.js";
import { keyPath, unchanged } from "./value.js";

/** Maximum number of puts for a key whose time to live keeps changing. */
const ROUNDS = 4;

/**
 * Sends a conditional put with the key's latest time to live. If the reply shows that a touch came
 * in between, it puts the value again with the time to live of that touch.
 * @param {string} id @param {import("../../lib/api.js").Call} call
 */
export async function replace(id, call) {
  if (!call.headers?.["If-Match"]) return ask(call);
  const path = call.path.replace(/&ttl=[^&]*/, "").replace("?", "?return&");
  /** @param {number | null} ttl @param {object} [condition] */
  const put = (ttl, condition) => {
    const headers = { ...call.headers, ...condition };
    return ask({ ...call, headers, path: ttl ? `${path}&ttl=${apiDuration(ttl)}` : path });
  };
  let expected = (await get(`${keyPath(id)}&preview`)).ttl_ms;
  let written = expected;
  let answer = await put(written);
  for (let round = 1; answer.json.previous.ttl_ms !== expected; round += 1) {
    const detail = "The value is saved, but another client keeps changing the time to live.";
    if (round === ROUNDS) throw new Problem(409, { code: "conflict", detail });
    [expected, written] = [written, answer.json.previous.ttl_ms];
    answer = await put(written, unchanged(answer.json.version));
  }
  return answer;
}
