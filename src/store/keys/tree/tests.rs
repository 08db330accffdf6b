use super::*;
use crate::keys::record::Meta;
use copycat_testkit::cases;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn of_sorted(records: impl Iterator<Item = Record>) -> RecordTree {
    RecordTree::of_sorted(records.collect(), &SnapshotReader::new(&[], &|_| None))
}

/// Returns keys that differ before, within and behind the bytes that a node keeps of them.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let run = (0u8..3, prop::sample::select(vec![1, 1, 1, 7, 46]));
    prop::collection::vec(run, 0..4)
        .prop_map(|runs| runs.into_iter().flat_map(|(byte, count)| vec![byte; count]).collect())
}

#[test]
fn consumed_records_are_let_go_on_the_way() {
    let records: Vec<_> = (0..200).map(|key| Record::bare(&[key], &[])).collect();
    of_sorted(records.iter().cloned()).consume(|record| {
        let alive = records.iter().filter(|record| !record.is_unshared()).count();
        assert!(alive < 200 - usize::from(record.key()[0]) + WIDTH, "{alive} at {record:?}");
    });
}

#[test]
fn nodes_follow_their_records_in_either_order() {
    fn count(node: &Node<Record>) -> usize {
        let Node::Branch(all) = node else { return 1 };
        1 + all.range(0, all.len()).map(|child| count(&child.node)).sum::<usize>()
    }
    for order in [0, 4095] {
        let mut keys = of_sorted((0..4096u16).map(|n| Record::bare(&n.to_be_bytes(), &[])));
        for n in (0..4096u16).filter(|n| n % 16 > 0) {
            assert!(keys.remove(&(n ^ order).to_be_bytes()).is_some());
        }
        assert!(count(&keys.root) < 400, "{}", count(&keys.root));
    }
}

#[test]
fn key_below_the_bound_of_a_first_child_survives_a_merge() {
    let mut keys = of_sorted((0..32).map(|key| Record::bare(&[key], &[])));
    // The first leaf of the second branch goes, and the next one takes its range.
    (16..20).for_each(|key| drop(keys.remove(&[key])));
    keys.insert(Record::bare(&[16], &[]));
    for key in (4..16).chain(20..32) {
        assert!(keys.remove(&[key]).is_some() && keys.contains_key(&[16]), "{key}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(64)))]
    #[test]
    fn keys_match_btreemap_model(
        steps in prop::collection::vec((any::<u8>(), key(), prop::option::of(key())), 1..300),
    ) {
        let (mut keys, mut plain) = (RecordTree::default(), BTreeMap::<_, Record>::new());
        let mut frozen = (keys.clone(), plain.clone());
        for (step, key, behind) in steps {
            prop_assert_eq!(keys.get(&key), plain.get(&key));
            let within = plain.range(key.clone()..).map(|(_, record)| record);
            let within = within.filter(|r| behind.as_deref().is_none_or(|end| r.key() < end));
            prop_assert!(keys.between(&key, behind.as_deref()).eq(within.clone()));
            let span = Span { first: key.clone(), behind: behind.clone() };
            prop_assert_eq!(keys.count(&span), within.clone().count());
            let newer = within.clone().filter(|record| record.version() >= step.into());
            prop_assert!(keys.stamped(&span, 0, step.into()).eq(newer));
            prop_assert!(keys.between(&key, behind.as_deref()).rev().eq(within.rev()));
            let meta = Meta { version: step.into(), ..Meta::default() };
            let record = Record::bare(&key, &[step]).with(meta);
            match step {
                0 => keys = of_sorted(plain.values().cloned()),
                1..8 => frozen = (keys.clone(), plain.clone()),
                8..14 => {
                    let some = keys.between(&key, None);
                    let some = some.filter(|it| it.resident().unwrap()[0] % 8 > 0);
                    let some: Vec<_> = some.cloned().collect();
                    keys.remove_all(&some);
                    plain.retain(|_, record| !some.contains(record));
                }
                14..30 => {
                    let bare = |end: u8| Record::bare(&[&key[..], &[end]].concat(), &[step]);
                    let run = [0, 1, 1, 2, 3, 4, 9, 7, 8].map(|end| bare(end).with(meta));
                    let expected = run.clone().map(|it| plain.insert(it.key().to_vec(), it));
                    let (mut rest, mut replaced) = (run.into_iter(), Vec::new());
                    keys.insert_all(rest.next(), |old| {
                        replaced.push(old);
                        rest.next()
                    });
                    prop_assert_eq!(replaced, expected);
                }
                30..100 => prop_assert_eq!(keys.remove(&key), plain.remove(&key)),
                _ => prop_assert_eq!(keys.insert(record.clone()), plain.insert(key, record)),
            }
            prop_assert_eq!(keys.len(), plain.len());
            prop_assert!(frozen.0.iter().eq(frozen.1.values()));
        }
        let mut visited = Vec::new();
        frozen.0.consume(|record| visited.push(record.clone()));
        prop_assert!(visited.iter().eq(frozen.1.values()));
        for (key, record) in plain {
            prop_assert_eq!(keys.remove(&key), Some(record));
        }
        prop_assert!(keys.root.len() == 0 && keys.get(b"").is_none());
    }
}
