// The download of a backup. A link cannot send a token, so with one the page fetches the file.

import { Problem } from "./api.js";
import { html, useState } from "./html.js";
import { saveFile } from "./incident.js";
import { Trouble } from "./parts.js";
import { isOpen } from "./rights.js";
import { ROOT } from "./root.js";
import { bearer, token } from "./token.js";

const PATH = `${ROOT}/v1/snapshots/latest`;

async function download() {
  const url = token.base + PATH;
  const response = await fetch(url, { headers: bearer(), cache: "no-store", redirect: "error" });
  if (!response.ok) throw new Problem(response.status, await response.json());
  const name = response.headers.get("content-disposition")?.match(/filename="(.+)"/)?.[1];
  saveFile(await response.blob(), name || "copycat.backup");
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
