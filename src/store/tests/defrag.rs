//! Changes that leave the history move the other records, and change nothing else.

use super::*;
use crate::timers::TimerData;
use copycat_engine::machine::Timer;

/// Keeps the records, so that no other gets the address of one.
fn records(keys: &RecordTree) -> Vec<Record> {
    keys.between(b"stays", Some(b"stayt")).cloned().collect()
}

fn moved(before: &[Record], keys: &RecordTree) -> usize {
    let now = records(keys);
    assert_eq!(before, now);
    before.iter().zip(&now).filter(|(a, b)| a.key().as_ptr() != b.key().as_ptr()).count()
}

/// Puts keys that belong to a new session, and returns that.
fn fill(m: &mut Machine, prefix: &str, count: u32, ttl_ms: u64) -> SessionId {
    let session = m.session();
    for number in 0..count {
        let (key, value) = (format!("{prefix}{number}").into(), LARGE[0].into());
        let (content_type, ephemeral, condition) = ("a/b".into(), true, Condition::Always);
        let put =
            Command::Put { key, value, content_type, ttl_ms, ephemeral, keep: false, condition };
        m.apply_of(session, &put);
    }
    session
}

#[test]
fn records_move_once_a_quarter_of_the_keys_is_gone() {
    let ends: [fn(&mut Machine, SessionId); 3] = [
        |m, _| drop(m.apply(&Command::DeletePrefix { prefix: b"goes".into(), limit: 99 })),
        |m, session| m.close(&[session]),
        |m, _| m.pass(10),
    ];
    for end in ends {
        for (count, expected) in [(15, 0), (40, 50)] {
            let mut m = Machine::with_history(0);
            let owner = fill(&mut m, "stays", 50, 9000);
            let session = fill(&mut m, "goes", count, 10);
            let before = records(&m.0.machine().keys);
            end(&mut m, session);
            let store = m.0.machine();
            assert_eq!((store.len(), moved(&before, &store.keys)), (50, expected));
            assert_eq!(moved(&records(&store.keys), store.keys.of_session(owner).unwrap()), 0);
        }
    }
}

#[test]
fn records_move_when_the_history_has_shrunk_and_stay_shared_with_it() {
    let mut m = Machine::new();
    fill(&mut m, "stays", 50, 0);
    (0..200).for_each(|_| drop(m.put("other", "v", Condition::Always)));
    let index = m.0.applied();
    (0..2).for_each(|_| drop(m.put("stays0", "new", Condition::Always)));
    let in_history = |m: &Machine| {
        let changes = m.0.machine().history.after(index);
        Vec::from_iter(changes.flat_map(|it| [&it.before, &it.after]).flatten().cloned())
    };
    let (before, old) = (records(&m.0.machine().keys), in_history(&m));
    m.apply(&Command::History(copycat_protocol::store::history::Command::Forget(index)));
    let (keys, new) = (&m.0.machine().keys, in_history(&m));
    assert_eq!(moved(&before, keys), 50);
    assert!(old == new && old.iter().zip(&new).all(|(a, b)| !a.is(b)));
    assert!(new[1].is(&new[2]) && new[3].is(keys.get(b"stays0").unwrap()));
}

#[test]
fn session_keeps_no_older_record_of_its_key() {
    let mut m = Machine::new();
    let (owner, key) = (fill(&mut m, "stays", 1, 0), b"stays0".to_vec());
    let inline = Command::Inline { keys: vec![key.clone().into()] };
    for command in [inline, Command::Touch { key, ttl_ms: 5, condition: Condition::Always }] {
        m.apply(&command);
        let store = m.0.machine();
        assert_eq!(moved(&records(&store.keys), store.keys.of_session(owner).unwrap()), 0);
    }
}

#[test]
fn delete_copies_few_records_and_fewer_long_ones() {
    for (length, expected) in [(1, 8), (600, 4)] {
        let mut m = Machine::with_history(0);
        for number in 0..20 {
            m.put(&format!("stays{number}"), &"v".repeat(length), Condition::Always);
        }
        fill(&mut m, "then", 11, 0);
        let before = records(&m.0.machine().keys);
        for key in (0..7).map(|number| format!("then{number}").into()) {
            m.apply(&Command::Delete { key, condition: Condition::Always });
        }
        assert_eq!(moved(&before, &m.0.machine().keys), expected);
    }
}

#[test]
fn cost_of_deletes_counts_the_copies_from_just_before_a_pass_to_its_end() {
    let mut m = Machine::with_history(0);
    let session = fill(&mut m, "owned", 1, 9000);
    fill(&mut m, "goes", 29, 0);
    let delete = |key: &str| Command::Delete { key: key.into(), condition: Condition::Always };
    let (condition, then) = (Predicate::All(vec![]), vec![Operation::Delete { key: vec![] }]);
    let all = encode_operation(&Command::Batch(vec![
        delete("owned0"),
        Command::DeletePrefix { prefix: "owned".into(), limit: 9 },
        Command::Transaction { condition, then, otherwise: vec![], max_bytes: 0 },
    ]));
    let timer = Timer { id: 1, due: 0, data: encode_operation(&TimerData::Key("owned0".into())) };
    for deleted in 1..=10 {
        m.apply(&delete(&format!("goes{deleted}")));
        let tasks = [Task::Command(&all), Task::Close(session), Task::Timer(&timer)];
        let expected = if (6..=9).contains(&deleted) { [28, 9, 9] } else { [4, 1, 1] };
        assert_eq!(tasks.map(|task| m.0.machine().effort(task)), expected, "{deleted}");
    }
}
