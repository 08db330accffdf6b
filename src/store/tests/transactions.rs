//! Operations and conditions of transactions on numbers, ranges and sessions.

use super::*;

fn always() -> Predicate {
    Predicate::All(vec![])
}

fn add(key: &str, by: i64) -> Operation {
    Operation::Add { key: key.into(), by }
}

fn list(prefix: &str, limit: u64) -> Operation {
    Operation::List(Scan {
        range: KeyRange::of_prefix(prefix.into()),
        from: None,
        descending: false,
        limit,
        max_bytes: 1000,
        separator: None,
        values: true,
    })
}

fn delete(prefix: &str, limit: u64) -> Operation {
    Operation::DeleteRange { range: KeyRange::of_prefix(prefix.into()), limit }
}

fn ephemeral(key: &str, session: SessionId) -> Operation {
    let (key, content_type) = (key.into(), String::new());
    Operation::PutEphemeral { key, value: LARGE[0].into(), content_type, ttl_ms: 0, session }
}

#[test]
fn each_operation_sees_the_effects_of_those_before_it() {
    let mut m = Machine::new();
    for key in ["a/1", "a/2", "a/3"] {
        m.put(key, "7", Condition::Always);
    }
    let then = vec![
        add("a/1", 1),
        delete("a/", 2),
        add("a/1", 1),
        put("a/2", "new"),
        list("a/", 2),
        Operation::Delete { key: b"a/1".to_vec() },
    ];
    let Output::Transaction { results, .. } = m.transaction(always(), then, vec![]) else {
        panic!("it is executed")
    };
    assert_eq!(results[0], OperationOutput::Added { value: 8 });
    assert_eq!(results[1], OperationOutput::DeletedMany { deleted: 2, more: true });
    assert_eq!(results[2], OperationOutput::Added { value: 1 });
    let OperationOutput::Page { items, next } = &results[4] else { panic!("{results:?}") };
    let value = |item: &Listed| match item {
        Listed::Key(item) => String::from_utf8(item.value.clone()).expect("text"),
        Listed::Prefix(_) => panic!("nothing is folded"),
    };
    let values: Vec<String> = items.iter().map(value).collect();
    assert_eq!((values, next), (vec!["1".into(), "new".into()], &Some(b"a/3".to_vec())));
    assert_eq!(results[5], OperationOutput::Deleted { version: Some(4) });
}

#[test]
fn a_transaction_that_cannot_be_executed_has_no_effect() {
    let mut m = Machine::with_history(0);
    m.put("text", "many", Condition::Always);
    m.put("n", "1", Condition::Always);
    let session = m.session();
    let before = m.0.machine().clone();
    let long = "x".repeat(60);
    for (then, output) in [
        (vec![add("n", 1), add("text", 1)], Output::NotANumber),
        (vec![put("n", "x"), add("n", 1)], Output::NotANumber),
        (vec![add("n", i64::MAX)], Output::OutOfRange),
        (vec![add("n", 1), ephemeral("e", 0)], Output::NoSession),
        (vec![add("n", 1), ephemeral("e", 99)], Output::SessionNotOpen { session: 99 }),
        (vec![put("a", &long), list("a", 9), list("a", 9)], Output::ResultTooLarge),
    ] {
        assert_eq!(m.transaction(always(), then.clone(), vec![]), output, "{then:?}");
        assert!(*m.0.machine() == before, "{then:?}");
    }
    // What is deleted in between is not read, nor added to.
    let then = vec![put("a", &long), list("a", 9), delete("", 9), list("a", 9), add("text", 1)];
    assert!(matches!(m.transaction(always(), then, vec![]), Output::Transaction { .. }));
    let then = vec![ephemeral("e", session)];
    assert!(matches!(m.transaction(always(), then, vec![]), Output::Transaction { .. }));
    assert_eq!((m.get("e").map(|i| i.session), m.0.live()), (Some(session), 1));
    m.close(&[session]);
    assert_eq!((m.get("e"), m.0.live()), (None, 0));
}

#[test]
fn conditions_compare_versions_values_and_ranges() {
    use Predicate as P;
    let mut m = Machine::new();
    m.put("n", "10", Condition::Always);
    m.put("t", "b", Condition::Always);
    let key = |key: &str| key.as_bytes().to_vec();
    let version = |name, above, below| P::VersionBetween { key: key(name), above, below };
    let value = |name, above: Option<&str>, below: Option<&str>| P::ValueBetween {
        key: key(name),
        above: above.map(Into::into),
        below: below.map(Into::into),
    };
    let number = |name, above, below| P::NumberBetween { key: key(name), above, below };
    let empty = |start: &str, end: &str, empty| P::Empty {
        range: KeyRange { start: key(start), end: Some(key(end)), ..KeyRange::default() },
        empty,
    };
    for (predicate, holds) in [
        (version("t", Some(1), Some(3)), true),
        (version("t", Some(2), None), false),
        (version("none", None, Some(1)), true),
        (value("t", Some("a"), Some("c")), true),
        (value("t", None, Some("b")), false),
        (value("none", None, Some("z")), false),
        (value("n", Some("9"), None), false),
        (number("n", Some(9), Some(11)), true),
        (number("n", Some(10), None), false),
        (number("t", None, Some(100)), false),
        (number("none", None, Some(100)), false),
        (empty("o", "t", true), true),
        (empty("n", "t", true), false),
        (empty("n", "t", false), true),
        (empty("t", "a", true), true),
    ] {
        let output = m.transaction(predicate.clone(), vec![], vec![]);
        let expected = Output::Transaction { succeeded: holds, results: vec![] };
        assert_eq!(output, expected, "{predicate:?}");
    }
}
