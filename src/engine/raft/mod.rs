//! Raft: elections, replication, membership and read rounds.
//!
//! The *paper* is Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm"
//! (extended version). The *dissertation* is Ongaro's "Consensus: Bridging Theory and Practice".
//!
//! | Read | For | Source |
//! |---|---|---|
//! | `roles.rs` | terms, the three roles, and where each message goes | paper 5.1 |
//! | `election/` | pre-vote, vote and leadership transfer | paper 5.2, dissertation 9.6, 3.10 |
//! | `replication/` | appends, commits, and members without a vote | paper 5.3, 5.4 |
//! | `membership/` | changes of one member at a time | dissertation 4.1, 4.2 |
//! | `reads.rs`, `timing.rs` | read indexes and leases | dissertation 6.4 |
//! | `after_flush.rs` | replies that wait until the vote is durable | paper, figure 2 |
//! | `validation.rs`, `clock.rs` | the checks of a message, and the timestamps of entries | |
//!
//! T is the election timeout. An *active* member votes. A *passive* one only gets committed
//! entries, like etcd's learner, and a *reserve* has no log at all.
//!
//! [`Raft`] owns the [`Log`], and calls no other part of the engine. Those tell it how far the
//! state machine is ([`MachineStatus`]), and learn from its [`Notice`]s what they must react to.
//!
//! # Invariants
//! - There is at most one leader per term. A vote and its term are durable before any other server
//!   learns of them.
//! - The entry at a committed index never changes; `applied <= commit <= last index`; term, commit
//!   index and applied index never decrease.
//! - A leader commits by counting durable copies of an entry of its own term. Its own copy counts
//!   once it is durable.
//! - Everything that an [`AppendReply`](Message::AppendReply) reports is durable when the reply
//!   leaves.
//! - A linearizable query reads a state at or above its read index: the commit index at a moment,
//!   after the query arrived, at which this server was provably the leader.

mod after_flush;
mod clock;
mod election;
mod membership;
mod random;
mod reads;
mod replication;
mod roles;
mod timing;
mod validation;

pub(crate) use clock::CLOCK_SET;
pub(crate) use membership::change::LeaderView;
pub use membership::configuration::{Configuration, FeatureLevel, Member};
pub(crate) use replication::feeding::FeedProgress;
pub(crate) use replication::progress::Progress;
pub(crate) use replication::traffic::Grace;
pub use replication::traffic::Traffic;
pub(crate) use validation::{CONTRADICTS, Sender, Validator, validate_entries};

use crate::fatal::Fatal;
use crate::log::Log;
use crate::message::WireEntry;
use crate::options::Options;
use crate::output::{Outbox, Unserved};
use after_flush::AfterFlush;
use clock::LogClock;
use copycat_protocol::{
    CompactionMode, Identity, Index, Kind, MemberType, Now, Outcome, Reply, RequestId, ServerId,
    Settings, Term, decode,
};
use copycat_storage::{AppendError, Storage};
use election::Candidate;
use election::probation::Probation;
use election::transfer_backoff::TransferBackoff;
use membership::StoredConfiguration;
use membership::stack::Configurations;
use random::Random;
use replication::feeding::Feeder;
use replication::follower::Follower;
use replication::leader::Leader;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// All that Raft knows about the state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MachineStatus {
    pub(crate) applied: Index,
    /// The last index at which the machine has kept the digest of its state, and that digest.
    pub(crate) digest: (Index, u32),
    /// True while another thread has the machine.
    pub(crate) is_lent: bool,
    /// True if something in its state ends by log time.
    pub(crate) has_timers: bool,
}

/// Something that has happened in Raft, to which another part must react.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) enum Notice {
    /// This server leads, and has logged the first entry of its term.
    Elected,
    /// This server no longer leads. The requests that wait for it are to be declined.
    SteppedDown {
        /// The position in the outbox at that moment.
        position: usize,
        /// The requests for changes of membership among them.
        changes: Vec<RequestId>,
    },
    /// This leader did not run from that log time until now.
    Suspended { since: u64 },
    /// A member has begun or ceased to refuse entries.
    FullnessChanged,
}

/// A member's data, as received in a handshake.
#[derive(Clone, Debug)]
pub(crate) struct Handshake {
    pub(crate) identity: Identity,
    pub(crate) cluster: u128,
    pub(crate) http: String,
    pub(crate) level: u32,
}

#[cfg_attr(feature = "planted-bugs", derive(Clone, Debug))]
enum RoleState {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

impl RoleState {
    fn follower_mut(&mut self) -> Option<&mut Follower> {
        if let Self::Follower(follower) = self { Some(follower) } else { None }
    }

    fn leader_mut(&mut self) -> Option<&mut Leader> {
        if let Self::Leader(leader) = self { Some(leader) } else { None }
    }
}

/// One server's state in Raft. The term and the vote are in the log's meta record.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Raft {
    pub(crate) log: Log,
    pub(crate) outbox: Outbox,
    pub(crate) clock: LogClock,
    id: ServerId,
    options: Options,
    random: Random,
    /// A random number that identifies this run of the server. A leader's knowledge of a member
    /// is valid for one incarnation only.
    incarnation: u64,
    notices: VecDeque<Notice>,

    role: RoleState,
    /// The leader of the current term, if it is known.
    leader: Option<ServerId>,
    /// The write sequence of the last change of term or vote.
    term_sequence: u64,
    after_flush: AfterFlush,

    /// The time at which a leader of any term was last heard. A restarted server acts as if it had
    /// just heard one.
    leader_heard_at: Option<Duration>,
    /// True if that leader has refused a connection since; see `election/failover.rs`.
    suspects_leader: bool,
    probation: Probation,
    transfer_backoff: TransferBackoff,
    /// The request for a transfer, which waits until another member leads.
    transfer_request: Option<RequestId>,

    commit: Index,
    /// The commit index at which a voter's log contradicted this one, unless one has matched since.
    disputed: Option<Index>,
    /// The last entry that was refused because it is larger than any segment.
    oversized: Index,
    feeder: Feeder,
    machine: MachineStatus,
    /// The highest index whose commit a request at this server waits for.
    awaited: Index,
    /// An index, and the digest that a majority has there. Appends spread it.
    agreed_digest: (Index, u32),
    /// The lowest durable index of all available members with a log. Appends spread it, too.
    global_index: Index,

    configurations: Configurations,
    stored_configuration: StoredConfiguration,
    handshakes: BTreeMap<ServerId, Handshake>,
    /// True if the log and the state must be discarded, because this member is now a reserve.
    must_discard: bool,
}

impl Raft {
    /// Recovers a server from its storage. `initial` applies if that has no configuration. The
    /// caller loads the snapshot, and then calls [`start`](Self::start).
    pub(crate) fn recover(
        id: ServerId,
        mut options: Options,
        seed: u64,
        now: Now,
        mut storage: Storage,
        initial: Configuration,
    ) -> Result<Self, Fatal> {
        // A leader does not propose entries that it cannot store itself.
        options.settings.largest_entry =
            options.settings.largest_entry.min(storage.options().max_entry() as u64);
        let (index, committed) = match storage.configuration() {
            [] => (0, initial),
            bytes => decode(bytes).map_err(|e| Fatal::Malformed(0, e))?,
        };
        let mut configurations = Configurations::new(index, committed, options.settings);
        let mut clock = LogClock::new(now);
        let snapshot = storage.snapshot();
        if let Some(snapshot) = snapshot {
            clock.note(snapshot.time, now);
        }
        for index in snapshot.map_or(0, |snapshot| snapshot.index) + 1..=storage.last_index() {
            let entry = storage.get(index)?.ok_or(Fatal::Missing(index))?;
            if entry.kind == Kind::Configuration as u8 {
                let configuration = decode(entry.data).map_err(|e| Fatal::Malformed(index, e))?;
                configurations.push(index, configuration);
            }
            clock.note(entry.time, now);
        }
        clock.raise(storage.idle_time().unwrap_or(0), now);

        let mut meta = storage.meta().clone();
        // The system may write the log's pages before the file that holds the term. This server has
        // then promised nothing in the log's last term.
        if storage.last_term() > meta.term {
            meta.term = storage.last_term();
            meta.vote = 0;
        }
        let is_new = meta.term == 0 && !meta.lost;
        let may_have_followed = !is_new && !configurations.led_alone(id, &storage, &meta);
        meta.starts += 1;
        // Neither input is unique by itself: the seed may repeat, and so does the number of starts
        // in a directory restored from a copy.
        let incarnation = random::mix(seed ^ meta.starts.rotate_right(16));
        storage.set_meta(meta);
        Ok(Self {
            term_sequence: storage.write_sequence(),
            log: Log::new(storage),
            outbox: Outbox::default(),
            clock,
            id,
            options,
            random: Random::new(seed),
            incarnation,
            notices: VecDeque::new(),
            role: RoleState::Follower(Follower::new(Duration::ZERO)),
            leader: None,
            after_flush: AfterFlush::default(),
            leader_heard_at: may_have_followed.then_some(now.monotonic),
            suspects_leader: false,
            probation: Probation::default(),
            transfer_backoff: TransferBackoff::default(),
            transfer_request: None,
            commit: 0,
            disputed: None,
            oversized: 0,
            feeder: Feeder::default(),
            machine: MachineStatus::default(),
            awaited: 0,
            agreed_digest: (0, 0),
            global_index: 0,
            configurations,
            stored_configuration: StoredConfiguration::default(),
            handshakes: BTreeMap::new(),
            must_discard: false,
        })
    }

    /// Begins to follow, once the state machine has the state of the snapshot.
    pub(crate) fn start(&mut self, now: Now) {
        self.set_commit(self.log.snapshot_index());
        self.fit_segments();
        // Recovery emits no events.
        self.outbox.take();
        self.stored_configuration.recover(&self.log, self.configurations.committed_index());
        let deadline = now.monotonic + self.first_election_delay(now);
        self.role = RoleState::Follower(Follower::new(deadline));
        // Only the committed configuration counts here: an uncommitted demotion may still be rolled
        // back.
        let own_type = self.committed_configuration().type_of(self.id);
        self.must_discard = own_type == Some(MemberType::Reserve) && self.log.last_index() > 0;
    }

    pub(crate) fn id(&self) -> ServerId {
        self.id
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(crate) fn term(&self) -> Term {
        self.log.meta().term
    }

    pub(crate) fn leader(&self) -> Option<ServerId> {
        self.leader
    }

    pub(crate) fn commit(&self) -> Index {
        self.commit
    }

    pub(crate) fn applied(&self) -> Index {
        self.machine.applied
    }

    pub(crate) fn machine(&self) -> MachineStatus {
        self.machine
    }

    pub(crate) fn set_machine(&mut self, status: MachineStatus) {
        self.machine = status;
    }

    /// Asks the leader to announce commits at once, up to this index.
    pub(crate) fn await_commit(&mut self, index: Index) {
        self.awaited = index;
    }

    pub(crate) fn agreed_digest(&self) -> (Index, u32) {
        self.agreed_digest
    }

    pub(crate) fn set_agreed_digest(&mut self, digest: (Index, u32)) {
        self.agreed_digest = digest;
    }

    pub(crate) fn global_index(&self) -> Index {
        self.global_index
    }

    pub(crate) fn take_notice(&mut self) -> Option<Notice> {
        self.notices.pop_front()
    }

    pub(crate) fn random_number(&mut self) -> u64 {
        self.random.next()
    }

    pub(crate) fn configurations(&self) -> &Configurations {
        &self.configurations
    }

    /// Returns the configuration in force.
    pub(crate) fn configuration(&self) -> &Configuration {
        self.configurations.current()
    }

    pub(crate) fn committed_configuration(&self) -> &Configuration {
        self.configurations.committed()
    }

    /// Returns the number of voters that a commit needs.
    pub(crate) fn quorum(&self) -> usize {
        replication::quorum::majority(self.configuration().voters().count())
    }

    pub(crate) fn settings(&self) -> &Settings {
        self.configurations.settings()
    }

    /// Returns T for everything that safety does not depend on.
    pub(crate) fn election_timeout(&self) -> Duration {
        self.settings().election_timeout
    }

    pub(crate) fn heartbeat_interval(&self) -> Duration {
        self.configurations.heartbeat_interval()
    }

    /// Returns whether a flush has been running for so long that a leader would step down.
    pub(crate) fn has_hung_disk(&self, now: Now) -> bool {
        self.log.latency.is_hung(now, self.configurations.flush_timeout())
    }

    /// Returns whether another thread is loading the state of a snapshot.
    pub(crate) fn is_loading(&self) -> bool {
        self.machine.is_lent && self.log.snapshot_index() > self.machine.applied
    }

    /// Returns whether the state may contain writes that the cluster has lost. It is then not read.
    /// The server does not stop, since the message that says so may be forged.
    pub(crate) fn is_disputed(&self) -> bool {
        self.disputed == Some(self.commit) && !self.is_leader()
    }

    /// Returns whether this server is too far behind its leader to answer sequential queries, or
    /// has no state that it trusts.
    pub(crate) fn is_behind(&self) -> bool {
        !self.keeps_state()
            || self.is_loading()
            || self.is_disputed()
            || self.leader_commit() > self.applied() + self.options.sequential_lag
    }

    /// Builds this server's reply to a request that is not a command.
    pub(crate) fn reply_at(&self, index: Index, output: Outcome) -> Reply {
        let term = self.term();
        Reply { index, term, event_index: None, output, consistency: None, served_by: self.id }
    }

    /// Declines a request that only a leader can serve.
    pub(crate) fn redirect(&mut self, id: RequestId) {
        self.outbox.decline(id, Unserved::NotLeader { leader: self.leader });
    }

    /// Appends an entry of this leader's term that is no client's command.
    pub(crate) fn append(
        &mut self,
        now: Now,
        kind: Kind,
        mode: CompactionMode,
        data: Vec<u8>,
    ) -> Result<Index, AppendError> {
        let entry = WireEntry {
            index: self.log.last_index() + 1,
            term: self.term(),
            time: self.clock.leader_time(now),
            session: 0,
            sequence: 0,
            kind: kind as u8,
            mode: mode as u8,
            data: data.into(),
        };
        self.append_entry(&entry)?;
        Ok(entry.index)
    }

    /// Appends an entry that only advances log time.
    pub(crate) fn append_tick(&mut self, now: Now) -> Result<Index, AppendError> {
        self.append(now, Kind::Tick, CompactionMode::Release, Vec::new())
    }

    /// Appends an entry of this leader's term.
    pub(crate) fn append_entry(&mut self, entry: &WireEntry) -> Result<(), AppendError> {
        self.log.append_entry(entry)?;
        self.clock.note_own(entry.time);
        Ok(())
    }

    /// Raises the commit index.
    pub(crate) fn set_commit(&mut self, commit: Index) {
        assert!(commit >= self.commit, "commit regression {} -> {commit}", self.commit);
        assert!(commit <= self.log.last_index(), "commit {commit} above the last index");
        self.commit = commit;
        let superseded = self.configurations.commit(commit);
        self.on_configurations_committed(&superseded, None);
    }
}

/// The hooks of the explorer; see `engine/explore.rs`.
#[cfg(feature = "planted-bugs")]
impl Raft {
    pub(crate) fn fingerprint(&self, to: &mut impl std::fmt::Write) -> std::fmt::Result {
        let log = &self.log;
        write!(to, "{:?}{} {}", log.meta(), log.first_index(), log.snapshot_index())?;
        write!(to, "{} {} {}", log.is_snapshot_pending(), log.last_index(), log.durable_index())?;
        write!(
            to,
            "{} {} {}{:?}",
            self.is_term_durable(),
            log.is_flushed(),
            log.is_copy(),
            log.latency
        )?;
        write!(to, "{:?}{:?}{} {:?}", self.role, self.leader, self.commit, self.probation)?;
        write!(to, "{:?}{:?}{}", self.configurations, self.transfer_backoff, self.must_discard)?;
        write!(to, "{} {:?}{:?}", self.global_index, self.feeder, self.transfer_request)?;
        write!(to, "{:?}{:?}{:?}", self.handshakes, self.leader_heard_at, self.after_flush)?;
        write!(to, "{:?}{:?}{} ", self.agreed_digest, self.disputed, self.incarnation)?;
        write!(to, "{:?}{}", self.stored_configuration, self.suspects_leader)
    }

    pub(crate) fn reseed(&mut self, seed: u64) {
        self.random = Random::new(seed);
    }

    pub(crate) fn steady(&mut self, now: Now) {
        self.random = Random::new(random::STEADY);
        let timeout = self.election_timeout();
        if let RoleState::Follower(follower) = &mut self.role
            && follower.deadline >= now.monotonic + timeout
        {
            follower.deadline = now.monotonic + timeout + timeout * 1023 / 1024;
        }
    }

    pub(crate) fn may_time_out(&self, now: Now) -> bool {
        // A delay lies in [T, 2T); a pre-vote is repeated after a quarter of one.
        let drawn = self.election_timeout() * 1023 / 1024;
        match &self.role {
            RoleState::Follower(follower) => follower.deadline <= now.monotonic + drawn,
            RoleState::Candidate(candidate) if candidate.phase == election::Phase::PreVote => {
                candidate.deadline <= now.monotonic + drawn / 4
            }
            RoleState::Candidate(candidate) => candidate.deadline <= now.monotonic + drawn,
            RoleState::Leader(_) => false,
        }
    }

    pub(crate) fn time_out(&mut self, now: Now) {
        match &mut self.role {
            RoleState::Follower(follower) => follower.deadline = now.monotonic,
            RoleState::Candidate(candidate) => candidate.deadline = now.monotonic,
            RoleState::Leader(_) => {}
        }
    }
}
