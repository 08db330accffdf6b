//! The changes of a single key, with all that follows from its record.

mod bulk_deletes;
mod dry_run;
mod import;
mod returning;
mod transaction;
pub(crate) mod updates;

use crate::command::puts::Put;
use crate::keys::record::Contents;
use crate::{
    Change, ChangeKind, Context, Event, INLINE, Life, Meta, Record, SessionId, Store, Value, expiry,
};
use copycat_protocol::format::Feature;
use std::cell::OnceCell;

impl Store {
    /// Returns what a put stores. `session` owns the key if it is ephemeral.
    pub(crate) fn value_to_put<'a>(
        &self,
        Put { key, value, content_type, ttl_ms, ephemeral, keep }: Put<'a>,
        session: SessionId,
        place: u32,
    ) -> Value<'a> {
        let (life, session) = match keep.then(|| self.keys.get(key)).flatten().map(Record::meta) {
            Some(there) if ttl_ms == 0 => {
                (Life::New(there.expiry.map_or(0, |it| it.ttl_ms)), there.session)
            }
            Some(there) => (Life::New(ttl_ms), there.session),
            None => (Life::New(ttl_ms), if ephemeral { session } else { 0 }),
        };
        Value { value, content_type, life, session, place }
    }

    /// Stores a value. Returns whether the key is new.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        value: Value<'_>,
        context: &mut Context<Event>,
    ) -> bool {
        let Value { value, content_type, life, session, place } = value;
        let logged = self.values.log(place, value, context);
        let in_log = logged.is_none() && value.len() > INLINE && !self.values.hides_secret();
        let contents =
            logged.unwrap_or_else(|| Contents::new(value.into(), |bytes| context.share(bytes)));
        let meta = Meta { in_log, place, session, ..Meta::default() };
        self.write(key, (contents, Some(value), content_type), &life, meta, context)
    }

    /// Stores the value of an earlier record with its whole TTL. The current entry lacks that
    /// value, so a small one goes into snapshots, and a large one stays where it is.
    pub(crate) fn put_again(
        &mut self,
        record: &Record,
        session: SessionId,
        context: &mut Context<Event>,
    ) {
        let life = Life::New(record.meta().expiry.map_or(0, |expiry| expiry.ttl_ms));
        let value = (record.contents(), record.resident(), record.content_type());
        self.write(record.key(), value, &life, Meta { session, ..Meta::default() }, context);
    }

    fn write(
        &mut self,
        key: &[u8],
        (value, bytes, content_type): (Contents<'_>, Option<&[u8]>, &str),
        life: &Life,
        Meta { in_log, place, session, .. }: Meta,
        context: &mut Context<Event>,
    ) -> bool {
        context.touch(&[b"k", key]);
        let version = if in_log { context.hold().index() } else { context.index() };
        let there = self.keys.get(key).map(Record::meta);
        let expiry = match *life {
            Life::New(ttl_ms) => expiry(key, ttl_ms, context),
            Life::Kept => there.and_then(|there| there.expiry),
        };
        let created_index = there.map_or(version, |there| there.created_index);
        let rewrites = there.filter(|_| self.is_extended).map_or(0, |there| there.rewrites + 1);
        let lease = self.leases.id_of(session);
        let time = if Feature::DatedKeys.is_in(context.level()) { context.time() } else { 0 };
        let meta =
            Meta { version, created_index, time, in_log, place, session, expiry, rewrites, lease };
        let author = context.author().map(|name| self.authors.0.named(name));
        let record = Record::new(key, value, content_type, meta, author);
        self.values.add(&record, context);
        let (reader, read) = (self.values.reader(), OnceCell::new());
        let logged = || &**read.get_or_init(|| reader.decisive(&record));
        let value = || (!reader.is_lost(&record)).then(|| bytes.unwrap_or_else(logged));
        let change = Change::Put { record: &record, value: &value, created: there.is_none() };
        self.watches.tell(key, &change, &self.parts, context);
        self.sizes.add(&record);
        self.quotas.add(&record);
        self.batches.add(&record);
        let before = self.insert(record.clone(), session).map(|it| self.forget(&it, meta, context));
        if before.is_none() {
            self.removed.forget(key);
        }
        let kind = if before.is_none() { ChangeKind::Created } else { ChangeKind::Replaced };
        self.record_change(kind, before, Some(record), context);
        there.is_none()
    }

    /// Runs `write`, which may put the values of these records again, although it trims them from
    /// the history first.
    pub(crate) fn keeping<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Record> + Clone,
        context: &mut Context<Event>,
        write: impl FnOnce(&mut Self, &mut Context<Event>),
    ) {
        records.clone().for_each(|record| self.values.add(record, context));
        write(self, context);
        records.for_each(|record| self.values.remove(record, context));
    }

    /// Puts a record among the keys, and among those of its session. Returns the one that it
    /// replaces.
    pub(crate) fn insert(&mut self, record: Record, session: SessionId) -> Option<Record> {
        if session != 0 {
            self.part(session).keys.insert(record.clone());
        }
        self.keys.insert(record)
    }

    /// Releases what a replaced or removed record had: its bytes, and its timer and its place in
    /// its session's part unless the key has them `now`, too. Returns the record for the history.
    fn forget(&mut self, record: &Record, now: Meta, context: &mut Context<Event>) -> Record {
        let retired = self.retire(record, context);
        self.uncount(record, now, context);
        retired
    }

    /// Does the same, except for the record's entries.
    pub(crate) fn uncount(&mut self, record: &Record, now: Meta, context: &mut Context<Event>) {
        self.sizes.remove(record);
        self.quotas.remove(record);
        self.batches.remove(record);
        let before = record.meta();
        if let Some(expiry) = before.expiry.filter(|_| before.expiry != now.expiry) {
            context.cancel(expiry.timer);
        }
        if before.session != 0
            && before.session != now.session
            && let Some(part) = self.parts.get_mut(&before.session)
        {
            part.keys.remove(record.key());
            self.forget_empty_part(before.session);
        }
    }

    /// Removes a key. Returns the version that it had.
    pub(crate) fn remove(&mut self, key: &[u8], context: &mut Context<Event>) -> Option<u64> {
        let version = self.version(key)?;
        self.remove_telling(key, &Change::Delete { version }, context);
        Some(version)
    }

    pub(crate) fn remove_telling(
        &mut self,
        key: &[u8],
        change: &Change<'_>,
        context: &mut Context<Event>,
    ) {
        let Some(record) = self.keys.remove(key) else { return };
        self.watches.tell(key, change, &self.parts, context);
        let kind = match change {
            Change::Expire { .. } => ChangeKind::Expired,
            _ => ChangeKind::Deleted,
        };
        self.record_removal(&record, kind, context);
        self.removed.note(key.into(), context.index());
    }

    /// Moves a record that has left the keys into the history.
    pub(crate) fn record_removal(
        &mut self,
        record: &Record,
        kind: ChangeKind,
        context: &mut Context<Event>,
    ) {
        context.touch(&[b"k", record.key()]);
        let before = self.forget(record, Meta::default(), context);
        self.record_change(kind, Some(before), None, context);
    }
}
