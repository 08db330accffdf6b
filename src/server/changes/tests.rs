use super::ranges::Ranges;
use super::state::{Batch, State};
use crate::store::{ChangeKind, Changes, Follow, Journal, KeyChange, KeyRange};
use copycat_protocol::access::Visible;
use copycat_testkit::cases;
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeSet;

fn key() -> impl Strategy<Value = Vec<u8>> {
    vec(prop::sample::select(vec![0, 1, 2, 255]), 0..4)
}

fn range() -> impl Strategy<Value = KeyRange> {
    let bounds = (key(), prop::option::of(key()));
    prop_oneof![
        key().prop_map(KeyRange::of_key),
        key().prop_map(KeyRange::of_prefix),
        bounds.prop_map(|(start, end)| KeyRange { prefix: Vec::new(), start, end }),
    ]
}

#[test]
fn change_looks_only_at_the_ranges_near_its_key() {
    let mut ranges = Ranges::default();
    for n in 0..10_000 {
        ranges.insert(&KeyRange::of_prefix(format!("svc/{n}/").into()).span().into(), (n, 0));
    }
    let mut found = Vec::new();
    assert!(ranges.take(b"svc/1234/a", |name| found.push(name)) < 16);
    assert_eq!(found, [(1234, 0)]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(64)))]
    #[test]
    fn exactly_the_ranges_of_a_key_are_taken(all in vec(range(), 20), keys in vec(key(), 0..8)) {
        let (mut ranges, mut left) = (Ranges::default(), Vec::from_iter((0..).zip(all)));
        left.iter().for_each(|(id, range)| ranges.insert(&range.span().into(), (0, *id)));
        left.drain(..5).for_each(|(id, range)| ranges.remove(&range.span(), (0, id)));
        for key in keys {
            let mut taken = BTreeSet::new();
            ranges.take(&key, |(_, id)| assert!(taken.insert(id)));
            prop_assert!(left.extract_if(.., |it| it.1.contains(&key)).map(|it| it.0).eq(taken));
        }
        prop_assert_eq!(ranges.take_all().count(), left.len());
    }

    /// Batches are matched in slices or lost, while subscriptions begin and notices are taken.
    #[test]
    fn no_change_is_missed(steps in vec((0..20_usize, vec(key(), 0..6), range()), 60)) {
        let (mut state, mut log, mut followed) = (State::default(), Vec::new(), Vec::new());
        state.limit = 4000;
        state.most_memory = 6000;
        state.join(1);
        for (index, (step, keys, range)) in (1..).zip(steps) {
            let kind = ChangeKind::Deleted;
            let change = |key| KeyChange { index, kind, key, version: 0, value: None };
            let changes: Vec<_> = keys.into_iter().map(change).collect();
            let journal = (step > 0).then(|| Journal::of_keys(&changes));
            state.push(Batch { journal, is_readable: true, through: index, revision: 0 });
            log.extend(changes);
            state.work(step * 4);
            state.follow((1, followed.len() as u64), range.span());
            followed.push((range, state.position));
            if step % 3 == 0 {
                continue;
            }
            let (notice, was_due) = (state.take(1), state.due.drain(..).count() == 1);
            prop_assert_eq!(was_due, !notice.changed.is_empty());
            for (id, (range, seen)) in (0..).zip(&mut followed) {
                let news = *seen + 1..=notice.position;
                let due =
                    log.iter().filter(|it| news.contains(&it.index) && range.contains(&it.key));
                let changes: Vec<_> = due.cloned().collect();
                let changed = notice.changed.iter().find(|it| it.0 == id);
                let quiet = changed.map_or(notice.position, |it| it.1);
                prop_assert!(changes.iter().all(|it| it.index > quiet));
                if let Some(window) = state.window(quiet) {
                    let (range, after) = (range.clone(), Some(quiet));
                    let follow = Follow { range, after, limit: 999, values: false };
                    let mut page = window.changes(&follow, notice.position, &Visible::ALL);
                    // These journals have only keys.
                    if let Changes::Page { changes, .. } = &mut page {
                        for change in changes {
                            change.version = 0;
                        }
                    }
                    prop_assert_eq!(page, Changes::Page { changes, through: None });
                }
                *seen = notice.position;
            }
        }
    }
}
