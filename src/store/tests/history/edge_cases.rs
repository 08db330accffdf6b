//! The edges of the rules that decide outcomes. All servers and releases must agree on them.

use super::*;
use crate::tests::{sessions::registration, traits};
use copycat_engine::machine::CompactionMode;
use copycat_engine::sessions::Limits;
use copycat_protocol::audit::Subjects;
use copycat_protocol::store::etcd;
use copycat_protocol::store::quotas::Quota;

fn touch(key: &str, ttl_ms: u64) -> KeyCommand {
    KeyCommand::Touch { key: key.into(), ttl_ms, condition: Condition::Always }
}

fn error(m: &mut Logged, scope: Scope) -> Option<Error> {
    match m.run(Command::Undo(undo("", scope))) {
        Some(Output::HistoryError(error)) => Some(error),
        _ => None,
    }
}

#[test]
fn clients_cannot_send_the_leaders_commands_and_only_undo_needs_space() {
    for (command, frees) in [
        (Command::Undo(undo("", Scope::Index(1))), Some(false)),
        (Command::Undo(undo("", Scope::Indexes(vec![2, 1]))), None),
        (Command::Compact(1), Some(true)),
        (Command::Forget(1), None),
        (Command::Clear, None),
    ] {
        let found = traits(&encode_operation(&KeyCommand::History(command)));
        let expected = frees.map(|frees| (frees, CompactionMode::Snapshot));
        assert_eq!(found.map(|it| (it.frees, it.mode)), expected);
    }
}

#[test]
fn audit_records_name_the_range_or_the_lease() {
    let names = |text: &str, add: &dyn Fn(&mut Subjects)| {
        let mut subjects = Subjects::default();
        add(&mut subjects);
        assert!(subjects.named.iter().any(|it| it.1.ends_with(text.as_bytes())), "{subjects:?}");
    };
    let undo = undo("app/", Scope::Index(1));
    names("app/", &|to| KeyCommand::History(Command::Undo(undo.clone())).add_subjects(to));
    let preview = Query::Preview(undo, 1);
    names("app/", &|to| crate::query_rights::add_history_subjects(&preview, to));
    names("00ff", &|to| etcd::Command::Revoke(255).add_subjects(to));
    names("00ff", &|to| etcd::Query::TimeToLive { id: 255, keys: false }.add_subjects(to));
}

#[test]
fn undo_gives_a_touched_key_its_ttl_back() {
    for before in [0, 5000] {
        let mut m = Logged::new();
        m.write(&put_with("key", vec![1], before, false));
        let bytes = m.summary().bytes;
        let renewal = m.write(&touch("key", before));
        let change = m.write(&touch("key", 9000));
        assert_eq!(m.summary().bytes, bytes + 256 + 3);
        let both = Scope::Indexes(vec![renewal, change]);
        assert_eq!(error(&mut m, both), Some(Error::NothingToUndo));
        assert_eq!(m.undo(change), Some([1, 0, 0]));
        assert_eq!(m.current("key").unwrap().ttl_ms, before);
        let index = renewal;
        let again = m.run(Command::Undo(undo("", Scope::To { index, unchanged_since: None })));
        assert_eq!(again, Some(Output::Undone(Undone::default())));
        m.time += 6000;
        m.write(&put("other", 1));
        assert_eq!(m.current("key").is_some(), before == 0);
    }
}

#[test]
fn undo_refuses_idle_and_future_indexes_and_later_changes() {
    let mut m = Logged::new();
    let [idle, first, index] = [delete("a"), put("a", 1), put("a", 2)].map(|it| m.write(&it));
    assert_eq!(error(&mut m, Scope::Index(index + 1)), Some(Error::Future { latest: index }));
    assert_eq!(error(&mut m, Scope::Indexes(vec![idle, index])), Some(Error::NothingToUndo));
    let conflict = Error::Conflict { key: "a".into(), index };
    assert_eq!(error(&mut m, Scope::Index(first)), Some(conflict));
}

#[test]
fn undo_never_removes_a_key_that_a_live_session_created() {
    let mut m = Logged::new();
    let plain = m.write(&put("plain", 1));
    assert_eq!(m.undo(plain), Some([0, 1, 0]));
    m.entry(Kind::Register, &registration(Limits { events: 9, event_bytes: 999 }, 0));
    m.session = m.index();
    let [created, other, replaced] = [("lock", 1), ("own", 1), ("own", 2)]
        .map(|(key, value)| m.write(&put_with(key, vec![value], 0, true)));
    m.session = 0;
    assert_eq!([m.undo(created), m.undo(replaced)], [Some([0, 0, 1]), Some([1, 0, 0])]);
    assert_eq!(m.current("own").unwrap().value, m.get("own", other).unwrap().unwrap().value);
}

#[test]
fn expiries_are_undone_only_if_their_entry_did_nothing_else() {
    for (command, is_back) in [(delete("none"), true), (touch("b", 9000), false)] {
        let mut m = Logged::new();
        m.write(&KeyCommand::Batch(vec![put_with("a", vec![1], 1000, false), put("b", 1)]));
        m.time += 2000;
        let index = m.write(&command);
        assert_eq!((m.undo(index), m.current("a").is_some()), (Some([1, 0, 0]), is_back));
    }
}

#[test]
fn history_that_meets_a_bound_exactly_stays() {
    // An overwrite counts 1,257 bytes and stores 1,001. The key counts 1,130 towards the memory.
    let budget = |bytes| KeyCommand::History(Command::SetBudget(Some(bytes)));
    let quota = |bytes| KeyCommand::SetQuota(Quota::Bytes(Some(bytes)));
    let memory = |share: u64| KeyCommand::SetMemory { bytes: share * 4 };
    for (bound, changes) in [
        (budget(5028), 4),
        (budget(5027), 3),
        (quota(4711), 4),
        (quota(4710), 3),
        (memory(5796), 4),
        (memory(5795), 3),
    ] {
        // At this level, its puts get no media type.
        let mut m = Logged::at_level(8);
        m.extended(&bound);
        m.overwrite(9);
        assert_eq!(m.summary().changes, changes, "{bound:?}");
    }
}

#[test]
fn large_index_stays_until_newer_ones_exceed_half_of_the_budget() {
    for (budget, is_kept) in [(514, true), (513, false)] {
        let mut m = Logged::new();
        m.run(Command::SetBudget(Some(budget)));
        let large = m.write(&KeyCommand::Batch(vec![put("a", 1), put("b", 1), touch("a", 9000)]));
        m.write(&put("c", 1));
        assert_eq!(m.summary().oldest < large, is_kept);
    }
}

#[test]
fn lag_dates_the_changes_from_its_index_on() {
    let mut m = Logged::new();
    let [_, b, c, d] = ["a", "b", "c", "d"].map(|key| m.write(&put(key, 1)));
    for (from, ms) in [(b, 10), (d, 30), (c, 20)] {
        m.run(Command::SetLag { from, ms });
    }
    let times = m.versions(&KeyRange::default(), false).into_iter().filter_map(|it| it.time);
    assert_eq!(Vec::from_iter(times), [1020, 1020, 1010, 1000]);
    m.time = 2000;
    let touched = m.write(&touch("a", 9000));
    let found = [2019, 2020].map(|time| m.ask(Query::IndexAt(time)));
    assert_eq!(found, [touched - 1, touched].map(|it| Ok(Answer::IndexAt(it))));
}

#[test]
fn upgrade_hides_the_past_only_if_there_were_keys() {
    for had_keys in [false, true] {
        let mut m = Logged::at_level(4);
        m.overwrite(had_keys.into());
        let latest = m.write(&delete(""));
        let view = |at| {
            m.executor
                .machine()
                .view(&KeyRange::default(), at, latest, copycat_protocol::access::Rights::ALL)
                .err()
        };
        assert_eq!([view(latest - 1), view(latest)], [Some(Error::NotFinalized), None]);
        m.executor.raise_level(7);
        m.overwrite(1);
        assert_eq!(m.get("k", latest - 1).is_ok(), !had_keys);
    }
}
