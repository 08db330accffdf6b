//! The entries that a leader appends for the state machine, and the requests that wait for them.
//!
//! A request keeps waiting when its entry is truncated here, because a copy elsewhere may still be
//! committed. It ends when that entry, or another in its place, is applied.

use super::Applier;
use crate::fatal::Fatal;
use crate::machine::Applied;
use crate::machine::plain;
use crate::message::WireEntry;
use crate::output::Unserved;
use crate::raft::Raft;
use crate::sessions::Answer;
use copycat_protocol::access::{ANONYMOUS, JwtCaller, MEMBER};
use copycat_protocol::format::JwtEntry;
use copycat_protocol::limits::Limit;
use copycat_protocol::{
    CompactionMode, Index, Kind, Now, Outcome, Payload, Refusal, Reply, RequestId, SessionId, Term,
};
use copycat_storage::{AppendError, SnapshotInfo};
use std::collections::BTreeSet;

/// Maximum advance of log time, in milliseconds, over entries that this leader has not applied.
/// They may have set timers that it does not know of.
const UNSEEN_MS: u64 = 50;

/// The content of an entry that is to be appended.
pub(crate) struct Proposal {
    pub(crate) kind: Kind,
    pub(crate) mode: u8,
    pub(crate) session: SessionId,
    /// The sequence number in the session. Without a session, the caller's token.
    pub(crate) sequence: u64,
    pub(crate) data: Payload,
}

impl Proposal {
    /// Names the caller of a command or a registration, if it has a JWT.
    pub(crate) fn by(self, jwt: Option<&JwtCaller>) -> Self {
        let Some(jwt) = jwt else { return self };
        let data = JwtEntry::encode(self.kind, jwt, &self.data).into();
        Self { kind: Kind::ByJwt, data, ..self }
    }
}

/// A request that waits for an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Waiter {
    index: Index,
    term: Term,
    /// The number of its item within the entry.
    item: u32,
    id: RequestId,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Waiters {
    pub(super) requests: BTreeSet<Waiter>,
    /// The highest term of an applied entry. No request waits for an entry of an earlier term.
    settled_term: Term,
}

impl Waiters {
    /// Replies to the requests that wait for this index. A request whose own entry was replaced had
    /// no effect and is declined.
    pub(super) fn answer(&mut self, raft: &mut Raft, applied: Applied) {
        let Applied { index, term, mut answers, .. } = applied;
        while let Some(waiter) = self.pop_through(index) {
            let is_last = self.requests.first().is_none_or(|next| next.index > index);
            let answer = if waiter.index != index || waiter.term != term {
                None
            } else if is_last && answers.len() == 1 {
                answers.pop()
            } else {
                answers.get(waiter.item as usize).cloned()
            };
            match answer {
                Some(answer) => reply_with(raft, waiter.id, answer),
                None => raft.redirect(waiter.id),
            }
        }
        self.settle_term(raft, term);
    }

    /// Declines the requests that wait for entries of earlier terms, now that an entry of `term` is
    /// committed. Entries that earlier leaders logged after it are in no later leader's log, so
    /// these requests need not wait until other entries take their place.
    fn settle_term(&mut self, raft: &mut Raft, term: Term) {
        if term > self.settled_term {
            self.settled_term = term;
            for waiter in self.requests.extract_if(.., |waiter| waiter.term < term) {
                raft.redirect(waiter.id);
            }
        }
    }

    /// Ends the requests for entries through an index, which this server will not apply.
    pub(super) fn lose_through(&mut self, raft: &mut Raft, index: Index) {
        while let Some(waiter) = self.pop_through(index) {
            raft.outbox.decline(waiter.id, Unserved::Lost);
        }
    }

    fn pop_through(&mut self, index: Index) -> Option<Waiter> {
        self.requests.first().filter(|waiter| waiter.index <= index)?;
        self.requests.pop_first()
    }
}

/// Answers a request with the result of its entry. A command that was refused when it was applied,
/// for example because its session had ended, is declined.
pub(crate) fn reply_with(raft: &mut Raft, id: RequestId, answer: Answer) {
    let Answer { index, term, event_index, outcome } = answer;
    let refusal = match outcome {
        Outcome::Refused(error) => Refusal::Session(error),
        Outcome::Denied(error) => Refusal::Access(error),
        Outcome::ValueLost { key, .. } => {
            Refusal::ValueLost { key: key.into(), maybe_applied: true }
        }
        Outcome::Overloaded => {
            let entry = raft.log.get(index).ok().flatten();
            let is_numbered = entry.is_some_and(|entry| plain(&entry).kind == Kind::Command as u8);
            let limit = if is_numbered { Limit::SessionAnswerBytes } else { Limit::KeyBytes };
            Refusal::Overloaded(Some(limit))
        }
        output => {
            let reply = Reply { term, event_index, ..raft.reply_at(index, output) };
            return raft.outbox.reply(id, reply);
        }
    };
    raft.outbox.decline(id, refusal);
}

impl Applier {
    /// Appends an entry that these requests wait for. Returns whether it is in the log. If not, the
    /// requests have been declined.
    pub(crate) fn propose(
        &mut self,
        raft: &mut Raft,
        now: Now,
        requests: &[RequestId],
        proposal: Proposal,
    ) -> Result<bool, Fatal> {
        let Proposal { kind, mode, session, sequence, data } = proposal;
        self.tick_if_timers_are_due(raft, now);
        let index = raft.log.last_index() + 1;
        let term = raft.term();
        let time = raft.clock.leader_time(now);
        // A value that was logged under a higher limit must still be moved. Members enlarge their
        // files for it.
        let most = match requests {
            [] => u32::MAX.into(),
            _ => raft.configurations().largest_entry(),
        };
        let is_too_large = data.len() as u64 > most;
        let entry =
            WireEntry { index, term, time, session, sequence, kind: kind as u8, mode, data };
        let refusal = match (!is_too_large).then(|| raft.append_entry(&entry)) {
            Some(Ok(())) => {
                let waiters = requests.iter().map(|&id| Waiter { index, term, item: 0, id });
                self.waiters.requests.extend(waiters);
                return Ok(true);
            }
            None | Some(Err(AppendError::TooLarge { .. })) => Refusal::TooLarge,
            Some(Err(AppendError::Full(_))) => Refusal::StorageFull,
            Some(Err(error)) => return Err(error.into()),
        };
        for &id in requests {
            raft.outbox.decline(id, refusal.clone());
        }
        Ok(false)
    }

    /// Appends a command of the leader itself. Returns whether it is in the log. The state must be
    /// here.
    pub(crate) fn propose_own(
        &mut self,
        raft: &mut Raft,
        now: Now,
        command: Vec<u8>,
        mode: CompactionMode,
    ) -> Result<bool, Fatal> {
        let proposal = Proposal {
            kind: Kind::Command,
            mode: mode as u8,
            session: 0,
            sequence: if self.state().access().is_enabled() { MEMBER } else { ANONYMOUS },
            data: command.into(),
        };
        self.propose(raft, now, &[], proposal)
    }

    /// Lets a request wait for an item of an entry that is in the log.
    pub(crate) fn await_entry(&mut self, raft: &Raft, id: RequestId, index: Index, item: u32) {
        let term = raft.log.term(index).unwrap_or(0);
        self.waiters.requests.insert(Waiter { index, term, item, id });
    }

    /// Ends the requests that an installed snapshot covers. Their answers are not known here.
    pub(crate) fn skip_to_snapshot(&mut self, raft: &mut Raft, snapshot: SnapshotInfo) {
        self.waiters.lose_through(raft, snapshot.index);
        self.waiters.settle_term(raft, snapshot.term);
    }

    /// Appends a tick if the next entry's time is past something that runs against log time, so
    /// that this expires first. Otherwise, the entry would see a key whose TTL is over, or would
    /// give a lock to a waiter whose wait is over, because due timers fire after an entry's own
    /// operation.
    ///
    /// Timers set by entries that are not applied here are unknown. There is also a tick if such
    /// timers may have been due for long.
    pub(crate) fn tick_if_timers_are_due(&self, raft: &mut Raft, now: Now) {
        let logged = raft.clock.logged();
        let time = raft.clock.leader_time(now);
        if time <= logged {
            return;
        }
        let is_due = match self.resident() {
            Some(executor) => executor.is_due(logged, time),
            None => self.summary().next_due.is_some_and(|due| due <= time),
        };
        let may_be_due = raft.log.last_index() > self.applied() && time - logged >= UNSEEN_MS;
        if is_due || may_be_due {
            // If the tick does not fit, neither does the entry after it.
            let _ = raft.append_tick(now);
        }
    }
}
