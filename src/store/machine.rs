//! The store as the engine's [`StateMachine`]. Each call goes to the parts that it concerns.

use crate::command::entry::DecodedCommand;
use crate::command::{space, validity};
use crate::hooks::StoreHooks;
use crate::snapshot::FrozenStore;
use crate::timers::TimerData;
use crate::values::relocation;
use crate::watches::Change;
use crate::{Answer, Command, Event, Output, Query, Store};
use copycat_engine::SessionId;
use copycat_engine::machine::{
    Bincode, Commit, CompactionMode, Context, Frozen, HELD_BYTES, Hooks, QueryContext,
    SnapshotError, SnapshotReader, StateMachine, Task, Timer, Upkeep, decode_operation,
    encode_operation,
};
use copycat_protocol::access::Rights;
use copycat_protocol::format::Feature;

impl StateMachine for Store {
    type Codec = Bincode;
    type Command = Command;
    type Query = Query;
    type Output = Output;
    type Answer = Answer;
    type Event = Event;

    fn accepts(command: &Command) -> bool {
        validity::is_valid(command)
    }

    fn mode(command: &Command) -> CompactionMode {
        space::mode(command)
    }

    fn apply(&mut self, commit: Commit<Command>, context: &mut Context<Event>) -> Output {
        let bytes = encode_operation(&commit.operation);
        DecodedCommand::Other(commit.operation).run(self, commit.session, &bytes, context)
    }

    fn effort(&self, task: Task<'_>) -> u64 {
        match task {
            Task::Command(bytes) => self.encoded_cost(bytes),
            Task::Query(bytes) => self.costs().encoded_query_cost(bytes, Rights::ALL),
            Task::Close(session) => self.costs().close_cost(session),
            Task::Timer(timer) => self.costs().timer_cost(&timer.data),
        }
    }

    fn upkeep(&self, upkeep: &Upkeep<'_>) -> Vec<Command> {
        if !Feature::OldVersions.is_in(upkeep.level) {
            return Vec::from_iter(self.history.pinned_budget().map(Command::History));
        }
        let Self { keys, history, values, watches, .. } = self;
        let of_history =
            history.wanted_history(keys, upkeep).into_iter().chain(history.upkeep(upkeep));
        let mut all = Vec::from_iter(of_history.map(Command::History));
        all.extend(self.meter().wanted_memory(history.summary().bytes, upkeep));
        all.extend(values.wanted_values(keys, history, upkeep).into_iter().map(Command::Values));
        all.extend(watches.wanted_bound(upkeep));
        all.extend(watches.wanted_resyncs(upkeep));
        if relocation::can_erase(keys, history, values) {
            // A command without keys ends the wait of a compact.
            all.push(Command::Inline { keys: Vec::new() });
        } else {
            all.extend(keys.wanted_inlines(history.erasing(), upkeep));
        }
        all
    }

    fn register(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.locks.set_delay(session, context.lock_delay_ms());
    }

    fn expire(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.lock_writer().delay_locks(session, context);
    }

    fn close(&mut self, session: SessionId, context: &mut Context<Event>) {
        self.close_session(session, context);
    }

    /// Every change of a key cancels the key's timer, so the one that fires is its latest.
    fn timer(&mut self, timer: Timer, context: &mut Context<Event>) {
        match decode_operation(&timer.data) {
            Some(TimerData::Key(key)) => {
                if let Some(record) = self.keys.get(key.as_slice())
                    && record.meta().expiry.is_some_and(|e| e.timer == timer.id)
                {
                    let version = record.version();
                    self.key_writer().remove_with_event(&key, &Change::Expire { version }, context);
                    self.defragment();
                }
            }
            Some(TimerData::GiveUp { lock, session }) => {
                self.lock_writer().give_up(&lock, session, timer.id, context);
            }
            Some(TimerData::EndDelay { lock, token }) => {
                self.lock_writer().end_delay(&lock, token, timer.id, context);
            }
            Some(TimerData::EndSession(session)) => {
                if let Some(ended) = self.lock_writer().end_if_left(session, context) {
                    self.close_session(ended, context);
                }
            }
            None => {}
        }
    }

    fn hooks() -> &'static dyn Hooks<Self> {
        &StoreHooks
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let counts = [
            ("keys", self.keys.len() as u64),
            ("value_bytes", self.keys.sizes().all),
            (HELD_BYTES, self.keys.sizes().held + self.history.held_bytes()),
            ("locks", self.locks.len() as u64),
            ("lock_waiters", self.locks.waiter_count() as u64),
        ];
        counts
            .into_iter()
            .chain(self.meter().quota_figures())
            .chain(self.history.figures(self.values.is_enabled()))
            .collect()
    }

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(FrozenStore::of(self)))
    }

    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let history = self.history.restarted(reader.index());
        let memory_limit = self.memory_limit.clone();
        let values = self.values.restarted();
        // The memory need not suffice for two states.
        *self = Self::default();
        let mut loaded = Self { history, memory_limit, values, ..Self::default() };
        loaded.load(reader)?;
        *self = loaded;
        Ok(())
    }

    fn query(&self, query: Query) -> Answer {
        let index = self.history.revisions().latest;
        let answer =
            QueryContext::detached(index, Rights::ALL, |context| self.answer(query, context));
        answer.ok().flatten().expect("the query is valid")
    }
}
