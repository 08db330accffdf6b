// Server events in words.

/** Describes an event in a sentence. @param {any} e */
export function sentence(e) {
  const because = e.reason ? `: ${e.reason}` : "";
  switch (e.type) {
    case "role":
      return `Server ${e.member} is ${e.role} in term ${e.term}${because}`;
    case "quorum_lost":
      return `Quorum lost${because}`;
    case "quorum_restored":
      return `Quorum restored${because}`;
    case "start":
      return `Server ${e.member} was started`;
    case "leader":
      return `Server ${e.member} leads term ${e.term}`;
    case "vote_granted":
      return `Server ${e.voter} votes for server ${e.member} in term ${e.term}`;
    case "vote_refused":
      return `Server ${e.voter} does not vote for server ${e.member} in term ${e.term}`;
    case "poll_granted":
      return `Server ${e.voter} would vote for server ${e.member} in term ${e.term}`;
    case "poll_refused":
      return `Server ${e.voter} would not vote for server ${e.member}`;
    case "transfer":
      return `The leader hands over to server ${e.member}, which asks for votes in term ${e.term}`;
    case "join":
      return `Server ${e.member} joins as ${e.member_type}${because}`;
    case "leave":
      return `Server ${e.member} is no member any more${because}`;
    case "type":
      return `Server ${e.member} is ${e.member_type} now${because}`;
    case "status":
      return `Server ${e.member} is ${e.status}${because}`;
    case "settings":
      return `The settings of the cluster have changed${because}`;
    case "removed":
      return `Server ${e.member} was removed from the cluster${because}`;
    case "snapshot":
      return `Server ${e.member} has taken a snapshot ${e.reason || ""}`;
    case "disk":
      return `Disk of server ${e.member}: ${e.reason}`;
    case "compaction":
      return `Server ${e.member} has compacted its log`;
    case "install":
      return `Server ${e.member} was given ${e.reason || "a snapshot"}`;
    case "trouble":
      return `Server ${e.member} has trouble${because}`;
    default:
      return `${String(e.type).replaceAll("_", " ")}, server ${e.member}, term ${e.term}${because}`;
  }
}

/**
 * Returns how an event is drawn: a symbol, and a word for it.
 * @param {any} e @returns {{form: string, kind: string, word: string, lane: number}}
 */
export function mark(e) {
  switch (e.type) {
    case "role":
      if (e.role === "leader") return { form: "★", kind: "ok", word: "elected", lane: e.member };
      if (e.role === "candidate")
        return { form: "✕", kind: "bad", word: "missed the leader", lane: e.member };
      return { form: "▽", kind: "warn", word: "stepped down", lane: e.member };
    case "leader":
      return { form: "◆", kind: "info", word: "heard as leader", lane: e.member };
    case "vote_granted":
      return { form: "●", kind: "ok", word: "vote", lane: e.voter };
    case "vote_refused":
      return { form: "○", kind: "warn", word: "vote refused", lane: e.voter };
    case "poll_granted":
      return { form: "•", kind: "off", word: "would vote", lane: e.voter };
    case "poll_refused":
      return { form: "◦", kind: "off", word: "would not vote", lane: e.voter };
    case "quorum_lost":
      return { form: "✕", kind: "bad", word: "quorum lost", lane: e.member };
    case "quorum_restored":
      return { form: "▲", kind: "ok", word: "quorum restored", lane: e.member };
    case "start":
      return { form: "↻", kind: "warn", word: "started", lane: e.member };
    case "compaction":
      return { form: "▼", kind: "off", word: "compaction", lane: e.member };
    case "transfer":
      return { form: "⇄", kind: "info", word: "transfer", lane: e.member };
    default:
      if (e.type === "status")
        return e.status === "available"
          ? { form: "▲", kind: "ok", word: "available", lane: e.member }
          : { form: "✕", kind: "bad", word: "unavailable", lane: e.member };
      if (/removed|leave|trouble/.test(e.type))
        return { form: "✕", kind: "bad", word: e.type, lane: e.member };
      return { form: "■", kind: "info", word: String(e.type).replaceAll("_", " "), lane: e.member };
  }
}

/** Returns true if an event helps to explain a change of leaders. @param {any} e */
export function isOfElections(e) {
  const types =
    /^(role|leader|vote_|poll_|transfer|start|join|leave|type$|status|removed|quorum_)/;
  return types.test(e.type);
}

/** Returns true if an event is a mark on the time axis. @param {any} e */
export function isMilestone(e) {
  return e.role === "leader" || /^(start|compaction|snapshot|install|quorum_.*)$/.test(e.type);
}
