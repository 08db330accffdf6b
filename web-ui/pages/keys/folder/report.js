// What a folder action has done, in words.

import { typedOf } from "../../../lib/api.js";
import { count, number, visible } from "../../../lib/format.js";

/** @typedef {import("./dialogs.js").Done & {verb: string, prefix: string}} FolderAction */

/** Maximum number of keys that are named, and of characters that are shown of a name. */
const NAMED_KEYS = 3;
const NAME_LENGTH = 80;

/** @param {string} id */
function shown(id) {
  const characters = [...visible(typedOf(id))];
  const cut = characters.length > NAME_LENGTH ? "…" : "";
  return cut + characters.slice(-NAME_LENGTH).join("") || "the top folder";
}

/** Names an action within a sentence: "the rename of a/ to b/". @param {FolderAction} action */
export function titleOf({ verb, prefix, target }) {
  if (verb === "Import") return `the import into ${shown(prefix)}`;
  return `the ${verb.toLowerCase()} of ${shown(prefix)}${target ? ` to ${shown(target)}` : ""}`;
}

/** @param {FolderAction} action */
function summaryOf({ verb, prefix, target = "", applied }) {
  const keys = count(applied.length, "key");
  if (verb === "Rename") return `Renamed ${keys} from ${shown(prefix)} to ${shown(target)}.`;
  if (verb === "Copy") return `Copied ${keys} from ${shown(prefix)} to ${shown(target)}.`;
  if (verb === "Delete") return `Deleted ${keys} in ${shown(prefix)}.`;
  const deleted = applied.filter((change) => change.action === "delete").length;
  const pruned = deleted > 0 ? `, and deleted ${number(deleted)}` : "";
  return `Imported ${count(applied.length - deleted, "key")} into ${shown(prefix)}${pruned}.`;
}

/** @param {string[]} ids */
function leftOut(ids) {
  const names = ids.slice(0, NAMED_KEYS).map(shown).join(", ");
  const more = ids.length > NAMED_KEYS ? ` and ${number(ids.length - NAMED_KEYS)} more` : "";
  const keys = count(ids.length, "key that was", "keys that were");
  return `Left out ${keys} created or changed after the preview: ${names}${more}.`;
}

/** @param {FolderAction} action */
export function reportOf(action) {
  const { left, isChecked, problem } = action;
  const sentences = [
    summaryOf(action),
    left.ids.length > 0 && leftOut(left.ids),
    left.ephemeral && `Left out ${count(left.ephemeral, "ephemeral key")}.`,
    left.gone && `${count(left.gone, "key")} had expired or been deleted since the preview.`,
    problem && `The rest failed. ${problem.sentence}`,
    !isChecked && "The folder could not be read again, so it may have keys that were left out.",
  ];
  return sentences.filter(Boolean).join(" ");
}
