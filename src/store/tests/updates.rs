//! Numbers, new lifetimes, generated keys, and commands that return what was there before.

use super::*;

fn add(key: &str, by: i64) -> Command {
    Command::Add { key: key.into(), by, ttl_ms: 0, condition: Condition::Always }
}

fn touch(key: &str, ttl_ms: u64) -> Command {
    Command::Touch { key: key.into(), ttl_ms, condition: Condition::Always }
}

fn create(prefix: &str, value: &str) -> Command {
    let (prefix, value, content_type) = (prefix.into(), value.into(), String::new());
    Command::Create { prefix, value, content_type, ttl_ms: 0, ephemeral: false }
}

fn returning(command: Command, max_bytes: u64) -> Command {
    Command::Returning { command: Box::new(command), max_bytes }
}

fn delete_prefix(prefix: &str, limit: u64) -> Command {
    Command::DeletePrefix { prefix: prefix.into(), limit }
}

/// Returns the output of a command that returns keys, and their names.
fn returned(output: Output) -> (Output, Vec<String>) {
    let Output::Returned { output, items } = output else { panic!("{output:?}") };
    (*output, items.into_iter().map(|i| String::from_utf8(i.key).expect("text")).collect())
}

#[test]
fn sum_keeps_everything_but_the_value() {
    let mut m = Machine::new();
    let session = m.session();
    assert_eq!(m.apply(&add("new", 5)), Output::Added { value: 5 });
    assert_eq!(m.get("new").map(|i| i.content_type), Some("text/plain; charset=utf-8".into()));
    let watch = Command::Watch { target: Target::Key(b"n".to_vec()), values: true, limit: 9 };
    m.apply_of(session, &watch);
    m.apply_of(
        session,
        &Command::Put {
            key: b"n".to_vec(),
            value: b" -7\n".to_vec(),
            content_type: "x/y".into(),
            ttl_ms: 500,
            ephemeral: true,
            keep: false,
            condition: Condition::Always,
        },
    );
    m.pass(400);
    assert_eq!(m.apply(&add("n", 10)), Output::Added { value: 3 });
    let item = m.get("n").expect("there");
    let (version, created) = (m.0.applied(), item.created_index);
    assert_eq!((item.value.as_slice(), item.version), (&b"3"[..], version));
    assert!(created < version && item.content_type == "x/y");
    assert_eq!((item.ttl_ms, item.session), (500, session));
    let batches = m.event_batches(session);
    assert!(matches!(&batches.last().expect("events").1[..], [Event::Put { created: false, .. }]));
    m.pass(100);
    assert_eq!(m.get("n"), None, "its lifetime went on");
    m.apply(&add("n", 1));
    m.pass(10_000);
    assert!(m.get("n").is_some(), "the new key has none");
}

#[test]
fn what_cannot_be_added_changes_nothing() {
    let mut m = Machine::new();
    m.put("text", "many", Condition::Always);
    m.put("most", &i64::MAX.to_string(), Condition::Always);
    assert_eq!(m.apply(&add("text", 1)), Output::NotANumber);
    assert_eq!(m.apply(&add("most", 1)), Output::OutOfRange);
    let absent =
        Command::Add { key: b"most".to_vec(), by: -1, ttl_ms: 0, condition: Condition::Absent };
    assert_eq!(m.apply(&absent), Output::ConditionFailed { version: Some(2) });
    assert_eq!(m.get("most").map(|i| i.version), Some(2));
}

#[test]
fn touched_key_lives_anew_with_the_same_version() {
    let mut m = Machine::new();
    assert_eq!(m.apply(&touch("a", 500)), Output::KeyNotFound);
    m.put_for("a", 500);
    m.pass(400);
    assert_eq!(m.apply(&touch("a", 300)), Output::Touched { version: 2 });
    assert_eq!(m.get("a").map(|i| (i.version, i.ttl_ms)), Some((2, 300)));
    m.pass(299);
    assert!(m.get("a").is_some());
    let m2 = &mut m.again();
    m2.pass(1);
    assert_eq!((m2.get("a"), m2.0.next_due()), (None, None));
    m.apply(&touch("a", 0));
    assert_eq!(m.0.next_due(), None);
}

#[test]
fn created_keys_are_in_the_order_of_their_creation() {
    let mut m = Machine::new();
    let name = |number: u64, rest: &str| format!("q/{number:020}{rest}").into_bytes();
    assert_eq!(m.apply(&create("q/", LARGE[0])), Output::Created { key: name(1, "") });
    let batch = vec![create("q/", LARGE[1]), create("q/", "small"), create("q/", LARGE[2])];
    let batch = Command::Batch(batch);
    let created = [name(2, ""), name(2, "-000001"), name(2, "-000002")];
    let outputs = created.map(|key| Output::Created { key }).to_vec();
    assert_eq!(m.apply(&batch), Output::Batch(outputs));
    m.put(&format!("q/{:020}", 4), "a guess", Condition::Always);
    let behind = Output::Created { key: name(4, &format!(".{:020}", 4)) };
    assert_eq!(m.apply(&create("q/", "behind")), behind, "nothing is overwritten");
    let last = m.apply(&create("q/", "last"));
    assert_eq!(last, Output::Created { key: name(5, "") });
    // A snapshot refers to the entries of the large values.
    let log = [create("q/", LARGE[0]), batch];
    let resolve = |index| match index {
        1 | 2 => log.get(usize::from(index == 2)).map(encode_operation),
        _ => None,
    };
    let mut executor = Executor::new(Store::default());
    executor.install(&m.0.freeze().write().0, &resolve).expect("a snapshot");
    assert!(executor.machine() == m.0.machine());
    let mut taken = Vec::new();
    while let (Output::DeletedMany { deleted: 1, .. }, names) =
        returned(m.apply(&returning(delete_prefix("q/", 1), 1000)))
    {
        taken.extend(names);
    }
    assert!(taken.len() == 7 && taken.is_sorted(), "{taken:?}");
}

#[test]
fn previous_values_are_returned() {
    let mut m = Machine::new();
    let put = |condition| Command::Put {
        key: b"a".to_vec(),
        value: b"new".to_vec(),
        content_type: "t".into(),
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition,
    };
    let delete = || Command::Delete { key: b"a".to_vec(), condition: Condition::Always };
    let first = returned(m.apply(&returning(put(Condition::Always), 100)));
    assert_eq!(first, (Output::Put { created: true }, vec![]));
    let Output::Returned { items, .. } = m.apply(&returning(put(Condition::Always), 5)) else {
        panic!("it returns something")
    };
    assert_eq!((items[0].value.as_slice(), items[0].version), (&b"new"[..], 1));
    assert_eq!(m.apply(&returning(put(Condition::Always), 4)), Output::ResultTooLarge);
    let failed = Output::ConditionFailed { version: Some(2) };
    assert_eq!(m.apply(&returning(put(Condition::Absent), 0)), failed);
    assert_eq!(m.get("a").map(|i| i.version), Some(2));
    let gone = returned(m.apply(&returning(delete(), 100)));
    assert_eq!(gone, (Output::Deleted { version: Some(2) }, vec!["a".into()]));
    let gone = returned(m.apply(&returning(delete(), 100)));
    assert_eq!(gone, (Output::Deleted { version: None }, vec![]));
}

#[test]
fn no_more_is_deleted_than_returned() {
    let mut m = Machine::new();
    for key in ["a/1", "a/2", "a/3", "b"] {
        m.put(key, "0123456789", Condition::Always);
    }
    // Each of them has 23 bytes, with its media type.
    let mut take = |range: &KeyRange, limit, max_bytes| {
        m.apply(&returning(Command::DeleteRange { range: range.clone(), limit }, max_bytes))
    };
    let all = KeyRange::of_prefix(b"a/".to_vec());
    assert_eq!(take(&all, 9, 22), Output::ResultTooLarge);
    let (output, names) = returned(take(&all, 9, 50));
    assert_eq!(output, Output::DeletedMany { deleted: 2, more: true });
    assert_eq!(names, ["a/1", "a/2"]);
    let rest = KeyRange { end: Some(b"b".to_vec()), ..KeyRange::default() };
    let (output, names) = returned(take(&rest, 1, 50));
    assert_eq!(
        (output, names),
        (Output::DeletedMany { deleted: 1, more: false }, vec!["a/3".into()])
    );
    let nothing = (Output::DeletedMany { deleted: 0, more: false }, vec![]);
    assert_eq!(returned(take(&rest, 1, 0)), nothing);
    assert_eq!(m.0.machine().len(), 1);
}

#[test]
fn new_items_sort_after_imported_ones_and_no_name_is_used_twice() {
    let [low, high] = [3, 900].map(|number| format!("{number:020}"));
    for last in [
        low.clone(),
        format!("{high}-000007"),
        format!("{high}.{high}"),
        format!("{high}.{low}"),
        u64::MAX.to_string(),
    ] {
        let (mut m, last) = (Machine::new(), format!("q/{last}"));
        m.put(&last, "imported", Condition::Always);
        m.put("q/19 is no item", "", Condition::Always);
        let mut keys = vec![last.into_bytes()];
        for _ in 0..3 {
            let pushed = m.apply(&Command::Batch(vec![create("q/", LARGE[0]); 2]));
            let Output::Batch(outputs) = pushed else { panic!("{pushed:?}") };
            keys.extend(outputs.into_iter().map(|output| match output {
                Output::Created { key } => key,
                other => panic!("{other:?}"),
            }));
            m.delete(str::from_utf8(&keys[keys.len() - 1]).expect("text"), Condition::Always);
        }
        assert!(keys.is_sorted_by(|a, b| a < b), "{keys:?}");
        assert!(keys[5].len() <= keys[1].len(), "names do not grow");
        let resolve = |_| Some(encode_operation(&Command::Batch(vec![create("q/", LARGE[0]); 2])));
        let mut executor = Executor::new(Store::default());
        executor.install(&m.0.freeze().write().0, &resolve).expect("a snapshot");
        assert!(executor.machine() == m.0.machine());
    }
}

#[test]
fn one_item_of_an_entry_may_exceed_a_generous_limit_at_the_fifth_level() {
    let (max_bytes, large) = (64 * 1024, "x".repeat(1024 * 1024));
    let transaction = |key: &str| Command::Transaction {
        condition: Predicate::All(vec![]),
        then: vec![get(key), Operation::Delete { key: key.into() }],
        otherwise: vec![],
        max_bytes,
    };
    let delete = |key: &str| Command::Delete { key: key.into(), condition: Condition::Always };
    for takes in [
        ["", ""].map(|prefix| returning(delete_prefix(prefix, 9), max_bytes)),
        ["a", "b"].map(|key| returning(delete(key), max_bytes)),
        ["a", "b"].map(transaction),
    ] {
        let mut m = Machine::at_level(4);
        m.put("a", &large, Condition::Always);
        m.put("b", &large, Condition::Always);
        assert_eq!(m.apply(&takes[0]), Output::ResultTooLarge);
        m.0.raise_level(5);
        assert_eq!(m.apply(&returning(delete("a"), 1000)), Output::ResultTooLarge);
        m.apply(&Command::Batch(takes.to_vec()));
        assert!(m.get("a").is_none() && m.get("b").is_some());
        assert!(encode_operation(&m.apply(&takes[1])).len() > large.len());
        assert!(m.0.machine().is_empty());
    }
}

fn put_typed(key: &str, value: &str, content_type: &str) -> Command {
    Command::Put {
        key: key.into(),
        value: value.into(),
        content_type: content_type.into(),
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition: Condition::Always,
    }
}

#[test]
fn put_without_a_type_keeps_a_boolean_from_level_9() {
    use copycat_protocol::store::ScalarKind;
    let type_of = |m: &Machine| m.get("flag").map(|item| item.content_type);
    let mut m = Machine::at_level(9);
    m.apply(&put_typed("flag", "true", "application/json"));
    assert_eq!(m.apply(&put_typed("flag", "false", "")), Output::Put { created: false });
    assert_eq!(type_of(&m).as_deref(), Some("application/json"));
    let mistyped = returning(put_typed("flag", "off", ""), 1000);
    assert_eq!(m.apply(&mistyped), Output::TypeMismatch(ScalarKind::Boolean));
    assert_eq!(m.get("flag").map(|item| item.value), Some(b"false".to_vec()));
    m.apply(&put_typed("flag", "off", "text/plain"));
    m.apply(&put_typed("flag", "true", ""));
    assert_eq!(type_of(&m).as_deref(), Some("text/plain; charset=utf-8"));

    let mut m = Machine::at_level(8);
    m.apply(&put_typed("flag", "true", "application/json"));
    assert_eq!(m.apply(&put_typed("flag", "off", "")), Output::Put { created: false });
    assert_eq!(type_of(&m).as_deref(), Some(""));
}

#[test]
fn sum_gives_its_ttl_to_a_permanent_counter_from_level_9() {
    let add = |key: &str| Command::Add {
        key: key.into(),
        by: 1,
        ttl_ms: 500,
        condition: Condition::Always,
    };
    let mut m = Machine::at_level(8);
    m.put("n", "0", Condition::Always);
    m.apply(&add("n"));
    assert_eq!(m.get("n").map(|item| item.ttl_ms), Some(0));

    let mut m = Machine::at_level(9);
    m.put("n", "0", Condition::Always);
    let counted = returning(add("n"), 0);
    assert_eq!(m.apply(&counted), Output::AddedExpiring { value: 1, expires_in_ms: 500 });
    m.pass(400);
    assert_eq!(m.apply(&counted), Output::AddedExpiring { value: 2, expires_in_ms: 100 });
    m.pass(100);
    assert_eq!(m.get("n"), None);

    let session = m.session();
    let mut ephemeral = put_typed("mine", "0", "");
    if let Command::Put { ephemeral, .. } = &mut ephemeral {
        *ephemeral = true;
    }
    m.apply_of(session, &ephemeral);
    assert_eq!(m.apply(&returning(add("mine"), 0)), Output::Added { value: 1 });
}
