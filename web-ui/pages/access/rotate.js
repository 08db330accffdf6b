// The dialog that gives a token a new secret.

import { Confirm } from "../../lib/dialog.js";
import { html, useState } from "../../lib/html.js";
import { Field } from "../../lib/parts.js";
import { caller } from "../../lib/rights.js";
import { keepSecret } from "../../lib/token.js";
import { jsonCall, typed } from "./form.js";
import { Exposed, sendForSecret } from "./token.js";

/** @param {{token: any, onClose(): void, onDone(t: import("./token.js").Issued): void}} props */
export function Rotate({ token: { id, name }, onClose, onDone }) {
  const [grace, setGrace] = useState("1h");
  const [ttl, setTtl] = useState("");
  const body = { grace: grace.trim(), ttl: ttl.trim() || undefined };
  const isOwn = id === caller.self?.id;
  const done = (/** @type {any} */ { json }) => {
    if (isOwn) keepSecret(json.token);
    onDone({ title: `Token ${name} has a new secret`, secret: json.token });
  };
  return html`
    <${Confirm}
      title=${`Rotate the token ${name}`}
      verb="Rotate"
      call=${jsonCall("POST", `/v1/auth/tokens/${id}/rotate`, body)}
      send=${sendForSecret("Rotate the token again")}
      disabled=${!body.grace}
      onClose=${onClose}
      onDone=${done}
    >
      <p>
        It gets a new secret, and its sessions and locks go on.
        ${isOwn && " It is yours, and this tab will use the new one."}
      </p>
      <${Field}
        label="Grace"
        hint="how long the old secret still works; 0s after a leak"
        autofocus
        value=${grace}
        onInput=${typed(setGrace)}
      />
      <${Field}
        label="TTL"
        hint="from now on, such as 90d; empty: it keeps its end"
        value=${ttl}
        onInput=${typed(setTtl)}
      />
      <${Exposed} />
    <//>
  `;
}
