//! The index of the history, its count of bytes, and watches that resume behind it.

use super::*;
use crate::{Changes, Follow};
use copycat_engine::machine::restored;
use copycat_protocol::access::Visible;
use proptest::prelude::*;

impl Logged {
    fn changes(&self, range: &KeyRange, after: u64) -> Changes {
        let follow = Follow { range: range.clone(), after: Some(after), limit: 999, values: true };
        self.executor.machine().history_reader().changes(&follow, &Visible::ALL)
    }
}

#[test]
fn quiet_range_costs_only_its_own_changes() {
    let mut m = Logged::new();
    for n in 0..3000 {
        m.write(&put(&if n % 1000 == 500 { "5/x".into() } else { n.to_string() }, 1));
    }
    let (log, span) = (m.executor.machine().history.log(), KeyRange::of_prefix("5/".into()).span());
    for backwards in [false, true] {
        let examined: Vec<_> = log.candidates(&span, 0..3000, backwards).collect();
        assert!(examined.len() < 10 && [500, 1500, 2500].iter().all(|at| examined.contains(at)));
    }
}

#[test]
fn values_count_once_from_level_6_on() {
    let mut m = Logged::at_level(5);
    (0..3).for_each(|_| _ = m.write(&put("a", 1000)));
    assert_eq!(m.summary().bytes, 3 * 257 + 5000);
    m.executor.raise_level(6);
    m.write(&delete("a"));
    assert_eq!(m.summary().bytes, 4 * 257 + 3000);
}

#[test]
fn no_watch_resumes_across_a_restore() {
    let (mut m, range) = (Logged::new(), KeyRange::of_key("a".into()));
    let [before, _] = ["a", "b"].map(|key| m.write(&put(key, 1)));
    let (mut bytes, _) = m.executor.freeze().write();
    restored::mark(&mut bytes, 0).expect("a state");
    m.executor.install(&bytes, &|_| None).expect("a state");
    let [after, _] = ["b", "b"].map(|key| m.write(&put(key, 1)));
    m.run(Command::SetBudget(Some(0)));
    m.reload();
    assert!(matches!(m.changes(&range, before), Changes::Trimmed { .. }));
    assert!(matches!(m.changes(&range, after), Changes::Page { .. }));
}

proptest! {
    #[test]
    fn watch_resumes_exactly_if_it_missed_nothing(
        writes in prop::collection::vec(("[abc][ab]?", any::<bool>()), 1..30),
        budget in 0..3000_u64,
    ) {
        let [mut short, whole] = [budget, 1 << 30].map(|budget| {
            let mut m = Logged::new();
            m.run(Command::SetBudget(Some(budget)));
            for (key, is_put) in &writes {
                m.write(&if *is_put { put(key, 1) } else { delete(key) });
            }
            m
        });
        short.reload();
        let oldest = short.summary().oldest;
        for range in [KeyRange::of_key("a".into()), KeyRange::of_prefix("b".into())] {
            for after in 0..=whole.index() {
                let due = match whole.changes(&range, after) {
                    Changes::Page { changes, .. }
                        if changes.iter().any(|it| it.index <= oldest) =>
                    {
                        Changes::Trimmed { oldest }
                    }
                    page => page,
                };
                prop_assert_eq!(short.changes(&range, after), due);
            }
        }
    }
}
