//! The compacts of single keys, and the times of keys.

use super::*;
use crate::{local::Local, memory_limit::MemoryLimit};

fn compact(key: &str, oldest: u64) -> Command {
    Command::CompactKey { key: key.into(), oldest }
}

#[test]
fn only_what_needs_an_erased_value_is_refused() {
    let mut m = Logged::new();
    let first = m.write(&KeyCommand::Batch(vec![put("k", 1), put("other", 1)]));
    let second = m.write(&KeyCommand::Batch(vec![put("k", 2), put("other", 2)]));
    let third = m.write(&put("k", 3));
    assert_eq!(
        m.run(compact("k", third + 1)),
        Some(Output::HistoryError(Error::Future { latest: third }))
    );
    m.run(compact("k", second));
    m.run(compact("k", first));
    m.reload();
    let length = |key, at| m.get(key, at).map(|it| it.unwrap().value.len());
    assert_eq!(length("k", first), Err(Error::Trimmed { oldest: second }));
    assert_eq!([length("k", second), length("other", first)], [Ok(2), Ok(1)]);
    assert_eq!(m.versions(&KeyRange::of_prefix("k".into()), false).len(), 2);
    assert_eq!(m.undo(third), Some([1, 0, 0]));
    let mut undone = |prefix| {
        m.run(Command::Undo(undo(prefix, Scope::To { index: first, unchanged_since: None })))
    };
    assert_eq!(undone(""), Some(Output::HistoryError(Error::Trimmed { oldest: second })));
    assert!(matches!(undone("other"), Some(Output::Undone(Undone { restored: 1, .. }))));
    m.token = USER;
    assert_eq!(m.run(compact("c", second)), None, "it needs an administrator");
}

#[test]
fn emptied_value_is_not_looked_for_in_its_released_entry() {
    let mut m = Logged::new();
    let secret = m.write(&put("k", crate::write::INLINE + 1));
    let current = m.write(&put("k", 1));
    m.run(compact("k", current));
    m.run(Command::Blank { changes: (1..=2).rev().collect(), key_bytes: 1 });
    assert!(!m.held.contains_key(&secret));
    m.reload();
    assert_eq!(m.get("k", current).unwrap().unwrap().value.len(), 1);
}

#[test]
fn server_that_has_only_stubs_of_changes_empties_them_like_the_others() {
    let [full, small] = [u64::MAX, 13_000].map(|bytes| {
        let store = Store { memory_limit: Local(MemoryLimit::new(bytes)), ..Store::default() };
        let mut m = Logged::of(store, copycat_engine::LEVEL);
        m.run(Command::SetBudget(Some(1 << 20)));
        m.overwrite(10);
        let mut typed = put("k", 1000);
        let KeyCommand::Put { content_type, .. } = &mut typed else { panic!() };
        *content_type = "a/b".into();
        m.write(&typed);
        m.overwrite(5);
        let before = m.summary().bytes;
        m.run(compact("k", m.index()));
        m.run(Command::Blank { changes: (1..=16).rev().collect(), key_bytes: 1 });
        assert!(m.summary().bytes + 8000 < before, "{before} {:?}", m.summary());
        m
    });
    assert!(small.executor.machine().history.memory_of_log_and_stubs(false).1 > 0);
    let [small, full] = [small, full].map(|it| (it.summary(), Vec::from_iter(it.held.into_keys())));
    assert_eq!((small.0.bytes, small.1), (full.0.bytes, full.1));
}

#[test]
fn key_keeps_its_time_without_a_history_and_one_from_before_level_8_has_none() {
    let mut m = Logged::at_level(7);
    m.write(&put("old", 1));
    m.executor.raise_level(copycat_engine::LEVEL);
    m.run(Command::SetLag { from: m.index() + 1, ms: 5000 });
    m.time = 2000;
    m.write(&put("new", 1));
    m.time = 3000;
    m.run(Command::Compact(m.index()));
    m.reload();
    let time = |key: &str| {
        let query = encode_operation(&KeyQuery::Details { key: key.into(), value: false });
        let outcome = m.executor.ask(&Ask::Machine(query).by(ADMIN));
        let Some(Outcome::Output(bytes)) = outcome else { panic!("{outcome:?}") };
        let Some(KeyAnswer::Details { changed_at_ms, .. }) = decode_operation(&bytes) else {
            panic!()
        };
        changed_at_ms
    };
    assert_eq!([time("old"), time("new")], [None, Some(7000)]);
}
