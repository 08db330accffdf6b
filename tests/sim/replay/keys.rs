//! The product's store, with random commands.

use copycat_engine::machine::replay::{Random, Subject};
use copycat_store::{
    Command, Condition, KeyRange, LockMode, LockValue, Operation, Permits, Predicate, Scan, Store,
    Target,
};

pub(crate) struct Keys;

fn key(random: &mut Random) -> Vec<u8> {
    let names: [&[u8]; 6] = [b"a", b"a/b", b"a/c", b"b", b"c", b"d"];
    names[usize::try_from(random.below(6)).unwrap()].to_vec()
}

/// Returns a value that is small, barely small, barely large or large.
fn value(random: &mut Random) -> Vec<u8> {
    let length = [1, 64, 65, 90][usize::try_from(random.below(4)).unwrap()];
    vec![b'0' + u8::try_from(random.below(4)).unwrap(); length]
}

fn ttl(random: &mut Random) -> u64 {
    if random.one_in(3) { 1 + random.below(3000) } else { 0 }
}

fn condition(random: &mut Random) -> Condition {
    match random.below(8) {
        0 => Condition::Absent,
        1 => Condition::Exists,
        2 => Condition::Versions((0..8).map(|_| random.below(60)).collect()),
        _ => Condition::Always,
    }
}

fn range(random: &mut Random) -> KeyRange {
    match random.below(3) {
        0 => KeyRange::of_prefix(b"a/".to_vec()),
        1 => KeyRange { start: key(random), ..KeyRange::default() },
        _ => KeyRange { start: key(random), end: Some(key(random)), ..KeyRange::default() },
    }
}

fn number(random: &mut Random) -> i64 {
    i64::try_from(random.below(9)).unwrap() - 4
}

/// Returns a command that needs the third feature level, or a later one.
fn second(random: &mut Random, depth: u32) -> Command {
    match random.below(8) {
        6 => Command::Inline { keys: (0..random.below(4)).map(|_| key(random).into()).collect() },
        7 if random.below(2) == 0 => Command::BoundEvents { bytes: random.below(200) },
        7 => Command::Resync { sessions: (0..8).map(|_| random.below(20)).collect() },
        0 => Command::DeleteRange { range: range(random), limit: random.below(3) },
        1 | 2 => Command::Add {
            key: key(random),
            by: number(random),
            ttl_ms: ttl(random),
            condition: condition(random),
        },
        3 => Command::Create {
            prefix: b"a/".to_vec(),
            value: value(random),
            content_type: "t".into(),
            ttl_ms: ttl(random),
            ephemeral: random.one_in(3),
        },
        4 => Command::Touch { key: key(random), ttl_ms: ttl(random), condition: condition(random) },
        _ => {
            let max_bytes = random.below(300);
            Command::Returning { command: Box::new(command(random, depth)), max_bytes }
        }
    }
}

fn predicate(random: &mut Random) -> Predicate {
    match random.below(7) {
        5 => Predicate::Empty { range: range(random), empty: random.one_in(2) },
        6 => {
            Predicate::NumberBetween { key: key(random), above: Some(number(random)), below: None }
        }
        0 => Predicate::Value { key: key(random), value: value(random) },
        1 => Predicate::Version { key: key(random), version: random.below(60) },
        2 => Predicate::Not(Box::new(predicate(random))),
        _ => Predicate::Exists { key: key(random), exists: random.one_in(2) },
    }
}

fn operations(random: &mut Random) -> Vec<Operation> {
    let one = |random: &mut Random| match random.below(10) {
        6 => Operation::Add { key: key(random), by: number(random) },
        7 => Operation::DeleteRange { range: range(random), limit: random.below(3) },
        8 => Operation::List(Scan {
            range: range(random),
            from: None,
            descending: random.one_in(2),
            limit: random.below(3),
            max_bytes: 100,
            separator: None,
            values: random.one_in(2),
        }),
        9 => Operation::PutEphemeral {
            key: key(random),
            value: value(random),
            content_type: "t".into(),
            ttl_ms: ttl(random),
            session: random.below(20),
        },
        0 => Operation::Delete { key: key(random) },
        1 => Operation::Get { key: key(random) },
        _ => Operation::Put {
            key: key(random),
            value: value(random),
            content_type: "t".into(),
            ttl_ms: ttl(random),
        },
    };
    (0..random.below(4)).map(|_| one(random)).collect()
}

fn lock(random: &mut Random) -> Vec<u8> {
    vec![b'l', b'0' + u8::try_from(random.below(2)).unwrap()]
}

fn lock_value(random: &mut Random) -> LockValue {
    LockValue { bytes: value(random), content_type: "t".into() }
}

fn command(random: &mut Random, depth: u32) -> Command {
    match random.below(if depth == 0 { 20 } else { 28 }) {
        24.. => second(random, depth - 1),
        0..2 => Command::Delete { key: key(random), condition: condition(random) },
        2 => Command::DeletePrefix { prefix: b"a/".to_vec(), limit: random.below(3) },
        3..6 => {
            let (condition, then, otherwise) =
                (predicate(random), operations(random), operations(random));
            Command::Transaction { condition, then, otherwise, max_bytes: 100 }
        }
        6..8 => {
            let target = if random.one_in(2) {
                Target::Key(key(random))
            } else {
                Target::Prefix(b"a".to_vec())
            };
            let (values, limit) = (random.one_in(2), 3);
            match random.one_in(2) {
                true => Command::Watch { target, values, limit },
                false => Command::Subscribe { target, values, limit },
            }
        }
        8 => Command::Unwatch { watch: random.below(60) },
        9..12 => {
            let mode = if random.one_in(3) { LockMode::Shared } else { LockMode::Exclusive };
            let wait_ms = if random.one_in(2) { random.below(2000) } else { 0 };
            let (lock, queue) = (lock(random), random.one_in(2));
            match random.below(4) {
                0 => Command::Lock { lock, mode, wait_ms, queue },
                1 => Command::Acquire { lock, mode, wait_ms, queue },
                _ => {
                    let permits =
                        Permits { limit: 3 + random.below(2), count: 1 + random.below(2) };
                    let permits = (lock == b"l1").then_some(permits);
                    let value = random.one_in(2).then(|| lock_value(random));
                    Command::Claim {
                        lock,
                        mode,
                        wait_ms,
                        queue,
                        permits,
                        value,
                        refuse_deadlock: random.one_in(2),
                    }
                }
            }
        }
        12 if random.one_in(3) => {
            let (lock, value) = (lock(random), lock_value(random));
            Command::SetLockValue { lock, token: None, value }
        }
        12 if random.one_in(3) => Command::Downgrade { lock: lock(random), token: None },
        12 => Command::Unlock { lock: lock(random), token: None },
        13 => {
            let (lock, session) = (lock(random), random.below(20));
            let wait = random.one_in(2).then(|| random.below(60));
            if random.one_in(2) {
                Command::Revoke { lock, session }
            } else {
                Command::Dismiss { lock, session, wait }
            }
        }
        20..22 => {
            Command::Batch((0..random.below(4)).map(|_| command(random, depth - 1)).collect())
        }
        22..24 => {
            let (lock, token) = (lock(random), random.below(60));
            Command::Guarded { lock, token, command: Box::new(command(random, depth - 1)) }
        }
        _ => Command::Put {
            key: key(random),
            value: value(random),
            content_type: "t".into(),
            ttl_ms: ttl(random),
            ephemeral: random.one_in(3),
            keep: false,
            condition: condition(random),
        },
    }
}

impl Subject for Keys {
    type Machine = Store;
    type State = Store;

    fn machine(&self) -> Store {
        Store::default()
    }

    fn command(&self, random: &mut Random) -> Command {
        command(random, 2)
    }

    fn state(&self, machine: &Store) -> Store {
        machine.clone()
    }
}
