//! The forecast of a delete against its undo, and the rules that feature level 6 changes.

use super::*;
use copycat_protocol::store::etcd;

fn fill(m: &mut Logged, keys: u64, bytes: usize) {
    m.write(&KeyCommand::Batch((0..keys).map(|it| put(&format!("a{it:05}"), bytes)).collect()));
}

/// Deletes all keys in steps, with another client's write after each. Returns the forecast, and
/// the number of keys that the undo restores.
fn delete_and_undo(m: &mut Logged, steps: usize) -> (bool, u64) {
    let forecast = m.ask(Query::Undoable(KeyRange::of_prefix("a".into()), 1_000_000));
    let Ok(Answer::Undoable { is_whole, .. }) = forecast else { panic!("{forecast:?}") };
    let indexes = (0..steps).map(|_| [delete("a"), put("other", 1)].map(|it| m.write(&it))[0]);
    let undo = undo("", Scope::Indexes(indexes.collect()));
    m.run(Command::Undo(undo));
    (is_whole, m.executor.machine().len() as u64 - 1)
}

#[test]
fn delete_of_several_steps_comes_back_whole_exactly_if_the_forecast_says_so() {
    for (budget, due) in [(600_000, (true, 11_000)), (500_000, (false, 0)), (0, (false, 0))] {
        let mut m = Logged::new();
        m.run(Command::SetBudget(Some(budget)));
        fill(&mut m, 11_000, 1);
        assert_eq!(delete_and_undo(&mut m, 2), due, "{budget}");
    }
}

#[test]
fn delete_in_one_write_may_exceed_the_budget() {
    let mut m = Logged::new();
    m.run(Command::SetBudget(Some(500_000)));
    fill(&mut m, 11_000, 1);
    let range = KeyRange::of_prefix("a".into());
    let forecast = m.ask(Query::Undoable(range.clone(), u64::MAX));
    assert_eq!(forecast, Ok(Answer::Undoable { keys: 11_000, is_whole: true }));
    let index = m.write(&KeyCommand::DeleteAll { range });
    m.write(&put("other", 1));
    m.run(Command::Undo(undo("", Scope::Index(index))));
    assert_eq!(m.executor.machine().len(), 11_001);
}

#[test]
fn forecast_knows_the_memory_quota() {
    // The history takes more for a small key than the store does.
    for (bytes, due) in [(5000, (true, 100)), (1, (false, 0))] {
        // Large values take memory only below level 7.
        let mut m = Logged::at_level(6);
        fill(&mut m, 100, bytes);
        let bytes = (m.executor.machine().meter().memory() + 200) * 4;
        m.extended(&KeyCommand::SetMemory { bytes });
        assert_eq!(delete_and_undo(&mut m, 1), due);
    }
}

#[test]
fn level_5_allows_one_undo_after_another_only_with_space_for_them() {
    for (budget, one_by_one) in [(100_000, true), (20_000, false)] {
        let mut m = Logged::at_level(5);
        m.run(Command::SetBudget(Some(budget)));
        fill(&mut m, 20, 500);
        let indexes = ["a0000", "a"].map(|prefix| m.write(&delete(prefix)));
        let preview = m.ask(Query::Preview(undo("", Scope::Indexes(indexes.into())), 0));
        assert_eq!(preview, Err(Error::NotAtomic { one_by_one }));
    }
}

#[test]
fn compact_of_etcd_ends_undo_only_at_level_5() {
    for (level, keys) in [(5, 1), (6, 2)] {
        let mut m = Logged::at_level(level);
        let [_, index, last] = [put("a", 1), delete("a"), put("b", 1)].map(|it| m.write(&it));
        m.extended(&KeyCommand::Etcd(etcd::Command::Compact(last.cast_signed())));
        m.run(Command::Undo(undo("", Scope::Index(index))));
        assert_eq!(m.executor.machine().len(), keys);
    }
}

#[test]
fn put_after_a_touch_wakes_watchers_without_history() {
    let mut m = Logged::new();
    m.run(Command::SetBudget(Some(0)));
    m.write(&put("a", 1));
    m.executor.listen(true);
    let touch = KeyCommand::Touch { key: "a".into(), ttl_ms: 5, condition: Condition::Always };
    m.write(&KeyCommand::Batch(vec![touch, put("b", 1)]));
    let topic = copycat_engine::machine::Topic::Machine(crate::ANY_KEY.into());
    assert!(m.executor.take_touched().contains(&topic));
}
