//! The status of an engine, for operators.

use super::apply::executor_slot::Seen;
use super::replication::progress::Progress;
use super::{Engine, MemberType, RoleState};
use copycat_protocol::{Identity, Index, Role, ServerId, Term};
use std::time::Duration;

/// The time after which operators hear of a flush, as a multiple of that after which a leader steps
/// down.
const HUNG: u32 = 3;

/// The leader's view of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// The index through which the log is durable at the member.
    pub match_index: Index,
    /// Time at which the member was last heard; `None` for the leader itself and for a member that
    /// was not heard in this term.
    pub heard: Option<Duration>,
    /// True if the member's disk has no room left except for the reserve.
    pub is_full: bool,
}

/// The status of an engine at one moment.
#[derive(Clone, Debug)]
pub struct Status {
    /// This server's id.
    pub id: ServerId,
    /// The identity of its data directory.
    pub identity: Identity,
    /// The cluster's id; 0 while it is not known.
    pub cluster: u128,
    /// The server's role.
    pub role: Role,
    /// The server's type in its configuration; `None` if it is not a member.
    pub member_type: Option<MemberType>,
    /// The current term.
    pub term: Term,
    /// The server that got its vote in this term; 0 if none did.
    pub vote: ServerId,
    /// The leader of the term, if known.
    pub leader: Option<ServerId>,
    /// The commit index.
    pub commit: Index,
    /// The last applied index.
    pub applied: Index,
    /// The last index in the log.
    pub last_index: Index,
    /// The index through which the log is durable.
    pub durable_index: Index,
    /// True if the server answers queries: it has applied the log through a commit index that it
    /// learned from a live leader.
    pub ready: bool,
    /// True if the server lost its log and has not yet recovered it.
    pub lost_log: bool,
    /// True if a voter's log contradicts entries that are committed here.
    pub is_disputed: bool,
    /// True if the disk has no room left except for the reserve.
    pub is_full: bool,
    /// True if a flush has been running for many seconds. Only [`Engine::status_at`] sets this.
    pub is_hung: bool,
    /// The state digest; see [`Executor::digest`](crate::machine::Executor::digest).
    pub digest: u32,
    /// The last index at which the state was found to match that of a majority.
    pub compared: Index,
    /// An index at which this server, as the leader, found that a member has another state, while
    /// no majority agreed.
    pub diverged: Option<Index>,
    /// Log time of the last applied entry, in milliseconds.
    pub time: u64,
    /// The last known log time, in milliseconds, and the monotonic time at which it was current. It
    /// has advanced since.
    pub clock: (u64, Duration),
    /// Number of open sessions.
    pub sessions: usize,
}

impl Engine {
    /// Returns the current status.
    pub fn status(&self) -> Status {
        let meta = self.storage.meta();
        let Seen { applied, digest, time, sessions, .. } = self.seen();
        Status {
            id: self.id,
            identity: meta.identity,
            cluster: meta.cluster,
            role: self.role(),
            member_type: self.own_type(),
            term: meta.term,
            vote: meta.vote,
            leader: self.leader,
            commit: self.commit,
            applied,
            last_index: self.storage.last_index(),
            durable_index: self.storage.durable_index(),
            ready: self.leader.is_some()
                && !self.committed_configuration().needs_migration()
                && !self.is_loading()
                && !self.is_disputed()
                && (!self.is_stateful()
                    || self.reads.learned().is_some_and(|index| applied >= index)),
            lost_log: meta.lost,
            is_disputed: self.is_disputed(),
            is_full: self.room.is_full,
            is_hung: false,
            digest,
            compared: self.compared,
            diverged: (self.diverged > self.compared).then_some(self.diverged),
            time,
            clock: self.clock.last(),
            sessions,
        }
    }

    /// Returns the status for operators and probes, which names no leader that has been silent for
    /// two election timeouts. A member that cannot stand for election would name it for ever. A
    /// member whose disk keeps it from following is not ready.
    pub fn status_at(&self, now: crate::Now) -> Status {
        let mut status = self.status();
        // A reserve member has given its log up, and needs none.
        status.lost_log &= self.is_stateful();
        status.is_hung =
            self.has_hung_disk(now) && self.latency.age(now) > self.flush_stall() * HUNG;
        let lacks_entries = self.is_stateful()
            && matches!(&self.role, RoleState::Follower(f) if f.leader_commit > status.last_index);
        status.ready &= !(status.is_hung || status.is_full && lacks_entries);
        let is_old = |heard| now.monotonic > heard + self.vote_timeout() * 2;
        if status.role == Role::Follower && self.heard.is_some_and(is_old) {
            return Status { leader: None, ready: false, ..status };
        }
        status
    }

    /// Returns the time, on the leader's monotonic clock, at which its lease ends; `None` without a
    /// lease.
    pub fn lease_until(&self) -> Option<Duration> {
        self.lease_end()
    }

    /// Returns the leader's view of a member; `None` if this server does not lead.
    pub fn member_progress(&self, id: ServerId) -> Option<MemberProgress> {
        match &self.role {
            RoleState::Leader(leader) if id != self.id => {
                let of = |p: &Progress| MemberProgress {
                    match_index: p.match_index,
                    heard: p.answered,
                    is_full: p.is_full,
                };
                leader.progress.get(&id).map(of)
            }
            RoleState::Leader(_) => Some(MemberProgress {
                match_index: self.storage.durable_index(),
                heard: None,
                is_full: self.room.is_full,
            }),
            _ => None,
        }
    }
}
