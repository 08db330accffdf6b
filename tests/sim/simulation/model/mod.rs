//! A model of sessions, locks and events that is derived from the committed entries alone. No code
//! under test decides here what a repeat is, when a session has ended, who may hold a lock, or
//! which events a session gets.

mod locks;
mod waits;

use crate::simulation::circles;
use crate::simulation::queues::Queues;
use crate::simulation::tallies::Tallies;
use copycat_engine::machine::{Executor, decode_operation, decode_query_output, encode_operation};
use copycat_engine::sessions::{EndReason, KeepAlive, Keyed, Register, Unregister};
use copycat_engine::{Index, Kind, SessionId, decode};
use copycat_storage::EntryRef;
use copycat_store::{Answer, Command, LockMode, LockState, Operation, Output, Query, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The names of the locks. A guarded write of a lock writes the key of the same name.
pub(crate) const LOCKS: [&str; 3] = ["lock-0", "lock-1", "lock-2"];
/// The one of them that is a semaphore, and has values.
pub(crate) const SEMAPHORE: usize = 2;
/// Prefix of the keys that the numbered commands of sessions write.
pub(crate) const OWN: &str = "own-";
/// Prefix of the keys that are deleted with their session.
pub(crate) const EPHEMERAL: &str = "ephemeral-";

/// The commands that leaders log by themselves, as counted in reports.
pub(crate) const UPKEEP: [&str; 4] =
    ["upkeep: inline", "upkeep: resync", "upkeep: bound", "upkeep: move"];

/// Maximum difference between the speeds of two clocks in percent, from the simulator's drift and
/// the slewing of log time.
pub(super) const DRIFT: u64 = 4;

#[derive(Debug)]
struct Session {
    timeout_ms: u64,
    kept_at: u64,
    kept_by: Index,
    /// The time at which the entry that kept it alive was appended, in simulated microseconds.
    kept_true: u64,
    sequence: u64,
    lock_delay_ms: u64,
}

/// A wait for a lock, according to the commands in the log.
#[derive(Debug, Default)]
struct Wait {
    /// The log time at which the place in the queue is given up.
    until: Option<u64>,
    /// True if the place is kept until the lock is granted.
    stays: bool,
}

/// What a session had of a lock when it expired, and the log time until which nobody gets it.
#[derive(Debug)]
struct Delay {
    mode: LockMode,
    permits: u64,
    until: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    time: u64,
    term: u64,
    sessions: BTreeMap<SessionId, Session>,
    /// True once the feature level lets elections pause timeouts, and the last one that did.
    pauses_timeouts: bool,
    resumed_by: Index,
    election_ms: u64,
    /// Idempotency keys, and the log time at which each is forgotten.
    keys: BTreeMap<String, u64>,
    last_token: u64,
    holders: BTreeMap<&'static str, BTreeMap<u64, SessionId>>,
    /// Each lock before the current entry, and the index of its last change.
    locks: BTreeMap<&'static str, (Option<LockState>, Index)>,
    /// The holders of each lock before the current entry.
    had: BTreeMap<&'static str, Vec<SessionId>>,
    delays: BTreeMap<&'static str, Vec<Delay>>,
    /// The last value that each session gave a lock that it has or waits for.
    values: BTreeMap<(&'static str, SessionId), Vec<u8>>,
    /// The sessions that waited for each lock before the current entry, in the order of the queue.
    queues: BTreeMap<&'static str, Vec<SessionId>>,
    /// The pending requests, once feature level 5 is in use.
    requests: Option<waits::Requests>,
    /// The wait of each of these sessions below that level.
    waits: BTreeMap<(&'static str, SessionId), Wait>,
    /// True if clocks jump, so that only the leader knows the time of a session.
    pub(crate) jumps: bool,
    /// The time of the last election, in simulated microseconds.
    pub(crate) elected: u64,
    /// The keys of the workload that were changed, by index.
    changes: BTreeMap<Index, BTreeSet<Vec<u8>>>,
    /// The sequence number and the checksum of the command at each index.
    commands: BTreeMap<Index, (u64, u32)>,
    /// For commands with an idempotency key, by index: the time of their append in simulated
    /// microseconds, and the time for which the key is kept in milliseconds.
    keyed: BTreeMap<Index, (u64, u64)>,
    /// The bytes of all commands. (32-bit checksums collided once in 20,000 seeds.)
    known: BTreeSet<Vec<u8>>,
    pub(crate) tallies: Tallies,
    events: Queues,
    pub(crate) ended: u64,
    pub(crate) repeats: u64,
    /// The number of commands of each kind of [`UPKEEP`].
    pub(crate) upkeep: BTreeMap<&'static str, u64>,
}

fn lock_name(lock: &[u8]) -> Option<&'static str> {
    LOCKS.into_iter().find(|name| name.as_bytes() == lock)
}

fn version(executor: &Executor<Store>, key: &[u8]) -> Option<u64> {
    let answer = executor.query(&encode_operation(&Query::Get { key: key.to_vec() }))?;
    match decode_query_output::<Store>(&answer)? {
        Answer::Value { item, .. } => item.map(|item| item.version),
        other => panic!("not a value: {other:?}"),
    }
}

/// Returns the key that a numbered or guarded command writes, if the model checks that key.
fn written(command: &Command) -> Option<Vec<u8>> {
    let key = match command {
        Command::Put { key, .. } => key,
        Command::Guarded { command, .. } => return written(command),
        _ => return None,
    };
    let looked_at = [OWN, EPHEMERAL, "lock-"].iter().any(|p| key.starts_with(p.as_bytes()));
    looked_at.then(|| key.clone())
}

/// Returns true if this is a write of the workload. Each of these has its own value.
fn writes_a_value(command: &Command) -> bool {
    match command {
        Command::Put { value, .. } => !value.is_empty(),
        // The rest of a batch is the same in all.
        Command::Batch(commands) => commands.first().is_some_and(writes_a_value),
        Command::Transaction { then, .. } => {
            then.iter().any(|o| matches!(o, Operation::Put { .. }))
        }
        _ => false,
    }
}

impl Model {
    pub(crate) fn is_open(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Processes the next committed entry, which `reference` has just applied. `appended` is the
    /// time at which the entry was first seen in any log. Returns the sessions that it ended
    /// because they were overdue.
    pub(crate) fn check(
        &mut self,
        entry: EntryRef<'_>,
        reference: &Executor<Store>,
        appended: u64,
    ) -> Result<Vec<SessionId>, String> {
        let (served, term) = (self.time, std::mem::replace(&mut self.term, entry.term));
        self.time = self.time.max(entry.time);
        let time = self.time;
        self.keys.retain(|_, end| *end > time);
        let (index, mut ended) = (entry.index, Vec::new());
        match Kind::from_byte(entry.kind) {
            Some(Kind::Initialize) => {
                for session in self.sessions.values_mut() {
                    if session.kept_by == self.resumed_by && term != entry.term {
                        let left = (session.kept_at + session.timeout_ms).saturating_sub(served);
                        let left = left.max(self.election_ms).min(session.timeout_ms);
                        session.kept_at = time + left - session.timeout_ms;
                    } else {
                        (session.kept_at, session.kept_true) = (time, appended);
                    }
                    session.kept_by = index;
                }
                self.resumed_by = if self.pauses_timeouts { index } else { 0 };
            }
            Some(Kind::Register) => {
                let register = Register::decode(entry.data).map_err(|e| e.to_string())?;
                let end = self.time + register.window_ms;
                if register.key.is_none_or(|key| self.admit(key, end)) {
                    let (timeout_ms, kept_at) = (register.timeout_ms, self.time);
                    let session = Session {
                        timeout_ms,
                        kept_at,
                        kept_by: index,
                        kept_true: appended,
                        sequence: 0,
                        lock_delay_ms: register.lock_delay_ms,
                    };
                    self.sessions.insert(index, session);
                } else {
                    self.repeats += 1;
                }
            }
            Some(Kind::KeepAlive) => {
                for item in decode::<Vec<KeepAlive>>(entry.data).map_err(|e| e.to_string())? {
                    if let Some(session) =
                        self.sessions.get_mut(&item.session).filter(|_| item.alive)
                    {
                        (session.kept_at, session.kept_by, session.kept_true) =
                            (self.time, index, appended);
                    }
                }
            }
            Some(Kind::Configuration) => {
                self.configure(&decode(entry.data).map_err(|e| e.to_string())?);
            }
            Some(Kind::Unregister) => ended = self.end(&entry, appended)?,
            Some(Kind::Command | Kind::KeyedCommand) => {
                self.command(&entry, reference, appended)?;
            }
            _ => {}
        }
        let open: Vec<SessionId> =
            reference.sessions().list(0, usize::MAX).iter().map(|info| info.session).collect();
        if !open.iter().eq(self.sessions.keys()) {
            return Err(format!(
                "WRONG SESSIONS: at {index} there are {open:?}, not {:?}",
                self.sessions
            ));
        }
        self.check_locks(index, reference)?;
        circles::check_shown(&self.existing_locks())?;
        self.events.check(reference)?;
        Ok(ended)
    }

    fn existing_locks(&self) -> Vec<&LockState> {
        self.locks.values().filter_map(|(lock, _)| lock.as_ref()).collect()
    }

    /// Checks the output of a command that refuses deadlocks, before the model gets its entry.
    pub(crate) fn check_output(&self, entry: EntryRef<'_>, output: &[u8]) -> Result<(), String> {
        let refused = match decode_operation(output) {
            Some(Output::WouldDeadlock { .. }) => true,
            Some(Output::Queued { .. }) => false,
            _ => return Ok(()),
        };
        match decode_operation(entry.data) {
            Some(Command::Claim { lock, refuse_deadlock: true, .. }) => {
                circles::check_refusal(&self.existing_locks(), (&lock, entry.session), refused)
            }
            _ => Ok(()),
        }
    }

    fn end(&mut self, entry: &EntryRef<'_>, appended: u64) -> Result<Vec<SessionId>, String> {
        let mut ended = Vec::new();
        for Unregister { session: id, reason, last_keep_alive } in
            decode::<Vec<Unregister>>(entry.data).map_err(|e| e.to_string())?
        {
            let Some(session) = self.sessions.get(&id) else { continue };
            if reason == EndReason::TimedOut {
                let overdue = self.time >= session.kept_at + session.timeout_ms;
                if last_keep_alive != session.kept_by || !overdue {
                    continue;
                }
                let lived = appended.saturating_sub(session.kept_true) / 1000;
                if lived * 100 < session.timeout_ms * (100 - DRIFT) && !self.jumps {
                    return Err(format!("ENDED EARLY: session {id} after {lived} ms: {session:?}"));
                }
                self.ended += 1;
                ended.push(id);
            }
            let delay = session.lock_delay_ms;
            self.sessions.remove(&id);
            if reason != EndReason::Closed && delay > 0 {
                self.delay(id, self.time + delay);
            }
        }
        Ok(ended)
    }

    /// Returns true if this key is not known yet. From now on, it is kept until `end`.
    fn admit(&mut self, key: String, end: u64) -> bool {
        let known = self.keys.contains_key(&key);
        self.keys.entry(key).or_insert(end);
        !known
    }

    /// Returns true if a client that first sent its request at this time may get the answer of the
    /// command at this index: the time of its key must not be over. Without a leader, log time
    /// stands still, so nothing is known of a key that was followed by an election.
    pub(crate) fn may_answer(&self, index: Index, asked: u64) -> bool {
        let Some(&(appended, window)) = self.keyed.get(&index) else { return true };
        self.jumps
            || self.elected >= appended
            || asked.saturating_sub(appended) * (100 - DRIFT) <= window * 1000 * 100
    }

    fn command(
        &mut self,
        entry: &EntryRef<'_>,
        reference: &Executor<Store>,
        appended: u64,
    ) -> Result<(), String> {
        let mut due = true;
        let operation = if entry.kind == Kind::KeyedCommand as u8 {
            let keyed = Keyed::decode(entry.data).map_err(|e| e.to_string())?;
            self.keyed.insert(entry.index, (appended, keyed.window_ms));
            // The end of the session takes precedence.
            if entry.session == 0 || self.sessions.contains_key(&entry.session) {
                due = self.admit(keyed.key, self.time + keyed.window_ms);
            }
            keyed.operation
        } else {
            entry.data.to_vec()
        };
        let (operation, ticket) = match decode_operation(&operation) {
            Some(Command::Wait { ticket, request }) => (encode_operation(&request), Some(ticket)),
            Some(Command::Values(_)) => {
                *self.upkeep.entry(UPKEEP[3]).or_default() += 1;
                return Ok(());
            }
            Some(other) if !other.is_composable() => {
                self.requests.iter_mut().for_each(|requests| requests.end_by(&other));
                return Ok(());
            }
            _ => (operation, None),
        };
        let command: Command =
            decode_operation(&operation).ok_or("MALFORMED: a command of ours")?;
        self.commands.insert(entry.index, (entry.sequence, crc32c::crc32c(&operation)));
        let upkeep = match command {
            Command::Inline { .. } => Some(UPKEEP[0]),
            Command::Resync { .. } => Some(UPKEEP[1]),
            Command::BoundEvents { .. } => Some(UPKEEP[2]),
            _ => None,
        };
        if let Some(kind) = upkeep {
            *self.upkeep.entry(kind).or_default() += 1;
        }
        let fresh = self.known.insert(operation.clone());
        if !fresh
            && entry.kind == Kind::Command as u8
            && entry.session == 0
            && writes_a_value(&command)
        {
            return Err(format!("APPLIED TWICE: {command:?}, the second time at {}", entry.index));
        }
        if entry.session != 0 {
            match self.sessions.get_mut(&entry.session) {
                None => due = false,
                Some(session) if entry.sequence != 0 => {
                    due = entry.sequence == session.sequence + 1;
                    session.sequence = session.sequence.max(entry.sequence);
                    self.repeats += u64::from(!due);
                }
                Some(_) => {}
            }
        }
        if let Command::Guarded { lock, token, .. } = &command {
            let name = lock_name(lock).ok_or("an unknown lock")?;
            // These are the holders before this entry, which changes none.
            due &= self.holders.get(name).is_some_and(|holders| holders.contains_key(token));
        }
        if due {
            self.wish((entry.session, entry.index), &command, ticket);
            self.tallies.apply(entry.index, &command);
        }
        self.tallies.check(entry.index, &command, reference)?;
        if let Some(key) = written(&command) {
            let was = version(reference, &key) == Some(entry.index);
            if was != due {
                let key = String::from_utf8_lossy(&key);
                return Err(format!(
                    "APPLIED {}: entry {} (session {}, number {}) of {key}",
                    if was { "AGAIN, or without its lock" } else { "NEVER" },
                    entry.index,
                    entry.session,
                    entry.sequence
                ));
            }
        }
        Ok(())
    }

    /// Records that a key of the workload was changed at this index.
    pub(crate) fn changed(&mut self, index: Index, key: &[u8]) {
        self.changes.entry(index).or_default().insert(key.to_vec());
    }

    /// Returns the indexes above `after`, up to and including `until`, at which keys of the
    /// workload were changed, with these keys.
    pub(crate) fn changes(
        &self,
        after: Index,
        until: Index,
    ) -> impl Iterator<Item = (&Index, &BTreeSet<Vec<u8>>)> {
        self.changes.range((Bound::Excluded(after), Bound::Included(until.max(after))))
    }

    /// Returns true if a command with these bytes is committed. No other command has the same.
    pub(crate) fn is_committed(&self, operation: &[u8]) -> bool {
        self.known.contains(operation)
    }

    /// Returns true if the command at this index has this sequence number and these bytes.
    pub(crate) fn is_command(&self, index: Index, sequence: u64, operation: &[u8]) -> bool {
        self.commands.get(&index) == Some(&(sequence, crc32c::crc32c(operation)))
    }
}
