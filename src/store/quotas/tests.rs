use super::*;
use crate::Store;
use crate::tests::exceeded;
use crate::{Command, Condition, Operation, Predicate};
use copycat_engine::Kind;
use copycat_engine::machine::{Executor, Outcome, encode_operation};
use copycat_storage::EntryRef;
use proptest::prelude::*;
use proptest::sample::select;

const PREFIXES: [&str; 4] = ["", "a", "ab", "b"];

struct Machine(Executor<Store>);

impl Machine {
    fn new() -> Self {
        let mut executor = Executor::of_log(Store::default());
        executor.raise_level(copycat_engine::LEVEL);
        Self(executor)
    }

    /// Returns the limit that the command exceeds, if any.
    fn entry(&mut self, data: &[u8]) -> Option<Limit> {
        let (index, kind) = (self.0.applied() + 1, Kind::Command as u8);
        let entry =
            EntryRef { index, term: 1, time: 1, session: 0, sequence: 0, kind, mode: 0, data };
        match &self.0.apply(entry).expect("a known kind").answers[0].outcome {
            Outcome::Output(bytes) => exceeded(bytes).map(|it| it.limit),
            other => panic!("{other:?}"),
        }
    }

    fn apply(&mut self, command: &Command) -> Option<Limit> {
        self.entry(&encode_operation(command))
    }

    fn set(&mut self, quota: Quota) {
        self.entry(&encode_operation(&Command::SetQuota(quota)));
    }

    fn reloaded(&self) -> Self {
        let mut other = Executor::of_log(Store::default());
        other.install(&self.0.freeze().write().0, &|_| None).expect("its own snapshot");
        Self(other)
    }

    /// Counts the bytes and the keys of each prefix.
    fn counted(&self) -> Vec<u64> {
        let of = |prefix: &str| {
            let all = || self.0.machine().keys.iter();
            let own = || all().filter(|record| record.key().starts_with(prefix.as_bytes()));
            [own().map(Record::bytes).sum(), own().count() as u64]
        };
        PREFIXES.into_iter().flat_map(of).collect()
    }
}

fn put_if(key: &str, bytes: usize, condition: Condition) -> Command {
    let (key, value, content_type) = (key.into(), vec![b'1'; bytes], String::new());
    Command::Put { key, value, content_type, ttl_ms: 0, ephemeral: false, keep: false, condition }
}

fn put(key: &str, bytes: usize) -> Command {
    put_if(key, bytes, Condition::Always)
}

#[test]
fn limit_is_exact_and_writes_resume_after_a_delete() {
    let mut machine = Machine::new();
    machine.set(Quota::Bytes(Some(20)));
    assert_eq!(machine.apply(&put("a", 9)), None);
    assert_eq!(machine.apply(&put("b", 10)), Some(Limit::Bytes));
    assert_eq!(machine.apply(&put("b", 9)), None);
    assert_eq!(machine.apply(&put_if("b", 30, Condition::Absent)), None, "it writes nothing");
    assert_eq!(machine.reloaded().apply(&put("c", 0)), Some(Limit::Bytes));
    machine.apply(&Command::Delete { key: "a".into(), condition: Condition::Always });
    assert_eq!(machine.apply(&put("c", 9)), None);
}

#[test]
fn data_above_a_limit_can_be_replaced_and_moved() {
    let mut machine = Machine::new();
    machine.apply(&put("a", 30));
    machine.set(Quota::Bytes(Some(1)));
    assert_eq!(machine.apply(&put("a", 31)), Some(Limit::Bytes));
    assert_eq!(machine.apply(&put("a", 30)), None);
    let delete = Command::DeletePrefix { prefix: "a".into(), limit: 1 };
    assert_eq!(machine.apply(&Command::Batch(vec![delete, put("b", 30)])), None);
}

#[test]
fn empty_keys_count_towards_memory() {
    let mut machine = Machine::new();
    machine.entry(&encode_operation(&Command::SetMemory { bytes: 4 * 350 }));
    let limits = ["a", "b", "c"].map(|key| machine.apply(&put(key, 0)));
    assert_eq!(limits, [None, None, Some(Limit::Memory)]);
}

#[test]
fn own_session_limit_of_a_token_replaces_the_general_one() {
    let (mut quotas, keys) = (Quotas::default(), Keys::default());
    quotas.set(Quota::Sessions { token: None, most: Some(1) }, &keys);
    quotas.set(Quota::Sessions { token: Some("big".into()), most: Some(3) }, &keys);
    let most = |token| (0..9).find(|&open| quotas.check_session(token, open).is_err());
    assert_eq!([None, Some("other"), Some("big")].map(most), [Some(1), Some(1), Some(3)]);
}

fn command() -> impl Strategy<Value = Command> {
    let key = || select(vec!["a", "aa", "ab", "abc", "ac", "b", "ba", "c"]);
    let condition = || select(vec![Condition::Always, Condition::Absent, Condition::Exists]);
    let range = || select(&PREFIXES[..]).prop_map(|it| KeyRange::of_prefix(it.into()));
    let operation = prop_oneof![
        (key(), 0..20usize).prop_map(|(key, bytes)| {
            let (key, value) = (key.into(), vec![b'9'; bytes]);
            Operation::Put { key, value, content_type: String::new(), ttl_ms: 0 }
        }),
        key().prop_map(|key| Operation::Delete { key: key.into() }),
        (key(), -999..999i64).prop_map(|(key, by)| Operation::Add { key: key.into(), by }),
        (range(), 0..3u64).prop_map(|(range, limit)| Operation::DeleteRange { range, limit }),
    ];
    let branch = prop::collection::vec(operation, 0..4);
    let single = prop_oneof![
        3 => (key(), 0..20usize, condition()).prop_map(|(key, bytes, it)| put_if(key, bytes, it)),
        1 => (key(), condition())
            .prop_map(|(key, condition)| Command::Delete { key: key.into(), condition }),
        1 => (range(), 0..3u64).prop_map(|(range, limit)| Command::DeleteRange { range, limit }),
        1 => key().prop_map(|prefix| {
            let (prefix, content_type) = (prefix.into(), String::new());
            Command::Create { prefix, value: vec![], content_type, ttl_ms: 0, ephemeral: false }
        }),
        2 => (key(), branch.clone(), branch).prop_map(|(key, then, otherwise)| {
            let condition = Predicate::Exists { key: key.into(), exists: true };
            Command::Transaction { condition, then, otherwise, max_bytes: 0 }
        }),
    ];
    prop_oneof![single.clone(), prop::collection::vec(single, 1..4).prop_map(Command::Batch)]
}

proptest! {
    #[test]
    fn no_command_grows_a_prefix_beyond_its_limits(
        limits in prop::array::uniform4((10..90u64, 1..6u64)),
        commands in prop::collection::vec(command(), 4..20),
    ) {
        let mut machine = Machine::new();
        commands[..3].iter().for_each(|command| drop(machine.apply(command)));
        for (prefix, (bytes, keys)) in PREFIXES.into_iter().zip(limits).rev() {
            let (bytes, keys) = (Some(bytes), Some(keys));
            machine.set(Quota::Prefix { prefix: prefix.into(), bytes, keys });
        }
        for command in &commands[3..] {
            let (keys, before) = (machine.0.machine().keys.clone(), machine.counted());
            let is_declined = machine.apply(command).is_some();
            let store = machine.0.machine();
            prop_assert!(!is_declined || store.keys == keys);
            let gauges = store.quotas.prefixes.iter().flat_map(|it| [it.bytes, it.keys]);
            for ((gauge, before), after) in gauges.zip(before).zip(machine.counted()) {
                prop_assert_eq!(gauge.used, after);
                prop_assert!(after <= before || Some(after) <= gauge.most, "{command:?}");
            }
        }
        prop_assert!(machine.reloaded().0.machine() == machine.0.machine());
    }
}
