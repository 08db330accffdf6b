//! The records of the last hour: one a second for ten minutes, and one for ten seconds before.
//! A roll-up ends early where the leader changes, a member comes or goes, or records are missing.
//!
//! Invariant: times rise strictly. The first frame has a whole state, and each other one a patch
//! for the state before. Records are kept as text, which takes a tenth of the memory of values.

use crate::json::{self, Frame, FramePage, HistoryPoint, TimeLag};
use crate::patch::{apply, patch};
use async_channel::{Receiver, Sender};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The ages in milliseconds at which records are rolled up and dropped, and the span of a roll-up.
const FINE: u64 = 600_000;
const HOUR: u64 = 3_600_000;
const ROLL_UP: u64 = 10_000;
/// The time in milliseconds between two records from which some are missing.
const GAP: u64 = 3500;
/// Maximum size of all records in bytes. The oldest ones give way.
pub(super) const BYTES: usize = 6 * 1024 * 1024;
/// Maximum number of events before a page.
const EARLIER: usize = 200;

/// The figures of this server, and the state of the cluster at the same time.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct Record {
    pub(crate) point: HistoryPoint,
    pub(crate) frame: Frame,
}

/// A record as a line of JSON.
#[derive(Clone, Debug)]
pub(super) struct Line {
    time_ms: u64,
    has_events: bool,
    pub(super) text: Arc<[u8]>,
}

impl Line {
    fn of(record: &Record) -> Self {
        let Frame { time_ms, ref events, .. } = record.frame;
        Self { time_ms, has_events: !events.is_empty(), text: json::line(record).into() }
    }

    fn record(&self) -> Record {
        serde_json::from_slice(&self.text).unwrap_or_default()
    }
}

#[derive(Debug, Default)]
struct Kept {
    coarse: VecDeque<Line>,
    fine: VecDeque<Line>,
    /// The state after the last roll-up.
    edge: Value,
    /// The `time_lags` of the last state.
    time_lags: Vec<TimeLag>,
    /// A channel that is closed with the next record.
    signal: Option<(Sender<()>, Receiver<()>)>,
}

impl Kept {
    fn lines(&self) -> impl Iterator<Item = &Line> {
        self.coarse.iter().chain(&self.fine)
    }

    fn last(&self) -> u64 {
        self.fine.back().or(self.coarse.back()).map_or(0, |line| line.time_ms)
    }

    /// Turns the oldest ten seconds into one record, or those up to the first turn in them. A state
    /// is shown until the next record, so the record that has a turn must keep its time.
    fn roll_up(&mut self) {
        let slot = |line: &Line| line.time_ms / ROLL_UP;
        let first = self.fine.front().map(slot);
        let count = self.fine.partition_point(|line| Some(slot(line)) == first);
        let before = self.edge.clone();
        let mut sum = Record::default();
        let mut previous_ms = self.coarse.back().map_or(0, |line| line.time_ms);
        for _ in 0..count {
            let Some(line) = self.fine.pop_front() else { break };
            let Record { point, frame } = std::mem::replace(&mut sum, line.record());
            apply(&mut self.edge, &sum.frame.patch);
            point.operations.into_iter().for_each(|o| o.add_to(&mut sum.point.operations));
            point
                .other_operations
                .into_iter()
                .for_each(|o| o.add_to(&mut sum.point.other_operations));
            frame.operations.into_iter().for_each(|o| o.add_to(&mut sum.frame.operations));
            frame
                .other_operations
                .into_iter()
                .for_each(|o| o.add_to(&mut sum.frame.other_operations));
            sum.frame.events.splice(0..0, frame.events);
            sum.frame.span_ms = sum.frame.span_ms.saturating_add(frame.span_ms);
            let next_ms = self.fine.front().map_or(line.time_ms, |next| next.time_ms);
            let is_at_gap = line.time_ms > previous_ms + GAP || next_ms > line.time_ms + GAP;
            if is_at_gap || outline(&self.edge) != outline(&before) {
                break;
            }
            previous_ms = line.time_ms;
        }
        sum.point.span_ms = sum.frame.span_ms;
        sum.frame.previous_ms = self.coarse.back().map_or(0, |line| line.time_ms);
        sum.frame.patch = patch(&before, &self.edge).unwrap_or_else(|| json!({}));
        self.coarse.push_back(Line::of(&sum));
    }

    /// Drops the oldest roll-up, and gives the next record the whole state.
    fn drop_oldest(&mut self) {
        let Some(oldest) = self.coarse.pop_front() else { return };
        if self.coarse.is_empty() {
            self.edge = Value::Null;
        }
        if let Some(next) = self.coarse.front_mut().or(self.fine.front_mut()) {
            let mut record = next.record();
            make_whole(&mut record.frame, oldest.record().frame.patch);
            *next = Line::of(&record);
        }
    }
}

/// Returns the leader of a state, its term, and the members that have not answered.
fn outline(state: &Value) -> (&Value, &Value, BTreeSet<&String>) {
    let servers = state["servers"].as_object().into_iter().flatten();
    let unheard = servers.filter(|(_, server)| server["error"].is_string()).map(|(id, _)| id);
    (&state["cluster"]["leader"], &state["cluster"]["term"], unheard.collect())
}

fn make_whole(frame: &mut Frame, mut before: Value) {
    apply(&mut before, &frame.patch);
    frame.previous_ms = 0;
    frame.patch = before;
}

/// The records of the last hour.
#[derive(Debug, Default)]
pub(crate) struct Tape(Mutex<Kept>);

impl Tape {
    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a record that follows the last one, and returns its line.
    pub(super) fn add(&self, record: &Record) -> Line {
        let line = Line::of(record);
        let mut kept = self.lock();
        kept.fine.push_back(line.clone());
        let is_older = |lines: &VecDeque<Line>, age| {
            lines.front().is_some_and(|first| line.time_ms - first.time_ms > age)
        };
        loop {
            let is_full = kept.lines().map(|line| line.text.len()).sum::<usize>() > BYTES;
            if is_older(&kept.coarse, if is_full { 0 } else { HOUR }) {
                kept.drop_oldest();
            } else if is_older(&kept.fine, ROLL_UP + if is_full { 0 } else { FINE }) {
                kept.roll_up();
            } else {
                kept.signal = None;
                return line;
            }
        }
    }

    pub(super) fn set_time_lags(&self, table: &[TimeLag]) {
        table.clone_into(&mut self.lock().time_lags);
    }

    pub(crate) fn time_lags(&self) -> Vec<TimeLag> {
        self.lock().time_lags.clone()
    }

    pub(super) fn lines(&self) -> Vec<Line> {
        self.lock().lines().cloned().collect()
    }

    /// Returns the time of the last record, or 0 before the first.
    pub(crate) fn last(&self) -> u64 {
        self.lock().last()
    }

    /// Waits for a record after this time.
    pub(crate) async fn passed(&self, time_ms: u64) {
        let signal = self.lock().signal.get_or_insert_with(|| async_channel::bounded(1)).1.clone();
        if self.last() <= time_ms {
            let _ = signal.recv().await;
        }
    }

    /// Returns up to `limit` records after this time, and whether there are more.
    pub(crate) fn behind(&self, after: u64, limit: usize) -> (Vec<Record>, bool) {
        let later: Vec<_> = self.lock().lines().filter(|l| l.time_ms > after).cloned().collect();
        (later.iter().take(limit).map(Line::record).collect(), later.len() > limit)
    }

    /// Returns up to `limit` frames after this time, the first with the whole state.
    pub(crate) fn frames(&self, after: u64, limit: usize) -> FramePage {
        let kept = self.lock();
        let lines: Vec<_> = kept.lines().cloned().collect();
        let (before, later) = lines.split_at(lines.partition_point(|line| line.time_ms <= after));
        let (mut state, patches) = match before.get(kept.coarse.len()..) {
            Some(fine) => (kept.edge.clone(), fine),
            None => (Value::Null, before),
        };
        drop(kept);
        let mut frames: Vec<_> = later.iter().take(limit).map(|line| line.record().frame).collect();
        if let Some(first) = frames.first_mut() {
            patches.iter().for_each(|line| apply(&mut state, &line.record().frame.patch));
            make_whole(first, state);
        }
        let eventful = before.iter().rev().filter(|line| line.has_events);
        let events = eventful.flat_map(|line| line.record().frame.events.into_iter().rev());
        let mut earlier: Vec<_> = events.filter(|e| e["voter"].is_null()).take(EARLIER).collect();
        earlier.reverse();
        let oldest_ms = lines.first().map_or(0, |line| line.time_ms);
        FramePage { frames, more: later.len() > limit, oldest_ms, earlier }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_testkit::{Rng, cases};

    fn state(second: u64, weight: usize) -> Value {
        let mut state = json!({ "fixed": 1, "load": second.to_string().repeat(weight) });
        state[format!("part {}", second / 7 % 2)] = json!({ format!("{}", second / 3): true });
        state
    }

    /// Records these seconds, and checks that a page from anywhere leads to the recorded states.
    fn record(seconds: impl Iterator<Item = u64>, weight: usize) -> Tape {
        let (tape, mut before) = (Tape::default(), Value::Null);
        for second in seconds {
            let now = state(second, weight);
            let frame = json!({
                "time_ms": second * 1000, "span_ms": 1000, "previous_ms": tape.last(),
                "patch": patch(&before, &now), "events": [{ "id": second }],
                "operations": [{ "operation": "write", "count": 2, "failed": 1 }],
            });
            let frame = serde_json::from_value(frame).expect("a frame");
            tape.add(&Record { frame, ..Record::default() });
            before = now;
        }
        for back in [u64::MAX, 2_000_000, 5000] {
            let (mut found, mut previous) = (Value::Null, 0);
            for frame in tape.frames(tape.last().saturating_sub(back), 1000).frames {
                apply(&mut found, &frame.patch);
                assert_eq!(found, state(frame.time_ms / 1000, weight));
                assert_eq!(frame.previous_ms, std::mem::replace(&mut previous, frame.time_ms));
                let seconds = frame.span_ms / 1000;
                assert_eq!(
                    (frame.operations[0].failed, frame.events.len() as u64),
                    (seconds, seconds)
                );
            }
            assert_eq!(previous, tape.last());
        }
        tape
    }

    #[test]
    fn an_hour_is_kept_with_ten_minutes_in_seconds() {
        let page = record(1..=4000, 1).frames(0, 1000);
        let count = |span| page.frames.iter().filter(|frame| frame.span_ms == span).count();
        assert_eq!((page.oldest_ms, count(10_000), count(1000)), (409_000, 299, 611));
    }

    #[test]
    fn a_roll_up_keeps_the_time_of_each_turn_and_of_each_gap() {
        for seed in 0..cases(10) {
            let mut rng = Rng::new(seed);
            let tape = Tape::default();
            let mut state = json!({ "cluster": {}, "servers": {} });
            let mut before = Value::Null;
            let mut recorded = Vec::new();
            let mut time_ms = 0;
            while time_ms < FINE + 200_000 {
                let previous_ms = time_ms;
                time_ms += if rng.chance(1, 30) { rng.range(4, 30) * 1000 } else { 1000 };
                let turn = match rng.below(30) {
                    0 => json!({ "cluster": { "leader": null } }),
                    1 => json!({ "cluster": { "leader": 1, "term": time_ms } }),
                    2 => json!({ "servers": { "2": { "error": "down" } } }),
                    3 => json!({ "servers": { "2": null } }),
                    _ => json!({}),
                };
                apply(&mut state, &turn);
                let patch = patch(&before, &state).unwrap_or_else(|| json!({}));
                let frame =
                    Frame { time_ms, span_ms: 1000, previous_ms, patch, ..Frame::default() };
                tape.add(&Record { frame, ..Record::default() });
                before = state.clone();
                recorded.push((previous_ms, time_ms, state.clone()));
            }
            let frames = tape.frames(0, 1000).frames;
            assert!(frames.iter().any(|frame| frame.span_ms == ROLL_UP), "seed {seed}");
            // The timeline begins at the end of the first roll-up.
            recorded.retain(|&(_, time_ms, _)| time_ms >= frames[0].time_ms);
            let mut frames = frames.into_iter().peekable();
            let mut shown = Frame::default();
            for (previous_ms, time_ms, state) in recorded {
                if let Some(frame) = frames.next_if(|frame| frame.time_ms == time_ms) {
                    apply(&mut shown.patch, &frame.patch);
                    shown.previous_ms = frame.previous_ms;
                    shown.time_ms = time_ms;
                }
                assert_eq!(shown.patch, state, "seed {seed}, at {time_ms}");
                if time_ms > previous_ms + GAP {
                    assert_eq!((shown.previous_ms, shown.time_ms), (previous_ms, time_ms));
                }
            }
        }
    }

    #[test]
    fn a_long_pause_drops_all_older_records() {
        let tape = record((1..700).chain(9000..9700), 1);
        assert_eq!(tape.frames(0, 1).oldest_ms, 9_000_000);
    }

    #[test]
    fn large_records_shorten_the_hour() {
        let lines = record(100..200, 30_000).lines();
        assert!(lines.iter().map(|line| line.text.len()).sum::<usize>() <= BYTES);
    }
}
