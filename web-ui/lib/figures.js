// The types of the figures in the recording, and arithmetic on those that may be unknown.
//
// A figure is `null` in the API if the server does not know it, and absent after a merge patch. So
// the type checker refuses arithmetic on it, and only `format.js` shows it.

/** @typedef {number | null | undefined} Figure */

/**
 * What a server says about itself. Everything is absent if it has not answered.
 * @typedef {Partial<Record<ReportFigure, Figure> & ReportParts>} Report
 * @typedef {"id" | "term" | "vote" | "leader" | "commit_index" | "applied_index" | "global_index"
 *   | "compared_index" | "supported_level" | "sessions" | "memory_bytes" | "started_ms"
 *   | "flush_us" | "disk_free_mib" | "lost_values"} ReportFigure
 */
/**
 * @typedef {object} ReportParts
 * @property {string} type
 * @property {string} role
 * @property {string} version
 * @property {string} damage
 * @property {boolean} log_lost
 * @property {boolean} compacting
 * @property {{index: number, bytes: number}} snapshot
 * @property {Record<string, Figure>} machine
 * @property {Record<string, [number, number] | undefined>} limits the usage and the bound
 * @property {{file: string, end_ms: number}} certificate
 * @property {{name: string, end_ms: number, count: number}} expiring_token
 * @property {Backups} backup
 */
/**
 * @typedef {object} Backups
 * @property {number} every_ms
 * @property {boolean} overdue
 * @property {boolean} behind
 * @property {Figure} running_on
 * @property {Figure} unsaved_ms
 * @property {{age_ms: number, server: number, bytes: Figure, location: string}} [last]
 * @property {{age_ms: number, server: number, count: number, error: string}} [failure]
 * @property {{server: number, error: string}[]} [shipping_failures]
 */
/**
 * What the leader says about a member, with the member's own report.
 * @typedef {object} Member
 * @property {number} id
 * @property {string} type
 * @property {string} role
 * @property {number} priority
 * @property {string} peer
 * @property {string} [http]
 * @property {string} [zone]
 * @property {string} [becoming]
 * @property {boolean} [disk_full]
 * @property {Figure} lag
 * @property {Figure} lag_ms
 * @property {Figure} heard_ms
 * @property {Figure} trip the round trip from the leader in microseconds
 * @property {Report} report
 * @property {string} error the reason why there is no report
 * @property {boolean} cut true if there is no connection to it
 * @property {boolean} mute true if it is connected, but has not answered
 * @property {boolean} up
 * @property {boolean} leads
 */

/** @param {Figure} figure @returns {figure is number} */
export function isKnown(figure) {
  return Number.isFinite(figure);
}

/** Returns true if a figure is known and above a bound. @param {Figure} n @param {number} bound */
export function exceeds(n, bound) {
  return isKnown(n) && n > bound;
}

/** Returns the highest of the known figures. @param {Figure[]} figures */
export function highest(figures) {
  const known = figures.filter(isKnown);
  return known.length > 0 ? Math.max(...known) : null;
}

/** @param {Figure} from @param {Figure} subtracted */
export function difference(from, subtracted) {
  return isKnown(from) && isKnown(subtracted) ? from - subtracted : null;
}
