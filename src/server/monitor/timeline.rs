//! The times at which a leader's log entries were appended, flushed, committed and applied.
//!
//! Nothing is recorded for each entry. After a batch, the driver records how far the log was, and a
//! lookup finds the first batch after which an entry was that far.
//!
//! Invariants: the steps are in order of time and of each index, and at most [`RECENT`] of them are
//! complete. Of older ones, one every [`COARSE`] is kept, so that the times of slow requests are
//! known, too, at most that much too late.

use crate::engine::{Index, ServerId};
use bincode::{Decode, Encode};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The number of latest steps that are all kept.
const RECENT: usize = 1024;
/// The interval between older steps, and their number: about a minute.
const COARSE: Duration = Duration::from_millis(25);
const OLDER: usize = 2400;
/// The number of commands of other leaders whose stages are remembered until their replies are
/// sent.
const LEARNED: usize = 1024;

/// The indexes through which a log is appended, durable, committed and applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) last: Index,
    pub(crate) durable: Index,
    pub(crate) commit: Index,
    pub(crate) applied: Index,
}

/// The progress of the log after a batch of the driver.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    /// The time at which the batch began.
    pub(crate) began: Duration,
    /// The time at which its entries were appended, and its messages handled.
    pub(crate) at: Duration,
    /// The time at which the committed entries were applied.
    pub(crate) done: Duration,
    pub(crate) progress: Progress,
}

/// The times of a command's stages at the leader that logged it, in microseconds. They travel with
/// the reply to a forwarded command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Stages {
    /// The time since the entry was appended.
    pub(crate) since: u32,
    /// The time that it took to append the entry, with others of its batch.
    pub(crate) append: u32,
    /// The time from there until the leader had flushed it, if it has.
    pub(crate) flush: Option<u32>,
    /// The time from there until it was committed, which includes a majority's flushes.
    pub(crate) replicate: u32,
    /// The time from the commit until it was applied.
    pub(crate) apply: u32,
}

/// The times of an entry at a follower, in microseconds, as its leader saw them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct FollowerStages {
    pub(crate) id: ServerId,
    /// The time from the leader's append until the entry was sent.
    pub(crate) append: Option<u32>,
    /// The time from there until the follower had answered that the entry is durable.
    pub(crate) flush: Option<u32>,
}

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

/// The latest times at which a log was through an index.
#[derive(Debug, Default)]
struct Marks(VecDeque<(Duration, Index)>);

impl Marks {
    fn add(&mut self, now: Duration, through: Index) {
        // Lost messages are sent again.
        while self.0.back().is_some_and(|&(_, last)| last >= through) {
            self.0.pop_back();
        }
        if self.0.len() >= RECENT {
            self.0.pop_front();
        }
        self.0.push_back((now, through));
    }

    fn first(&self, index: Index) -> Option<Duration> {
        let at = self.0.partition_point(|&(_, through)| through < index);
        self.0.get(at).map(|&(time, _)| time)
    }
}

#[derive(Debug, Default)]
struct State {
    older: VecDeque<Step>,
    recent: VecDeque<Step>,
    /// The highest index whose append is not known any more, or never was.
    floor: Index,
    /// For each follower, when entries were sent to it, and when it had them.
    followers: BTreeMap<ServerId, (Marks, Marks)>,
    /// The stages of commands that other servers have logged for this one, at their index modulo
    /// [`LEARNED`].
    learned: Vec<Option<(Index, Stages)>>,
}

impl State {
    fn add(&mut self, step: Step) {
        if self.recent.is_empty() {
            self.floor = step.progress.last;
        }
        if self.recent.len() >= RECENT
            && let Some(old) = self.recent.pop_front()
            && self.older.back().is_none_or(|last| old.at >= last.at + COARSE)
        {
            if self.older.len() >= OLDER
                && let Some(forgotten) = self.older.pop_front()
            {
                self.floor = forgotten.progress.last;
            }
            self.older.push_back(old);
        }
        self.recent.push_back(step);
    }

    /// Returns the first step at which one of the indexes had reached `index`.
    fn first(&self, index: Index, of: impl Fn(&Progress) -> Index) -> Option<&Step> {
        let behind = |step: &Step| of(&step.progress) < index;
        let part = if self.older.back().is_some_and(|last| !behind(last)) {
            &self.older
        } else {
            &self.recent
        };
        part.get(part.partition_point(behind))
    }

    fn appended(&self, index: Index) -> Option<&Step> {
        self.first(index, |progress| progress.last).filter(|_| index > self.floor)
    }
}

/// The timeline of a server's log while it leads, and what it learned from other leaders.
#[derive(Debug, Default)]
pub(crate) struct Timeline(Mutex<State>);

impl Timeline {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a step of this server as the leader.
    pub(crate) fn add(&self, step: Step) {
        self.lock().add(step);
    }

    /// Forgets all steps, because this server does not lead any more.
    pub(crate) fn clear(&self) {
        let mut state = self.lock();
        let learned = std::mem::take(&mut state.learned);
        *state = State { learned, ..State::default() };
    }

    /// Records that entries through `last` were sent to a follower.
    pub(crate) fn sent(&self, to: ServerId, last: Index, now: Duration) {
        self.lock().followers.entry(to).or_default().0.add(now, last);
    }

    /// Records that a follower has the log durably through `index`.
    pub(crate) fn acknowledged(&self, by: ServerId, index: Index, now: Duration) {
        let mut state = self.lock();
        let known = &mut state.followers.entry(by).or_default().1;
        if known.0.back().is_none_or(|&(_, last)| last < index) {
            known.add(now, index);
        }
    }

    /// Returns the stages of an entry that this server has logged and applied as the leader.
    pub(crate) fn stages(&self, index: Index, now: Duration) -> Option<Stages> {
        let state = self.lock();
        let appended = state.appended(index)?;
        let committed = state.first(index, |progress| progress.commit)?;
        let applied = state.first(index, |progress| progress.applied)?;
        let flushed = state.first(index, |progress| progress.durable);
        let after = |step: &Step| micros(step.at.saturating_sub(appended.at));
        Some(Stages {
            since: micros(now.saturating_sub(appended.at)),
            append: micros(appended.at.saturating_sub(appended.began)),
            flush: flushed.map(after),
            replicate: after(committed),
            apply: micros(applied.done.saturating_sub(committed.at)),
        })
    }

    /// Returns the times of an entry at the followers, in the order of their ids.
    pub(crate) fn followers(&self, index: Index) -> Vec<FollowerStages> {
        let state = self.lock();
        let Some(appended) = state.appended(index).map(|step| step.at) else { return Vec::new() };
        let one = |(&id, (sent, durable)): (&ServerId, &(Marks, Marks))| {
            let sent = sent.first(index);
            let durable = durable.first(index);
            let flush = sent.zip(durable).map(|(sent, at)| micros(at.saturating_sub(sent)));
            let append = sent.map(|at| micros(at.saturating_sub(appended)));
            FollowerStages { id, append, flush }
        };
        state.followers.iter().map(one).collect()
    }

    /// Remembers the stages of an entry that another server has logged.
    pub(crate) fn learn(&self, index: Index, stages: Stages) {
        let mut state = self.lock();
        state.learned.resize(LEARNED, None);
        state.learned[slot(index)] = Some((index, stages));
    }

    /// Returns the stages of an entry that another server has logged.
    pub(crate) fn learned(&self, index: Index) -> Option<Stages> {
        let found = self.lock().learned.get(slot(index)).copied().flatten()?;
        (found.0 == index).then_some(found.1)
    }
}

fn slot(index: Index) -> usize {
    usize::try_from(index % LEARNED as u64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn add(timeline: &Timeline, at: u64, [last, durable, commit, applied]: [Index; 4]) {
        let progress = Progress { last, durable, commit, applied };
        timeline.add(Step { began: ms(at - 1), at: ms(at), done: ms(at + 2), progress });
    }

    #[test]
    fn stages_are_found_by_the_batches_that_finished_them() {
        let timeline = Timeline::default();
        add(&timeline, 10, [5, 5, 5, 5]);
        add(&timeline, 20, [7, 5, 5, 5]);
        add(&timeline, 30, [8, 7, 5, 5]);
        add(&timeline, 50, [8, 7, 7, 7]);
        let us = |ms: u32| ms * 1000;
        let stages = Stages {
            since: us(40),
            append: us(1),
            flush: Some(us(10)),
            replicate: us(30),
            apply: us(2),
        };
        assert_eq!(timeline.stages(6, ms(60)), Some(stages));
        assert_eq!(timeline.stages(7, ms(60)), Some(stages), "of the same batch");
        assert_eq!(timeline.stages(8, ms(60)), None, "it is not committed");
        assert_eq!(timeline.stages(5, ms(60)), None, "from before the first batch");
        add(&timeline, 70, [8, 7, 8, 8]);
        assert_eq!(timeline.stages(8, ms(80)).map(|s| s.flush), Some(None), "others were faster");
        timeline.clear();
        assert_eq!(timeline.stages(6, ms(60)), None);
    }

    #[test]
    fn followers_are_timed_by_messages_and_replies() {
        let timeline = Timeline::default();
        add(&timeline, 10, [5, 5, 5, 5]);
        add(&timeline, 20, [7, 5, 5, 5]);
        timeline.sent(2, 7, ms(21));
        timeline.sent(3, 7, ms(22));
        timeline.acknowledged(2, 6, ms(25));
        timeline.acknowledged(2, 7, ms(28));
        timeline.acknowledged(2, 7, ms(99));
        let flushes = |index| timeline.followers(index).iter().map(|f| f.flush).collect::<Vec<_>>();
        assert_eq!(flushes(6), [Some(4000), None]);
        assert_eq!(flushes(7), [Some(7000), None]);
        assert_eq!(timeline.followers(7)[1].append, Some(2000));
        timeline.sent(3, 7, ms(40));
        assert_eq!(timeline.followers(7)[1].append, Some(20_000), "sent again");
    }

    #[test]
    fn times_of_slow_entries_are_kept_roughly_for_a_minute() {
        let timeline = Timeline::default();
        // A batch each millisecond, with an entry that is committed 10 s later.
        for at in 1..100_000_u64 {
            let commit = at.saturating_sub(10_000);
            add(&timeline, at, [at, at, commit, commit]);
        }
        let now = 99_999;
        let found = timeline.stages(now - 12_000, ms(now)).expect("it is known");
        let near = |us: u32, exact: u32| us.abs_diff(exact * 1000) <= 2 * 25_000;
        assert!(near(found.since, 12_000) && near(found.replicate, 10_000), "{found:?}");
        assert_eq!(timeline.stages(now - 70_000, ms(now)), None);
        let state = timeline.lock();
        assert_eq!((state.recent.len(), state.older.len()), (RECENT, OLDER));
    }
}
