//! The store in snapshots. `tests/sim/replay` shows that a store is restored completely.

use super::*;
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter, Threads, operation};
use copycat_engine::sessions::{Keyed, Limits};
use copycat_storage::Entry;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Returns a store that contains something of every kind, and its log.
fn populated() -> (Machine, Vec<Entry>) {
    let mut m = Machine::with_history(0);
    let mut log = Vec::new();
    let session = m.session();
    log.resize(1, None);
    let large = |key: &str, text: &str| put(key, text);
    let transaction = Command::Transaction {
        condition: Predicate::Exists { key: b"none".to_vec(), exists: true },
        then: vec![large("a", "never"), large("b", LARGE[2])],
        otherwise: vec![
            large("a", LARGE[0]),
            put("small", "s"),
            large("a", LARGE[1]),
            large("b", LARGE[0]),
        ],
        max_bytes: 1000,
    };
    let always = Condition::Always;
    let single = |key: &str, condition| Command::Put {
        key: key.into(),
        value: LARGE[0].into(),
        content_type: "t".into(),
        ttl_ms: 5000,
        ephemeral: true,
        keep: false,
        condition,
    };
    let batch = Command::Batch(vec![
        single("c", Condition::Exists),
        transaction.clone(),
        single("c", always),
    ]);
    let watch = |target| Command::Watch { target, values: false, limit: 9 };
    let commands = [
        watch(Target::Prefix(b"a".to_vec())),
        Command::Lock { lock: b"l".to_vec(), mode: LockMode::Exclusive, wait_ms: 0, queue: true },
        transaction,
        batch.clone(),
        Command::Delete { key: b"small".to_vec(), condition: Condition::Always },
    ];
    for command in commands {
        m.apply_of(session, &command);
        log.push(Some((Kind::Command, encode_operation(&command))));
    }
    let operation = encode_operation(&single("d", Condition::Always));
    let keyed = Keyed { key: "k".into(), operation, window_ms: 1000 };
    m.entry_of(session, Kind::KeyedCommand, 0, &keyed.encode());
    log.push(Some((Kind::KeyedCommand, keyed.encode())));
    let entry = |(at, carried): (usize, Option<(Kind, Vec<u8>)>)| {
        let (kind, data) = carried.unwrap_or((Kind::Tick, Vec::new()));
        let index = at as u64 + 1;
        Entry { index, term: 1, time: 1000, session, sequence: 0, kind: kind as u8, mode: 0, data }
    };
    (m, log.into_iter().enumerate().map(entry).collect())
}

fn at(log: &[Entry], index: u64) -> Option<&Entry> {
    log.iter().find(|entry| entry.index == index)
}

fn install(bytes: &[u8], log: &[Entry]) -> Result<Executor<Store>, SnapshotError> {
    let mut executor = Executor::new(Store::default());
    let resolve = |index: u64| {
        let Entry { index, term, time, session, sequence, kind, mode, ref data } = *at(log, index)?;
        operation(&EntryRef { index, term, time, session, sequence, kind, mode, data })
    };
    executor.install(bytes, &resolve)?;
    Ok(executor)
}

#[test]
fn large_values_are_restored_from_their_log_entries() {
    let (m, log) = populated();
    let (bytes, references) = m.0.freeze().write();
    assert_eq!(references, [5, 7], "the batch, and the keyed command");
    let text = String::from_utf8_lossy(&bytes);
    assert!(!text.contains("more than sixty-four"), "large values are not in the snapshot");
    let again = install(&bytes, &log).expect("all is there");
    assert!(again.machine() == m.0.machine());
    assert_eq!(
        m.get("a").map(|item| item.value),
        Some(LARGE[1].into()),
        "its last put in that entry"
    );
}

#[test]
fn pieces_of_the_log_are_restored_on_several_threads() {
    let mut m = Machine::new();
    let (session, mut log) = (m.session(), BTreeMap::new());
    // Later puts leave some of these batches mostly dead. A third of the keys are ephemeral.
    for n in 0..200_usize {
        let one = |key: usize| Command::Put {
            key: (key % 150).to_string().into(),
            value: if key.is_multiple_of(7) { "small" } else { LARGE[key % 3] }.into(),
            content_type: String::new(),
            ttl_ms: 0,
            ephemeral: key.is_multiple_of(3),
            keep: false,
            condition: Condition::Always,
        };
        let command = Command::Batch([n, n * 11 + 1, n * n].map(one).into());
        m.apply_of(session, &command);
        log.insert(m.0.applied(), encode_operation(&command));
    }
    let three: Threads =
        |work| std::thread::scope(|all| (0..3).for_each(|_| drop(all.spawn(work))));
    let (bytes, references) = m.0.freeze().write();
    let mut again = Executor::new(Store::default());
    again.install_on(three, &bytes, &|index| log.get(&index).cloned()).expect("all is there");
    assert!(again.machine() == m.0.machine());

    log.retain(|index, _| *index < references[10]);
    let failed = again.install_on(three, &bytes, &|index| log.get(&index).cloned());
    assert_eq!(failed, Err(SnapshotError::Missing(references[10])), "the first that is missing");
}

/// A session with a large queue can get more events from one entry than one message may have.
#[test]
fn events_of_80_mb_survive_a_snapshot() {
    let mut m = Machine::new();
    let session = m.session_with(Limits { events: u64::MAX, event_bytes: 1 << 30 });
    for key in 0..1000 {
        m.put(&format!("{}{key}", "k".repeat(4000)), "", Condition::Always);
    }
    for length in 1..=20 {
        let target = Target::Prefix(vec![b'k'; length]);
        m.apply_of(session, &Command::Watch { target, values: false, limit: 20 });
    }
    m.apply(&Command::DeletePrefix { prefix: b"k".to_vec(), limit: 1000 });
    let m = m.again();
    assert_eq!(m.0.sessions().info(session).map(|info| info.queued), Some(20_000));
}

#[test]
fn snapshot_with_missing_or_wrong_entry_is_refused() {
    let (m, mut log) = populated();
    let (bytes, _) = m.0.freeze().write();
    let removed = log.pop();
    assert_eq!(install(&bytes, &log).err(), Some(SnapshotError::Missing(7)));
    log.extend(removed);
    log[4].data = log[5].data.clone();
    assert!(
        matches!(install(&bytes, &log), Err(SnapshotError::Malformed(_))),
        "it puts none of these keys"
    );
    let mut newer = bytes;
    newer[0] = 99;
    assert_eq!(install(&newer, &log).err(), Some(SnapshotError::Version(99)));
}

#[test]
fn reader_resolves_a_reference_to_its_command() {
    let command = Command::Delete { key: b"k".to_vec(), condition: Condition::Always };
    let resolve = |index| match index {
        0 => Some(encode_operation(&command)),
        1 => Some(vec![250]),
        _ => None,
    };
    let mut reader = SnapshotReader::new(&[0, 1, 2], &resolve);
    let mut next = || reader.read_reference().and_then(|held| reader.resolve::<Store>(&held));
    assert_eq!(next(), Ok(command.clone()));
    assert!(matches!(next(), Err(SnapshotError::Malformed(_))));
    assert_eq!(next(), Err(SnapshotError::Missing(2)));
}

#[test]
fn old_records_are_freed_before_new_ones_are_read() {
    let (mut m, log) = populated();
    let (bytes, references) = m.0.freeze().write();
    let old = m.0.machine().keys.get(b"b").expect("it was put").clone();
    assert!(!old.is_unshared() && !references.is_empty());
    let resolve = |index: u64| {
        assert!(old.is_unshared());
        operation(&at(&log, index)?.into())
    };
    m.0.install(&bytes, &resolve).expect("it is read");
}

#[test]
#[should_panic(expected = "over a state at")]
fn installing_older_snapshot_panics() {
    let (mut m, log) = populated();
    let (bytes, _) = m.0.freeze().write();
    m.pass(1);
    let resolve = |index: u64| at(&log, index).map(|entry| entry.data.clone());
    let _ = m.0.install(&bytes, &resolve);
}

proptest! {
    #[test]
    fn damaged_snapshot_does_not_panic(
        at: prop::sample::Index,
        to: u8,
        cut in any::<Option<prop::sample::Index>>(),
    ) {
        let (m, log) = populated();
        let (mut bytes, _) = m.0.freeze().write();
        let at = at.index(bytes.len());
        bytes[at] = to;
        if let Some(cut) = cut {
            bytes.truncate(cut.index(bytes.len()));
            prop_assert!(install(&bytes, &log).is_err());
        } else {
            let _ = install(&bytes, &log);
        }
    }
}

#[test]
fn reference_to_another_entry_than_that_of_the_version_is_refused() {
    let (mut writer, version, reference) = (SnapshotWriter::new(), 5, 6);
    writer.write(&[2u8, 0, 0, 1]);
    writer.write(&("key", "", [version, version, 0u8], None::<()>, true, [reference, 0u8]));
    let read = Store::default().install(&mut SnapshotReader::new(&writer.finish().0, &|_| None));
    assert!(matches!(&read, Err(SnapshotError::Malformed(why)) if why.contains("version")));
}
