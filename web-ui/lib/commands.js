// The commands in log entries.

import { valueOf } from "./api.js";
import { bytes, number, visible } from "./format.js";
import { hasKeys } from "./live.js";

/**
 * Returns the single operations of a command.
 * @param {any} command @returns {{verb: string, of: any}[]}
 */
function operations(command) {
  if (Array.isArray(command)) return command.flatMap(operations);
  if (command?.name === "etcd_txn") {
    return operations([command.arguments.success, command.arguments.failure]);
  }
  if (command?.arguments) return [{ verb: command.name, of: command.arguments }];
  const [verb, of] = Object.entries(command ?? {})[0] ?? [];
  if (verb === "guarded") return operations(of.command);
  if (verb === "transaction") return operations([of.then, of.else]);
  return verb ? [{ verb, of }] : [];
}

/** Says who has sent an entry. @param {any} entry */
export function author(entry) {
  if (entry.session) return `session ${entry.session}`;
  return entry.token_id ? `token ${entry.token_id}` : "";
}

/** Describes the arguments of an extended command, except its subject. @param {object} all */
function argumentsInWords(all) {
  const hidden = /^(key|lock|prefix|value|value_encoding)$/;
  const shown = Object.entries(all).filter(([name]) => !hidden.test(name));
  return shown.map(([name, value]) => {
    if (name === "bytes" && value !== null) return bytes(value);
    return `${name.replaceAll("_", " ")} ${value === null ? "none" : JSON.stringify(value)}`;
  });
}

/** Describes an entry: "put load/2/47 · 200 B · session 12". @param {any} entry */
export function entryInWords(entry) {
  if (entry.kind === "access") return "a change of roles or tokens";
  if (entry.command && !hasKeys()) return JSON.stringify(entry.command);
  const [first, ...rest] = operations(entry.command);
  const { key, lock, prefix, value, value_encoding: encoding } = first?.of ?? {};
  const parts = [
    `${(first?.verb ?? entry.kind).replaceAll("_", " ")} ${visible(key ?? lock ?? prefix ?? "")}`,
    typeof value === "string" && bytes(valueOf({ encoding, ...first.of }).length),
    ...argumentsInWords(entry.command?.arguments ? (first?.of ?? {}) : {}),
    rest.length > 0 && `and ${number(rest.length)} more`,
    author(entry),
  ];
  return parts.filter(Boolean).join(" · ").trim();
}
