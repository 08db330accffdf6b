//! Retention, rights, lifetimes, times and the upgrade.

use super::*;
use crate::tests::sessions::registration;
use copycat_engine::sessions::Limits;
use copycat_protocol::store::quotas::{Quota, share_of};

impl Logged {
    /// Returns the numbers of restored, deleted and skipped keys.
    pub(super) fn undo(&mut self, index: u64) -> Option<[u64; 3]> {
        match self.run(Command::Undo(undo("", Scope::Index(index))))? {
            Output::Undone(it) => Some([it.restored, it.deleted, it.skipped]),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn current(&self, key: &str) -> Option<Item> {
        self.get(key, self.index()).expect("the latest index")
    }

    pub(super) fn overwrite(&mut self, times: usize) {
        for _ in 0..times {
            self.write(&put("k", 1000));
        }
    }
}

#[test]
fn at_level_5_budget_bounds_the_changes_and_their_holds() {
    let mut m = Logged::at_level(5);
    m.run(Command::SetDefaultBudget(10_000));
    m.overwrite(20);
    assert_eq!((m.summary().oldest, m.executor.live()), (m.index() - 4, 5));
    m.run(Command::SetBudget(Some(0)));
    m.overwrite(2);
    assert_eq!((m.summary().oldest, m.executor.live()), (m.index(), 1));
    m.run(Command::SetBudget(None));
    m.overwrite(20);
    assert_eq!(m.summary().changes, 4);
    m.run(Command::Clear);
    assert_eq!((m.summary().bytes, m.executor.live()), (0, 1));
}

#[test]
fn at_level_5_delete_above_the_budget_stays_until_newer_changes_take_half_of_it() {
    for (puts, is_kept) in [(2, true), (3, false)] {
        let mut m = Logged::at_level(5);
        m.run(Command::SetBudget(Some(10_000)));
        m.write(&KeyCommand::Batch((0..99).map(|it| put(&format!("a{it}"), 500)).collect()));
        let index = m.write(&delete("a"));
        m.overwrite(puts);
        assert_eq!(m.summary().oldest < index, is_kept);
        assert!(!is_kept || m.undo(index) == Some([99, 0, 0]));
    }
}

#[test]
fn at_level_5_history_yields_to_the_quotas() {
    let mut m = Logged::at_level(5);
    m.extended(&KeyCommand::SetQuota(Quota::Bytes(Some(32_000))));
    m.overwrite(50);
    assert_eq!(m.summary().stored_bytes, 30 * 1001);
    m.write(&put("large", 30_900));
    assert!(m.current("large").is_some());
    assert_eq!(m.summary().stored_bytes, 1001, "a sixteenth stays");

    let mut m = Logged::at_level(5);
    m.overwrite(50);
    m.extended(&KeyCommand::SetMemory { bytes: 100_000 });
    let (used, most) =
        (m.summary().bytes + m.executor.machine().meter().memory(), share_of(100_000));
    assert!((most - 2257..=most).contains(&used), "{used} of {most}");
}

#[test]
fn undo_above_a_quota_changes_nothing() {
    let mut m = Logged::new();
    m.write(&KeyCommand::Batch(vec![put("a", 1), put("b", 1)]));
    let index = m.write(&delete(""));
    for (most, undone, keys) in [(1, None, 0), (2, Some([2, 0, 0]), 2)] {
        let quota = Quota::Prefix { prefix: Vec::new(), bytes: None, keys: Some(most) };
        m.extended(&KeyCommand::SetQuota(quota));
        assert_eq!((m.undo(index), m.executor.machine().len()), (undone, keys));
    }
}

#[test]
fn change_after_a_preview_is_a_conflict() {
    let mut m = Logged::new();
    let [first, seen, index] = ["a1", "a2", "a3"].map(|key| m.write(&put(key, 1)));
    let undo = undo("a", Scope::To { index: first, unchanged_since: Some(seen) });
    let conflict = Error::Conflict { key: "a3".into(), index };
    assert_eq!(m.run(Command::Undo(undo)), Some(Output::HistoryError(conflict)));
}

#[test]
fn compact_keeps_its_index_and_waits_for_batches_with_dead_values() {
    let mut m = Logged::new();
    m.write(&KeyCommand::Batch(vec![put("whole", 99), put("too", 99)]));
    m.write(&KeyCommand::Batch(vec![put("secret", 9), put("live", 99)]));
    let oldest = m.write(&put("secret", 1));
    let future = Output::HistoryError(Error::Future { latest: oldest });
    assert_eq!(m.run(Command::Compact(oldest + 1)), Some(future));
    for index in [oldest, 1] {
        m.run(Command::Compact(index));
        assert_eq!(m.get("secret", oldest - 1), Err(Error::Trimmed { oldest }));
        assert_eq!(m.get("secret", oldest), Ok(m.current("secret")));
    }
    m.reload();
    let erased = [vec![], vec![Vec::from("live").into()], vec![]].map(|keys| {
        m.write(&KeyCommand::Inline { keys });
        m.executor.machine().history.erased()
    });
    assert_eq!(erased, [0, 0, m.index()]);
}

#[test]
fn undo_changes_an_ephemeral_key_but_revives_none() {
    let mut m = Logged::new();
    m.entry(Kind::Register, &registration(Limits { events: 9, event_bytes: 999 }, 0));
    m.session = m.index();
    let [_, second] = [1, 2].map(|value| m.write(&put_with("e", vec![value], 0, true)));
    let session = std::mem::take(&mut m.session);
    assert_eq!(m.undo(second), Some([1, 0, 0]));
    assert_eq!(m.current("e").map(|it| (it.value, it.session)), Some((vec![1], session)));
    let index = m.write(&delete(""));
    m.reload();
    assert_eq!((m.undo(index), m.current("e")), (Some([0, 0, 1]), None));
}

#[test]
fn undo_restarts_a_ttl_and_ignores_expiries_beside_its_command() {
    let mut m = Logged::new();
    m.write(&put_with("brief", vec![], 100, false));
    m.write(&put_with("long", vec![], 500, false));
    m.time += 100;
    let index = m.write(&delete("long"));
    assert_eq!((m.undo(index), m.current("brief")), (Some([1, 0, 0]), None));
    assert_eq!(m.executor.next_due(), Some(m.time + 500));
}

#[test]
fn history_needs_the_rights_to_its_keys() {
    let mut m = Logged::new();
    let mixed = m.write(&KeyCommand::Batch(vec![put("c1", 1), put("d", 1)]));
    let own = m.write(&put("c2", 1));
    m.token = USER;
    let (range, to) = (KeyRange::of_key("d".into()), Scope::To { index: 0, unchanged_since: None });
    for query in [
        Query::Past(own, KeyQuery::Get { key: "d".into() }.into()),
        Query::Past(own, KeyQuery::Meta { key: "d".into() }.into()),
        Query::Diff(Diff { range: range.clone(), from: 0, to: None, limit: 1, values: true }),
        Query::Versions(Versions {
            range,
            cursor: None,
            limit: 1,
            values: true,
            only_deleted: false,
        }),
        Query::Preview(undo("", Scope::Index(mixed)), 9),
        Query::Preview(undo("", to.clone()), 9),
        Query::Summary,
    ] {
        assert_eq!(m.try_ask(query.clone()), None, "{query:?}");
    }
    for command in [Command::Undo(undo("", to)), Command::Compact(1), Command::SetBudget(None)] {
        assert_eq!(m.run(command), None);
    }
    assert_eq!([mixed, own].map(|index| m.undo(index)), [None, Some([0, 1, 0])]);
}

#[test]
fn versions_have_their_authors_and_wall_clock_times() {
    let mut m = Logged::new();
    m.write(&put_with("c", vec![], 5000, false));
    (m.token, m.time) = (USER, 2000);
    let deleted = m.write(&delete("c"));
    (m.token, m.time) = (ADMIN, 3000);
    m.undo(deleted);
    m.time = 8000;
    m.run(Command::SetLag { from: deleted + 1, ms: 60_000 });
    m.reload();
    let all = m.versions(&KeyRange::of_key("c".into()), false);
    let all: Vec<_> = all.iter().map(|it| (it.kind, it.author.as_deref(), it.time)).collect();
    let due = [
        (ChangeKind::Expired, None, Some(68_000)),
        (ChangeKind::Created, Some("admin"), Some(63_000)),
        (ChangeKind::Deleted, Some("user"), Some(2000)),
        (ChangeKind::Created, Some("admin"), Some(1000)),
    ];
    assert_eq!(all, due);
    for (time, index) in [(1999, deleted - 1), (62_999, deleted), (68_000, m.index())] {
        assert_eq!(m.ask(Query::IndexAt(time)), Ok(Answer::IndexAt(index)));
    }
    m.run(Command::Compact(deleted));
    assert_eq!(m.ask(Query::IndexAt(1999)), Err(Error::Trimmed { oldest: deleted }));
    assert_eq!(m.ask(Query::IndexAt(2000)), Ok(Answer::IndexAt(deleted)));
}

#[test]
fn history_begins_at_the_upgrade() {
    let mut m = Logged::at_level(4);
    m.overwrite(3);
    assert_eq!((m.get("k", m.index()), m.executor.live()), (Err(Error::NotFinalized), 1));
    let oldest = m.write(&put("other", 1));
    m.executor.raise_level(copycat_engine::OLDEST_LEVEL);
    let (before, index) = (m.current("k"), m.write(&delete("k")));
    m.reload();
    assert_eq!(m.get("other", oldest - 1), Err(Error::Trimmed { oldest }));
    assert_eq!((m.get("k", oldest), m.undo(index)), (Ok(before), Some([1, 0, 0])));
}

#[test]
fn migration_pins_only_a_default_budget_that_is_replicated() {
    let pinned = |m: &Logged| m.executor.machine().history.pinned_budget();
    assert_eq!(pinned(&Logged::at_level(4)), None);
    let mut m = Logged::at_level(6);
    m.run(Command::SetDefaultBudget(1 << 30));
    assert_eq!(pinned(&m), Some(Command::SetBudget(Some(1 << 30))));
    m.run(Command::SetBudget(Some(7)));
    assert_eq!(pinned(&m), None);
}
