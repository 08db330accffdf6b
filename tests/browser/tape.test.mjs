// The page's copy of the recording, and the formats of its figures, without a browser.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { alarms } from "../../web-ui/lib/alarms.js";
import { bytes, duration, micros, number, short } from "../../web-ui/lib/format.js";
import { isGap, momentOf } from "../../web-ui/lib/moment.js";
import { outages } from "../../web-ui/lib/outages.js";
import { addFrames, clear, indexAt, tape } from "../../web-ui/lib/tape.js";

beforeEach(clear);

function record(second, patch, events = []) {
  const previous_ms = tape.frames.at(-1)?.time ?? 0;
  const time_ms = second * 1000;
  addFrames([{ time_ms, span_ms: 1000, previous_ms, patch, operations: [], events }]);
}

const shownOutages = () => outages(tape.events, Infinity).map(({ from, to }) => [from, to]);

test("a page that stays open keeps the seconds of an election and of a gap", () => {
  const leaderAt = (second) => (second < 23 ? 1 : second < 26 ? null : 2);
  const isDown = (second) => second > 42 && second < 48;
  for (let second = 1; second < 700; second += 1)
    if (!isDown(second)) record(second, { cluster: { leader: leaderAt(second) } });
  assert.ok(tape.frames.some((frame) => frame.span === 10_000));
  for (let second = 10; second < 70; second += 1) {
    const index = indexAt(second * 1000 + 500);
    const [frame, next] = tape.frames.slice(index);
    assert.equal(frame.state.cluster.leader ?? null, leaderAt(second), `second ${second}`);
    assert.equal(isGap(frame, next), isDown(second) || second === 42, `second ${second}`);
  }
});

test("the outages of an earlier release are kept, and later ones are corrected", () => {
  const turn = (type, time_ms) => [{ id: time_ms, time_ms, type: `quorum_${type}`, seen_by: 1 }];
  record(1, { id: 1 }, turn("lost", 1000));
  record(5, {}, turn("restored", 5000));
  record(8, {}, turn("lost", 8000));
  assert.deepEqual(shownOutages(), [[1000, 5000], [8000, Infinity]]);
  const tenures = { 11000: { term: 3, from_ms: 11_000 } };
  record(30, { tenures, outages: { since_ms: 11_000, list: [{ from_ms: 30_000 }] } });
  assert.deepEqual(shownOutages().slice(1), [[8000, 11_000], [30_000, Infinity]]);
  record(31, { outages: { list: [{ from_ms: 20_000, until_ms: 31_000 }] } });
  assert.deepEqual(shownOutages().slice(1), [[8000, 11_000], [20_000, 31_000]]);
});

test("each format shows an unknown figure as a dash", () => {
  for (const format of [number, short, bytes, duration, micros])
    for (const unknown of [null, undefined, Number.NaN])
      assert.equal(format(unknown), "–");
});

test("without a reported failure, no alarm about backups blames the target", () => {
  const member = (id, status) => ({ id, type: "active", status, heard_ms: 0 });
  const members = { 1: member(1, "available"), 2: member(2, "available"), 3: member(3, "lost") };
  const cures = (last) => {
    const backup = { overdue: true, behind: true, unsaved_ms: 73_000, last };
    const state = { id: 1, source: 1, cluster: { leader: 1, members }, servers: { 1: { backup } } };
    const found = alarms(momentOf(state, 0, -1));
    return ["backup", "unsaved"].map((id) => found.find((alarm) => alarm.id === id).next);
  };
  for (const cure of [...cures({ server: 3, age_ms: 1 }), ...cures(null)])
    assert.match(cure, /Start server 3/);
});
