// The notice that every page has while the server knows no leader.

import { time } from "../lib/format.js";
import { html } from "../lib/html.js";
import { live } from "../lib/live.js";
import { tape } from "../lib/tape.js";

export function OutageNotice() {
  const last = tape.frames.findLast((frame) => frame.state.cluster.leader);
  return html`
    <p class="notice stale-note" role="status">
      <span>
        <b>Data may be stale.</b> Server ${live.state.server.id} knows no leader
        ${last && `, and last had one at ${time(last.time)}`}. Until the cluster has one,
        expiry is paused for sessions and keys. Each session then gets its full timeout again.
      </span>
    </p>
  `;
}
