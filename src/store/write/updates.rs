//! Commands that change a key by what it has, or create a key of its own.

use super::{KeyWriter, Lifetime, PutArguments};
use crate::command::puts;
use crate::keys::numbers::{self, NUMBER};
use crate::keys::record::Meta;
use crate::timers::expiry;
use crate::{Event, Output};
use copycat_engine::machine::Context;
use copycat_protocol::format::Feature;

impl KeyWriter<'_> {
    /// Stores a number. A key that exists keeps everything but its value; a new one gets this
    /// lifetime, and so does one that would otherwise stay for ever.
    pub(super) fn put_integer(
        &mut self,
        key: &[u8],
        number: i64,
        ttl_ms: u64,
        context: &mut Context<Event>,
    ) {
        let (content_type, lifetime, session) = match self.keys.get(key) {
            Some(there) => {
                let Meta { expiry, session, .. } = there.meta();
                let is_permanent = expiry.is_none() && session == 0;
                let gets_ttl = is_permanent && Feature::CounterTtls.is_in(context.level());
                let lifetime = if gets_ttl { Lifetime::New(ttl_ms) } else { Lifetime::Remaining };
                (there.content_type().to_string(), lifetime, session)
            }
            None => (NUMBER.to_string(), Lifetime::New(ttl_ms), 0),
        };
        // The value is small, so a snapshot never looks for it in the log.
        let value = number.to_string().into_bytes();
        let put_number = 0;
        self.put(
            key,
            PutArguments {
                value: &value,
                content_type: &content_type,
                lifetime,
                session,
                put_number,
            },
            context,
        );
    }

    /// Adds to a number.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        by: i64,
        ttl_ms: u64,
        context: &mut Context<Event>,
    ) -> Output {
        match numbers::sum(self.keys, key, by) {
            Ok(value) => {
                self.put_integer(key, value, ttl_ms, context);
                Output::Added { value }
            }
            Err(output) => output,
        }
    }

    /// Gives a key a new lifetime.
    pub(crate) fn touch(
        &mut self,
        key: &[u8],
        ttl_ms: u64,
        context: &mut Context<Event>,
    ) -> Output {
        let Some(record) = self.keys.get(key).cloned() else { return Output::KeyNotFound };
        let meta @ Meta { version, session, .. } = record.meta();
        if let Some(before) = meta.expiry {
            context.cancel(before.timer);
        }
        self.keys
            .replace(record.with(Meta { expiry: expiry(key, ttl_ms, context), ..meta }), session);
        if self.history.record_touch(&record, ttl_ms, context) {
            self.trim_history(context);
        }
        Output::Touched { version }
    }

    /// Creates a key of its own below a prefix.
    pub(crate) fn create(
        &mut self,
        prefix: &[u8],
        value: PutArguments<'_>,
        context: &mut Context<Event>,
    ) -> Output {
        let plain = puts::created(prefix, context.index(), value.put_number);
        let moved =
            self.is_extended.then(|| self.keys.key_behind_imported(prefix, &plain)).flatten();
        let is_moved = moved.is_some();
        let key = moved.unwrap_or(plain);
        // Only a put that guessed the index can have set it.
        if let Some(version) = self.keys.version(&key) {
            return Output::ConditionFailed { version: Some(version) };
        }
        self.put(&key, value, context);
        if is_moved {
            // A snapshot finds a value in the log only under a key that follows from the entry.
            self.keys.inline(&[key.clone().into()], context);
        }
        Output::Created { key }
    }
}
