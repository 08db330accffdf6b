//! Snapshots of a complete executor. Freezing is almost free; the snapshot is written on another
//! thread and can be installed later.
//!
//! # Content of a snapshot
//! A snapshot contains the last applied index and its term, log time, the cluster's settings at
//! that index, the digests, the sessions with all their state, the answers to commands with
//! idempotency keys, the timers, the next timer's id, the held entries, and the machine. The
//! machine's part is either what it wrote itself or, if it cannot be frozen, the circumstances in
//! which its held entries were applied.
//!
//! Derived data is not included: the order of deadlines, and additional indexes of the same data.

use super::access::Principals;
use super::commit::{Commit, UNRECORDED_LEVEL};
use super::held_entries::{HeldEntries, Origin};
use super::snapshot::{Frozen, Resolve, SnapshotError, SnapshotReader, SnapshotWriter};
use super::timers::{TimerId, Timers};
use super::{Codec, Executor, StateMachine};
use crate::planted_here;
use crate::sessions::{FrozenSessions, Sessions, Writers};
use crate::threads::{ONE_THREAD, Threads};
use bincode::{Decode, Encode};
use copycat_protocol::access::Access;
use copycat_protocol::codec::{Decoder, Encoder, encode};
use copycat_protocol::format::Feature;
use copycat_protocol::format::legacy::RESTORED_TERM;
use copycat_protocol::{Index, Settings, Term};
use copycat_storage::Layout;
use imbl::OrdMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// The version of the encoding, which is its first byte. Snapshots of version 0.1.0 have a 1 here,
/// and lack the settings. Those of a cluster that never had tokens have a 2, so that servers of
/// feature level 2 read them. The others end with roles, tokens and the owners of sessions. At
/// feature level 5 they have a 4, and the level comes last. From level 6 on, the writers follow.
/// With a 6, the offset of session ids follows those. With a 7, roles have numbered fields,
/// and the index at which the timeouts of sessions were resumed comes last. From feature level 8
/// on, the issuers and further fields of tokens may follow, and from level 9 on the callers of the
/// sessions that were used with a JWT.
const VERSION: u8 = 7;

/// The position of an executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Header {
    applied: Index,
    term: Term,
    time: u64,
    digest: u32,
    next_timer: TimerId,
}

enum FrozenMachine {
    Whole(Box<dyn Frozen>),
    Entries(OrdMap<Index, Origin>),
}

/// The state of an executor at one index. It can be sent to another thread.
pub struct FrozenExecutor {
    header: Header,
    settings: Option<Settings>,
    level: u32,
    digests: VecDeque<(Index, u32)>,
    live: HeldEntries,
    /// False only for a planted bug, which this check would stop before it does any harm.
    checks_references: bool,
    timers: Timers,
    sessions: FrozenSessions,
    writers: Writers,
    session_offset: u64,
    resumed_by: Index,
    principals: Principals,
    machine: FrozenMachine,
}

impl std::fmt::Debug for FrozenExecutor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FrozenExecutor").field("header", &self.header).finish_non_exhaustive()
    }
}

impl FrozenExecutor {
    /// Returns the last applied index.
    #[must_use]
    pub fn index(&self) -> Index {
        self.header.applied
    }

    /// Returns the term of the last applied entry, or 0 if nothing was applied.
    #[must_use]
    pub fn term(&self) -> Term {
        self.header.term
    }

    /// Returns the digest at the last applied index.
    #[must_use]
    pub fn digest(&self) -> u32 {
        self.header.digest
    }

    /// Writes the snapshot. Returns its bytes and the indexes of the entries that it refers to, in
    /// order, which are all held entries.
    ///
    /// Each of these entries must stay in the log for as long as the snapshot may be installed. The
    /// same state gives the same bytes on all servers. With a large state, both writing the
    /// snapshot and dropping the frozen state take seconds, so neither must happen on the thread
    /// that applies entries.
    ///
    /// # Panics
    /// If the machine refers to an entry that it does not hold.
    #[must_use]
    pub fn write(self) -> (Vec<u8>, Vec<Index>) {
        self.write_with(Encoder::default())
    }

    /// Appends the snapshot to some bytes. Their vector grows only once, and then has room for the
    /// header and the tables of a file.
    #[must_use]
    pub fn append_to(self, mut bytes: Vec<u8>) -> Vec<u8> {
        let (all, machine) = self.measure(|| ());
        bytes.reserve_exact(all + all / 1024 + 1024 + self.live.len() * Layout::REFERENCE);
        self.encode(Encoder::with_yield(bytes, || ()), Some(machine)).finish()
    }

    /// Returns the number of held entries, and their indexes in order.
    pub(crate) fn held(&self) -> (usize, Box<dyn Iterator<Item = Index> + Send>) {
        (self.live.len(), Box::new(self.live.clone().into_indexes()))
    }

    /// Writes everything before the bytes that the machine writes itself.
    fn write_front(&self, to: &mut Encoder) {
        assert!(
            Feature::NumberedFields.is_in(self.level),
            "a state of level {} is not written",
            self.level
        );
        to.put(&VERSION);
        to.put(&self.header);
        to.put(&self.settings);
        to.put_all(self.digests.iter());
        self.live.save(to);
        self.timers.save(to);
        self.sessions.save(to);
        to.put(&matches!(self.machine, FrozenMachine::Whole(_)));
        if let FrozenMachine::Entries(origins) = &self.machine {
            to.put_all(origins.iter());
        }
    }

    /// Writes everything after those bytes.
    fn write_back(&self, to: &mut Encoder) {
        self.principals.save(to);
        to.put(&self.level);
        self.writers.save(to);
        to.put(&self.session_offset);
        to.put(&self.resumed_by);
        self.principals.save_identities(to);
    }

    /// Returns the size of the snapshot in bytes, and that of the machine's part.
    pub(crate) fn measure(&self, rest: impl Fn() + Send + Sync + 'static) -> (usize, usize) {
        let mut to = Encoder::counting(rest);
        let mut length = 0;
        if let FrozenMachine::Whole(machine) = &self.machine {
            to = SnapshotWriter::measure_machine(to, machine.as_ref());
            length = to.written();
            to.put(&length);
        }
        self.write_front(&mut to);
        self.write_back(&mut to);
        (to.written(), length)
    }

    /// Appends the snapshot to an encoder, and returns that. The machine's part is built in memory
    /// unless its `length` was [measured](Self::measure).
    pub(crate) fn encode(mut self, mut to: Encoder, length: Option<usize>) -> Encoder {
        self.write_front(&mut to);
        let machine = std::mem::replace(&mut self.machine, FrozenMachine::Entries(OrdMap::new()));
        if let FrozenMachine::Whole(machine) = machine {
            let held = self.checks_references.then_some(&self.live);
            let write = |to| SnapshotWriter::write_machine(to, machine, held);
            if let Some(length) = length {
                to.put(&length);
                to = write(to);
            } else {
                to.put_nested(write);
            }
        }
        self.write_back(&mut to);
        to
    }

    /// Like [`write`](Self::write), behind the bytes that an encoder has.
    pub(crate) fn write_with(self, to: Encoder) -> (Vec<u8>, Vec<Index>) {
        let held = self.live.indexes().collect();
        let to = self.encode(to, None);
        (to.finish(), held)
    }
}

/// Reads the beginning of a snapshot.
pub(super) fn begin(from: &mut Decoder<'_>) -> Result<(Header, Option<Settings>), SnapshotError> {
    let version: u8 = from.take()?;
    if !(1..=VERSION).contains(&version) {
        return Err(SnapshotError::Version(version));
    }
    Ok((from.take()?, if version == 1 { None } else { from.take()? }))
}

/// Sets the applied index of the snapshot that begins at the offset `start`. Returns `None` if this
/// version does not read it.
pub fn renumber_state(bytes: &mut Vec<u8>, start: usize, applied: Index) -> Option<()> {
    let (header, _) = begin(&mut Decoder::of_snapshot(bytes.get(start..)?)).ok()?;
    bytes.splice(start + 1..=start + encode(&header).len(), encode(&Header { applied, ..header }));
    Some(())
}

/// Returns the number of open sessions in a snapshot, and the bytes that the machine wrote into it,
/// if any. Returns `None` if the bytes are not a snapshot that this version reads.
#[must_use]
pub fn sessions_and_machine(bytes: &[u8]) -> Option<(u64, Option<&[u8]>)> {
    pass_machine(&mut Decoder::of_snapshot(bytes))
}

/// Returns the table of tokens in the snapshot of a frozen machine, and its log time.
#[must_use]
pub fn access_and_time(bytes: &[u8]) -> Option<(Arc<Access>, u64)> {
    let (header, _) = begin(&mut Decoder::of_snapshot(bytes)).ok()?;
    let mut from = Decoder::of_snapshot(bytes);
    pass_machine(&mut from)?.1?;
    let (principals, _) =
        read_back(&mut from, bytes[0], header.applied, &mut Sessions::default()).ok()?;
    Some((principals.access, header.time))
}

/// Reads all after the machine's part. Returns the principals and the feature level.
fn read_back(
    from: &mut Decoder<'_>,
    version: u8,
    applied: Index,
    sessions: &mut Sessions,
) -> Result<(Principals, u32), SnapshotError> {
    let mut principals = match version {
        3.. => Principals::load(from, version >= 7)?,
        _ => Principals::default(),
    };
    let level = if version >= 4 { from.take()? } else { UNRECORDED_LEVEL };
    if version >= 5 {
        sessions.keys.writers = Writers::load(from, applied)?;
    }
    if version >= 6 {
        sessions.offset = from.take()?;
    }
    if version >= 7 {
        sessions.resumed_by = from.take()?;
        principals.load_identities(from)?;
    }
    Ok((principals, level))
}

fn pass_machine<'a>(from: &mut Decoder<'a>) -> Option<(u64, Option<&'a [u8]>)> {
    begin(from).ok()?;
    from.take_all::<(Index, u32), _, Vec<_>>(|digest| digest).ok()?;
    HeldEntries::load(from).ok()?;
    for _ in 0..from.take::<u64>().ok()? {
        from.take::<(u64, TimerId)>().ok()?;
        from.take_bytes().ok()?;
    }
    let sessions = Sessions::load(from).ok()?.len() as u64;
    let machine = if from.take().ok()? { Some(from.take_bytes().ok()?) } else { None };
    Some((sessions, machine))
}

impl<M: StateMachine> Executor<M> {
    /// Freezes the complete state. This is almost free: the frozen state is shared, and copied
    /// piece by piece as the executor changes it.
    pub fn freeze(&self) -> FrozenExecutor {
        let planted = planted_here!(self.context, SnapshotWithoutTimers);
        FrozenExecutor {
            header: Header {
                applied: self.applied,
                term: self.term,
                time: self.time,
                digest: self.digest,
                next_timer: self.context.next_timer,
            },
            settings: self.context.settings,
            level: self.context.level,
            digests: self.digests.clone(),
            live: self.live.clone(),
            checks_references: !planted_here!(self.context, ValueOutlivesSegment),
            timers: if planted { Timers::default() } else { self.context.timers.clone() },
            sessions: self.context.sessions.freeze(),
            writers: self.context.sessions.keys.writers.clone(),
            session_offset: self.context.sessions.offset,
            resumed_by: self.context.sessions.resumed_by,
            principals: self.context.principals.clone(),
            machine: match self.machine.freeze() {
                Some(machine) => FrozenMachine::Whole(machine),
                None => FrozenMachine::Entries(self.origins.clone()),
            },
        }
    }

    /// Replaces the state by that of a snapshot. From then on, the same entries have the same
    /// effects, answers, events and digests as in the executor that was frozen. `resolve` returns
    /// the operation of an entry that the snapshot refers to, as [`operation`](super::operation)
    /// extracts it. Whether touched topics are recorded does not change.
    ///
    /// # Errors
    /// If the bytes are not a snapshot of this machine, a referenced entry is missing, or the
    /// machine cannot be cleared (see [`StateMachine::clear`]). The executor must not be used
    /// afterwards.
    ///
    /// # Panics
    /// If the snapshot is older than the applied state, since the state never goes back.
    pub fn install(&mut self, bytes: &[u8], resolve: &Resolve<'_>) -> Result<(), SnapshotError> {
        self.install_on(ONE_THREAD, bytes, resolve)
    }

    /// Like [`install`](Self::install), with threads for [`SnapshotReader::in_parallel`].
    ///
    /// # Errors
    /// As `install`, whose panics it has, too.
    pub fn install_on(
        &mut self,
        threads: Threads,
        bytes: &[u8],
        resolve: &Resolve<'_>,
    ) -> Result<(), SnapshotError> {
        let mut from = Decoder::of_snapshot(bytes);
        let (header, settings) = begin(&mut from)?;
        assert!(
            header.applied >= self.applied,
            "a snapshot at {} over a state at {}",
            header.applied,
            self.applied
        );
        let digests: VecDeque<(Index, u32)> = from.take_all(|digest: (Index, u32)| digest)?;
        let live = HeldEntries::load(&mut from)?;
        let timers = Timers::load(&mut from)?;
        let sessions = Sessions::load(&mut from)?;
        self.context.sessions = sessions;
        if from.take()? {
            let reader = SnapshotReader::new(from.take_bytes()?, resolve);
            let mut reader = reader.at(header.applied).on(threads);
            reader.is_restored = header.term == RESTORED_TERM;
            self.machine.install(&mut reader)?;
            reader.end()?;
        } else {
            let origins: OrdMap<Index, Origin> = from.take_all(|origin: (Index, Origin)| origin)?;
            if self.applied > 0 {
                match (self.machine.clear(), &self.make) {
                    (Err(SnapshotError::NotSupported), Some(make)) => self.machine = make(),
                    (cleared, _) => cleared?,
                }
            }
            self.apply_again(&origins, resolve)?;
            self.origins = origins;
        }
        (self.context.principals, self.context.level) =
            read_back(&mut from, bytes[0], header.applied, &mut self.context.sessions)?;
        from.end()?;
        let Header { applied, term, time, digest, next_timer } = header;
        self.applied = applied;
        self.term = term;
        self.time = time;
        self.digest = digest;
        self.rules_changed = applied;
        self.context.turn_to(applied, time);
        self.context.next_timer = next_timer;
        self.context.settings = settings;
        self.live = live;
        self.context.timers = timers;
        self.digests = digests;
        Ok(())
    }

    /// Applies the held entries to a machine in its initial state. Their answers, events, holds,
    /// releases and timers are discarded, since the snapshot contains those that still matter.
    fn apply_again(
        &mut self,
        origins: &OrdMap<Index, Origin>,
        resolve: &Resolve<'_>,
    ) -> Result<(), SnapshotError> {
        let listening = self.context.is_listening();
        self.context.listen(false);
        for (&index, &Origin { time, session, next_timer }) in origins {
            let bytes = resolve(index).ok_or(SnapshotError::Missing(index))?;
            let malformed = || {
                SnapshotError::Malformed(format!(
                    "entry {index} is not a command of this state machine"
                ))
            };
            let operation = M::Codec::decode::<M::Command>(&bytes).ok_or_else(malformed)?;
            self.context.turn_to(index, time);
            self.context.next_timer = next_timer;
            self.machine.apply(Commit { index, time, session, operation }, &mut self.context);
            self.context.forget();
        }
        self.context.listen(listening);
        Ok(())
    }
}
