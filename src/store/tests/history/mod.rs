//! The replicated history.

mod archive;
mod default_budget;
mod edge_cases;
mod etcd;
mod forecast;
mod horizons;
mod import_plans;
mod imports;
mod index;
mod key_erasure;
mod model;
mod pages;
mod retention;
mod stubs;

use crate::Output;
use crate::{Answer as KeyAnswer, Command as KeyCommand, Query as KeyQuery};
use crate::{ChangeKind, Condition, Item, KeyRange, Store};
use copycat_engine::Kind;
use copycat_engine::machine::{Ask, Executor, Outcome, decode_operation, encode_operation};
use copycat_protocol::access::{AccessChange, NewToken, Right, Role, Rule};
use copycat_protocol::store::history::*;
use copycat_storage::EntryRef;
use std::collections::BTreeMap;

/// The token with all rights, and one that may write only the prefixes in [`GRANTED`].
const ADMIN: u64 = 1;
const USER: u64 = 3;
const GRANTED: [&str; 2] = ["a/b", "c"];

/// A store with its held entries, and the token, session and log time of its next entries.
struct Logged {
    executor: Executor<Store>,
    held: BTreeMap<u64, Vec<u8>>,
    token: u64,
    session: u64,
    time: u64,
}

impl Logged {
    fn new() -> Self {
        Self::at_level(copycat_engine::LEVEL)
    }

    fn at_level(level: u32) -> Self {
        Self::of(Store::default(), level)
    }

    fn of(store: Store, level: u32) -> Self {
        let (executor, held) = (Executor::of_log(store), BTreeMap::new());
        let mut m = Self { executor, held, token: ADMIN, session: 0, time: 1000 };
        m.executor.raise_level(level);
        let rule = |it: &str| Rule { prefix: it.into(), keys: Some(Right::Write), locks: None };
        let role = Role { rules: GRANTED.map(rule).into(), ..Role::default() };
        let (name, roles) = ("user".into(), vec!["some".into()]);
        for change in [
            AccessChange::Enable([1; 32]),
            AccessChange::PutRole("some".into(), role),
            AccessChange::CreateToken(NewToken { name, roles, ..NewToken::admin([2; 32]) }),
        ] {
            m.entry(Kind::Access, &copycat_engine::encode(&change));
        }
        m
    }

    fn index(&self) -> u64 {
        self.executor.applied()
    }

    fn entry(&mut self, kind: Kind, data: &[u8]) -> Option<Outcome> {
        let (index, kind, time, session) = (self.index() + 1, kind as u8, self.time, self.session);
        let sequence = if session == 0 { self.token } else { 0 };
        let entry = EntryRef { index, term: 1, time, session, sequence, kind, mode: 0, data };
        let mut applied = self.executor.apply(entry).expect("a known kind");
        assert!(applied.unheld.is_empty(), "{applied:?}");
        self.held.extend(applied.held.then(|| (index, data.to_vec())));
        self.held.retain(|index, _| !applied.released.contains(index));
        applied.answers.pop().map(|answer| answer.outcome)
    }

    /// Applies a command, and returns its index.
    fn write(&mut self, command: &KeyCommand) -> u64 {
        let outcome = self.entry(Kind::Command, &encode_operation(command));
        assert!(matches!(outcome, Some(Outcome::Output(_))), "{outcome:?}");
        self.index()
    }

    /// Returns `None` if the command is denied or declined.
    fn extended(&mut self, command: &KeyCommand) -> Option<Output> {
        match self.entry(Kind::Command, &encode_operation(command)) {
            Some(Outcome::Output(bytes)) => {
                decode_operation(&bytes).filter(|it| !matches!(it, Output::Exceeded(_)))
            }
            Some(Outcome::Denied(_)) => None,
            other => panic!("{other:?}"),
        }
    }

    fn run(&mut self, command: Command) -> Option<Output> {
        self.extended(&KeyCommand::History(command))
    }

    /// Returns `None` if the query is denied.
    fn try_ask(&self, query: Query) -> Option<Result<Answer, Error>> {
        let query = encode_operation(&KeyQuery::History(query));
        match self.executor.ask(&Ask::Machine(query).by(self.token)) {
            Some(Outcome::Output(bytes)) => match decode_operation(&bytes) {
                Some(KeyAnswer::History(answer)) => Some(answer),
                other => panic!("{other:?}"),
            },
            Some(Outcome::Denied(_)) => None,
            other => panic!("{other:?}"),
        }
    }

    fn ask(&self, query: Query) -> Result<Answer, Error> {
        self.try_ask(query).expect("the right")
    }

    fn get(&self, key: &str, at: u64) -> Result<Option<Item>, Error> {
        let query = Query::Past(at, KeyQuery::Get { key: key.into() }.into());
        let Answer::Past(answer) = self.ask(query)? else { panic!("another answer") };
        let KeyAnswer::Value { item, .. } = *answer else { panic!("{answer:?}") };
        Ok(item)
    }

    fn summary(&self) -> Summary {
        self.executor.machine().history.summary()
    }

    /// Joins all pages of versions.
    fn versions(&self, range: &KeyRange, only_deleted: bool) -> Vec<Version> {
        let (mut all, mut cursor) = (Vec::new(), None);
        loop {
            let query =
                Versions { range: range.clone(), cursor, limit: 2, values: true, only_deleted };
            let Ok(Answer::Versions { versions, next, .. }) = self.ask(Query::Versions(query))
            else {
                panic!("no versions")
            };
            all.extend(versions);
            cursor = next;
            if next.is_none() {
                return all;
            }
        }
    }

    /// Continues from a snapshot, on a server with another option.
    fn reload(&mut self) {
        let (bytes, references) = self.executor.freeze().write();
        assert!(references.iter().eq(self.held.keys()), "{references:?}");
        let mut other = Executor::of_log(Store::with_changes(1));
        other.install(&bytes, &|at| self.held.get(&at).cloned()).expect("a state");
        assert_eq!(other.machine(), self.executor.machine());
        self.executor = other;
    }
}

fn put_with(key: &str, value: Vec<u8>, ttl_ms: u64, ephemeral: bool) -> KeyCommand {
    let (key, content_type, condition) = (key.into(), String::new(), Condition::Always);
    KeyCommand::Put { key, value, content_type, ttl_ms, ephemeral, keep: false, condition }
}

fn put(key: &str, bytes: usize) -> KeyCommand {
    put_with(key, vec![b'x'; bytes], 0, false)
}

fn delete(prefix: &str) -> KeyCommand {
    KeyCommand::DeletePrefix { prefix: prefix.into(), limit: 10_000 }
}

fn undo(prefix: &str, scope: Scope) -> Undo {
    Undo { range: KeyRange::of_prefix(prefix.into()), scope }
}
