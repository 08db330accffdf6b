// The health of the cluster in a sentence.

import { quorum } from "./quorum.js";

/** @param {import("./moment.js").Moment} moment */
export function quorumSentence({ members, cluster, fresh, outage }) {
  const q = quorum(members);
  if (q.voters === 0) return "no voters";
  if (outage && cluster.leader) return `${q.voters} voters, majority ${q.needed}: no quorum`;
  if (!fresh || !cluster.leader) {
    const none = q.spare < 0 ? "too few answer for a leader" : "no leader is elected yet";
    const why = fresh ? none : "how many are up is not known now";
    return `${q.voters} voters, majority ${q.needed}: ${why}`;
  }
  const can = q.spare < 0 ? `needs ${-q.spare} more` : `can lose ${q.spare}`;
  return `${q.up} of ${q.voters} voters up, majority ${q.needed}, ${can}`;
}

/**
 * @param {import("./moment.js").Moment | null} moment
 * @returns {{kind: "ok" | "warn" | "bad" | "off", text: string}}
 */
export function health(moment) {
  if (!moment) return { kind: "off", text: "Not yet known" };
  const { leader, term } = moment.cluster;
  const q = quorum(moment.members);
  const led = `${leader ? `leader ${leader}` : "no leader"}, term ${term}`;
  if (moment.outage && (leader || !moment.fresh))
    return { kind: "bad", text: `No quorum; last known: ${led}` };
  if (!moment.fresh) return { kind: "off", text: `Last known: ${led}` };
  if (!leader) return { kind: "bad", text: `No leader, term ${term}: nothing can be written` };
  const can = q.spare < 0 ? "a majority does not answer" : `can lose ${q.spare}`;
  const isThin = q.up < q.voters || (q.spare === 0 && q.voters > 1);
  const kind = q.spare < 0 ? "bad" : isThin ? "warn" : "ok";
  return { kind, text: `${q.up} of ${q.voters} voters, ${can}, ${led}` };
}
