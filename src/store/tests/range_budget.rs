//! Ranges that are taken whole, and `keep` inside other commands.

use super::*;
use copycat_protocol::store::limits::{WHOLE_ITEMS, WHOLE_RANGES};

fn transaction(then: Vec<Operation>) -> Command {
    let condition = Predicate::All(Vec::new());
    Command::Transaction { condition, then, otherwise: Vec::new(), max_bytes: 4 << 20 }
}

fn set(key: String) -> Operation {
    Operation::Put { key: key.into(), value: Vec::new(), content_type: String::new(), ttl_ms: 0 }
}

fn range(prefix: &str) -> KeyRange {
    KeyRange::of_prefix(prefix.into())
}

fn list_all(prefix: &str, max_bytes: u64) -> Operation {
    let (range, limit, descending, values) = (range(prefix), WHOLE_ITEMS, false, true);
    Operation::ListAll(Scan {
        range,
        from: None,
        descending,
        limit,
        max_bytes,
        separator: None,
        values,
    })
}

fn filled(keys: usize) -> Machine {
    let mut m = Machine::new();
    m.apply(&transaction(
        (0..keys).map(|it| set(format!("a/{it}"))).chain([set("b".into())]).collect(),
    ));
    m
}

#[test]
fn delete_takes_its_whole_range() {
    let mut m = filled(10_500);
    let deleted = m.apply(&Command::DeleteAll { range: range("a/") });
    assert_eq!(
        (deleted, m.0.machine().len()),
        (Output::DeletedMany { deleted: 10_500, more: false }, 1)
    );
}

#[test]
fn transaction_lists_and_deletes_all_that_its_earlier_operations_leave() {
    let mut m = filled(1500);
    let delete = Operation::DeleteAll { range: range("a/") };
    let output = m.apply(&transaction(vec![set("a/new".into()), list_all("a/", 1 << 20), delete]));
    let Output::Transaction { results, .. } = output else { panic!("{output:?}") };
    assert!(
        matches!(&results[1], OperationOutput::Page { items, next: None } if items.len() == 1501)
    );
    assert_eq!(results[2], OperationOutput::DeletedMany { deleted: 1501, more: false });
    assert_eq!(m.0.machine().len(), 1);
}

#[test]
fn transaction_whose_list_would_be_cut_has_no_effect() {
    let mut m = filled(1500);
    let delete = Operation::DeleteAll { range: range("b") };
    assert_eq!(m.apply(&transaction(vec![delete, list_all("a/", 1000)])), Output::RangeTooLarge);
    assert_eq!(m.0.machine().len(), 1501);
}

#[test]
fn parts_of_a_batch_share_the_limit() {
    let mut m = filled(1000);
    let lists = |count| transaction(vec![list_all("a/", 1 << 20); count]);
    let small = |command| match command {
        Command::Transaction { condition, then, otherwise, .. } => {
            Command::Transaction { condition, then, otherwise, max_bytes: 1 << 20 }
        }
        other => other,
    };
    let batch = vec![small(lists(100)), Command::DeleteAll { range: range("b") }];
    let Output::Batch(outputs) = m.apply(&Command::Batch(batch)) else { panic!("no batch") };
    assert!(matches!(outputs[..], [Output::Transaction { .. }, Output::RangeTooLarge]));
}

#[test]
fn they_need_level_8_and_are_bounded_in_number() {
    let delete = Command::DeleteAll { range: range("a") };
    let level = |command: &Command| traits(&encode_operation(command)).map(|it| it.level);
    let many = |count: u64| Command::Batch((0..count).map(|_| delete.clone()).collect());
    assert_eq!([WHOLE_RANGES, WHOLE_RANGES + 1].map(|it| level(&many(it))), [Some(8), None]);
    assert_eq!(level(&transaction(vec![list_all("a", 9)])), Some(8));
}

#[test]
fn keep_works_in_a_transaction_in_a_batch_and_with_return() {
    let put = |ttl_ms, keep| {
        let (key, value, content_type) = (b"k".to_vec(), b"v".to_vec(), String::new());
        let (ephemeral, condition) = (false, Condition::Always);
        Command::Put { key, value, content_type, ttl_ms, ephemeral, keep, condition }
    };
    let (key, value, content_type) = (b"k".to_vec(), b"v".to_vec(), String::new());
    for command in [
        transaction(vec![Operation::PutKeeping { key, value, content_type, ttl_ms: 0 }]),
        Command::Batch(vec![put(0, true)]),
        Command::Returning { command: put(0, true).into(), max_bytes: 999 },
    ] {
        let mut m = Machine::new();
        m.apply(&put(5000, false));
        assert_eq!(traits(&encode_operation(&command)).map(|it| it.level), Some(8));
        m.apply(&command);
        let meta = m.0.machine().keys.get(b"k".as_slice()).unwrap().meta();
        assert_eq!((meta.version, meta.expiry.map(|it| it.ttl_ms)), (2, Some(5000)), "{command:?}");
    }
}
