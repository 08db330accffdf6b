// The arithmetic of quorums, as the engine has it. A test compares the two.

/** @typedef {{id: number, type: string, up: boolean, zone?: string}} Seat */

/** Counts the voters, those that are up, and how many more can fail. @param {Seat[]} members */
export function quorum(members) {
  const all = members.filter((m) => m.type === "active");
  const up = all.filter((m) => m.up).length;
  const needed = Math.floor(all.length / 2) + 1;
  return { voters: all.length, up, needed, spare: up - needed };
}

/** Returns what these members can do, and whose failure would end that. @param {Seat[]} members */
export function abilities(members) {
  const q = quorum(members);
  const up = members.filter((m) => m.up);
  const voters = members.filter((m) => m.type === "active");
  const zones = [...new Set(members.flatMap((m) => m.zone || []))].sort();
  const left = (/** @type {string} */ lost) => voters.filter((m) => m.up && m.zone !== lost).length;
  return {
    ...q,
    works: q.spare >= 0,
    readers: up.filter((m) => m.type !== "reserve").map((m) => m.id),
    /** The zones whose loss stops the cluster, if it has several. */
    zones: zones.length > 1 ? zones.filter((zone) => left(zone) < q.needed) : null,
    critical: up.filter((m) => q.spare === 0 && m.type === "active").map((m) => m.id),
  };
}

/**
 * Predicts whether the leader accepts a membership change, and how it affects the quorum.
 * @param {Seat[]} members @param {number} id @param {string} to a type, or `gone`
 */
export function preview(members, id, to) {
  const member = members.find((m) => m.id === id);
  // A future voter is passive until it has caught up.
  const waits =
    to === "active" && (member?.type === "reserve" || (member?.type === "passive" && !member.up));
  const next = members
    .filter((m) => m !== member || to !== "gone")
    .map((m) => (m === member ? { ...m, type: waits ? "passive" : to } : m));
  const [before, after] = [abilities(members), abilities(next)];
  let refused = null;
  if (after.voters === 0 && to !== member?.type) refused = "No voter would be left.";
  else if (after.voters !== before.voters && !after.works)
    refused =
      `${after.up} of ${after.voters} voters would be up, and ${after.needed} are needed: ` +
      "the cluster would stop.";
  let warning = waits ? "It is passive at first, and votes once it has caught up." : null;
  if (after.spare === 0 && before.spare > 0)
    warning = "Afterwards, one more failure stops the cluster.";
  const exposed = after.zones?.filter((zone) => !before.zones?.includes(zone)) ?? [];
  if (exposed.length > 0 && after.spare > 0)
    warning = `Afterwards, the loss of zone ${exposed.join(" or ")} stops the cluster.`;
  return { before, after, refused, warning };
}
