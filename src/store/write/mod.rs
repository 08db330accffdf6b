//! Writes of keys. Each changes the keys, enters the history, is sent to watches, counts for the
//! quotas and may leave its value in the log. [`KeyWriter`] borrows these parts, and has no state.
//!
//! It checks no quota, since an entry is admitted as a whole before. It touches no lock.
//!
//! Invariant: after each change of a key, the history is within its bounds.

mod bulk_deletes;
mod dry_run;
pub(crate) mod import;
pub(crate) mod returning;
mod transaction;
mod undo;
mod updates;

use crate::command::EntryState;
use crate::command::puts::Put;
use crate::etcd::leases::Leases;
use crate::history::History;
use crate::history::feed::Feed;
use crate::keys::Keys;
use crate::keys::record::{Author, Contents, Meta, Record};
use crate::memory_limit::MemoryLimit;
use crate::quotas::{QuotaMeter, Quotas, Weight};
use crate::timers::expiry;
use crate::values::Values;
use crate::watches::{Change, Watches};
use crate::{ChangeKind, Condition, Event, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::Context;
use copycat_protocol::format;
use copycat_protocol::format::Feature;
use std::cell::OnceCell;

/// Maximum size in bytes of a value that is written into each snapshot, which costs less than
/// keeping its log entry. A larger value stays in the log, and a snapshot refers to it there. Part
/// of the replicated state: never change it without a new feature level.
pub(crate) const INLINE: usize = 64;

/// The lifetime that a put gives its key.
#[derive(Clone, Copy)]
pub(crate) enum Lifetime {
    /// A lifetime from now on, in milliseconds; 0 if the key does not expire.
    New(u64),
    /// What is left of the key's lifetime.
    Remaining,
}

/// The arguments of a put.
#[derive(Clone, Copy)]
pub(crate) struct PutArguments<'a> {
    pub(crate) value: &'a [u8],
    pub(crate) content_type: &'a str,
    pub(crate) lifetime: Lifetime,
    /// 0 if there is none.
    pub(crate) session: SessionId,
    /// Number of this put among the puts of its entry.
    pub(crate) put_number: u32,
}

/// The value of a new record.
struct NewValue<'a> {
    contents: Contents<'a>,
    /// Its bytes for the watches, unless they are only in the log.
    bytes: Option<&'a [u8]>,
    content_type: &'a str,
}

/// Changes keys, and informs the parts that follow them.
pub(crate) struct KeyWriter<'a> {
    pub(crate) keys: &'a mut Keys,
    pub(crate) history: &'a mut History,
    pub(crate) feed: &'a mut Feed,
    pub(crate) values: &'a mut Values,
    pub(crate) watches: &'a mut Watches,
    pub(crate) quotas: &'a mut Quotas,
    pub(crate) leases: &'a Leases,
    /// The memory of all locks and watches in bytes, which no write of a key changes.
    pub(crate) coordination_bytes: u64,
    pub(crate) memory_limit: MemoryLimit,
    /// True once feature level 5 is in use.
    pub(crate) is_extended: bool,
}

impl KeyWriter<'_> {
    pub(crate) fn meter(&self) -> QuotaMeter<'_> {
        QuotaMeter::new(self.quotas, self.keys, self.values, self.coordination_bytes)
    }

    pub(crate) fn put_if(
        &mut self,
        put: Put<'_>,
        condition: &Condition,
        entry_state: &EntryState,
        context: &mut Context<Event>,
    ) -> Output {
        if let Some(output) = failed_condition(self.keys, put.key, condition) {
            return output;
        }
        if put.ephemeral && entry_state.session == 0 {
            return Output::NoSession;
        }
        let content_type = match self.keys.type_to_put(put, context.level()) {
            Ok(content_type) => content_type,
            Err(kind) => return Output::TypeMismatch(kind),
        };
        let value = self.value_to_put(
            Put { content_type, ..put },
            entry_state.session,
            entry_state.put_number,
        );
        Output::Put { created: self.put(put.key, value, context) }
    }

    /// Returns what a put stores. `session` owns the key if it is ephemeral.
    pub(crate) fn value_to_put<'a>(
        &self,
        Put { key, value, content_type, ttl_ms, ephemeral, keep }: Put<'a>,
        session: SessionId,
        put_number: u32,
    ) -> PutArguments<'a> {
        let (lifetime, session) = match keep.then(|| self.keys.get(key)).flatten().map(Record::meta)
        {
            Some(there) if ttl_ms == 0 => {
                (Lifetime::New(there.expiry.map_or(0, |expiry| expiry.ttl_ms)), there.session)
            }
            Some(there) => (Lifetime::New(ttl_ms), there.session),
            None => (Lifetime::New(ttl_ms), if ephemeral { session } else { 0 }),
        };
        PutArguments { value, content_type, lifetime, session, put_number }
    }

    /// Stores a value. Returns whether the key is new.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        value: PutArguments<'_>,
        context: &mut Context<Event>,
    ) -> bool {
        let PutArguments { value, content_type, lifetime, session, put_number } = value;
        let logged = self.values.log(put_number, value, context);
        let in_log = logged.is_none() && value.len() > INLINE && !self.values.compares_values();
        let contents =
            logged.unwrap_or_else(|| Contents::new(value.into(), |bytes| context.share(bytes)));
        let meta = Meta { in_log, put_number, session, ..Meta::default() };
        self.write(
            key,
            NewValue { contents, bytes: Some(value), content_type },
            &lifetime,
            meta,
            context,
        )
    }

    /// Stores the value of an earlier record with its whole TTL. The current entry lacks that
    /// value, so a small one goes into snapshots, and a large one stays where it is.
    pub(crate) fn put_again(
        &mut self,
        record: &Record,
        session: SessionId,
        context: &mut Context<Event>,
    ) {
        let lifetime = Lifetime::New(record.meta().expiry.map_or(0, |expiry| expiry.ttl_ms));
        let value = NewValue {
            contents: record.contents(),
            bytes: record.resident(),
            content_type: record.content_type(),
        };
        self.write(record.key(), value, &lifetime, Meta { session, ..Meta::default() }, context);
    }

    fn write(
        &mut self,
        key: &[u8],
        NewValue { contents, bytes, content_type }: NewValue<'_>,
        lifetime: &Lifetime,
        Meta { in_log, put_number, session, .. }: Meta,
        context: &mut Context<Event>,
    ) -> bool {
        context.touch(&[b"k", key]);
        let version = if in_log { context.hold().index() } else { context.index() };
        let there = self.keys.get(key).map(Record::meta);
        let expiry = match *lifetime {
            Lifetime::New(ttl_ms) => expiry(key, ttl_ms, context),
            Lifetime::Remaining => there.and_then(|there| there.expiry),
        };
        let created_index = there.map_or(version, |there| there.created_index);
        let rewrites = there.filter(|_| self.is_extended).map_or(0, |there| there.rewrites + 1);
        let lease = self.leases.id_of(session);
        let time = if Feature::DatedKeys.is_in(context.level()) { context.time() } else { 0 };
        let meta = Meta {
            version,
            created_index,
            time,
            in_log,
            put_number,
            session,
            expiry,
            rewrites,
            lease,
        };
        let author = self.author(context);
        let record = Record::new(key, contents, content_type, meta, author);
        self.values.add(&record, context);
        let resolver = self.values.resolver();
        let read = OnceCell::new();
        let logged = || &**read.get_or_init(|| resolver.decisive(&record));
        let value = || (!resolver.is_lost(&record)).then(|| bytes.unwrap_or_else(logged));
        let change = Change::Put { record: &record, value: &value, created: there.is_none() };
        self.watches.publish(key, &change, context);

        self.quotas.add(&record);

        let before =
            self.keys.add(record.clone(), session).map(|old| self.forget(&old, meta, context));
        if before.is_none() {
            self.keys.note_creation(key);
        }
        let kind = if before.is_none() { ChangeKind::Created } else { ChangeKind::Replaced };
        self.record_change(kind, before, Some(record), context);
        there.is_none()
    }

    /// Runs `write`, which may put the values of these records again, although it trims them from
    /// the history first.
    pub(crate) fn retaining_values<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Record> + Clone,
        context: &mut Context<Event>,
        write: impl FnOnce(&mut Self, &mut Context<Event>),
    ) {
        records.clone().for_each(|record| self.values.add(record, context));
        write(self, context);
        records.for_each(|record| self.values.remove(record, context));
    }

    /// Runs `write`, which changes many keys and reads no earlier state. Rising keys cost less.
    fn in_run<T>(&mut self, write: impl FnOnce(&mut Self) -> T) -> T {
        self.history.set_in_run(true);
        let result = write(self);
        self.history.set_in_run(false);
        result
    }

    /// Releases what a replaced or removed record had, except for what the key has `now`, too.
    /// Returns the record for the history.
    fn forget(&mut self, record: &Record, now: Meta, context: &mut Context<Event>) -> Record {
        let before = record.meta();
        let retired = self.retire(record, &before, context);
        self.quotas.remove(record);
        self.keys.uncount(record, &before, now, context);
        retired
    }

    /// Removes a key. Returns the version that it had.
    pub(crate) fn remove(&mut self, key: &[u8], context: &mut Context<Event>) -> Option<u64> {
        let version = self.keys.version(key)?;
        self.remove_with_event(key, &Change::Delete { version }, context);
        Some(version)
    }

    pub(crate) fn remove_with_event(
        &mut self,
        key: &[u8],
        change: &Change<'_>,
        context: &mut Context<Event>,
    ) {
        let Some(record) = self.keys.remove(key) else { return };
        self.watches.publish(key, change, context);
        let kind = match change {
            Change::Expire { .. } => ChangeKind::Expired,
            _ => ChangeKind::Deleted,
        };
        self.record_removal(&record, kind, context);
        self.keys.note_removals(&[record], 0, context.index());
    }

    /// Moves a record that has left the keys into the history.
    fn record_removal(&mut self, record: &Record, kind: ChangeKind, context: &mut Context<Event>) {
        context.touch(&[b"k", record.key()]);
        let before = self.forget(record, Meta::default(), context);
        self.record_change(kind, Some(before), None, context);
    }

    /// Returns a replaced record as the history keeps it, and releases its entry unless that stays
    /// held. A single value must not keep a whole batch in the log.
    fn retire(&self, record: &Record, meta: &Meta, context: &mut Context<Event>) -> Record {
        match meta.held() {
            Some(held) if !self.history.is_replicated() => context.release(held),
            Some(held) if self.keys.batches().has(meta.version) => {
                context.release(held);
                return record.released();
            }
            _ => {}
        }
        record.clone()
    }

    /// Returns the author of the current entry's changes.
    fn author(&mut self, context: &Context<Event>) -> Option<Author> {
        let author = format::Author { token: context.author()?, person: context.person() };
        Some(self.keys.authors().named(&author.encode()))
    }

    /// Records a change by the current entry. `before` is [retired](Self::retire).
    fn record_change(
        &mut self,
        kind: ChangeKind,
        before: Option<Record>,
        after: Option<Record>,
        context: &mut Context<Event>,
    ) {
        let remover = (kind == ChangeKind::Deleted).then(|| self.author(context)).flatten();
        let change = self.history.begin_change(kind, before, after, remover, context);
        self.feed.record(&change);
        self.history.push(change);
        self.trim_history(context);
    }

    /// Drops the oldest indexes until the history is within its bounds.
    pub(crate) fn trim_history(&mut self, context: &mut Context<Event>) {
        let meter = self.meter();
        let capacity = meter.history_capacity(Weight::default(), context.level());
        let own_capacity = self.memory_limit.history_capacity(meter.memory());
        self.history.trim(capacity, own_capacity, self.values, context);
    }
}

/// Returns the output of a command whose condition on a key does not hold.
pub(crate) fn failed_condition(keys: &Keys, key: &[u8], condition: &Condition) -> Option<Output> {
    let version = (*condition != Condition::Always).then(|| keys.version(key))?;
    (!condition.holds(version)).then_some(Output::ConditionFailed { version })
}
