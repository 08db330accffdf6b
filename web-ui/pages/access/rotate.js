// The dialog that gives a token a new secret.

import { rotateOwn } from "../../lib/auth.js";
import { Confirm } from "../../lib/dialog.js";
import { html, useState } from "../../lib/html.js";
import { Field } from "../../lib/parts.js";
import { caller } from "../../lib/rights.js";
import { jsonCall, typed } from "./form.js";
import { Exposed, sendForSecret } from "./token.js";

/** @param {{token: any, onClose(): void, onDone(t: import("./token.js").Issued): void}} props */
export function Rotate({ token: { id, name }, onClose, onDone }) {
  const [grace, setGrace] = useState("1h");
  const [ttl, setTtl] = useState("");
  const body = { grace: grace.trim(), ttl: ttl.trim() || undefined };
  const isOwn = id === caller.self?.id;
  const hasNoGrace = /^0+[a-z]*$/.test(body.grace);
  const rotate = sendForSecret("Rotate the token again");
  const send = (/** @type {any} */ write, /** @type {any} */ call) =>
    isOwn ? rotateOwn(() => rotate(write, call)) : rotate(write, call);
  const done = (/** @type {any} */ { json }) =>
    onDone({ title: `Token ${name} has a new secret`, secret: json.token });
  return html`
    <${Confirm}
      title=${`Rotate the token ${name}`}
      verb="Rotate"
      call=${jsonCall("POST", `/v1/auth/tokens/${id}/rotate`, body)}
      send=${send}
      disabled=${!body.grace}
      onClose=${onClose}
      onDone=${done}
    >
      <p>
        It gets a new secret. A program that switches to it within the grace keeps its sessions and
        locks. Any other is then refused, and loses them when its sessions time out.
        ${isOwn && " It is yours, and this tab will use the new one."}
      </p>
      <${Field}
        label="Grace"
        hint="how long the old secret still works: 0s after a leak, but 1m for the last admin"
        autofocus
        value=${grace}
        onInput=${typed(setGrace)}
      />
      ${hasNoGrace && html`
        <p class="caution">
          Every program that uses the old secret is refused at once.
          ${isOwn && " If the reply is lost, you are signed out too."}
        </p>
      `}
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
