//! The status of an engine, for its driver, its peers and operators.

use super::Engine;
use crate::apply::Summary;
use crate::autopilot;
use crate::raft::Configuration;
use crate::resources::OPEN_SEGMENTS;
use copycat_protocol::layout::Layout;
use copycat_protocol::report::{Damage, Report};
use copycat_protocol::{Identity, Index, MemberType, Now, Role, ServerId, Term};
use copycat_storage::SnapshotInfo;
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
        let raft = &self.raft;
        let meta = raft.log.meta();
        let Summary { applied, digest, time, sessions, .. } = self.applier.summary();
        let has_caught_up = self.queries.floor().is_some_and(|floor| applied >= floor);
        Status {
            id: raft.id(),
            identity: meta.identity,
            cluster: meta.cluster,
            role: raft.role(),
            member_type: raft.own_type(),
            term: meta.term,
            vote: meta.vote,
            leader: raft.leader(),
            commit: raft.commit(),
            applied,
            last_index: raft.log.last_index(),
            durable_index: raft.log.durable_index(),
            ready: raft.leader().is_some()
                && !raft.committed_configuration().needs_migration()
                && !raft.is_loading()
                && !raft.is_disputed()
                && (has_caught_up || !raft.keeps_state()),
            lost_log: meta.lost,
            is_disputed: raft.is_disputed(),
            is_full: raft.log.is_full(),
            is_hung: false,
            digest,
            compared: self.applier.compared_index(),
            diverged: self.applier.diverged_index(),
            time,
            clock: raft.clock.last(),
            sessions,
        }
    }

    /// Returns the status for operators and probes, which names no leader that has been silent for
    /// two election timeouts. A member that cannot stand for election would name it for ever. A
    /// member whose disk keeps it from following is not ready.
    pub fn status_at(&self, now: Now) -> Status {
        let raft = &self.raft;
        let mut status = self.status();
        // A reserve member has given its log up, and needs none.
        status.lost_log &= raft.keeps_state();
        status.is_hung =
            raft.has_hung_disk(now) && raft.log.latency.age(now) > self.flush_stall() * HUNG;
        let lacks_entries = raft.keeps_state() && raft.leader_commit() > status.last_index;
        status.ready &= !(status.is_hung || status.is_full && lacks_entries);
        let is_old = |heard| now.monotonic > heard + raft.configurations().vote_timeout() * 2;
        if raft.is_follower() && raft.leader_heard_at().is_some_and(is_old) {
            return Status { leader: None, ready: false, ..status };
        }
        status
    }

    /// Returns this server's report for its peers, or `None` while its state is lent.
    pub fn report(&self) -> Option<Report> {
        let Self { raft, applier, .. } = self;
        let state = applier.resident()?;
        let files = raft.log.file_bytes();
        let [keys, history] = state.disk_bytes();
        let keys = keys.min(files);
        let history = history.min(files - keys);
        let log = files - keys - history;
        let (lost_values, lost_keys) = state.lost_keys();
        let zone = self.autopilot.own_zone();
        Some(Report {
            capacity: self.resources.own_capacity(),
            rate: self.snapshots.write_rate(raft, applier),
            is_full: raft.log.is_full(),
            free: raft.log.free_space().unwrap_or(0),
            keys,
            history,
            log,
            dead: log.saturating_sub(OPEN_SEGMENTS * raft.log.segment_bytes()),
            zone: zone.name.into(),
            is_barred: zone.is_barred,
            holds_level: autopilot::holds_level(raft),
            damage: self.damage(),
            repairs: self.damage.repair_count(),
            lost_values,
            lost_keys,
            erased: Some(self.snapshots.erased_through()),
            ..Report::default()
        })
    }

    /// Returns this server's current role.
    pub fn role(&self) -> Role {
        self.raft.role()
    }

    /// Returns the leader of the current term, if known.
    pub fn leader(&self) -> Option<ServerId> {
        self.raft.leader()
    }

    /// See [`Raft::serving_leader`](crate::raft::Raft::serving_leader).
    pub(crate) fn serving_leader(&self) -> Option<ServerId> {
        self.raft.serving_leader()
    }

    /// Returns the commit index.
    pub fn commit_index(&self) -> Index {
        self.raft.commit()
    }

    /// Returns the last applied index.
    pub fn applied(&self) -> Index {
        self.raft.applied()
    }

    /// Returns the lowest durable index of all available stateful members, as last reported.
    pub fn global_index(&self) -> Index {
        self.raft.global_index()
    }

    /// Returns the id of this server's cluster, or 0 if it is not known yet.
    ///
    /// An initial member that was away until a later member leads cannot learn the id from the log,
    /// since it would refuse that leader. It takes the id of the voters that have let it in, if the
    /// rest of them are too few to begin another cluster.
    pub fn cluster(&self) -> u128 {
        self.raft.cluster()
    }

    /// Returns the configuration in force.
    pub fn configuration(&self) -> &Configuration {
        self.raft.configuration()
    }

    /// Returns the latest configuration known to be committed, or the one that the server was
    /// started with.
    pub fn committed_configuration(&self) -> &Configuration {
        self.raft.committed_configuration()
    }

    /// Returns the number of voters that a commit needs.
    pub fn quorum(&self) -> usize {
        self.raft.quorum()
    }

    /// Returns the placements of the members.
    pub fn layout(&self) -> Layout {
        self.autopilot.layout(&self.raft, &self.resources)
    }

    /// Returns the milliseconds after which this server, if it leads then, finalizes the raised
    /// level. Returns `None` if there is none, or if a member holds the level.
    pub fn finalizes_in(&self, now: Now) -> Option<u64> {
        let at = autopilot::finalizes_at(&self.raft, &self.resources)?;
        Some(at.saturating_sub(self.raft.clock.estimate(now.monotonic)))
    }

    /// Returns the time, on the leader's monotonic clock, at which its lease ends; `None` without a
    /// lease.
    pub fn lease_until(&self) -> Option<Duration> {
        self.raft.lease_end()
    }

    /// Returns the leader's view of a member; `None` if this server does not lead.
    pub fn member_progress(&self, id: ServerId) -> Option<MemberProgress> {
        let raft = &self.raft;
        if raft.is_leader() && id == raft.id() {
            let match_index = raft.log.durable_index();
            return Some(MemberProgress { match_index, heard: None, is_full: raft.log.is_full() });
        }
        raft.progress(id).map(|member| MemberProgress {
            match_index: member.match_index,
            heard: member.answered,
            is_full: member.is_full,
        })
    }

    /// See [`Raft::voters_in_step`](crate::raft::Raft::voters_in_step).
    pub(crate) fn voters_in_step(&self) -> (Vec<ServerId>, usize) {
        self.raft.voters_in_step()
    }

    /// Returns whether the state is being loaded on another thread.
    pub fn is_loading(&self) -> bool {
        self.raft.is_loading()
    }

    /// Returns the sender of the snapshot that is being fetched, its sizes, and the bytes and the
    /// entries that are here.
    pub fn fetching(&self) -> Option<(ServerId, SnapshotInfo, u64, u64)> {
        self.receiver.progress()
    }

    /// Returns the latency of an fsync, if the two of a vote outlast the election timeout.
    pub fn slow_fsync(&self, now: Now) -> Option<Duration> {
        self.raft.log.latency.slow_fsync(now, self.election_timeout())
    }

    /// Returns the damage that is not repaired yet.
    pub fn damage(&self) -> Vec<Damage> {
        self.repairs.describe(&self.raft, &self.damage)
    }
}
