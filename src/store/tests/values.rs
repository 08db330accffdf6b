//! Large values, in a store that reads them from a real log.

use super::*;
use crate::values::resolver::{Comparer, ValueResolver};
use copycat_engine::machine::values::{self as reading, LOGGED, Location};
use copycat_engine::machine::{Upkeep, operation};
use copycat_protocol::store::history;
use copycat_protocol::store::values::{Command as Values, Owner};
use copycat_storage::{Bounds, Entry, MemDisk, Options, Seed, Snapshot, Storage};
use std::sync::Arc;
use std::time::Duration;

struct Member {
    executor: Executor<Store>,
    storage: Storage,
}

fn large(byte: u8) -> Vec<u8> {
    vec![byte; LOGGED]
}

/// Returns two different values with the same length and checksum. A checksum that follows its
/// data always gives the same one.
fn colliding() -> [Vec<u8>; 2] {
    [1, 2].map(|byte| [large(byte), crc32c::crc32c(&large(byte)).to_le_bytes().into()].concat())
}

fn put_of(key: &str, value: &[u8]) -> Command {
    let (key, value, content_type) = (key.into(), value.into(), String::new());
    let condition = Condition::Always;
    Command::Put { key, value, content_type, ttl_ms: 0, ephemeral: false, keep: false, condition }
}

impl Member {
    fn at_level(level: u32) -> Self {
        let options = Options { segment_size: 8192 };
        let seed = Seed { identity: 1, salt: 1, now_ms: 1 };
        let storage = Storage::open(Arc::new(MemDisk::default()), options, seed).unwrap();
        let mut executor = Machine::at_level(level).0;
        executor.read_from(storage.reader().unwrap().into());
        Self { executor, storage }
    }

    fn new() -> Self {
        Self::at_level(copycat_engine::LEVEL)
    }

    fn store(&self) -> &Store {
        self.executor.machine()
    }

    /// Logs and applies a command. Returns its index and its output.
    fn log(&mut self, data: Vec<u8>) -> (u64, Vec<u8>) {
        self.log_as(Kind::Command, data)
    }

    fn log_as(&mut self, kind: Kind, data: Vec<u8>) -> (u64, Vec<u8>) {
        let (index, kind) = (self.executor.applied() + 1, kind as u8);
        let mode = CompactionMode::Snapshot as u8;
        let entry = Entry { index, term: 1, time: 1, session: 0, sequence: 0, kind, mode, data };
        self.storage.append(&entry).unwrap();
        self.storage.expose(index);
        let mut applied = self.executor.apply(entry.borrow()).unwrap();
        assert_eq!(applied.unheld, [0; 0]);
        let Outcome::Output(output) = applied.answers.remove(0).outcome else { panic!() };
        (index, output)
    }

    fn write(&mut self, command: &Command) -> u64 {
        self.log(encode_operation(command)).0
    }

    fn batch(&mut self, puts: &[(&str, &[u8])]) -> u64 {
        self.write(&Command::Batch(puts.iter().map(|(key, value)| put_of(key, value)).collect()))
    }

    fn delete(&mut self, key: &str) {
        self.write(&Command::Delete { key: key.into(), condition: Condition::Always });
    }

    fn history(&mut self, command: history::Command) -> u64 {
        self.log(encode_operation(&Command::History(command))).0
    }

    fn values(&mut self, command: Values) -> u64 {
        self.log(encode_operation(&Command::Values(command))).0
    }

    fn record(&self, key: &str) -> Record {
        self.store().keys.get(key.as_bytes()).unwrap().clone()
    }

    fn location(&self, key: &str) -> Location {
        self.store().values.resolver().moves.resolve(self.record(key).location().unwrap())
    }

    fn relocate(&mut self, key: &str, value: &[u8]) -> u64 {
        let Location { index: from, offset, .. } = self.record(key).location().unwrap();
        self.values(Values::Move { from, offset, value: value.into() })
    }

    fn value(&self, key: &str) -> Vec<u8> {
        self.store().values.item(&self.record(key)).value
    }

    fn held(&self) -> Vec<u64> {
        self.executor.live_indexes().collect()
    }

    fn holds(&mut self, key: &str, value: &[u8]) -> bool {
        let condition = Predicate::Value { key: key.into(), value: value.into() };
        let (then, otherwise) = (Vec::new(), Vec::new());
        let command = Command::Transaction { condition, then, otherwise, max_bytes: 0 };
        let output = decode_operation(&self.log(encode_operation(&command)).1);
        matches!(output, Some(Output::Transaction { succeeded: true, .. }))
    }

    /// Drops all entries that the store does not hold, also for pinned readers.
    fn compact(&mut self) {
        (0..3).for_each(|_| _ = self.write(&Command::Unlock { lock: vec![0; 4000], token: None }));
        let (index, references) = (self.executor.applied(), self.held());
        self.storage.flush_now().unwrap();
        (1..=index)
            .filter(|it| !references.contains(it))
            .for_each(|it| _ = self.storage.release(it));
        let job =
            self.storage.take_snapshot(Snapshot { index, time: 1, references, payload: vec![] });
        self.storage.snapshotted(job.unwrap().run()).unwrap();
        self.storage.flush_now().unwrap();
        let all = Bounds { through: u64::MAX, global: u64::MAX, machine_snapshots: true };
        let job = self.storage.plan_major(all).unwrap();
        self.storage.compacted(job.run()).unwrap();
        self.storage.flush_now().unwrap();
        self.storage.unpin(Duration::ZERO, Duration::ZERO, Duration::ZERO);
    }

    /// Returns the commands by which a leader would log values again.
    fn wanted(&self, lacks_space: bool) -> Vec<Values> {
        let (log, sessions) = (self.storage.reader().unwrap(), self.executor.sessions());
        let resolve = |index| operation(&log.entry(index, true).ok()?.borrow());
        let upkeep = Upkeep {
            move_bytes: 1 << 20,
            level: copycat_engine::LEVEL,
            largest_command: 1 << 20,
            dead_bytes: 0,
            event_bytes: u64::MAX,
            memory: None,
            knows_all_memory: false,
            disk: None,
            knows_all_disks: false,
            time: 1,
            is_full: lacks_space,
            lacks_space,
            first_new: 0,
            lag_ms: None,
            sessions,
            resolve: &resolve,
        };
        let store = self.store();
        store.values.wanted_values(&store.keys, &store.history, &upkeep)
    }

    /// Logs those until there are none.
    fn keep_up(&mut self, lacks_space: bool) {
        for _ in 0..5 {
            self.wanted(lacks_space).into_iter().for_each(|it| _ = self.values(it));
        }
        assert_eq!(self.wanted(lacks_space), []);
    }

    /// Goes on from a snapshot.
    fn restart(&mut self) {
        let (bytes, _) = self.executor.freeze().write();
        let mut loaded = Executor::of_log(Store::default());
        loaded.read_from(self.storage.reader().unwrap().into());
        let log = self.storage.reader().unwrap();
        loaded.install(&bytes, &|index| Some(log.entry(index, true).ok()?.data)).unwrap();
        assert_eq!(loaded.machine(), self.store());
        self.executor = loaded;
    }
}

#[test]
fn only_large_values_stay_in_the_log() {
    let mut m = Member::new();
    assert!(!m.store().values.any_only_in_log());
    let below = &large(2)[1..];
    m.batch(&[("below", below), ("large", &large(1))]);
    assert_eq!((m.record("below").resident(), m.record("large").resident()), (Some(below), None));
    assert!(m.value("large") == large(1) && m.store().values.any_only_in_log());
    m.restart();
    assert!(m.value("large") == large(1) && m.store().values.any_only_in_log());
}

#[test]
fn value_is_found_behind_one_that_begins_alike() {
    let (mut m, decoy) = (Member::new(), [&large(1)[1..], &[2]].concat());
    let condition = Predicate::Not(Predicate::Value { key: "a".into(), value: decoy }.into());
    let put = |key: &str| Operation::Put {
        key: key.into(),
        value: large(1),
        content_type: String::new(),
        ttl_ms: 0,
    };
    let then = vec![put("a"), put("b")];
    m.write(&Command::Transaction { condition, then, otherwise: vec![], max_bytes: 0 });
    assert_eq!([m.value("a"), m.value("b")], [large(1), large(1)]);
    assert!(m.location("a").range().end < m.location("b").range().start);
}

#[test]
fn condition_compares_the_bytes_of_a_large_value() {
    let (mut m, [value, other]) = (Member::new(), colliding());
    m.write(&put_of("k", &value));
    assert_eq!(m.record("k").location().unwrap().checksum, crc32c::crc32c(&other));
    assert!(m.holds("k", &value));
    assert!(!m.holds("k", &other) && !m.holds("k", &value[1..]) && !m.holds("k", &large(1)));
}

#[test]
fn comparer_reads_only_what_lengths_and_checksums_do_not_tell() {
    let (mut m, [value, other]) = (Member::new(), colliding());
    let plain = vec![3; value.len()];
    m.batch(&[("a", &value), ("same", &value), ("colliding", &other), ("plain", &plain)]);
    m.batch(&[("short", &large(1)), ("x", b"1"), ("y", b"1"), ("z", b"2")]);
    let (reader, both) = (m.store().values.resolver(), 2 * value.len() as u64);
    for (keys, is_same, read) in [
        (["a", "a"], true, 0),
        (["a", "same"], true, both),
        (["a", "colliding"], false, both),
        (["a", "plain"], false, 0),
        (["a", "short"], false, 0),
        (["x", "y"], true, 0),
        (["x", "z"], false, 0),
    ] {
        let (mut comparer, [a, b]) = (Comparer::new(reader, 1), keys.map(|it| m.record(it)));
        assert_eq!(
            (comparer.is_same([Some(&a), Some(&b)]), comparer.read),
            (is_same, read),
            "{keys:?}"
        );
    }
    let (mut comparer, [a, b]) =
        (Comparer::new(reader, both), ["a", "same"].map(|it| m.record(it)));
    assert_eq!([(); 2].map(|()| comparer.is_same([Some(&a), Some(&b)])), [true, false]);
    assert!(comparer.is_same([None, None]) && !comparer.is_same([Some(&a), None]));
}

#[test]
fn readers_follow_a_moved_value() {
    let mut m = Member::new();
    let batch = m.batch(&[("dead", &large(1)), ("k", &large(2))]);
    m.delete("dead");
    m.history(history::Command::Clear);
    let (record, early) = (m.record("k"), m.store().values.view());
    let read = |reader: &ValueResolver| reading::waiting(|| reader.value(&record).into_owned());
    let moved = m.relocate("k", &large(2));
    assert_eq!((m.held(), m.location("k").index), (vec![moved], moved));
    assert_eq!(read(early.resolver()), Ok(large(2)));
    m.compact();
    assert!(!m.storage.reader().unwrap().has(batch));
    for reader in
        [early.resolver(), m.store().values.resolver(), m.store().values.view().resolver()]
    {
        assert_eq!(read(reader), Ok(large(2)));
    }
    m.restart();
    assert_eq!(m.value("k"), large(2));
}

#[test]
fn copy_covers_a_later_one_only_while_both_keep_the_same_files() {
    let mut m = Member::new();
    m.write(&put_of("k", &large(1)));
    let copy = |m: &Member| m.store().values.resolver().pinned();
    let first = copy(&m);
    assert!(first.covers(&copy(&m)));
    m.compact();
    let second = copy(&m);
    assert!(!first.covers(&second));
    m.restart();
    assert!(!second.covers(&copy(&m)));
}

#[test]
fn move_of_another_value_or_a_second_one_has_no_effect() {
    let mut m = Member::new();
    let batch = m.batch(&[("a", &large(1)), ("k", &large(2))]);
    m.relocate("k", &large(3));
    m.relocate("k", &[&large(2)[..], &[2]].concat());
    assert_eq!(m.held(), [batch]);
    let moved = m.relocate("k", &large(2));
    m.relocate("k", &large(2));
    assert_eq!((m.held(), m.value("k")), (vec![batch, moved], large(2)));
}

#[test]
fn moved_value_is_held_until_its_last_use_ends() {
    let mut m = Member::new();
    m.batch(&[("a", &large(1)), ("k", &large(2))]);
    let (old, moved) = (m.record("k").location().unwrap(), m.relocate("k", &large(2)));
    m.delete("a");
    m.delete("k");
    let (range, scope) = (KeyRange::default(), history::Scope::Index(m.executor.applied()));
    m.history(history::Command::Undo(history::Undo { range, scope }));
    m.history(history::Command::Clear);
    assert_eq!((m.held(), m.value("k")), (vec![moved], large(2)));
    m.delete("k");
    m.history(history::Command::Clear);
    assert!(m.held().is_empty() && !m.store().values.any_only_in_log());
    assert_eq!(m.store().values.resolver().moves.resolve(old), old);
}

#[test]
fn erasure_waits_until_no_dead_value_is_beside_a_live_one() {
    let mut m = Member::new();
    m.batch(&[("secret", &large(1)), ("k", &large(2))]);
    let whole = m.batch(&[("x", &large(3)), ("y", &large(4))]);
    m.delete("secret");
    let compact = m.history(history::Command::Compact(m.executor.applied()));
    m.restart();
    m.values(Values::Moved(compact - 1));
    assert_eq!((m.store().history.erased(), m.store().values.awaits_moves()), (0, true));
    let moved = m.relocate("k", &large(2));
    let end = m.values(Values::Moved(compact));
    assert_eq!((m.store().history.erased(), m.held()), (end, vec![whole, moved]));
}

#[test]
fn erasure_takes_the_old_versions_that_were_not_moved() {
    let mut m = Member::new();
    m.history(history::Command::SetBudget(Some(1 << 20)));
    m.batch(&[("secret", &large(1)), ("old", &large(2))]);
    let single = m.write(&put_of("single", &large(3)));
    m.delete("secret");
    let deleted = m.executor.applied();
    m.delete("old");
    m.delete("single");
    let live = m.write(&put_of("live", &large(4)));
    m.history(history::Command::Forget(live));
    m.restart();
    assert_eq!((m.store().history.archive().len(), m.held().len()), (3, 3));
    let compact = m.history(history::Command::Compact(deleted));
    m.values(Values::Moved(compact));
    assert_eq!((m.store().history.archive().len(), m.held()), (1, vec![single, live]));
}

#[test]
fn value_of_an_earlier_release_is_adopted_only_if_it_is_unchanged() {
    let mut m = Member::at_level(6);
    let put = m.write(&put_of("k", &large(1)));
    m.executor.raise_level(copycat_engine::LEVEL);
    let adopt = |byte| Values::Adopt { owner: Owner::Key("k".into()), value: large(byte) };
    m.values(adopt(2));
    assert_eq!((m.held(), m.value("k")), (vec![put], large(1)));
    let adopted = m.values(adopt(1));
    m.values(adopt(1));
    assert_eq!((m.held(), m.value("k"), m.record("k").version()), (vec![adopted], large(1), put));
}

#[test]
fn erasure_frees_the_entry_in_which_a_small_secret_is_beside_a_large_value() {
    for is_keyed in [false, true] {
        let mut m = Member::new();
        let batch = Command::Batch(vec![put_of("secret", b"s"), put_of("k", &large(2))]);
        let operation = encode_operation(&batch);
        let keyed = copycat_engine::sessions::Keyed { key: "key".into(), operation, window_ms: 1 };
        let entry = match is_keyed {
            true => m.log_as(Kind::KeyedCommand, keyed.encode()).0,
            false => m.write(&batch),
        };
        m.delete("secret");
        m.keep_up(false);
        assert_eq!(m.held(), [entry], "too little of it is dead");
        m.history(history::Command::Compact(m.executor.applied()));
        m.keep_up(false);
        assert!(m.store().history.erased() > 0 && !m.held().contains(&entry));
        m.restart();
        assert_eq!(m.value("k"), large(2));
    }
}

#[test]
fn value_leaves_an_entry_that_is_mostly_dead_or_fragmented_on_a_full_disk() {
    let stays = |dead: usize, lacks_space| {
        let mut m = Member::new();
        let entry = m.batch(&[("dead", &vec![1; dead]), ("k", &large(2))]);
        m.delete("dead");
        m.history(history::Command::Clear);
        m.keep_up(lacks_space);
        assert_eq!(m.value("k"), large(2));
        m.held().contains(&entry)
    };
    assert_eq!([10, 500, 2000].map(|dead| stays(dead, false)), [true, true, false]);
    assert_eq!([10, 500].map(|dead| stays(dead, true)), [true, false]);
}

#[test]
fn erasure_waits_for_a_large_value_that_only_the_history_has() {
    let mut m = Member::new();
    let entry = m.batch(&[("secret", b"s"), ("k", &large(2))]);
    m.delete("secret");
    let deleted = m.executor.applied();
    m.delete("k");
    m.history(history::Command::Compact(deleted));
    assert_eq!((m.store().values.awaits_moves(), m.store().history.erased()), (true, 0));
    m.keep_up(false);
    assert!(m.store().history.erased() > 0 && !m.held().contains(&entry));
}

#[test]
fn each_replaced_value_of_an_earlier_release_is_adopted_as_its_own() {
    let mut m = Member::at_level(6);
    let puts = [1, 2, 3, 4, 5].map(|byte| m.write(&put_of("k", &large(byte))));
    m.history(history::Command::Compact(puts[1]));
    m.executor.raise_level(copycat_engine::LEVEL);
    m.keep_up(false);
    m.restart();
    let replaced = m.store().history.replaced_from(0).map(|(number, record)| {
        (number, record.location().is_some(), m.store().values.item(record).value)
    });
    assert!(replaced.eq([2, 3, 4].map(|byte| (u64::from(byte) + 1, true, large(byte)))));
    assert!(m.record("k").location().is_some() && m.value("k") == large(5));
}

#[test]
fn clients_cannot_move_or_adopt_a_value() {
    let adopt = Values::Adopt { owner: Owner::Key("k".into()), value: large(1) };
    for command in [adopt, Values::Move { from: 1, offset: 0, value: large(1) }, Values::Moved(1)] {
        assert_eq!(traits(&encode_operation(&Command::Values(command))), None);
    }
}
