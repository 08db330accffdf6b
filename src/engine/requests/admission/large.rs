//! A leader's queue of large commands.
//!
//! Entries are replicated and applied in order, so a small command waits for all bytes that are in
//! the log before it. Large commands therefore wait here, where small ones overtake them. Numbered
//! commands do not: the later ones of their session could only wait for them.
//!
//! The next few are *preloaded*: their bytes travel to the voters while they still wait here, so
//! that their appends are short. That only saves time. No entry depends on a preload.

use crate::sessions::Submit;
use crate::{Payload, RequestId, ServerId};
use copycat_protocol::Request;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The size of the large commands in the engine from which further ones wait, as a multiple of the
/// smallest large one: while there are small commands, and otherwise.
const SHARED: usize = 8;
const ALONE: usize = 64;
/// The same for the commands that are preloaded.
const PRELOADED: usize = 32;
/// A voter is waited for if its preloads take at most this many times as long as the majority's.
/// Otherwise the rest goes with the append, and holds up the clients of that voter. Connections
/// that share a link get unequal parts of it, so one of them would fall behind for good.
const SLOWER: u32 = 3;
/// After such a wait was in vain, there is none for this many times as long. That bounds the share
/// of the time that a very slow voter costs.
const HURRY: u32 = 16;
/// The time for which further small commands are expected after one.
const EXPECTED: Duration = Duration::from_secs(1);

/// The bytes of a command that an append to a voter will probably carry soon.
#[derive(Clone, Debug)]
pub struct Preload {
    /// The id of the request.
    pub id: RequestId,
    /// The operation, for as long as the command waits. Afterwards, sending it is of no use.
    pub operation: Weak<Payload>,
}

/// A command whose preloads have begun.
#[derive(Debug)]
struct Loading {
    id: RequestId,
    operation: Arc<Payload>,
    /// From the start of the preloads to the deadline of the request.
    time: Range<Duration>,
    /// The voters whose preloads have not ended. The command is ready when there is none.
    awaited: Vec<ServerId>,
    /// The number of voters that a majority still lacks.
    lacking: usize,
    /// The time that the preloads of a majority took.
    took: Option<Duration>,
}

/// The large commands of a leader. They pass through the lists in order. Each list may name
/// requests that have ended.
#[derive(Debug, Default)]
pub(super) struct LargeQueue {
    pub(super) waiting: VecDeque<RequestId>,
    loading: VecDeque<Loading>,
    /// The commands that the engine has, and their sizes in bytes.
    pub(super) submitted: Vec<(RequestId, usize)>,
    shared_until: Duration,
    /// The time at which the last command was submitted.
    submitted_at: Duration,
    hurried_until: Duration,
}

impl LargeQueue {
    /// Returns whether a request takes its turn here. `least` is the size of a large one in bytes.
    pub(super) fn takes(&mut self, now: Duration, request: &Request, least: usize) -> bool {
        let Request::Submit(submit) = request else { return false };
        let Submit::Command { operation, sequence, .. } = submit.inner() else { return false };
        if operation.len() < least {
            self.shared_until = now + EXPECTED;
        }
        operation.len() >= least && *sequence == 0
    }

    /// Takes the next command to preload, if there is capacity for it.
    pub(super) fn next_to_load(&mut self, least: usize) -> Option<RequestId> {
        let bytes: usize = self.loading.iter().map(|command| command.operation.len()).sum();
        self.waiting.pop_front_if(|_| bytes <= least.saturating_mul(PRELOADED))
    }

    /// Lets a command wait for its preloads to some voters, of which a majority needs `lacking`.
    pub(super) fn load(
        &mut self,
        time: Range<Duration>,
        id: RequestId,
        operation: Payload,
        awaited: Vec<ServerId>,
        lacking: usize,
    ) -> Preload {
        let operation = Arc::new(operation);
        let preload = Preload { id, operation: Arc::downgrade(&operation) };
        self.loading.push_back(Loading { id, operation, time, awaited, lacking, took: None });
        preload
    }

    /// Records the end of a preload.
    pub(super) fn loaded(&mut self, now: Duration, id: RequestId, to: ServerId, is_ready: bool) {
        let awaits = |command: &&mut Loading| command.id == id && command.awaited.contains(&to);
        let Some(command) = self.loading.iter_mut().find(awaits) else { return };
        command.awaited.retain(|&voter| voter != to);
        command.lacking = command.lacking.saturating_sub(usize::from(is_ready));
        if command.lacking == 0 {
            command.took.get_or_insert(now.saturating_sub(command.time.start));
        }
    }

    /// Stops waiting for a voter.
    pub(super) fn disconnected(&mut self, server: ServerId) {
        self.loading
            .iter_mut()
            .for_each(|command| command.awaited.retain(|&voter| voter != server));
    }

    /// Ends the wait of the next command if voters that got no preload now complete a majority.
    /// The awaited ones may be paused. `voters` returns those in step, and how many are needed.
    pub(super) fn review(&mut self, voters: impl FnOnce() -> (Vec<ServerId>, usize)) {
        let Some(command) = self.loading.front_mut().filter(|command| command.took.is_none())
        else {
            return;
        };
        let (voters, needed) = voters();
        if voters.iter().filter(|voter| !command.awaited.contains(voter)).count() >= needed {
            command.awaited.clear();
        }
    }

    /// Ends the preloads of commands that no longer wait.
    pub(super) fn retain(&mut self, waits: impl Fn(RequestId) -> bool) {
        self.loading.retain(|command| waits(command.id));
    }

    /// Returns the time during which the next command waits for slower voters. They get at most
    /// half of the time that its request had left.
    fn grace(&self) -> Option<Range<Duration>> {
        let command = self.loading.front().filter(|command| !command.awaited.is_empty())?;
        let start = command.time.start.max(self.submitted_at);
        let length = (command.took? * SLOWER).min(command.time.end.saturating_sub(start) / 2);
        Some(start..if start < self.hurried_until { start } else { start + length })
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        Some(self.grace()?.end)
    }

    /// Takes the next command for the engine, if it is ready and there is capacity for it.
    pub(super) fn next_to_submit(&mut self, now: Duration, least: usize) -> Option<RequestId> {
        if let Some(Range { start, end }) = self.grace().filter(|grace| now >= grace.end) {
            let until = end + end.saturating_sub(start) * HURRY;
            self.hurried_until = self.hurried_until.max(until);
            self.loading.front_mut()?.awaited.clear();
        }
        let most = least.saturating_mul(if now < self.shared_until { SHARED } else { ALONE });
        let has_capacity = self.submitted.iter().map(|(_, bytes)| bytes).sum::<usize>() <= most;
        let next =
            self.loading.pop_front_if(|command| has_capacity && command.awaited.is_empty())?;
        self.submitted_at = now;
        Some(next.id)
    }

    /// Takes the next command, ready or not.
    pub(super) fn pop(&mut self) -> Option<RequestId> {
        self.loading.pop_front().map(|command| command.id).or_else(|| self.waiting.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    /// Begins the preloads of a command to servers 2 and 3, at 100 ms.
    fn load(large: &mut LargeQueue, id: RequestId, deadline: u64) -> Preload {
        large.load(MS(100)..MS(deadline), id, vec![0; 20].into(), vec![2, 3], 1)
    }

    #[test]
    fn command_waits_for_a_majority_and_then_a_while_for_the_others() {
        let mut large = LargeQueue::default();
        let preloads = [load(&mut large, 1, 9000), load(&mut large, 2, 150)];
        large.waiting.push_back(3);
        assert_eq!((large.next_to_load(1), large.deadline()), (None, None));
        for id in [1, 2] {
            large.loaded(MS(110), id, 2, true);
        }
        large.review(|| (vec![2, 3], 1));
        assert_eq!((large.next_to_submit(MS(119), 1), large.deadline()), (None, Some(MS(130))));
        large.loaded(MS(120), 1, 3, true);
        assert_eq!((large.deadline(), large.next_to_submit(MS(120), 1)), (None, Some(1)));
        assert_eq!(preloads.map(|it| it.operation.strong_count()), [0, 1]);
        assert_eq!(large.next_to_load(1), Some(3));
        assert_eq!([134, 135].map(|at| large.next_to_submit(MS(at), 1)), [None, Some(2)]);
        // That wait of 15 ms was in vain.
        for (start, next) in [(300, Some(4)), (374, Some(4)), (375, None)] {
            large.load(MS(start)..MS(9000), 4, Payload::default(), vec![2, 3], 1);
            large.loaded(MS(start + 1), 4, 2, true);
            assert_eq!(large.next_to_submit(MS(start + 1), 1), next);
        }
    }

    #[test]
    fn voter_that_gets_no_preload_makes_no_majority_and_is_not_awaited() {
        let mut large = LargeQueue::default();
        load(&mut large, 1, 9000);
        large.loaded(MS(110), 1, 2, false);
        large.loaded(MS(110), 1, 2, true);
        large.review(|| (vec![3], 1));
        assert_eq!(large.next_to_submit(MS(8000), 1), None);
        large.disconnected(3);
        assert_eq!(large.next_to_submit(MS(8000), 1), Some(1));
        load(&mut large, 2, 9000);
        large.disconnected(2);
        large.review(|| (vec![2, 3], 1));
        assert_eq!(large.next_to_submit(MS(8000), 1), Some(2), "it is back");
    }
}
