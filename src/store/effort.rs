//! Estimates of the keys that a task changes or reads, and of the events that it sends.

use super::{Command, KeyRange, Operation, Query, Record, Store, TimerData, access};
use crate::keys::{list, puts};
use copycat_engine::machine::{GREAT_EFFORT, Task, decode_operation, total_effort};
use copycat_extension::is_extended;
use copycat_protocol::access::Rights;

/// The size in bytes from which a command with parts is not decoded for an estimate. It counts
/// as a great effort for each so many bytes.
const LONG: usize = 32 * 1024;
/// The first byte of an encoded [`Query::Get`], which is not decoded for an estimate.
const GET: u8 = 0;
/// The number of keys from which a range is taken to have as many as its query allows.
const FEW: u64 = 32;
/// The number of keys, holders or waiters that are counted in a step.
const COUNTED: u64 = 64;
/// The number of holders, waiters or changes that are listed or searched in a step.
const LISTED: u64 = 8;

/// Returns the effort of copying a record into an answer.
pub(super) fn of_read(record: &Record) -> u64 {
    1 + record.value().len() as u64 / 1024
}

/// The work that the parts of one command cause each other, which the earlier state hides.
#[derive(Clone, Copy, Default)]
struct Interplay {
    watches: u64,
    /// The cost of reading all that the parts so far have put.
    written: u64,
    /// The cost of the lists that may contain those keys.
    listed: u64,
}

impl Interplay {
    fn after(self, command: &Command) -> Self {
        match command {
            Command::Watch { .. } | Command::Subscribe { .. } => {
                Self { watches: self.watches + 1, ..self }
            }
            Command::Put { value, .. } | Command::Create { value, .. } => self.after_put(value),
            Command::Add { .. } => self.after_put(&[]),
            Command::Transaction { then, otherwise, .. } => {
                then.iter().chain(otherwise).fold(self, Self::after_operation)
            }
            Command::Batch(all) => all.iter().fold(self, Self::after),
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                self.after(command)
            }
            _ => self,
        }
    }

    fn after_operation(self, operation: &Operation) -> Self {
        match operation {
            Operation::Put { value, .. } | Operation::PutEphemeral { value, .. } => {
                self.after_put(value)
            }
            Operation::Add { .. } => self.after_put(&[]),
            Operation::List(_) => Self { listed: self.listed + self.written, ..self },
            _ => self,
        }
    }

    fn after_put(self, value: &[u8]) -> Self {
        Self { written: self.written + 1 + value.len() as u64 / 1024, ..self }
    }

    /// Adds this work to that of the parts alone. Each new watch may see each of the other steps.
    fn effort(self, alone: u64) -> u64 {
        let events = alone.saturating_sub(self.watches) * self.watches;
        total_effort([alone, events, self.listed]).max(alone)
    }
}

impl Store {
    pub(super) fn estimate(&self, task: Task<'_>) -> u64 {
        match task {
            Task::Command(bytes) if is_extended(bytes) => crate::extension::effort(self, bytes),
            Task::Command(bytes) => match puts::borrowed(bytes) {
                Some((_, put)) => self.of_key(put.key),
                None if bytes.len() >= LONG => (bytes.len() as u64) * GREAT_EFFORT / LONG as u64,
                None => decode_operation(bytes).map_or(0, |command| {
                    Interplay::default().after(&command).effort(self.of_command(&command))
                }),
            },
            Task::Query(bytes) => self.estimate_as(bytes, Rights::ALL),
            Task::Close(session) => self.parts.get(&session).map_or(0, |part| {
                let locks = part.locks.iter().map(|name| self.of_release(name));
                let others = total_effort(locks) + part.watches.len() as u64;
                total_effort(part.keys.iter().map(|it| self.of_delete(it.key())).chain([others]))
            }),
            Task::Timer(timer) => match decode_operation(&timer.data) {
                Some(TimerData::Key(key)) => self.of_delete(&key),
                Some(TimerData::GiveUp { lock, .. } | TimerData::EndDelay { lock, .. }) => {
                    self.of_release(&lock)
                }
                None => 1,
            },
        }
    }

    pub(super) fn estimate_as(&self, query: &[u8], rights: Rights<'_>) -> u64 {
        if let [GET, ..] = query {
            return 1;
        }
        if is_extended(query) {
            return crate::extension::query_effort(self, query);
        }
        let Some(query) = decode_operation(query) else { return 0 };
        let Ok(visible) = access::visible(&query, rights) else { return 0 };
        let hidden = match &query {
            // Each change is looked up among the gaps. Lists seek past each gap.
            Query::Changes(follow) if visible.gaps() > 0 => {
                follow.after.map_or(0, |after| self.history.count_after(after) / LISTED)
            }
            Query::Holdings { .. } => {
                access::both(rights).iter().flatten().map(|it| it.gaps() as u64).sum()
            }
            _ => visible.gaps() as u64,
        };
        self.of_query(query).saturating_add(hidden)
    }

    pub(super) fn of_query(&self, query: Query) -> u64 {
        let of_list = |range: &KeyRange, limit: u64, from: Option<Vec<u8>>| {
            let first = (0..limit.min(FEW)).zip(list::within(&self.keys, range));
            let effort = total_effort(first.map(|(_, record)| of_read(record)));
            // A later page may have larger values.
            if effort < FEW && from.is_none() { effort } else { effort.max(limit).max(FEW) }
        };
        match query {
            Query::List(it) => of_list(&KeyRange::of_prefix(it.prefix), it.limit, it.start),
            Query::Scan(it) => of_list(&it.range, it.limit, it.from),
            Query::Count { range, .. } => {
                let is_long = (0..FEW).zip(list::within(&self.keys, &range)).count() as u64 == FEW;
                if is_long { self.keys.len() as u64 / COUNTED } else { 1 }
            }
            Query::Locks { limit, .. } | Query::LockStates { limit, .. } => {
                limit.min(self.locks.len() as u64) + self.waiting.len() as u64 / LISTED
            }
            Query::LockState { lock, most } => self.locks.get(&lock).map_or(1, |lock| {
                let steps = if most > 1 { self.search_steps(lock, false) } else { 0 };
                (most.min(lock.claims()) + steps) / LISTED + 1
            }),
            Query::Changes(follow) => follow.after.map_or(1, |after| {
                let count = self.history.count_after(after);
                count.min(follow.limit) + count / COUNTED
            }),
            Query::Holdings { session, limit } => {
                let part = self.parts.get(&session);
                part.map_or(1, |it| limit.min((it.keys.len() + it.locks.len()) as u64))
            }
            _ => 1,
        }
    }

    /// Returns the effort of finding a session at a lock.
    fn of_lock(&self, name: &[u8]) -> u64 {
        1 + self.locks.get(name).map_or(0, |lock| lock.claims() / COUNTED)
    }

    pub(super) fn of_release(&self, name: &[u8]) -> u64 {
        let grants = self.locks.get(name).map(|lock| total_effort(lock.sharing_next().map(|_| 1)));
        self.of_lock(name) + grants.unwrap_or(0)
    }

    pub(super) fn of_key(&self, key: &[u8]) -> u64 {
        1 + self.watches.effort(key)
    }

    fn of_delete(&self, key: &[u8]) -> u64 {
        self.of_key(key) + self.defrag.0.copies(self.keys.len())
    }

    pub(super) fn of_range(&self, range: &KeyRange, limit: u64) -> u64 {
        let records = (0..limit).zip(list::within(&self.keys, range));
        1 + total_effort(records.map(|(_, record)| self.of_delete(record.key())))
    }

    fn of_command(&self, command: &Command) -> u64 {
        match command {
            Command::Put { key, .. }
            | Command::Add { key, .. }
            | Command::Create { prefix: key, .. } => self.of_key(key),
            Command::Delete { key, .. } => self.of_delete(key),
            Command::DeletePrefix { prefix, limit } => {
                self.of_range(&KeyRange::of_prefix(prefix.clone()), *limit)
            }
            Command::DeleteRange { range, limit } => self.of_range(range, *limit),
            Command::Transaction { then, otherwise, .. } => {
                total_effort(then.iter().chain(otherwise).map(|one| self.of_operation(one)))
            }
            Command::Batch(all) => total_effort(all.iter().map(|one| self.of_command(one))),
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                self.of_command(command)
            }
            Command::Unlock { lock, .. }
            | Command::Downgrade { lock, .. }
            | Command::Dismiss { lock, .. }
            | Command::Revoke { lock, .. } => self.of_release(lock),
            Command::Claim { lock, refuse_deadlock: true, .. } => {
                let steps = self.locks.get(lock).map_or(0, |it| self.search_steps(it, true));
                self.of_lock(lock) + steps / LISTED
            }
            Command::Lock { lock, .. }
            | Command::Acquire { lock, .. }
            | Command::Claim { lock, .. }
            | Command::SetLockValue { lock, .. } => self.of_lock(lock),
            Command::Inline { keys } => keys.len() as u64,
            _ => 1,
        }
    }

    fn of_operation(&self, operation: &Operation) -> u64 {
        match operation {
            Operation::Put { key, .. }
            | Operation::PutEphemeral { key, .. }
            | Operation::Add { key, .. } => self.of_key(key),
            Operation::Delete { key } => self.of_delete(key),
            Operation::DeleteRange { range, limit } => self.of_range(range, *limit),
            Operation::List(scan) => {
                let records = (0..scan.limit).zip(list::within(&self.keys, &scan.range));
                let first = records.map(|(_, it)| if scan.values { of_read(it) } else { 1 });
                // The page may have other keys than the first ones, with larger values.
                let skips = scan.descending || scan.from.is_some() || scan.separator.is_some();
                let most = scan.max_bytes.min(self.sizes.all) / 1024;
                1 + total_effort(first.chain((skips && scan.values).then_some(most)))
            }
            Operation::Get { key } => self.keys.get(key).map_or(1, of_read),
        }
    }
}
