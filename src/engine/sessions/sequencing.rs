//! A leader's index of numbered and keyed commands that are logged but not applied yet, and its
//! queue of numbered commands that arrived early. They let the leader recognise a repeat before it
//! is logged, and log a session's commands in order.
//!
//! # Invariants
//! - `logged` and `keys` contain only entries above the applied index, all of this leader's term. A
//!   leader accepts no sequence number and no key before it has applied the entries of earlier
//!   leaders.
//! - `counts` has the number of each session's commands in `logged`, and no 0. Their sequence
//!   numbers may have gaps: a command that was refused when it was applied can be logged again.
//! - A held command is not in the log, and its sequence number is above the expected one.
//! - `bytes` is the size of all that is in `held`.

use super::key_shares::{Shares, Usage};
use copycat_protocol::Submit;
use copycat_protocol::{Index, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum size of the requests for held commands in bytes. A session gets no more than it leaves
/// free. Beyond that, a command that arrives early is refused as a sequence gap.
const BYTES: usize = 64 << 20;
/// The least size that a request counts as, which bounds their number.
const LEAST: usize = BYTES / 4096;
/// Maximum number of held commands of one session, and of requests waiting for the same held
/// command.
const HELD_OF_ONE: usize = 256;

/// A command in the log that is not applied yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Logged {
    pub(crate) index: Index,
    pub(crate) hash: u64,
    /// The log time at which its idempotency key expires. `u64::MAX` for a sequence number, which
    /// never does.
    pub(crate) end: u64,
}

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct EarlyCommand {
    requests: Vec<RequestId>,
    hash: u64,
    submit: Submit,
    until: Duration,
}

/// The reason why a command that came too early is not held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotHeld {
    /// Another command with its number is.
    Mismatch,
    Full,
}

fn size(submit: &Submit) -> usize {
    if let Submit::Command { operation, .. } = submit.inner() {
        operation.len().max(LEAST)
    } else {
        LEAST
    }
}

impl EarlyCommand {
    /// Each request has its own copy of the command.
    fn bytes(&self) -> usize {
        self.requests.len() * size(&self.submit)
    }
}

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
enum LoggedName {
    Number(SessionId, u64),
    /// A key, and the expected size of its answer.
    Key(String, u64),
}

#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Sequencing {
    logged: BTreeMap<(SessionId, u64), Logged>,
    counts: BTreeMap<SessionId, usize>,
    keys: BTreeMap<String, Logged>,
    /// The sums of the expected sizes in `by_index`.
    expected: Shares,
    by_index: BTreeMap<Index, LoggedName>,
    held: BTreeMap<(SessionId, u64), EarlyCommand>,
    bytes: usize,
    /// Deadlines of the held commands. They are sorted, since the hold time may change.
    ends: BTreeSet<(Duration, (SessionId, u64))>,
}

impl Sequencing {
    /// Records that a numbered command was logged.
    pub(crate) fn log_number(&mut self, session: SessionId, sequence: u64, logged: Logged) {
        if self.logged.insert((session, sequence), logged).is_none() {
            *self.counts.entry(session).or_default() += 1;
        }
        self.by_index.insert(logged.index, LoggedName::Number(session, sequence));
    }

    /// Records that a command with an idempotency key was logged, whose answer may have so many
    /// bytes.
    pub(crate) fn log_key(&mut self, key: String, logged: Logged, bytes: u64) {
        self.expected.add(&key, bytes);
        self.by_index.insert(logged.index, LoggedName::Key(key.clone(), bytes));
        self.keys.insert(key, logged);
    }

    /// Forgets the commands up to this index, which are applied now.
    pub(crate) fn applied(&mut self, index: Index) {
        while let Some(entry) = self.by_index.first_entry()
            && *entry.key() <= index
        {
            let at = *entry.key();
            match entry.remove() {
                LoggedName::Number(session, sequence) => {
                    if self
                        .logged
                        .get(&(session, sequence))
                        .is_some_and(|logged| logged.index == at)
                    {
                        self.logged.remove(&(session, sequence));
                        match self.counts.get_mut(&session) {
                            Some(count @ 2..) => *count -= 1,
                            _ => drop(self.counts.remove(&session)),
                        }
                    }
                }
                LoggedName::Key(key, bytes) => {
                    self.expected.remove(&key, bytes);
                    if self.keys.get(&key).is_some_and(|logged| logged.index == at) {
                        self.keys.remove(&key);
                    }
                }
            }
        }
    }

    pub(crate) fn number(&self, session: SessionId, sequence: u64) -> Option<Logged> {
        self.logged.get(&(session, sequence)).copied()
    }

    pub(crate) fn key(&self, key: &str) -> Option<Logged> {
        self.keys.get(key).copied()
    }

    /// Returns a session's highest sequence number that is logged but not applied, and the number
    /// of such commands.
    pub(crate) fn last_number(&self, session: SessionId) -> Option<(u64, usize)> {
        let (&(_, last), _) = self.logged.range((session, 0)..=(session, u64::MAX)).next_back()?;
        Some((last, self.counts[&session]))
    }

    /// Returns the number of idempotency keys that are logged but not applied, and the expected
    /// size of the answers to this key's caller.
    pub(crate) fn coming(&self, key: &str) -> Usage {
        Usage { keys: self.keys.len() as u64, bytes: self.expected.of(key).bytes }
    }

    /// Holds a command that arrived early, or adds the request to the same command if that is
    /// already held.
    ///
    /// Returns the reason if it is not held.
    pub(crate) fn hold(
        &mut self,
        session: SessionId,
        sequence: u64,
        id: RequestId,
        hash: u64,
        submit: Submit,
        until: Duration,
    ) -> Option<NotHeld> {
        let own = self.held.range((session, 0)..=(session, u64::MAX));
        let (count, own) = own.fold((0, 0), |(n, bytes), (_, held)| (n + 1, bytes + held.bytes()));
        let more = size(&submit);
        match self.held.get_mut(&(session, sequence)) {
            Some(held) if held.hash != hash => return Some(NotHeld::Mismatch),
            _ if own + more > BYTES.saturating_sub(self.bytes + more) => {
                return Some(NotHeld::Full);
            }
            Some(held) if held.requests.len() < HELD_OF_ONE => {
                held.requests.push(id);
                self.bytes += size(&held.submit);
            }
            None if count < HELD_OF_ONE => {
                self.ends.insert((until, (session, sequence)));
                let held = EarlyCommand { requests: vec![id], hash, submit, until };
                self.held.insert((session, sequence), held);
                self.bytes += more;
            }
            _ => return Some(NotHeld::Full),
        }
        None
    }

    /// Removes the held command with this sequence number, which can be logged now. Returns it with
    /// its waiting requests.
    pub(crate) fn take(
        &mut self,
        session: SessionId,
        sequence: u64,
    ) -> Option<(Vec<RequestId>, Submit)> {
        let held = self.held.remove(&(session, sequence))?;
        self.bytes -= held.bytes();
        Some((held.requests, held.submit))
    }

    /// Removes the held commands whose deadline has passed, and returns their sessions and
    /// requests.
    pub(crate) fn overdue(&mut self, now: Duration) -> Vec<(SessionId, RequestId)> {
        let mut overdue = Vec::new();
        while let Some(&(until, number)) = self.ends.first()
            && until <= now
        {
            self.ends.pop_first();
            // The command with this deadline may have been taken, and another one held since.
            if self.held.get(&number).is_some_and(|held| held.until == until)
                && let Some((requests, _)) = self.take(number.0, number.1)
            {
                overdue.extend(requests.into_iter().map(|id| (number.0, id)));
            }
        }
        overdue
    }

    /// Returns the deadline of the next held command.
    pub(crate) fn next_end(&self) -> Option<Duration> {
        self.ends.first().map(|&(until, _)| until)
    }

    /// Removes all held commands and returns their requests. Called when the leader steps down.
    pub(crate) fn step_down(&mut self) -> Vec<RequestId> {
        self.bytes = 0;
        std::mem::take(&mut self.held).into_values().flat_map(|held| held.requests).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn early() -> Submit {
        let operation = Vec::new().into();
        Submit::Command { operation, mode: 0, session: 7, sequence: 3, key: None }
    }

    #[test]
    fn a_held_command_whose_time_is_over_is_refused_and_never_carried_out() {
        let mut sequencing = Sequencing::default();
        let submit = early();
        let until = Duration::from_millis(100);
        assert_eq!(sequencing.hold(7, 3, 1, 5, submit.clone(), until), None);
        assert_eq!(sequencing.hold(7, 3, 2, 5, submit.clone(), until), None, "a repeat joins it");
        assert_eq!(
            sequencing.hold(7, 3, 3, 6, submit, until),
            Some(NotHeld::Mismatch),
            "another command does not"
        );
        assert!(sequencing.overdue(Duration::from_millis(99)).is_empty());
        assert_eq!(sequencing.overdue(until), [(7, 1), (7, 2)]);
        assert!(sequencing.take(7, 3).is_none(), "its turn comes too late");
    }

    #[test]
    fn held_commands_expire_by_deadline_not_arrival() {
        let mut sequencing = Sequencing::default();
        let submit = early();
        let ms = Duration::from_millis;
        assert_eq!(sequencing.hold(7, 3, 1, 5, submit.clone(), ms(5000)), None);
        assert_eq!(
            sequencing.hold(8, 3, 2, 5, submit, ms(300)),
            None,
            "the election timeout was made shorter"
        );
        assert_eq!(sequencing.next_end(), Some(ms(300)));
        assert_eq!(sequencing.overdue(ms(300)), [(8, 2)]);
        assert_eq!(sequencing.overdue(ms(5000)), [(7, 1)]);
    }

    #[test]
    fn logged_numbers_are_counted_across_gaps() {
        let mut sequencing = Sequencing::default();
        for (index, (session, sequence)) in (1..).zip([(7, 9), (8, 1), (7, 5)]) {
            sequencing.log_number(session, sequence, Logged { index, hash: 0, end: u64::MAX });
        }
        for (applied, expected) in [(0, Some((9, 2))), (2, Some((5, 1))), (3, None)] {
            sequencing.applied(applied);
            assert_eq!(sequencing.last_number(7), expected);
        }
        assert!(sequencing.counts.is_empty());
    }

    #[test]
    fn held_bytes_of_one_session_leave_room_for_others_and_are_given_back() {
        let operation = vec![0; 1 << 20].into();
        let large = Submit::Command { operation, mode: 0, session: 7, sequence: 3, key: None };
        let mut all = Sequencing::default();
        // Every second request is a repeat.
        let mut hold = |id, n| all.hold(id, n / 2, n, 5, large.clone(), Duration::ZERO);
        let held = [1, 2, 3].map(|id| (0..99).filter(|&n| hold(id, n).is_none()).count());
        assert_eq!(held, [32, 16, 8]);
        all.take(1, 0);
        assert_eq!((all.bytes >> 20, all.overdue(Duration::ZERO).len(), all.bytes), (54, 54, 0));
    }
}
