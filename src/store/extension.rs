//! The store as the engine's [`Extension`].

use crate::command::entry::Entry;
use crate::{Context, Event, Store, queries};
use copycat_engine::machine::values::ValueReader;
use copycat_engine::machine::{Capacity, Decoded, Extension, Notice, QueryContext, Upkeep};
use copycat_extension::quotas::Exceeded;
use copycat_extension::{Command, Output, Query, decode, encode};
use copycat_protocol::access::AccessError;
use copycat_protocol::audit::Subjects;
use copycat_protocol::internal::Feature;

pub(crate) struct Extended;

impl Extension<Store> for Extended {
    fn decode<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<Store> + 'a>> {
        Some(Box::new(Entry::logged(command)?))
    }

    fn is_query(&self, query: &[u8]) -> bool {
        decode::<Query>(query).is_some()
    }

    fn add_query_subjects(&self, query: &[u8], subjects: &mut Subjects) {
        queries::add_subjects(query, subjects);
    }

    fn query(
        &self,
        store: &Store,
        query: &[u8],
        context: &QueryContext<'_>,
    ) -> Result<Option<Vec<u8>>, AccessError> {
        let Some(query) = decode(query) else { return Ok(None) };
        Ok(store.answer_extended(query, context)?.map(|answer| encode(&answer)))
    }

    fn upkeep(&self, store: &Store, upkeep: &Upkeep<'_>) -> Vec<Vec<u8>> {
        if !store.is_extended {
            return Vec::new();
        }
        let history = store.wanted_history(upkeep).into_iter().chain(store.history.upkeep(upkeep));
        let history = history.map(Command::History);
        let values = store.wanted_values(upkeep).into_iter().map(Command::Values);
        let all = history.chain(store.wanted_memory(upkeep)).chain(values);
        all.map(|command| encode(&command)).collect()
    }

    fn erased(&self, store: &Store) -> u64 {
        store.history.erased()
    }

    fn disk_bytes(&self, store: &Store) -> [u64; 2] {
        [store.disk_bytes(), store.history.snapshot_size() + store.history.held_bytes()]
    }

    fn limit_memory(&self, store: &mut Store, bytes: u64) {
        store.own_memory.0.0 = bytes;
    }

    fn read_from(&self, store: &mut Store, reader: ValueReader) {
        store.values.read_from(reader);
    }

    fn has_logged_values(&self, store: &Store) -> bool {
        store.values.any_unread()
    }

    fn may_read(&self, command: &[u8]) -> bool {
        crate::values::ahead::may_read(command)
    }

    fn read_ahead(&self, store: &Store, command: &[u8]) {
        store.read_ahead(command);
    }

    fn shortage(&self, store: &Store, command: &dyn Fn() -> Option<Vec<u8>>) -> Option<String> {
        store.shortage(command)
    }

    fn notify(&self, store: &mut Store, notice: Notice<'_>, context: &mut Context<Event>) {
        match (notice, store.is_extended) {
            (Notice::Upgraded, false) => {
                store.is_extended = true;
                store.convert_waiters();
                store.replicate_history(context);
            }
            (Notice::Members(members), true) => {
                store.end_waits_of_absent(members, context);
                // A restored cluster begins with a configuration, and without its history.
                store.trim_history(context);
                store.history.date_import(context.time());
            }
            (Notice::Access(tables), true) => store.resync_widened(tables, context),
            (Notice::Registered(session, fields), _) => {
                store.nesting.register(session, &fields.within, context);
            }
            _ => {}
        }
        store.has_fields = Feature::NumberedFields.is_in(context.level());
        store.values.is_on = Feature::LoggedValues.is_in(context.level());
        if Feature::LongHistory.is_in(context.level()) {
            store.history.upgrade();
        }
    }

    fn decline_command(&self, store: &Store, command: &[u8], room: Capacity) -> Option<Vec<u8>> {
        let checked = store.check_before_log(command, room.memory);
        checked
            .and_then(|()| store.check_disk(command, room))
            .err()
            .map(|exceeded| exceeded.encode())
    }

    fn decline_session(&self, store: &Store, token: Option<&str>, open: u64) -> Option<Vec<u8>> {
        store.quotas.check_session(token, open).err().map(|exceeded| exceeded.encode())
    }

    fn is_declined(&self, output: &[u8]) -> bool {
        Exceeded::decode(output).is_some()
            || output.len() == 2 && decode(output) == Some(Output::TooManySessions)
    }
}
