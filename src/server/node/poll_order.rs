//! The newest poll of each session. Polls on one server are ordered by arrival, and polls on
//! different servers by the log.
//!
//! Invariant: of the polls of one session on one server, at most one is not superseded.

use crate::requests::Refusal;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The maximum number of sessions that are remembered. If there are more, all are forgotten, and
/// only the log orders their polls.
const REMEMBERED: usize = 64 * 1024;

/// A single poll, or a stream, which consists of many polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Which {
    Poll(u64),
    Stream(u64),
}

#[derive(Clone, Debug)]
struct Newest {
    which: Which,
    /// The highest stream of this session so far. A stream that is not above it and not the newest
    /// has been superseded.
    stream: u64,
    /// The index of the entry that announced it, or 0 if not known yet. A stream whose
    /// announcement has failed must end, since no poll on another server would supersede it.
    entry: Result<u64, Refusal>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Polls(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    next: u64,
    by_session: HashMap<u64, Newest>,
}

/// The place of a poll among those of its session, until dropped.
#[derive(Debug)]
pub(super) struct Ticket {
    polls: Polls,
    session: u64,
    which: Which,
    /// True if the poll has just taken over. Other polls and the log must then be notified.
    pub(super) new: bool,
}

impl Polls {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a poll or continues a stream. Fails if the stream must end.
    pub(super) fn begin(&self, session: u64, stream: Option<u64>) -> Result<Ticket, Refusal> {
        let mut state = self.lock();
        let known = state.by_session.get(&session).cloned();
        let highest = known.as_ref().map_or(0, |newest| newest.stream);
        let which = match stream {
            Some(stream) => Which::Stream(stream),
            None => {
                state.next += 1;
                Which::Poll(state.next)
            }
        };
        let own = known.filter(|newest| newest.which == which);
        let goes_on = own.map(|newest| newest.entry).transpose()?.is_some();
        if !goes_on {
            if stream.is_some_and(|stream| stream <= highest) {
                return Err(Refusal::Superseded);
            }
            if state.by_session.len() >= REMEMBERED {
                state.by_session.clear();
            }
            let stream = stream.map_or(highest, |stream| stream.max(highest));
            state.by_session.insert(session, Newest { which, stream, entry: Ok(0) });
        }
        Ok(Ticket { polls: self.clone(), session, which, new: !goes_on })
    }
}

impl Ticket {
    /// Records the index of the entry that announced the poll, or why there is none.
    pub(super) fn announced(&self, entry: Result<u64, Refusal>) {
        if let Some(newest) = self.polls.lock().by_session.get_mut(&self.session)
            && newest.which == self.which
        {
            newest.entry = entry;
        }
    }

    /// Lets announcements above an index supersede a poll whose own one a full disk has refused.
    pub(super) fn assume_announced(&self, index: u64) {
        if let Some(newest) = self.polls.lock().by_session.get_mut(&self.session)
            && newest.which == self.which
            && newest.entry == Ok(0)
        {
            newest.entry = Ok(index);
        }
    }

    /// Returns whether another poll has taken over, on this server or by an entry. `announced` is
    /// the index of the session's latest announcement.
    pub(super) fn is_superseded(&self, announced: u64) -> bool {
        match self.polls.lock().by_session.get(&self.session) {
            Some(newest) if newest.which == self.which => {
                newest.entry.as_ref().is_ok_and(|&entry| entry != 0 && announced > entry)
            }
            Some(_) => true,
            None => false,
        }
    }
}

impl Drop for Ticket {
    /// Forgets a poll, which has ended. A stream is kept, because it may continue with its next
    /// step.
    fn drop(&mut self) {
        let mut state = self.polls.lock();
        if let Which::Poll(_) = self.which
            && state
                .by_session
                .get(&self.session)
                .is_some_and(|n| n.which == self.which && n.stream == 0)
        {
            state.by_session.remove(&self.session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_poll_supersedes_older_ones() {
        let polls = Polls::default();
        let first = polls.begin(7, None).expect("a poll");
        assert!(!first.is_superseded(0));
        let second = polls.begin(7, None).expect("a poll");
        assert!(first.is_superseded(0) && !second.is_superseded(0));
        second.announced(Ok(20));
        first.announced(Ok(10));
        assert!(!second.is_superseded(20) && second.is_superseded(21), "one at another server");
        drop(second);
        assert!(polls.lock().by_session.is_empty());
    }

    #[test]
    fn stream_without_an_entry_is_superseded_by_later_ones() {
        let step = Polls::default().begin(7, Some(3)).expect("a stream");
        step.assume_announced(20);
        step.assume_announced(30);
        assert!(!step.is_superseded(20) && step.is_superseded(21));
    }

    #[test]
    fn the_steps_of_a_stream_do_not_supersede_each_other() {
        let polls = Polls::default();
        let step = polls.begin(7, Some(3)).expect("a stream");
        assert!(step.new);
        let step = polls.begin(7, Some(3)).expect("it goes on");
        assert!(!step.new && !step.is_superseded(0));
        let other = polls.begin(7, Some(4)).expect("another stream");
        assert!(polls.begin(7, Some(3)).is_err() && !other.is_superseded(0));
        let poll = polls.begin(7, None).expect("a poll");
        assert!(polls.begin(7, Some(4)).is_err());
        drop(poll);
        assert!(polls.begin(7, Some(4)).is_err(), "it stays superseded");
    }
}
