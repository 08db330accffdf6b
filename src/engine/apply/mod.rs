//! Applying committed entries to the state machine, and replying to the requests that wait for
//! them.
//!
//! The [`Applier`] owns the executor. It reads the log, reports its progress to Raft, and notes the
//! damage that it meets. The parts above it learn of applied entries from a [`Batch`].
//!
//! # Invariants
//! - Entries are applied in order, each once, and only up to the commit index.
//! - Whenever a method returns, Raft's [`MachineStatus`] is that of the executor.
//! - A state that has failed to apply an entry is dropped, so that nobody reads it.

mod digests;
mod lending;
mod proposals;

pub use lending::{AppliedJob, ApplyJob};
pub(crate) use proposals::{Proposal, reply_with};

use crate::fatal::Fatal;
use crate::log::weight;
use crate::machine::values;
use crate::machine::{
    Applied, GREAT_EFFORT, HeldEntries, MachineType, Replica, changed_access, operation_in,
};
use crate::message::WireEntry;
use crate::raft::{MachineStatus, Raft};
use crate::repair::KnownDamage;
use crate::sessions::Sessions;
use copycat_protocol::access::Access;
use copycat_protocol::{Index, Kind, Payload};
use copycat_storage::EntryRef;
use digests::Digests;
use proposals::Waiters;

/// Maximum age of a reported event, in milliseconds of log time. A starting server applies old
/// entries again, and must not report their events a second time.
const REPORTED_MS: u64 = 60_000;
/// Number of bytes after which no further entry is applied in the same `poll`. Events and the
/// effort of the state machine count, too.
const BATCH_BYTES: u64 = 2 << 20;
/// The delay from which a renewal of sessions counts as late, in milliseconds. It is half of the
/// shortest timeout of a session.
const LATE_MS: u64 = 500;

/// The size in bytes from which the machine may share an entry's buffer. An entry is a bit longer
/// than its value, for which the allocator takes a fifth more at each power of two up to 512 KiB.
const SHARED: usize = 768 * 1024;

/// Returns the buffer of an entry, if the machine may share it.
fn shared(entry: &WireEntry) -> Option<&Payload> {
    (entry.data.len() >= SHARED).then_some(&entry.data)
}

/// The part of the state that is also known while the executor is lent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    pub(crate) applied: Index,
    pub(crate) digest: u32,
    pub(crate) last_digest: (Index, u32),
    pub(crate) time: u64,
    pub(crate) next_due: Option<u64>,
    pub(crate) sessions: usize,
    pub(crate) freezes: bool,
    pub(crate) has_logged_values: bool,
}

/// The executor, or a stand-in while it is lent.
enum Slot {
    Resident(Box<dyn Replica>),
    /// The state when the executor left, and the entries that the machine held.
    Lent(Summary, HeldEntries),
}

/// The entries from an index on, whose clients have waited since a log time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Late {
    pub(crate) first: Index,
    pub(crate) since: u64,
}

impl Late {
    /// Returns the entries of both.
    pub(crate) fn merge(self, other: Option<Self>) -> Self {
        let other = other.unwrap_or(self);
        Self { first: self.first.min(other.first), since: self.since.min(other.since) }
    }
}

/// The effects of some applied entries that concern the other parts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Batch {
    /// Their [`weight`].
    pub(crate) bytes: u64,
    /// The bytes of earlier entries that they have released.
    pub(crate) released_bytes: u64,
    /// The bytes of those among them that the machine does not hold.
    pub(crate) unheld_bytes: u64,
    /// True if one of them makes the next snapshot, or the log, smaller.
    pub(crate) frees_space: bool,
    /// Those that were applied late, and may renew sessions.
    pub(crate) late: Option<Late>,
    /// True if further entries can be applied at once.
    pub(crate) has_more: bool,
}

pub(crate) struct Applier {
    slot: Slot,
    machine_type: MachineType,
    /// True if the topics touched by applied entries are recorded.
    is_listening: bool,
    /// The job that loads an installed snapshot, until the driver takes it.
    load_job: Option<ApplyJob>,
    /// The last entry that was left to another thread, because its values are not cached.
    cold_entry: Index,
    waiters: Waiters,
    digests: Digests,
}

impl Applier {
    /// Creates an executor that has applied nothing.
    pub(crate) fn new(machine_type: MachineType, raft: &mut Raft) -> Self {
        let applier = Self {
            slot: Slot::Resident(new_executor(&machine_type, raft)),
            machine_type,
            is_listening: false,
            load_job: None,
            cold_entry: 0,
            waiters: Waiters::default(),
            digests: Digests::default(),
        };
        applier.report_to(raft);
        applier
    }

    /// Applies a bounded number of committed entries on this thread.
    pub(crate) fn apply_committed(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
    ) -> Result<Batch, Fatal> {
        let mut batch = Batch::default();
        let first = self.applied() + 1;
        if raft.options().machine_thread || !self.is_resident() || first > raft.commit() {
            return Ok(batch);
        }
        let last = raft.commit().min(self.applied() + raft.options().apply_batch);
        let mut left = BATCH_BYTES;
        while self.applied() < last && left > 0 {
            let Some(cost) = self.apply_next(raft, damage, &mut batch)? else {
                self.report_to(raft);
                return Ok(batch);
            };
            left = left.saturating_sub(cost);
        }
        if left == 0 && raft.log.cached(first).is_none() {
            // A replay would otherwise map all of the log's tail.
            raft.log.release_memory_between(first, self.applied());
        }
        self.report_to(raft);
        Ok(Batch { has_more: self.applied() < raft.commit(), ..batch })
    }

    /// Applies the next entry, and returns its cost as a number of bytes. Returns `None` if it
    /// waits for a repair, or is left to [`lend`](Self::lend).
    fn apply_next(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        batch: &mut Batch,
    ) -> Result<Option<u64>, Fatal> {
        let Slot::Resident(executor) = &mut self.slot else { return Ok(None) };
        let index = executor.applied() + 1;
        if self.cold_entry == index || damage.stalls(index) {
            return Ok(None);
        }
        if raft.log.cached(index).is_none_or(|entry| entry.data.len() >= values::LOGGED) {
            raft.log.expose(index);
        }
        let entry = match raft.log.entry(index) {
            Ok(entry) => entry.ok_or(Fatal::Missing(index))?,
            Err(corrupt) => {
                damage.stall_at(raft, corrupt);
                return Ok(None);
            }
        };
        let bytes = weight(entry.data.len());
        let effort = executor.effort(&entry);
        if effort >= raft.options().lent_effort {
            return Ok(None);
        }
        if raft.log.job_reader().is_some()
            && values::if_cached(|| read_ahead(&**executor, &entry)).is_none()
        {
            self.cold_entry = index;
            return Ok(None);
        }
        let applied = match apply(&mut **executor, entry, raft.log.cached(index).and_then(shared)) {
            Ok(applied) => applied,
            Err(error) => return Err(self.drop_state(raft, error)),
        };
        if raft.clock.last().0.saturating_sub(entry.time) >= LATE_MS
            && renews_sessions(&entry, executor.sessions())
        {
            batch.late = Some(Late { first: index, since: entry.time }.merge(batch.late));
        }
        let cost = bytes + applied.work.max(effort * (BATCH_BYTES / GREAT_EFFORT));
        self.finish_entry(raft, bytes, applied, batch);
        Ok(Some(cost))
    }

    /// Releases the entries that an applied one makes needless, and answers its requests.
    fn finish_entry(&mut self, raft: &mut Raft, bytes: u64, applied: Applied, batch: &mut Batch) {
        batch.bytes += bytes;
        batch.frees_space |= applied.frees;
        if !applied.held {
            batch.unheld_bytes += raft.log.release(applied.index);
        }
        for &index in &applied.released {
            batch.released_bytes += raft.log.release(index);
        }
        if let [session, others @ ..] = applied.overflowed.as_slice()
            && self.summary().time + REPORTED_MS >= raft.clock.last().0
        {
            let others = match others.len() {
                0 => String::new(),
                count => format!(" (and {count} more)"),
            };
            raft.outbox.warn(format!(
                "session {session}{others} was ended: it left too many events unacknowledged"
            ));
        }
        self.waiters.answer(raft, applied);
    }

    fn report_to(&self, raft: &mut Raft) {
        raft.set_machine(self.status());
    }

    pub(crate) fn status(&self) -> MachineStatus {
        match &self.slot {
            Slot::Resident(executor) => MachineStatus {
                applied: executor.applied(),
                digest: executor.last_digest(),
                is_lent: false,
                has_timers: self.next_timer().is_some(),
            },
            Slot::Lent(summary, _) => MachineStatus {
                applied: summary.applied,
                digest: summary.last_digest,
                is_lent: true,
                has_timers: false,
            },
        }
    }

    /// Replaces the state by an empty one, after the log was discarded.
    pub(crate) fn reset(&mut self, raft: &mut Raft) {
        self.waiters.lose_through(raft, Index::MAX);
        let mut executor = new_executor(&self.machine_type, raft);
        executor.listen(self.is_listening);
        self.slot = Slot::Resident(executor);
        self.digests = Digests::default();
        self.report_to(raft);
    }

    /// Replaces the state, which must be here, on this thread.
    pub(crate) fn load(
        &mut self,
        raft: &mut Raft,
        load: impl FnOnce(&mut dyn Replica, &Raft) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        let executor = self.resident_mut().expect("a state is replaced when it is here");
        let loaded = load(executor, raft);
        self.report_to(raft);
        loaded
    }

    pub(crate) fn machine_type(&self) -> &MachineType {
        &self.machine_type
    }

    /// Returns the executor, or `None` while it is lent.
    pub(crate) fn resident(&self) -> Option<&dyn Replica> {
        match &self.slot {
            Slot::Resident(executor) => Some(&**executor),
            Slot::Lent(..) => None,
        }
    }

    /// The same, for a change of what is no part of the replicated state.
    pub(crate) fn resident_mut(&mut self) -> Option<&mut dyn Replica> {
        match &mut self.slot {
            Slot::Resident(executor) => Some(&mut **executor),
            Slot::Lent(..) => None,
        }
    }

    pub(crate) fn is_resident(&self) -> bool {
        self.resident().is_some()
    }

    /// Returns the executor, which must be here.
    pub(crate) fn state(&self) -> &dyn Replica {
        self.resident().expect("what needs the state begins when it is here")
    }

    /// Returns whether this server leads, and its state is here and has all earlier terms.
    pub(crate) fn is_current(&self, raft: &Raft) -> bool {
        let Some(leader) = raft.as_leader() else { return false };
        self.resident().is_some_and(|state| state.applied() >= leader.ready_index)
    }

    pub(crate) fn summary(&self) -> Summary {
        match &self.slot {
            Slot::Resident(executor) => Summary {
                applied: executor.applied(),
                digest: executor.digest(),
                last_digest: executor.last_digest(),
                time: executor.time(),
                next_due: executor.next_due(),
                sessions: executor.sessions().len(),
                freezes: executor.freezes(),
                has_logged_values: executor.has_logged_values(),
            },
            Slot::Lent(summary, _) => *summary,
        }
    }

    fn applied(&self) -> Index {
        match &self.slot {
            Slot::Resident(executor) => executor.applied(),
            Slot::Lent(summary, _) => summary.applied,
        }
    }

    /// Returns the entries that the machine holds.
    pub(crate) fn held(&self) -> &HeldEntries {
        match &self.slot {
            Slot::Resident(executor) => executor.held(),
            Slot::Lent(_, held) => held,
        }
    }

    /// Returns the log time at which the next timer fires or token ends. The state must be here.
    pub(crate) fn next_timer(&self) -> Option<u64> {
        let state = self.state();
        state.next_due().into_iter().chain(state.access().next_end(state.time())).min()
    }

    /// Estimates the effort of a command. Returns `None` while a single entry is lent. A machine on
    /// its own thread is out too often to wait for it.
    pub(crate) fn effort(&self, raft: &Raft, command: &[u8]) -> Option<u64> {
        match self.resident() {
            Some(state) => Some(state.command_effort(command).min(u32::MAX.into())),
            None => raft.options().machine_thread.then_some(0),
        }
    }

    /// Returns whether a command only frees space or renews sessions.
    pub(crate) fn frees_space(&self, command: &[u8]) -> bool {
        self.machine_type.traits(command).is_some_and(|traits| traits.frees)
    }

    /// See [`Engine::logged_access`](crate::Engine::logged_access).
    pub(crate) fn logged_access(&self, raft: &Raft) -> Result<Access, Fatal> {
        let mut access = Access::clone(self.state().access());
        let mut time = self.state().time();
        for index in self.applied() + 1..=raft.log.last_index() {
            let Some(entry) = raft.log.get(index)? else { continue };
            time = time.max(entry.time);
            if let Some(Ok(changed)) = changed_access(&access, &entry, time) {
                access = changed;
            }
        }
        Ok(access)
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.is_listening
    }

    /// Starts or stops recording the topics that applied entries touch.
    pub(crate) fn listen(&mut self, is_listening: bool) {
        self.is_listening = is_listening;
        if let Some(executor) = self.resident_mut() {
            executor.listen(is_listening);
        }
    }

    /// See [`Engine::limit_memory`](crate::Engine::limit_memory).
    pub(crate) fn limit_memory(&mut self, bytes: u64) -> bool {
        self.machine_type.limit_memory(bytes);
        self.resident_mut().map(|state| state.limit_memory(bytes)).is_some()
    }
}

/// The hooks of the explorer; see `engine/explore.rs`.
#[cfg(feature = "planted-bugs")]
impl Applier {
    pub(crate) fn fork<M>(&self) -> Self
    where
        M: crate::machine::StateMachine + Clone,
        M::Event: Clone,
    {
        assert!(self.load_job.is_none(), "a lent executor cannot be copied");
        let slot = match &self.slot {
            Slot::Resident(executor) => {
                Slot::Resident(Box::new(executor.of::<M>().expect("its own type").clone()))
            }
            Slot::Lent(summary, held) => Slot::Lent(*summary, held.clone()),
        };
        Self {
            slot,
            machine_type: self.machine_type.clone(),
            load_job: None,
            waiters: self.waiters.clone(),
            ..*self
        }
    }

    pub(crate) fn fingerprint(&self, to: &mut impl std::fmt::Write) -> std::fmt::Result {
        let Summary { applied, digest, .. } = self.summary();
        write!(to, "{:?}{applied} {digest}", self.waiters.requests)
    }
}

fn new_executor(machine_type: &MachineType, raft: &Raft) -> Box<dyn Replica> {
    #[cfg_attr(not(feature = "planted-bugs"), expect(unused_mut))]
    let mut executor = machine_type.create(raft.log.shared_reader().cloned());
    #[cfg(feature = "planted-bugs")]
    executor.plant(raft.options().bug);
    executor
}

/// Returns whether an applied entry may have kept a session alive.
fn renews_sessions(entry: &EntryRef<'_>, sessions: &Sessions) -> bool {
    match Kind::from_byte(crate::machine::plain(entry).kind) {
        Some(Kind::KeepAlive | Kind::Register | Kind::Initialize) => true,
        _ => sessions.renewed_by == entry.index,
    }
}

/// Touches the values in the log that an entry would probably read.
fn read_ahead(executor: &dyn Replica, entry: &EntryRef<'_>) {
    if executor.has_logged_values()
        && let Some(command) = operation_in(entry)
    {
        executor.read_ahead(command);
    }
}

/// Applies an entry, unless this server has too little memory for it. After an error, the state may
/// be wrong.
fn apply(
    executor: &mut dyn Replica,
    entry: EntryRef<'_>,
    shared: Option<&Payload>,
) -> Result<Applied, Fatal> {
    match executor.shortage(&entry) {
        Some(why) => Err(Fatal::Snapshot(entry.index, why)),
        None => Ok(values::applying(|| executor.apply(entry, shared))??),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Bincode, Commit, Context, MachineType, StateMachine, encode_operation};
    use crate::sessions::Submit;
    use crate::{Configuration, Engine, Input, Now, Options};
    use copycat_protocol::CompactionMode;
    use copycat_storage::{MemDisk, Seed, Storage};
    use std::sync::Arc;
    use std::time::Duration;

    /// Counts its commands, and checks that it can share the large ones.
    use crate::machine::{Decoded, Hooks, Persistence, Principal, Traits};
    use copycat_protocol::{access::AccessError, audit::Subjects};

    struct Sharing {
        applied: usize,
    }

    impl StateMachine for Sharing {
        type Codec = Bincode;
        type Command = Vec<u8>;
        type Query = ();
        type Output = ();
        type Answer = ();
        type Event = ();

        const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

        fn apply(&mut self, _: Commit<Vec<u8>>, _: &mut Context<()>) {}

        fn query(&self, (): ()) {}

        fn hooks() -> &'static dyn Hooks<Self> {
            &Encoded
        }
    }

    /// A command that stays encoded, and the hooks that leave it so.
    struct Encoded;

    impl Hooks<Sharing> for Encoded {
        fn decode<'a>(&self, _: &'a [u8]) -> Option<Box<dyn Decoded<Sharing> + 'a>> {
            Some(Box::new(Self))
        }
    }

    impl Decoded<Sharing> for Encoded {
        fn traits(&self) -> Option<Traits> {
            let mode = CompactionMode::Default;
            Some(Traits { mode, level: crate::OLDEST_LEVEL, frees: false, keeps_alive: false })
        }

        fn add_subjects(&self, _: &mut Subjects) {}

        fn returns_much(&self, _: &Sharing, _: u64, _: &Context<()>) -> bool {
            false
        }

        fn authorize(&self, _: &Sharing, _: &Principal<'_>) -> Result<(), AccessError> {
            Ok(())
        }

        fn apply(self: Box<Self>, it: &mut Sharing, commit: Commit<&[u8]>, cx: &mut Context<()>) {
            let is_shared = cx.share(commit.operation).as_ptr() == commit.operation.as_ptr();
            assert_eq!(is_shared, commit.operation.len() >= SHARED);
            it.applied += 1;
        }
    }

    fn apply(options: Options, commands: &[Vec<u8>]) {
        let machine = MachineType::new(|| Sharing { applied: 0 });
        let (sizes, seed) = (Default::default(), Seed { identity: 1, salt: 1, now_ms: 1 });
        let storage = Storage::open(Arc::new(MemDisk::new()), sizes, seed).expect("it opens");
        let members = Configuration::bootstrap([(1, "s1:1".into())]);
        let mut now = Now { monotonic: Duration::ZERO, wall: 1000 };
        let engine = Engine::new(1, options, 1, now, storage, machine, members);
        let mut engine = engine.expect("it starts");
        now.monotonic += Duration::from_secs(10);
        let mut commit = |commands: &[Vec<u8>]| {
            for (id, command) in (0..).zip(commands) {
                let submit = Submit::command(command.clone(), CompactionMode::Default);
                engine.step(now, Input::Submit { id, submit }).expect("it goes on");
            }
            for _ in 0..5 {
                engine.poll(now).expect("it goes on");
                if let Some(job) = engine.lend().expect("it goes on") {
                    engine.take_back(job.run()).expect("it goes on");
                }
                while let Some(job) = engine.flush(now) {
                    let persisted = job.run().expect("a flush");
                    engine.step(now, Input::Persisted(persisted)).expect("it goes on");
                }
            }
        };
        // The election.
        commit(&[]);
        commit(commands);
        assert_eq!(
            engine.executor::<Sharing>().map(|it| it.machine().applied),
            Some(commands.len())
        );
    }

    #[test]
    fn machine_may_share_large_commands_on_any_thread() {
        let commands = [4096, SHARED].map(|bytes| encode_operation(&vec![7_u8; bytes]));
        for machine_thread in [false, true] {
            apply(Options { machine_thread, ..Options::default() }, &commands);
        }
    }
}
