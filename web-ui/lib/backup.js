// The download of a backup. The page fetches the file itself, because a link can neither send a
// token nor check which snapshot it gets.

import { Problem, maintain } from "./api.js";
import { Dialog } from "./dialog.js";
import { number } from "./format.js";
import { html, useState } from "./html.js";
import { saveFile } from "./incident.js";
import { isIntact } from "./intact.js";
import { Trouble } from "./parts.js";
import { ROOT } from "./root.js";
import { bearer, token } from "./token.js";

/** Takes a snapshot that has all acknowledged writes, and returns its index. */
async function take() {
  const { json } = await maintain({ method: "POST", path: "/v1/snapshots?timeout=15m" });
  if (json.caught_up !== false) return json.index;
  throw new Problem(0, { code: "behind", detail: "the server cannot catch up with a leader" });
}

/** Saves the latest snapshot, and returns its index. @param {number} least the lowest to accept */
async function download(least) {
  const url = `${token.base}${ROOT}/v1/snapshots/latest`;
  const response = await fetch(url, { headers: bearer(), cache: "no-store", redirect: "error" });
  if (response.status === 404)
    throw new Problem(404, { code: "no_snapshot", detail: "the server has no snapshot" });
  if (!response.ok) throw new Problem(response.status, await response.json());
  const index = Number(response.headers.get("copycat-index"));
  // A load balancer may pass the two requests to different servers.
  if (index < least) {
    await response.body?.cancel();
    const detail = "another server answered with an older snapshot: open a single server's page";
    throw new Problem(0, { code: "behind", detail });
  }
  const file = await response.blob();
  if (!(await isIntact(file)))
    throw new Problem(0, { code: "incomplete", detail: "the download is cut or damaged" });
  saveFile(file, `copycat-${index}.backup`);
  return index;
}

/** @param {{server: any, say: (text: string) => void}} props */
export function Backup({ server: { id, snapshot }, say }) {
  const [busy, setBusy] = useState(false);
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  const close = () => setProblem(null);
  const save = async (/** @type {boolean} */ current) => {
    setBusy(true);
    close();
    try {
      const index = await download(current ? await take() : 0);
      say(`The backup ends at entry ${number(index)}${current ? "" : ", and may lack writes"}.`);
    } catch (e) {
      const detail = "the download broke off: try again, or use copycat snapshot save";
      setProblem(e instanceof Problem ? e : new Problem(0, { code: "incomplete", detail }));
    }
    setBusy(false);
  };
  return html`
    <button type="button" disabled=${busy} onClick=${() => save(true)}>
      ${busy ? "Backing up…" : "Backup"}
    </button>
    ${problem && html`
      <${Dialog} title="No backup was saved" onClose=${close}>
        <div class="dialog-body">
          <${Trouble} problem=${problem} />
          ${snapshot && html`
            <p>
              The latest snapshot of server ${id} ends at entry ${number(snapshot.index)}. It may
              be old, and lacks all later writes.
            </p>
          `}
        </div>
        <footer class="dialog-foot">
          ${snapshot && html`
            <button type="button" onClick=${() => save(false)}>Save the old snapshot</button>
          `}
          <span class="spring"></span>
          <button type="button" class="primary" onClick=${() => save(true)}>Try again</button>
        </footer>
      <//>
    `}
  `;
}
