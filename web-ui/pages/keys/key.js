// A single key: its value as text, JSON or bytes. Changes are saved only if nobody else has changed
// the key meanwhile.

import { nameOf, unpercent } from "../../lib/api.js";
import { Confirm } from "../../lib/dialog.js";
import { actor, number, bytes as size, time, visible } from "../../lib/format.js";
import { useAsked } from "../../lib/asked.js";
import { html, useEffect, useRef, useState } from "../../lib/html.js";
import { Close, Curl, Facts, Panel, Trouble } from "../../lib/parts.js";
import { may } from "../../lib/rights.js";
import { change, here, route } from "../../lib/route.js";
import { useAuthor } from "./authors.js";
import { Life } from "./cells.js";
import { Conflict } from "./conflict.js";
import { New } from "./create.js";
import { Draft, ttlOf } from "./draft.js";
import { useFocusAcross } from "./focus.js";
import { startOf } from "./form.js";
import { typeInWords } from "./types.js";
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
  const [draft, setDraft] = useState(/** @type {import("./draft.js").Edit | null} */ (null));
  const [conflict, setConflict] = useState(/** @type {any} */ (null));
  // The version that the user saw. The dialog must not follow later writes.
  const [deleting, setDeleting] = useState(0);
  const [anyway, setAnyway] = useState(false);
  const [awaitsEdit, setAwaitsEdit] = useState(false);
  const [savedVersion, setSavedVersion] = useState(0);
  const name = nameOf(unpercent(id));
  const asked = useAsked((_, before) => readKey(id, anyway, before), [id, anyway], {
    every: 1000,
    quiet: true,
  });
  // A draft stays with the version that it began from, of which a touch may change the TTL.
  const base = useRef(/** @type {any} */ (null));
  const began = draft?.from.item.version;
  if (draft && base.current?.item.version !== began) base.current = draft.from;
  if (draft && asked.data?.item.version === began)
    base.current = { ...draft.from, item: asked.data?.item };
  /** @type {import("./value.js").Read} */
  const read = draft ? base.current : asked.problem ? {} : asked.data || {};
  const { item, bytes, text = null, guarded = 0 } = read;
  const length = bytes?.length ?? guarded;
  const showsHistory = route().params.has("history");
  const edit = () => {
    // A large value has to be fetched first.
    setAwaitsEdit(!bytes);
    if (!bytes) return setAnyway(true);
    setDraft({ from: read, start: startOf(bytes, item.content_type, view), conflicts: 0 });
    change(TABS.Value);
  };
  useEffect(() => {
    if (awaitsEdit && bytes) edit();
    else if (asked.problem) setAwaitsEdit(false);
  }, [bytes, asked.problem]);
  useFocusAcross(draft === null);
  const discard = () => {
    setDraft(null);
    setConflict(null);
  };
  const saved = (/** @type {any} */ answer) => {
    discard();
    setSavedVersion(answer.json.version ?? 0);
    say(`Key ${visible(name.text)} is at version ${answer.json.version ?? "–"}.`);
  };
  /** @type {Parameters<typeof Conflict>[0]["onResolved"]} */
  const resolve = ({ bytes, type, ttl }, save) => {
    const { theirs } = conflict;
    setDraft({
      from: decoded(theirs),
      start: startOf(bytes, type, view),
      conflicts: (draft?.conflicts ?? 0) + 1,
      ttl: theirs.session || ttl === ttlOf(theirs) ? undefined : ttl,
      save,
    });
    setConflict(null);
  };
  const gone = asked.problem?.code === "key_not_found";
  const latest = gone ? undefined : asked.data?.item;
  // Until the user's own write is read back, a further one would conflict with it.
  const actions = html`
    <${Curl} call=${{ path: `${keyPath(id)}&meta` }} />
    ${item?.version >= savedVersion && !draft && may("write", "keys", id) && html`
      <button
        type="button"
        onClick=${edit}
        disabled=${length > EDITABLE}
        title=${length > EDITABLE ? `The editor takes at most ${size(EDITABLE)}.` : undefined}
      >
        Edit
      </button>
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
      ${item && !gone && html`<${About} id=${id} item=${item} text=${text} length=${length} />`}
      <nav class="tabs" aria-label="Parts of the key">
        ${Object.entries(TABS).map(([title, params]) => html`
          <a href=${here(params)} aria-current=${showsHistory === Boolean(params.history)}>
            ${title}
          </a>
        `)}
      </nav>
      ${guarded > 0 && !showsHistory && html`
        <p class="caution">
          Its value has ${size(guarded)}.${" "}
          <button type="button" onClick=${() => setAnyway(true)}>
            Show it anyway
          </button>
        </p>
      `}
      ${bytes && !draft && !showsHistory && html`
        <${Value} bytes=${bytes} text=${text} view=${view} onView=${setView} />
      `}
      ${draft && gone && html`
        <p class="caution" role="status">
          ${item.session ? "Its session ended" : "It expired"}, or it was deleted while you edit.
          Saving creates it again, with the TTL below${item.session && " and without a session"}.
        </p>
      `}
      ${draft && latest?.version > began && html`<${Changed} item=${latest} />`}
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
            key=${draft.conflicts}
            ...${{ id, item, draft }}
            isGone=${gone}
            onDiscard=${discard}
            onSaved=${saved}
            onConflict=${setConflict}
          />
        </div>
      `}
      ${conflict && draft && html`
        <${Conflict}
          name=${name}
          conflict=${conflict}
          from=${read}
          isBusy=${Boolean(draft.save)}
          onClose=${() => setConflict(null)}
          onTheirs=${discard}
          onResolved=${resolve}
        />
      `}
      ${deleting > 0 && html`
        <${Confirm}
          title="Delete this key"
          verb="Delete"
          danger
          refused=${gone && "The key is gone already."}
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

/** @param {{id: string, item: any, text: string | null, length: number}} props */
function About({ id, item, text, length }) {
  const facts = [
    ["Version", number(item.version)],
    ...(item.changed_at_ms ? [["Changed", time(item.changed_at_ms)]] : []),
    ...(item.changed_by ? [["Changed by", actor(item.changed_by, item.changed_by_token)]] : []),
    ["Created", `index ${number(item.created_index)}`],
    ["Size", size(length)],
    ["Type", typeInWords(item.content_type, text)],
    ["TTL", html`<${Life} id=${id} item=${item} />`],
  ];
  return html`<${Facts} of=${facts} />`;
}

/** Says that somebody else has written the key during an edit. @param {{item: any}} props */
function Changed({ item }) {
  const name = useAuthor(item);
  return html`
    <p class="caution" role="status">
      Changed by ${name} while you edit: it is now at
      version ${number(item.version)}. Saving shows both.
    </p>
  `;
}
