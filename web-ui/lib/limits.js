// The usage of limits at a moment. The server describes the limits, so none is listed here.

import { bytes, number } from "./format.js";

/**
 * @typedef {object} Limit
 * @property {string} name
 * @property {string} description
 * @property {string} scope
 * @property {string} remedy
 * @property {number | null} warn_percent
 */
/** @typedef {Limit & {title: string, amount: string, percent: number, warns: boolean}} Usage */

/**
 * Returns each limit at the server where it is fullest. The leader knows those of the cluster best.
 * @param {import("./moment.js").Moment} moment @returns {Usage[]}
 */
export function usages({ limits, members }) {
  return limits.flatMap((limit) => {
    const all = members.flatMap(({ id, leads, report }) => {
      const usage = report.limits?.[limit.name];
      if (!usage) return [];
      const [used, bound] = usage;
      return bound ? [{ id, leads, used, bound, percent: (100 * used) / bound }] : [];
    });
    if (all.length === 0) return [];
    all.sort((a, b) => b.percent - a.percent);
    const isShared = limit.scope === "cluster";
    const { id, used, bound, percent } = all.find((one) => isShared && one.leads) ?? all[0];
    const show = /bytes$/.test(limit.name) ? bytes : number;
    return {
      ...limit,
      title: isShared || !used ? limit.description : `${limit.description} at server ${id}`,
      get amount() {
        return `${show(used)} of ${show(bound)}`;
      },
      percent,
      warns: percent >= (limit.warn_percent ?? Infinity),
    };
  });
}
