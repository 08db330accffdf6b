// A single key: its value as text, JSON or bytes. Changes are saved only if nobody else has changed
// the key meanwhile.

import { get, nameOf, unpercent } from "../../lib/api.js";
import { author } from "../../lib/commands.js";
import { Confirm } from "../../lib/dialog.js";
import { actor, number, bytes as size, time, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html, useState } from "../../lib/html.js";
import { Close, Curl, Facts, Panel, Trouble } from "../../lib/parts.js";
import { isOpen, may, mayCluster } from "../../lib/rights.js";
import { change, here, route } from "../../lib/route.js";
import { Life } from "./cells.js";
import { Conflict } from "./conflict.js";
import { Draft, draftOf, New } from "./draft.js";
import { EDITABLE, Value, decoded, keyPath, readKey, unchanged } from "./value.js";
import { Versions } from "./versions.js";

/** @param {{id: string | null, start: string, say: (text: string) => void}} props */
export function Editor({ id, start, say }) {
  return html`<${id ? Existing : New} ...${{ id, start, say }} />`;
}

/** The parameters of each tab. */
const TABS = {
  Value: { history: null, version: null, against: null },
  History: { history: "1", version: null, against: null },
};

const close = () => change({ key: null, create: null });

/** @param {{id: string, say: (text: string) => void}} props */
function Existing({ id, say }) {
  const [view, setView] = useState("json");
  const [draft, setDraft] = useState(/** @type {any} */ (null));
  const [conflict, setConflict] = useState(/** @type {any} */ (null));
  // The version that the user saw. The dialog must not follow later writes.
  const [deleting, setDeleting] = useState(0);
  const [anyway, setAnyway] = useState(false);
  const name = nameOf(unpercent(id));
  const asked = useAsked((_, before) => readKey(id, anyway, before), [id, anyway], {
    every: 1000,
    quiet: true,
  });
  const guarded = asked.data?.guarded || 0;
  // While a user edits, the version that the draft is based on stays the same.
  const base = asked.data?.item?.version === draft?.version ? asked.data : draft?.from;
  const {
    item,
    bytes = new Uint8Array(),
    text = null,
  } = draft ? base : asked.problem ? {} : asked.data || {};
  const showsHistory = route().params.has("history");
  const edit = () => {
    setDraft(draftOf(asked.data, view));
    change(TABS.Value);
  };
  const saved = (/** @type {any} */ answer) => {
    setDraft(null);
    setConflict(null);
    say(`Key ${visible(name.text)} is at version ${answer.json.version ?? "–"}.`);
  };
  const gone = asked.problem?.code === "key_not_found";
  const latest = gone ? undefined : asked.data?.item;
  // An ephemeral key is saved through its session, which only its own token may use.
  const actions = html`
    <${Curl} call=${{ path: `${keyPath(id)}&meta` }} />
    ${item && !draft && may("write", "keys", id) && html`
      ${(isOpen() || !item.session) && html`
        <button type="button" onClick=${edit} disabled=${bytes.length > EDITABLE}>
          Edit
        </button>
      `}
      <button type="button" class="danger-quiet" onClick=${() => setDeleting(item.version)}>
        Delete
      </button>
    `}
    <${Close} onClick=${close} />
  `;
  return html`
    <${Panel}
      title=${visible(name.text)}
      hint=${name.isText ? "" : "binary name, shown as base64"}
      class="grow detail"
      actions=${actions}
    >
      ${gone && !draft ? html`<p class="empty">There is no such key any more.</p>` : html`
        <${Trouble} problem=${draft ? null : asked.problem} />
      `}
      ${guarded > 0 && !gone && html`
        <p class="caution">
          Its value has ${size(guarded)}.${" "}
          <button type="button" onClick=${() => setAnyway(true)}>
            Show it anyway
          </button>
        </p>
      `}
      ${item && html`<${About} id=${id} item=${item} length=${bytes.length} />`}
      <nav class="tabs" aria-label="Parts of the key">
        ${Object.entries(TABS).map(([title, params]) => html`
          <a href=${here(params)} aria-current=${showsHistory === Boolean(params.history)}>
            ${title}
          </a>
        `)}
      </nav>
      ${item && !draft && !showsHistory && html`
        <${Value} bytes=${bytes} text=${text} view=${view} onView=${setView} />
      `}
      ${draft && gone && html`
        <p class="caution" role="status">It was deleted while you edit. Saving recreates it.</p>
      `}
      ${draft && latest?.version > draft.version && html`<${Changed} item=${latest} />`}
      ${showsHistory && (latest || gone) && html`
        <${Versions}
          id=${id}
          item=${latest}
          isEdited=${Boolean(draft)}
          onRestored=${saved}
          onUndone=${say}
        />
      `}
      ${draft && html`
        <div hidden=${showsHistory}>
          <${Draft}
            id=${id}
            item=${item}
            draft=${gone ? { ...draft, version: 0 } : draft}
            onDiscard=${() => setDraft(null)}
            onSaved=${saved}
            onConflict=${setConflict}
          />
        </div>
      `}
      ${conflict && draft && html`
        <${Conflict}
          name=${name}
          conflict=${conflict}
          draft=${draft}
          onClose=${() => setConflict(null)}
          onTheirs=${() => {
            setConflict(null);
            setDraft(null);
          }}
          onSave=${(/** @type {string | null} */ both, isForced = false) => {
            // Only the value is the user's: the key keeps its new type, lifetime and session.
            const { theirs } = conflict;
            const [from, isMerged] = [decoded(theirs), both !== null];
            const next = isMerged ? draftOf(from, view, both) : draft;
            const overrides = { isMerged, isForced };
            setDraft({ ...next, version: theirs.version, from, overrides });
            setConflict(null);
          }}
        />
      `}
      ${deleting > 0 && html`
        <${Confirm}
          title="Delete this key"
          verb="Delete"
          danger
          onClose=${() => setDeleting(0)}
          onDone=${() => {
            say(`Key ${visible(name.text)} is deleted.`);
            close();
          }}
          call=${{ method: "DELETE", path: keyPath(id), headers: unchanged(deleting) }}
          anyway=${{ method: "DELETE", path: keyPath(id) }}
        >
          <p>
            Key <b class="name">${visible(name.text)}</b>, if it still is at version${" "}
            ${number(deleting)}.
          </p>
          ${item?.session && html`<p class="caution">It is ephemeral: no undo brings it back.</p>`}
        </${Confirm}>
      `}
    </${Panel}>
  `;
}

/** @param {{id: string, item: any, length: number}} props */
function About({ id, item, length }) {
  const facts = [
    ["Version", number(item.version)],
    ...(item.changed_at_ms ? [["Changed", time(item.changed_at_ms)]] : []),
    ...(item.changed_by ? [["Changed by", actor(item.changed_by, item.changed_by_token)]] : []),
    ["Created", `index ${number(item.created_index)}`],
    ["Size", size(length)],
    ["Type", item.content_type.replace(/; ?charset=utf-8/i, "")],
    ["TTL", html`<${Life} id=${id} item=${item} />`],
  ];
  return html`<${Facts} of=${facts} />`;
}

/** Says that somebody else has written the key during an edit. @param {{item: any}} props */
function Changed({ item: { version, changed_by, changed_by_token } }) {
  const path = `/v1/log/entries?from=${version}&limit=1`;
  const entry = useAsked(async () => mayCluster("admin") && (await get(path)).entries[0], [path]);
  const logged = entry.data?.index === version && author(entry.data);
  const name = actor(changed_by || logged || "another client", changed_by_token);
  return html`
    <p class="caution" role="status">
      Changed by ${name} while you edit: it is now at
      version ${number(version)}. Saving shows both.
    </p>
  `;
}
