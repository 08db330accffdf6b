// Single requests up close: a write, a read, and those that were slow or failed.

import { html } from "../lib/html.js";
import { mayCluster, maySome } from "../lib/rights.js";
import { Reads } from "./lens/reads.js";
import { Requests } from "./lens/requests.js";
import { Write } from "./lens/write.js";

export default function Lens() {
  return html`
    <h1>Requests</h1>
    ${maySome("write", "keys") && html`<${Write} />`}
    <${Reads} />
    ${mayCluster("admin") && html`<${Requests} title="Slow and failed requests" />`}
  `;
}
