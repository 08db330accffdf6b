//! Raft consensus (Ongaro & Ousterhout, *In Search of an Understandable Consensus Algorithm*;
//! Ongaro's dissertation for pre-vote, check-quorum, leases, read indexes and leadership transfer).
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

mod apply;
mod clock;
mod cold;
mod dispatch;
mod election;
mod events;
#[cfg(feature = "planted-bugs")]
mod explore;
mod io;
mod judging;
mod latency;
mod limits;
pub(crate) mod membership;
mod memory;
mod repair;
mod replication;
mod reports;
mod restored;
mod room;
mod snapshot;
mod status;
mod submit;
#[cfg(test)]
mod tests;
mod timing;

pub use apply::executor_slot::{AppliedJob, ApplyJob};
pub use cold::{ReadDone, ReadJob};
pub use copycat_protocol::{
    Change, ConfigurationError, MEMBERS, MemberStatus, MemberType, Refusal,
};
pub use events::{Event, MemberChange};
pub use io::{Fatal, Input, Output, Query, Unserved};
pub use membership::configuration::{Configuration, FeatureLevel, Member};
pub use membership::first_start::{FirstStart, Witness};
pub use membership::joining::record_join;
pub use replication::traffic::Traffic;
pub use snapshot::background::Failed;
pub use snapshot::work::{Work, Worked};
pub use status::{MemberProgress, Status};

use super::machine::{Applied, CompactionMode, MachineType, Replica, Topic};
use super::message::{Message, WireEntry};
use super::options::Options;
use super::sessions::Submit;
use apply::executor_slot::ExecutorSlot;
use apply::reads::Reads;
use apply::waiting::Checked;
use clock::LogClock;
use copycat_protocol::layout::Placement;
use copycat_protocol::{
    Index, Kind, Now, Outcome, Reply, RequestId, Role, ServerId, Term, decode, encode,
};
use copycat_storage::{AppendError, CompactionJob, FlushJob, Storage};
use dispatch::Met;
use election::Candidate;
use judging::Voters;
use membership::stack::Configurations;
use replication::feeding::Feeding;
use replication::follower::Follower;
use replication::leader::Leader;
use replication::promises::Promises;
use replication::recent::Recent;
use room::Room;
use snapshot::background::Background;
use snapshot::installing::Installing;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[cfg_attr(feature = "planted-bugs", derive(Clone, Debug))]
enum RoleState {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

/// Increment of SplitMix64.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// The finalizer of SplitMix64 (Steele, Lea, Flood 2014).
fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// One server's consensus engine, with the state machine on top.
pub struct Engine {
    id: ServerId,
    options: Options,
    random: u64,
    storage: Storage,
    recent: Recent,
    /// The state machine and the state kept beside it; see `executor_slot.rs`.
    executor_slot: ExecutorSlot,
    /// Client submissions that cannot be judged yet; see
    /// [`can_check_sessions`](Self::can_check_sessions).
    deferred: Vec<(RequestId, Submit)>,
    /// True if the topics touched by applied entries are recorded.
    listening: bool,
    machine: MachineType,
    role: RoleState,
    leader: Option<ServerId>,
    commit: Index,
    configurations: Configurations,
    /// True if the state must be discarded because this member is now a reserve.
    discard: bool,
    /// See [`offset_sessions`](Self::offset_sessions).
    offsets_sessions: bool,
    background: Background,
    /// A compaction that has handed over a part of its result, until the driver takes it again.
    paused: Option<CompactionJob>,
    room: Room,
    installing: Installing,
    /// The lowest durable index of all available stateful members, as last reported.
    global: Index,
    feeding: Feeding,
    /// The request that waits until another member leads.
    transfer_reply: Option<RequestId>,
    attempts: election::preference::Attempts,
    probation: election::copies::Probation,
    met: BTreeMap<ServerId, Met>,
    /// See [`set_place`](Self::set_place).
    placement: Placement,
    /// See [`replace_after`](Self::replace_after).
    replacement_patience: u32,
    clock: LogClock,
    /// Time at which a leader of any term was last heard. A restarted server acts as if it had just
    /// heard one.
    heard: Option<Duration>,
    /// True if that leader has refused a connection since; see `election/failover.rs`.
    suspects: bool,
    /// A random number that identifies this start of the server. A leader's knowledge of a member
    /// is valid for one start only.
    start: u64,
    /// The entry of the latest committed configuration that is durable here, and the write sequence
    /// and entry of the next one, which is still being written.
    configuration_durable: Index,
    configuration_written: Option<(u64, Index)>,
    /// Write sequence of the last change of term or vote.
    term_sequence: u64,
    promises: Promises,
    /// Requests that wait for an entry, by the index and term it was appended at. The third number
    /// is the item within the entry. A request keeps waiting when its entry is truncated here,
    /// because a copy elsewhere may still be committed; it stops when another entry is applied at
    /// that index.
    pending: BTreeSet<(Index, Term, u32, RequestId)>,
    /// The highest term of an applied entry. No request waits for an entry of an earlier term.
    settled_term: Term,
    voters: Voters,
    /// Time at which all input that had arrived was last processed.
    drained: Duration,
    reads: Reads,
    cold: cold::Cold,
    repairs: repair::Repairs,
    latency: latency::Latency,
    /// The end of the last flush that hung.
    hung_at: Option<Duration>,
    /// An index, and the state digest that a majority has there.
    agreed: (Index, u32),
    /// The last index at which this server's state was found to match the majority's.
    compared: Index,
    /// The last index at which it was reported to differ from a member's.
    diverged: Index,
    /// The last entry that was rejected because it is larger than any segment.
    too_large: Index,
    outputs: Vec<Output>,
}

impl Engine {
    /// Creates an engine on opened storage. `initial` is the configuration it was started with; a
    /// configuration in the storage takes precedence. `seed` drives the random election timeouts,
    /// and `machine` creates empty state machines.
    ///
    /// # Errors
    /// Returns an error if the log cannot be read.
    pub fn new(
        id: ServerId,
        mut options: Options,
        seed: u64,
        now: Now,
        mut storage: Storage,
        machine: MachineType,
        initial: Configuration,
    ) -> Result<Self, Fatal> {
        let (known, initial) = match storage.configuration() {
            [] => (0, initial),
            bytes => decode(bytes).map_err(|e| Fatal::Malformed(0, e))?,
        };
        let mut configurations = Configurations::new(known, initial);
        // A leader does not propose entries that it cannot store itself.
        options.settings.largest_entry =
            options.settings.largest_entry.min(storage.options().max_entry() as u64);
        let mut clock = LogClock::new(now);
        let snapshot = storage.snapshot();
        let settled = snapshot.map_or(0, |s| s.index);
        if let Some(snapshot) = snapshot {
            clock.note(snapshot.time, now);
        }
        for index in settled + 1..=storage.last_index() {
            let entry = storage.get(index)?.ok_or(Fatal::Missing(index))?;
            if entry.kind == Kind::Configuration as u8 {
                let configuration: Configuration =
                    decode(entry.data).map_err(|e| Fatal::Malformed(index, e))?;
                configurations.push(index, configuration);
            }
            clock.note(entry.time, now);
        }
        clock.raise(storage.idle_time().unwrap_or(0), now);
        let mut meta = storage.meta().clone();
        // The system may write the log's pages before the file that holds the term. This server has
        // then promised nothing in the log's last term.
        if storage.last_term() > meta.term {
            (meta.term, meta.vote) = (storage.last_term(), 0);
        }
        let fresh = meta.term == 0 && !meta.lost;
        let led = configurations.led_alone(id, &storage, &meta);
        meta.starts += 1;
        // Neither input is unique by itself: the seed may repeat, and so does the number of starts
        // in a directory restored from a copy.
        let start = mix(seed ^ meta.starts.rotate_right(16));
        storage.set_meta(meta);
        let mut engine = Self {
            id,
            random: seed,
            executor_slot: ExecutorSlot::Resident(machine.create(storage.reader())),
            deferred: Vec::new(),
            listening: false,
            machine,
            role: RoleState::Follower(Follower::new(Duration::ZERO)),
            leader: None,
            commit: 0,
            configurations,
            discard: false,
            offsets_sessions: false,
            background: Background::default(),
            paused: None,
            room: Room::default(),
            recent: Recent::default(),
            installing: Installing::default(),
            global: 0,
            feeding: Feeding::default(),
            transfer_reply: None,
            attempts: election::preference::Attempts::default(),
            probation: election::copies::Probation::default(),
            met: BTreeMap::new(),
            placement: Placement::default(),
            replacement_patience: membership::replacement::PATIENCE,
            clock,
            heard: (!fresh && !led).then_some(now.monotonic),
            suspects: false,
            start,
            configuration_durable: 0,
            configuration_written: None,
            term_sequence: storage.write_sequence(),
            promises: Promises::default(),
            pending: BTreeSet::new(),
            settled_term: 0,
            voters: Voters::new(now.monotonic),
            drained: Duration::ZERO,
            reads: Reads::default(),
            cold: cold::Cold::new(storage.reader()),
            repairs: repair::Repairs::default(),
            latency: latency::Latency::default(),
            hung_at: None,
            agreed: (0, 0),
            compared: 0,
            diverged: 0,
            too_large: 0,
            outputs: Vec::new(),
            storage,
            options,
        };
        #[cfg(feature = "planted-bugs")]
        {
            let bug = engine.options.bug;
            if bug == Some(super::Bug::ReleasedDroppedAtOnce) {
                engine.storage.plant_compaction_above_the_snapshot();
            }
            if bug == Some(super::Bug::FlushWithoutBuffer) {
                engine.storage.plant_flush_without_buffer();
            }
            engine.state_mut().plant(bug);
        }
        engine.become_snapshot(false)?;
        engine.set_commit(settled);
        engine.fit_segments();
        // Recovery emits no events.
        engine.outputs.clear();
        let (known, _) = engine.configurations.committed();
        if engine.storage.is_configuration_durable() {
            engine.configuration_durable = known;
        } else {
            // A server that has just been admitted received its configuration a moment ago.
            engine.configuration_written = Some((engine.storage.write_sequence(), known));
        }
        let wait = engine.standing_delay(now);
        engine.role = RoleState::Follower(Follower::new(now.monotonic + wait));
        // Only the committed configuration counts here: an uncommitted demotion may still be rolled
        // back.
        let (_, committed) = engine.configurations.committed();
        engine.discard =
            committed.type_of(id) == Some(MemberType::Reserve) && engine.storage.last_index() > 0;
        Ok(engine)
    }

    /// Processes one input. No output leaves before [`poll`](Self::poll).
    ///
    /// # Errors
    /// Returns an error if the server must stop.
    pub fn step(&mut self, now: Now, input: Input) -> Result<(), Fatal> {
        match input {
            Input::Message { from, identity, cluster, message } => {
                self.message(now, from, identity, cluster, message)?;
            }
            Input::Persisted(persisted) => self.persisted(now, persisted)?,
            Input::Worked(worked) => self.worked(now, worked)?,
            Input::Submit { id, submit } => self.submit(now, id, submit, Checked::default())?,
            Input::Drained => self.drained = now.monotonic,
            Input::Query { id, query } => self.query(now, id, query),
            Input::Cancel(id) => self.reads.cancel(id),
            Input::Peer { id, identity, cluster, http, level } => {
                self.peer(id, Met { identity, cluster, http, level });
            }
            Input::Disconnected(id) => {
                self.lose_member(now, id);
                self.lose_sight(id);
            }
            Input::Traffic(peer, traffic) => self.on_traffic(now, peer, traffic),
            Input::Transfer { target, reply } => self.start_transfer(now, target, reply),
            Input::Change { id, change } => self.ask_for_change(now, id, change),
        }
        Ok(())
    }

    /// Advances time-driven work: elections, replication, commits, a bounded number of applied
    /// entries, and reads. Returns whether there is more to do at once.
    ///
    /// # Errors
    /// Returns an error if the server must stop.
    pub fn poll(&mut self, now: Now) -> Result<bool, Fatal> {
        // The term must keep up with the log however entries arrive. Otherwise this server would
        // follow a leader of an earlier term.
        let behind = self.storage.last_term() > self.term();
        assert!(!behind, "entries of a later term than {}", self.term());
        self.reads.remove_cancelled();
        self.discard_state()?;
        self.look_for_room(now);
        self.background.pass_time(now.monotonic);
        self.tend_log(now);
        let repairs = self.repair(now)?;
        self.pass_time(now);
        self.time_raised_level(now);
        if matches!(self.role, RoleState::Leader(_)) {
            self.advance_commit();
            self.take_deferred(now)?;
            self.change_configuration(now);
            self.begin_read_round(now);
            self.refuse_overdue(now);
            self.prefer(now);
            self.append_keep_alives(now)?;
            self.expire_sessions(now);
            self.log_service(now);
            self.keep_up(now)?;
            self.replicate(now)?;
            self.advance_commit();
        }
        let copies = self.install_on(now)?;
        let more = self.apply()? | repairs | copies | self.has_deferred();
        self.learn_global();
        self.retire(now);
        self.look_for_feeder(now);
        self.feed(now)?;
        self.trim_recent();
        self.compare_digest()?;
        self.keep_time(now);
        self.tick_timers(now);
        self.end_probation();
        self.learn_readiness();
        let more = self.serve_reads(now)? || more;
        self.acknowledge();
        // Queries that arrived during a round need the next one as soon as that has ended.
        Ok(more || self.needs_read_round(now))
    }

    /// Takes the pending outputs, in the order in which they must be executed.
    #[expect(clippy::drain_collect, reason = "the list keeps its memory for the next turn")]
    pub fn take_outputs(&mut self) -> Vec<Output> {
        self.outputs.drain(..).collect()
    }

    /// Returns a job that makes all pending writes durable, or `None` if there are none or an
    /// earlier job is still running.
    pub fn flush(&mut self, now: Now) -> Option<FlushJob> {
        let job = self.storage.flush()?;
        self.latency.begin(now, &job);
        Some(job)
    }

    /// Like [`flush`](Self::flush), for a server that acknowledges writes held only in memory; see
    /// [`Storage::flush_promises`].
    pub fn flush_promises(&mut self, now: Now) -> Option<FlushJob> {
        let job = self.storage.flush_promises()?;
        self.latency.begin(now, &job);
        Some(job)
    }

    /// Returns the time at which `poll` is due even if no input arrives.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        let next = match &self.role {
            RoleState::Follower(f) => f.deadline,
            RoleState::Candidate(c) => c.deadline,
            RoleState::Leader(l) => l.deadline(self.is_resident()),
        };
        let others = [
            self.feeding.deadline(),
            self.next_feed_request(),
            self.fetch_at(),
            self.repair_at(),
            self.read_round_at(),
            self.rest_asked_at(),
        ];
        others.into_iter().flatten().fold(next, Duration::min)
    }

    /// Returns this server's storage, for the driver, which prepares segments ahead of need.
    pub fn storage_mut(&mut self) -> &mut Storage {
        &mut self.storage
    }

    /// Returns whether a command only frees space or renews sessions.
    pub(crate) fn frees(&self, command: &[u8]) -> bool {
        self.machine.traits(command).is_some_and(|it| it.frees)
    }

    /// Returns [`Options::large_command`].
    pub(crate) fn large_command(&self) -> usize {
        self.options.large_command
    }

    /// Returns this server's storage.
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// Starts or stops recording the topics that applied entries touch.
    pub fn listen(&mut self, listening: bool) {
        self.listening = listening;
        if let Some(executor) = self.executor_slot.resident_mut() {
            executor.listen(listening);
        }
    }

    /// Takes the topics touched since the last call.
    pub fn take_touched(&mut self) -> Vec<Topic> {
        self.executor_slot.resident_mut().map(Replica::take_touched).unwrap_or_default()
    }

    /// Returns the configuration in force.
    pub fn configuration(&self) -> &Configuration {
        self.configurations.current()
    }

    /// Returns the latest configuration known to be committed, or the one that the server was
    /// started with.
    pub fn committed_configuration(&self) -> &Configuration {
        self.configurations.committed().1
    }

    /// Returns this server's own limits.
    pub fn options(&self) -> &Options {
        &self.options
    }

    fn term(&self) -> Term {
        self.storage.meta().term
    }

    /// Returns the leader of the current term, if known.
    pub fn leader(&self) -> Option<ServerId> {
        self.leader
    }

    /// Returns the commit index.
    pub fn commit_index(&self) -> Index {
        self.commit
    }

    /// Returns this server's current role.
    pub fn role(&self) -> Role {
        match self.role {
            RoleState::Follower(_) => Role::Follower,
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    fn draw(&mut self) -> u64 {
        #[cfg(feature = "planted-bugs")]
        if self.random == explore::STEADY {
            return u64::MAX;
        }
        self.random = self.random.wrapping_add(GOLDEN);
        mix(self.random)
    }

    /// Returns a random duration in \[T, 2T).
    fn election_delay(&mut self) -> Duration {
        let t = self.vote_timeout();
        // 1,024 steps over T are enough: finer ones could not be told apart.
        t + t * u32::try_from(self.draw() % 1024).unwrap_or(0) / 1024
    }

    /// Returns the number of voters that a commit needs.
    pub fn quorum(&self) -> usize {
        replication::quorum::majority(self.configuration().voters().count())
    }

    fn send(&mut self, to: ServerId, message: Message) {
        self.outputs.push(Output::Send { to, message });
    }

    fn reply(&mut self, id: RequestId, reply: Reply) {
        self.outputs.push(Output::Reply { id, result: Ok(reply), valid_until: None });
    }

    fn decline(&mut self, id: RequestId, why: impl Into<Unserved>) {
        self.outputs.push(Output::Reply { id, result: Err(why.into()), valid_until: None });
    }

    /// Builds this server's reply to a request that is not a command.
    fn answer_of(&self, index: Index, output: Outcome) -> Reply {
        let (term, served_by) = (self.term(), self.id);
        Reply { index, term, event_index: None, output, consistency: None, served_by }
    }

    fn pass_time(&mut self, now: Now) {
        match &self.role {
            RoleState::Follower(f) if now.monotonic >= f.deadline => self.stand(now),
            RoleState::Candidate(c) if now.monotonic >= c.deadline => {
                self.start_poll(now, "the election was not won");
            }
            RoleState::Leader(_) => self.pass_time_leading(now),
            _ => {}
        }
    }

    /// Appends an entry of this leader's own term.
    fn append_own(
        &mut self,
        now: Now,
        kind: Kind,
        mode: CompactionMode,
        data: Vec<u8>,
    ) -> Result<Index, AppendError> {
        let index = self.storage.last_index() + 1;
        let time = self.leader_time(now);
        let entry = WireEntry {
            index,
            term: self.term(),
            time,
            session: 0,
            sequence: 0,
            kind: kind as u8,
            mode: mode as u8,
            data: data.into(),
        };
        self.append_entry(&entry)?;
        self.clock.note_own(time);
        Ok(index)
    }

    /// Returns this leader's current log time, in milliseconds.
    fn leader_time(&mut self, now: Now) -> u64 {
        self.clock.leader_time(now)
    }

    fn set_commit(&mut self, commit: Index) {
        assert!(commit >= self.commit, "commit regression {} -> {commit}", self.commit);
        assert!(commit <= self.storage.last_index(), "commit {commit} above the last index");
        self.commit = commit;
        let superseded = self.configurations.commit(commit);
        self.configurations_committed(&superseded, None);
    }
}
