//! The store's side of the engine's [`Hooks`].

use crate::command::entry::DecodedCommand;
use crate::command::read_ahead;
use crate::memory_limit::MemoryLimit;
use crate::{Answer, Event, Output, Query, Store, query_rights, watches};
use copycat_engine::machine::values::ValueReader;
use copycat_engine::machine::{
    Capacity, Context, Decoded, Hooks, Notice, QueryContext, decode_operation, encode_operation,
};
use copycat_protocol::Refusal;
use copycat_protocol::access::{AccessError, Rights};
use copycat_protocol::audit::Subjects;
use copycat_protocol::format::Feature;
use copycat_protocol::format::tags::{EXCEEDED, EXTENDED};
use copycat_protocol::limits::Limit;

pub(crate) struct StoreHooks;

impl Hooks<Store> for StoreHooks {
    fn decode<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<Store> + 'a>> {
        Some(Box::new(DecodedCommand::logged(command)?))
    }

    fn decode_new<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<Store> + 'a>> {
        Some(Box::new(DecodedCommand::new(command)?))
    }

    fn query(
        &self,
        store: &Store,
        query: Query,
        context: &QueryContext<'_>,
    ) -> Result<Option<Answer>, AccessError> {
        store.answer(query, context)
    }

    fn query_effort(&self, store: &Store, query: &[u8], rights: Rights<'_>) -> u64 {
        store.costs().encoded_query_cost(query, rights)
    }

    fn may_get_event(&self, event: &[u8], rights: Rights<'_>) -> bool {
        decode_operation(event).is_some_and(|event| watches::may_get(&event, rights))
    }

    fn add_query_subjects(&self, query: &[u8], subjects: &mut Subjects) {
        decode_operation(query).inspect(|query| query_rights::add_subjects(query, subjects));
    }

    fn checks_first_snapshot(&self) -> bool {
        // The memory need not suffice for two states.
        false
    }

    fn snapshot_size(&self, store: &Store) -> u64 {
        store.snapshot_size()
    }

    fn erased(&self, store: &Store) -> u64 {
        store.history.erased()
    }

    fn disk_bytes(&self, store: &Store) -> [u64; 2] {
        [store.disk_bytes(), store.history.snapshot_size() + store.history.held_bytes()]
    }

    fn limit_memory(&self, store: &mut Store, bytes: u64) {
        *store.memory_limit = MemoryLimit::new(bytes);
    }

    fn read_from(&self, store: &mut Store, reader: ValueReader) {
        store.values.read_from(reader);
    }

    fn has_logged_values(&self, store: &Store) -> bool {
        store.values.any_only_in_log()
    }

    fn may_read(&self, command: &[u8]) -> bool {
        read_ahead::may_read(command)
    }

    fn read_ahead(&self, store: &Store, command: &[u8]) {
        read_ahead::read_ahead(&store.keys, &store.history, &store.values, &store.watches, command);
    }

    fn keys_in(&self, store: &Store, entry: u64) -> Vec<Vec<u8>> {
        store.values.keys_in(&store.keys, entry)
    }

    fn forfeit(&self, store: &Store, entry: u64, copies: &[&[u8]]) -> Vec<Vec<u8>> {
        store.values.release_commands(&store.keys, &store.history, entry, copies)
    }

    fn is_forfeit(&self, command: &[u8], entry: u64) -> bool {
        command == crate::values::damage::lose_command(entry)
    }

    fn lost_keys(&self, store: &Store) -> (u64, Vec<Vec<u8>>) {
        store.values.lost_keys(&store.keys)
    }

    fn shortage(&self, store: &Store, command: &dyn Fn() -> Option<Vec<u8>>) -> Option<String> {
        store.shortage(command)
    }

    fn notify(&self, store: &mut Store, notice: Notice<'_>, context: &mut Context<Event>) {
        match (notice, store.is_extended) {
            (Notice::Upgraded, false) => {
                store.is_extended = true;
                store.locks.convert_waiters();
                let never_had_keys = store.keys.len() == 0 && store.keys.removals().is_empty();
                store.history.replicate(never_had_keys, context);
            }
            (Notice::Members(members), true) => {
                store.lock_writer().end_waits_of_absent(members, context);
                // A restored cluster begins with a configuration, and without its history.
                store.key_writer().trim_history(context);
            }
            (Notice::Access([old, new]), true) => store.watches.resync_widened(old, new, context),
            (Notice::Widened { session, before, after }, true) => {
                store.watches.resync_session(session, before, after, context);
            }
            (Notice::Registered(session, within), _) => {
                store.locks.nest(session, within, context);
            }
            _ => {}
        }
        match notice {
            // A new cluster's log time begins at the wall clock.
            Notice::Upgraded => store.locks.raise_fences(context.time(), context.level()),
            Notice::Clock(wall_ms) => {
                store.locks.raise_fences(wall_ms, context.level());
                store.unversioned.note_clock(wall_ms, context);
                store.history.date_restore(wall_ms);
            }
            _ => {}
        }
        store.values.set_enabled(Feature::LoggedValues.is_in(context.level()));
        store.history.set_level(context.level());
    }

    fn decline_command(
        &self,
        store: &Store,
        command: &[u8],
        capacity: Capacity,
        level: u32,
    ) -> Option<Vec<u8>> {
        let checked = store.check_before_log(command, capacity.memory, level);
        checked
            .and_then(|()| store.check_disk(command, capacity))
            .err()
            .map(|exceeded| encode_operation(&Output::Exceeded(exceeded)))
    }

    fn decline_session(&self, store: &Store, token: Option<&str>, open: u64) -> Option<Vec<u8>> {
        store
            .quotas
            .check_session(token, open)
            .err()
            .map(|exceeded| encode_operation(&Output::Exceeded(exceeded)))
    }

    fn refusal(&self, output: &[u8]) -> Option<Refusal> {
        let ([EXCEEDED, ..] | [EXTENDED, _]) = output else { return None };
        match decode_operation(output)? {
            Output::Exceeded(exceeded) => Some(Refusal::Quota(exceeded.into())),
            Output::TooManySessions => Some(Limit::Sessions.into()),
            _ => None,
        }
    }
}
