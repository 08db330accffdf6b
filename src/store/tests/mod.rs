mod bulk_deletes;
mod changes;
mod commands;
mod cost;
mod defrag;
mod figures;
mod history;
mod lease_admission;
mod lock_order;
mod lock_queues;
mod lock_sessions;
mod lock_upgrades;
mod plain_puts;
mod properties;
mod range_budget;
mod ranges;
mod resync;
mod rights;
mod semaphores;
mod sessions;
mod snapshot;
mod transactions;
mod updates;
mod validity;
mod values;
mod visibility;

use super::*;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::locks::queries::LISTED;
use copycat_engine::Kind;
use copycat_engine::SessionId;
use copycat_engine::machine::{CompactionMode, StateMachine, Task};
use copycat_engine::machine::{
    Executor, MachineType, Outcome, Topic, Traits, decode_operation, decode_output,
    decode_query_output, encode_operation,
};
use copycat_protocol::access::Right;
use copycat_protocol::store::quotas::Exceeded;
use copycat_storage::EntryRef;

/// Returns what a leader knows of a command before it logs that, or `None` if it refuses it.
pub(crate) fn traits(command: &[u8]) -> Option<Traits> {
    MachineType::new(Store::default).traits(command)
}

/// Returns the quota that has refused a command with this output.
pub(crate) fn exceeded(output: &[u8]) -> Option<Exceeded> {
    let Output::Exceeded(exceeded) = decode_operation(output)? else { return None };
    Some(exceeded)
}

/// Returns the topic that is touched when a key changes.
fn key(name: &[u8]) -> Topic {
    Topic::Machine([b"k", name].concat())
}

/// Values that are large enough to stay in the log.
const LARGE: [&str; 3] = [
    "one, more than sixty-four bytes of it, so that a snapshot refers to its entry",
    "two, more than sixty-four bytes of it, so that a snapshot refers to its entry",
    "three, more than sixty-four bytes of it, so that a snapshot refers to its entry",
];

impl Store {
    /// Returns whether no part has anything of a session.
    fn has_no_sessions(&self) -> bool {
        self.keys.has_no_sessions()
            && self.locks.has_no_sessions()
            && self.watches.has_no_sessions()
    }
}

/// A store in its executor, and the log time, which stands still unless a test moves it.
struct Machine(Executor<Store>, u64);

impl Machine {
    fn new() -> Self {
        Self(Executor::new(Store::default()), 1000)
    }

    /// Returns a store whose history takes so many bytes. With 0, it holds no replaced value.
    fn with_history(bytes: u64) -> Self {
        let mut m = Self::new();
        m.0.machine_to_fill().history.set_budget(Some(bytes));
        m
    }

    fn at_level(level: u32) -> Self {
        let mut executor = Executor::of_log(Store::default());
        executor.raise_level(level);
        Self(executor, 1000)
    }

    fn entry(&mut self, kind: Kind, mode: u8, data: &[u8]) -> Option<Outcome> {
        self.entry_of(0, kind, mode, data)
    }

    fn entry_of(
        &mut self,
        session: SessionId,
        kind: Kind,
        mode: u8,
        data: &[u8],
    ) -> Option<Outcome> {
        let (index, time) = (self.0.applied() + 1, self.1);
        let entry =
            EntryRef { index, term: 1, time, session, sequence: 0, kind: kind as u8, mode, data };
        self.0.apply(entry).expect("a known kind").answers.pop().map(|answer| answer.outcome)
    }

    /// Advances log time by `ms`, with an entry that does nothing else.
    fn pass(&mut self, ms: u64) {
        self.1 += ms;
        assert_eq!(self.entry(Kind::Tick, 0, &[]), None);
    }

    fn apply(&mut self, command: &Command) -> Output {
        self.apply_of(0, command)
    }

    fn apply_of(&mut self, session: SessionId, command: &Command) -> Output {
        match self.entry_of(
            session,
            Kind::Command,
            Store::mode(command) as u8,
            &encode_operation(command),
        ) {
            Some(Outcome::Output(bytes)) => decode_output::<Store>(&bytes).expect("an output"),
            other => panic!("no output: {other:?}"),
        }
    }

    fn put(&mut self, key: &str, value: &str, condition: Condition) -> Output {
        self.apply(&Command::Put {
            key: key.into(),
            value: value.into(),
            content_type: "text/plain".into(),
            ttl_ms: 0,
            ephemeral: false,
            keep: false,
            condition,
        })
    }

    fn put_for(&mut self, key: &str, ttl_ms: u64) -> Output {
        let content_type = "text/plain".into();
        let (ephemeral, condition) = (false, Condition::Always);
        self.apply(&Command::Put {
            key: key.into(),
            value: vec![],
            content_type,
            ttl_ms,
            ephemeral,
            keep: false,
            condition,
        })
    }

    fn delete(&mut self, key: &str, condition: Condition) -> Output {
        self.apply(&Command::Delete { key: key.into(), condition })
    }

    fn ask(&self, query: &Query) -> Answer {
        let bytes = self.0.query(&encode_operation(query)).expect("a query");
        decode_query_output::<Store>(&bytes).expect("an answer")
    }

    fn get(&self, key: &str) -> Option<Item> {
        match self.ask(&Query::Get { key: key.into() }) {
            Answer::Value { item, .. } => item,
            other => panic!("{other:?}"),
        }
    }

    fn page(&self, listing: Listing) -> (Vec<String>, Option<String>) {
        let text = |bytes| String::from_utf8(bytes).expect("text");
        let name = |listed| match listed {
            Listed::Key(item) => text(item.key),
            Listed::Prefix(prefix) => format!("{}…", text(prefix)),
        };
        match self.ask(&Query::List(listing)) {
            Answer::Page { items, next } => (items.into_iter().map(name).collect(), next.map(text)),
            other => panic!("{other:?}"),
        }
    }

    fn list(
        &self,
        prefix: &str,
        start: Option<&str>,
        limit: u64,
        max_bytes: u64,
    ) -> (Vec<String>, Option<String>) {
        let start = start.map(Into::into);
        self.page(Listing {
            prefix: prefix.into(),
            start,
            limit,
            max_bytes,
            separator: None,
            values: true,
        })
    }

    fn folded(
        &self,
        prefix: &str,
        start: Option<&str>,
        limit: u64,
    ) -> (Vec<String>, Option<String>) {
        let (start, separator) = (start.map(Into::into), Some(b"/".to_vec()));
        self.page(Listing {
            prefix: prefix.into(),
            start,
            limit,
            max_bytes: 1000,
            separator,
            values: false,
        })
    }

    fn changed(&self, key: &str) -> u64 {
        match self.ask(&Query::Get { key: key.into() }) {
            Answer::Value { changed, .. } => changed,
            other => panic!("{other:?}"),
        }
    }

    fn transaction(
        &mut self,
        condition: Predicate,
        then: Vec<Operation>,
        otherwise: Vec<Operation>,
    ) -> Output {
        self.apply(&Command::Transaction { condition, then, otherwise, max_bytes: 100 })
    }
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: key.into(), value: value.into(), content_type: String::new(), ttl_ms: 0 }
}

fn get(key: &str) -> Operation {
    Operation::Get { key: key.into() }
}
