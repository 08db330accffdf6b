// The download of a backup. A link cannot send a token, so with one the page fetches the file.

import { Problem } from "./api.js";
import { html, useState } from "./html.js";
import { Trouble } from "./parts.js";
import { isOpen } from "./rights.js";
import { ROOT } from "./root.js";
import { bearer } from "./token.js";

const PATH = `${ROOT}/v1/snapshots/latest`;
/** Time in milliseconds for the browser to begin saving the file. */
const SAVING = 60000;

async function download() {
  const response = await fetch(PATH, { headers: bearer(), cache: "no-store", redirect: "error" });
  if (!response.ok) throw new Problem(response.status, await response.json());
  const name = response.headers.get("content-disposition")?.match(/filename="(.+)"/)?.[1];
  const link = document.createElement("a");
  link.href = URL.createObjectURL(await response.blob());
  link.download = name || "copycat.backup";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), SAVING);
}

export function Backup() {
  const [busy, setBusy] = useState(false);
  const [problem, setProblem] = useState(/** @type {Problem | null} */ (null));
  if (isOpen()) return html`<a class="button" href=${PATH} download>Backup</a>`;
  const click = async () => {
    setBusy(true);
    setProblem(null);
    await download().catch((e) => {
      const detail = `the download broke off: try again, or get ${PATH} with curl`;
      setProblem(e instanceof Problem ? e : new Problem(0, { code: "incomplete", detail }));
    });
    setBusy(false);
  };
  return html`
    <button type="button" disabled=${busy} onClick=${click}>
      ${busy ? "Downloading…" : "Backup"}
    </button>
    <${Trouble} problem=${problem} />
  `;
}
