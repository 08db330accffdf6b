// The download of a backup. The page fetches the file itself, because a link can neither send a
// token nor check what it gets.

import { Problem } from "./api.js";
import { Dialog } from "./dialog.js";
import { number } from "./format.js";
import { html, useState } from "./html.js";
import { saveFile } from "./incident.js";
import { isIntact } from "./intact.js";
import { Trouble } from "./parts.js";
import { ROOT } from "./root.js";
import { bearer, token } from "./token.js";

/**
 * Saves a backup, and returns its index.
 * @param {boolean} current false for the server's last snapshot, however old it is
 */
async function download(current) {
  const url = `${token.base}${ROOT}/v1/snapshots/latest?timeout=15m${current ? "" : "&stored"}`;
  const response = await fetch(url, { headers: bearer(), cache: "no-store", redirect: "error" });
  if (response.status === 404)
    throw new Problem(404, { code: "no_snapshot", detail: "the server has no snapshot" });
  if (!response.ok) throw new Problem(response.status, await response.json());
  const index = Number(response.headers.get("copycat-index"));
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
      const index = await download(current);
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
