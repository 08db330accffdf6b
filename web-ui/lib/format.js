// Formats numbers, times and names for people.

import { isKnown } from "./figures.js";

/** @typedef {import("./figures.js").Figure} Figure */

/** The text for a figure that is not known. */
export const UNKNOWN = "–";

const NUMBER = new Intl.NumberFormat("en");

/**
 * Makes the format of a figure from that of a number.
 * @param {(n: number) => string} format @returns {(figure: Figure) => string}
 */
export function orUnknown(format) {
  return (figure) => (isKnown(figure) ? format(figure) : UNKNOWN);
}

export const number = orUnknown((n) => NUMBER.format(n));

/** Formats a rate or another number that is mostly small. */
export const short = orUnknown((n) => {
  if (n >= 1e6) return `${(n / 1e6).toFixed(1)} M`;
  if (n >= 1e4) return `${(n / 1e3).toFixed(1)} k`;
  return n >= 100 || Number.isInteger(n) ? NUMBER.format(Math.round(n)) : n.toFixed(1);
});

export const bytes = orUnknown((n) => {
  if (n < 1024) return `${n} B`;
  const units = ["KiB", "MiB", "GiB", "TiB"];
  let value = n;
  let unit = "";
  for (const next of units) {
    if (value < 1024) break;
    value /= 1024;
    unit = next;
  }
  return `${value >= 100 ? Math.round(value) : value.toFixed(1)} ${unit}`;
});

export const duration = orUnknown((ms) => {
  if (ms < 999.5) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 9950) return `${(ms / 1000).toFixed(1)} s`;
  // Rounds before it splits, so that the smaller unit never reaches the larger one.
  const [s, min, h] = [1000, 60000, 3600000].map((unit) => Math.round(ms / unit));
  if (s < 60) return `${s} s`;
  const [n, per, large, small] =
    s < 3600 ? [s, 60, "min", "s"] : min < 1440 ? [min, 60, "h", "min"] : [h, 24, "d", "h"];
  return `${Math.floor(n / per)} ${large}${n % per ? ` ${n % per} ${small}` : ""}`;
});

/** Formats a duration as the API writes it. @param {number} ms */
export function apiDuration(ms) {
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`;
}

export const micros = orUnknown((us) => {
  if (us < 1000) return `${Math.round(us)} µs`;
  if (us < 100000) return `${(us / 1000).toFixed(us < 10000 ? 2 : 1)} ms`;
  return duration(us / 1000);
});

/** The time zone of all times. */
export const zone = { utc: false };

/** @param {number} ms */
function iso(ms) {
  const shifted = new Date(zone.utc ? ms : ms - new Date(ms).getTimezoneOffset() * 60000);
  return shifted.toJSON() ?? "";
}

/** Formats a time of day for an axis. @param {number} ms */
export function timeOfDay(ms) {
  return iso(ms).slice(11, 19);
}

/** Formats a time to the millisecond, with its date unless that is today. @param {number} ms */
export function clock(ms) {
  const [day, rest = ""] = iso(ms).slice(0, -1).split("T");
  return iso(Date.now()).startsWith(day) ? rest : `${day} ${rest}`;
}

/** Formats a time to the second. @param {number} ms */
export function time(ms) {
  return clock(ms).slice(0, -4);
}

/** Returns the width of a column of times, of which this is the oldest. @param {number} [ms] */
export function timeWidth(ms) {
  return `${clock(ms || Date.now()).length * 0.48 + 0.3}rem`;
}

/** Lists servers in words: "servers 1, 2 and 3". @param {(number | string)[]} ids */
export function servers(ids) {
  if (ids.length < 2) return ids.length ? `server ${ids[0]}` : "no server";
  return `servers ${ids.slice(0, -1).join(", ")} and ${ids.at(-1)}`;
}

/** Names a member with its host: "3 (db-3:8700)". @param {any} member */
export function located({ id, http, peer }) {
  return http || peer ? `${id} (${visible(http || peer)})` : `${id}`;
}

/** Names a session. @param {{session: number, name?: string, person?: string}} s */
export function who(s) {
  return (s.name ? `${visible(s.name)} (${s.session})` : `session ${s.session}`) + ofPerson(s);
}

/** Returns the words after a session's name that say whose it is. @param {{person?: string}} s */
export function ofPerson({ person }) {
  return person ? ` of ${visible(person)}` : "";
}

/**
 * Names who has acted. A person is shown with a token, and so cannot pass for one.
 * @param {string | null | undefined} name @param {string} [token] through which a person has acted
 */
export function actor(name, token) {
  return visible(name ?? "–") + (token ? ` via ${token}` : "");
}

/** @param {Figure} n @param {string} one @param {string} [many] */
export function count(n, one, many = `${one}s`) {
  return `${number(n)} ${n === 1 ? one : many}`;
}

/**
 * Replaces control characters in a name by visible symbols, so that different names look different.
 * @param {string} text
 */
export function visible(text) {
  return text
    .replace(/[\u0000-\u001f]/g, (c) => String.fromCharCode(0x2400 + c.charCodeAt(0)))
    .replace(/\u007f/g, "\u2421")
    .replace(
      /[\u200b-\u200f\u2028-\u202e\u2066-\u2069\ufeff]/g,
      (c) => `⟨U+${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}⟩`,
    );
}

/** Says what a loss of all servers would cost. @param {Figure} unsavedMs */
export function loss(unsavedMs) {
  if (!isKnown(unsavedMs)) return "an unknown amount";
  return unsavedMs > 0 ? `the last ${duration(unsavedMs)} of changes` : "nothing";
}
