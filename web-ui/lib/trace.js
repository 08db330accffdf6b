// Turns the header `Server-Timing` of a traced write into a waterfall. Times are in milliseconds.

/**
 * @param {string} header
 * @param {{asked: number, leader: number, voters: number[]}} cluster without voters if the caller
 * may not know them
 */
export function waterfall(header, { asked, leader, voters }) {
  const pairs = [...header.matchAll(/([\w-]+);dur=([\d.]+)/g)];
  /** @type {Record<string, number>} */
  const t = Object.fromEntries(pairs.map(([, name, ms]) => [name, Number(ms)]));
  if (t.replicate === undefined) return null;
  // Only the sum of both ways is measured.
  const way = (t.forward ?? 0) / 2;
  const logged = t.recv + way + t.append;
  const committed = logged + t.replicate;
  const traced = pairs.flatMap(([, name]) => Number(name.split("-")[1]) || []);
  const flushes = [...new Set([leader, ...voters, ...traced])].map((server) => {
    const from = logged + (t[`append-${server}`] ?? 0);
    const took = t[server === leader ? "flush" : `flush-${server}`] ?? Infinity;
    return { server, stage: server === leader ? "flushed" : "sent, flushed", from, took };
  });
  flushes.sort((a, b) => a.from + a.took - (b.from + b.took));
  const votes = flushes.filter((f) => voters.includes(f.server) && f.took < Infinity);
  const needed = Math.floor(voters.length / 2) + 1;
  const majority = votes.length < needed ? [] : votes.slice(0, needed).map((f) => f.server);
  const rows = [
    { server: asked, stage: "received", from: 0, took: t.recv },
    ...(way ? [{ server: asked, stage: "forwarded", from: t.recv, took: way }] : []),
    { server: leader, stage: "appended", from: t.recv + way, took: t.append },
    ...flushes.map((f) => ({ ...f, kind: majority.includes(f.server) ? "counted" : "spare" })),
    { server: leader, stage: "majority", from: logged, took: t.replicate, kind: "waiting" },
    { server: leader, stage: "applied", from: committed, took: t.apply },
    { server: asked, stage: "answered", from: committed + t.apply, took: way },
  ];
  const last = majority.at(-1);
  const slowest = `the ${last === leader ? "" : "network and the "}disk of server ${last}`;
  const parts = Object.entries({
    [last ? slowest : "the wait for a majority"]: t.replicate,
    "the way to the leader and back": 2 * way,
    "the wait for the leader's log": t.append,
    "the state machine": t.apply,
    "the arrival of its body": t.recv,
  });
  const [[bound, bounding]] = parts.sort((a, b) => b[1] - a[1]);
  const took = committed + t.apply + way;
  const late = votes.slice(needed).map((f) => ({ ...f, by: f.from + f.took - committed }));
  return { rows, majority, late, committed, took, bound, bounding };
}
