//! The changes that a default history forgets.

use super::*;

const LATER: u64 = 3_600_000;

fn forget_old(m: &mut Logged) {
    while let Some(index) =
        m.executor.machine().history.outdated(&m.executor.machine().keys, m.time + LATER)
    {
        m.run(Command::Forget(index));
    }
}

#[test]
fn large_delete_stays_undoable_until_newer_changes_take_as_much() {
    let mut m = Logged::new();
    m.run(Command::SetDefaultBudget(1 << 30));
    for number in (0..200).map(|it| it % 100) {
        m.write(&put(&format!("{number:02}"), 1 << 20));
    }
    let before = m.index();
    (0..10).for_each(|step| _ = m.write(&delete(&step.to_string())));
    for (overwrites, is_kept) in [(0, true), (90, true), (20, false)] {
        (0..overwrites).for_each(|_| _ = m.write(&put("hot", 1 << 20)));
        m.reload();
        forget_old(&mut m);
        assert_eq!(m.get("00", before).is_ok(), is_kept, "{:?}", m.summary());
    }
    assert!(m.summary().bytes <= 64 << 20);
}

#[test]
fn changes_of_the_last_ten_minutes_stay_however_large() {
    let mut m = Logged::new();
    m.run(Command::SetDefaultBudget(1 << 30));
    (0..70).for_each(|_| _ = m.write(&put("hot", 1 << 20)));
    let forgets = |ms| {
        m.executor.machine().history.outdated(&m.executor.machine().keys, m.time + ms).is_some()
    };
    assert_eq!([0, 600_000, 604_999, 605_000].map(forgets), [false, false, false, true]);
}
