//! The versions that outlast the history.

use super::*;
use crate::history::archive::Archive;

const DAY: u64 = 24 * 3600 * 1000;
const BUDGET: u64 = 256 << 10;

fn small(store: Store) -> Logged {
    let mut m = Logged::of(store, 7);
    m.run(Command::SetBudget(Some(BUDGET)));
    m
}

impl Logged {
    /// Puts the numbers below `count` as a key's values. Returns their indexes.
    fn edit(&mut self, key: &str, count: u8) -> Vec<u64> {
        let values = (0..count).map(|n| put_with(key, vec![n; 100], 0, false));
        values.map(|put| (self.time += 1000, self.write(&put)).1).collect()
    }

    /// Pushes all earlier changes out of the history.
    fn count_on(&mut self) {
        (0..300).for_each(|_| _ = self.write(&put("counter", 1000)));
    }

    /// Returns the first byte of each version of a key, or `None` for a removal.
    fn listed(&self, key: &str) -> Vec<Option<u8>> {
        let versions = self.versions(&KeyRange::of_key(key.into()), false).into_iter();
        versions.map(|it| (it.kind != ChangeKind::Deleted).then(|| it.item.value[0])).collect()
    }

    fn archive(&self) -> &Archive {
        self.executor.machine().history.archive()
    }
}

#[test]
fn last_ten_versions_are_listed_and_read_after_a_restart() {
    let mut m = small(Store::default());
    let indexes = m.edit("config", 14);
    let times = |m: &Logged| {
        let versions = m.versions(&KeyRange::of_key("config".into()), false);
        Vec::from_iter(versions.into_iter().take(10).map(|it| (it.index, it.time, it.author)))
    };
    let before = times(&m);
    m.count_on();
    m.reload();
    assert!(m.summary().oldest > indexes[13]);
    assert_eq!(m.listed("config"), Vec::from_iter((3..14).rev().map(Some)));
    assert_eq!(times(&m), before);
    for (n, &index) in (0..).zip(&indexes) {
        let found = m.get("config", index).ok().flatten().map(|item| item.value[0]);
        assert_eq!(found, (n >= 3).then_some(n));
    }
    assert!(matches!(m.get("config", indexes[13] + 1), Err(Error::Trimmed { .. })));
}

#[test]
fn deleted_key_keeps_its_versions_and_is_found() {
    let mut m = small(Store::default());
    m.edit("gone", 2);
    m.write(&delete("gone"));
    m.edit("gone", 1);
    let last = m.write(&delete("gone"));
    m.count_on();
    m.edit("later", 1);
    let newest = m.write(&delete("later"));
    assert_eq!(m.listed("gone"), [None, Some(0), None, Some(1), Some(0)]);
    let deleted = |m: &Logged| {
        Vec::from_iter(m.versions(&KeyRange::default(), true).iter().map(|it| it.index))
    };
    assert_eq!(deleted(&m), [newest, last, last - 2]);
    m.token = USER;
    assert_eq!(deleted(&m), [0; 0]);
    assert!(
        m.try_ask(Query::Past(last - 1, KeyQuery::Get { key: "gone".into() }.into())).is_none()
    );
}

#[test]
fn floods_displace_only_themselves() {
    let floods: [fn(u32) -> String; 4] = [
        |n| format!("app/jobs/{n:08}"),
        |n| format!("app/conn-{n}"),
        |n| format!("app/beats/{}", n % 500),
        |n| format!("{}/{n}", "app/config".repeat(20)),
    ];
    for flood in floods {
        let mut m = small(Store::default());
        m.edit("app/config", 11);
        for n in 0..3000 {
            m.write(&put(&flood(n), 100));
            m.write(&KeyCommand::Delete { key: flood(n).into(), condition: Condition::Always });
        }
        assert_eq!(m.listed("app/config").len(), 11, "{}", flood(0));
        assert!((BUDGET / 9..=BUDGET / 8).contains(&m.archive().bytes()));
        m.reload();
    }
}

#[test]
fn versions_go_after_thirty_days() {
    let mut m = small(Store::default());
    m.edit("config", 2);
    m.time += 2 * DAY;
    m.edit("config", 1);
    m.count_on();
    let begun = m.time;
    for (days, versions) in [(28, 3), (29, 2), (30, 2), (31, 1)] {
        m.time = begun + days * DAY;
        assert_eq!(m.archive().is_due(m.time), days % 2 == 1);
        m.run(Command::Forget(0));
        assert_eq!(m.listed("config").len(), versions, "{days}");
    }
}

#[test]
fn compact_a_full_disk_and_a_budget_of_zero_leave_nothing() {
    let commands = [Command::Compact, |_| Command::Clear, |_| Command::SetBudget(Some(0))];
    for command in commands {
        let mut m = small(Store::default());
        let first = m.edit("secret", 2)[0];
        m.count_on();
        m.edit("secret", 2);
        m.run(command(m.index()));
        assert_eq!((m.archive().bytes(), m.listed("secret")), (0, vec![Some(1)]));
        assert!(m.get("secret", first).is_err());
    }
}

#[test]
fn compact_below_the_floor_keeps_later_versions() {
    let mut m = small(Store::default());
    let indexes = m.edit("config", 4);
    m.count_on();
    m.run(Command::Compact(indexes[2]));
    assert_eq!(m.listed("config"), [Some(3), Some(2)]);
}

#[test]
fn level_six_archives_nothing() {
    let mut m = Logged::at_level(6);
    m.run(Command::SetBudget(Some(BUDGET)));
    let last = m.edit("config", 3)[2];
    m.count_on();
    assert_eq!((m.listed("config"), m.get("config", last).is_ok()), (vec![Some(2)], false));
}

#[test]
fn server_with_less_memory_archives_what_it_cannot_load() {
    let mut m = small(Store::default());
    m.edit("config", 3);
    m.count_on();
    m.edit("config", 3);
    (0..20).for_each(|_| _ = m.write(&put("counter", 1000)));
    let (whole, (bytes, _)) = (m.listed("config"), m.executor.freeze().write());
    m.executor = Executor::new(Store::within(20_000));
    m.executor.install(&bytes, &|at| m.held.get(&at).cloned()).unwrap();
    assert!(m.summary().changes < 20);
    assert_eq!((m.listed("config"), whole.len()), (whole, 6));
}

#[test]
fn old_version_keeps_its_ttl_through_a_restart() {
    let mut m = small(Store::default());
    let indexes = [7000, 0].map(|ttl_ms| m.write(&put_with("config", vec![1], ttl_ms, false)));
    m.write(&put("config", 1));
    m.count_on();
    m.reload();
    let ttl = |at| m.get("config", at).expect("it is archived").map(|it| it.ttl_ms);
    assert_eq!(indexes.map(ttl), [Some(7000), Some(0)]);
}

#[test]
fn lower_budget_shrinks_the_old_versions_to_its_share() {
    let mut m = small(Store::default());
    (0..8).for_each(|key| drop(m.edit(&format!("config/{key}"), 10)));
    m.count_on();
    assert!((BUDGET / 16..=BUDGET / 8).contains(&m.archive().bytes()));
    m.run(Command::SetBudget(Some(BUDGET / 4)));
    assert!((BUDGET / 64..=BUDGET / 32).contains(&m.archive().bytes()));
}

/// Returns the number of keys that an undo from before the history would write, if it is possible.
fn reverted(m: &Logged, prefix: &str, scope: Scope) -> Option<usize> {
    match m.ask(Query::Reversal(undo(prefix, scope))) {
        Ok(Answer::Reversal(plan)) => plan
            .inspect(|all| assert!(all.iter().all(|it| it.conflict.is_none())))
            .map(|all| all.len()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn expiries_elsewhere_do_not_end_an_undo_but_a_lost_version_does() {
    let mut m = Logged::of(Store::default(), copycat_engine::LEVEL);
    m.run(Command::SetBudget(Some(BUDGET)));
    for name in ["pay/a", "pay/b", "mixed/lasting"] {
        m.write(&put(name, 1));
    }
    m.write(&put_with("mixed/brief", vec![1], 50, false));
    let deleted = m.write(&delete("pay/"));
    for round in 0..20 {
        let counter = |n| put_with(&format!("shop/{round}/{n}"), vec![1], 100, false);
        m.write(&KeyCommand::Batch((0..1000).map(counter).collect()));
        m.time += 1000;
    }
    m.write(&delete("mixed/"));
    m.count_on();
    m.reload();
    let before = || Scope::To { index: deleted - 1, unchanged_since: None };
    assert_eq!(reverted(&m, "pay/", before()), Some(2));
    assert_eq!(reverted(&m, "pay/", Scope::Index(deleted)), Some(2));
    assert_eq!(reverted(&m, "", Scope::Index(deleted)), Some(2));
    assert_eq!(reverted(&m, "mixed/", before()), None, "the key with a TTL is not kept");

    // The archive cannot hold all of this delete.
    m.write(&KeyCommand::Batch((0..500).map(|n| put(&format!("many/{n}"), 1)).collect()));
    let evicted = m.write(&delete("many/"));
    m.count_on();
    assert_eq!(reverted(&m, "many/", Scope::Index(evicted)), None);
    assert_eq!(reverted(&m, "pay/", Scope::Index(deleted)), Some(2));
}
