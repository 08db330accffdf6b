//! Lists and counts for a caller that may read only some names.

use super::*;
use copycat_engine::machine::QueryContext;
use copycat_protocol::access::{Access, AccessChange, NewToken, Right, Rights, Role, Rule};

const VISIBLE: [&str; 5] = ["b", "b1", "c", "e", "e1"];

/// Calls `ask` for a caller whose two roles give the prefixes `b`, `c` and `e`.
fn with<T>(ask: impl FnOnce(&Store, Rights<'_>) -> T) -> T {
    let mut m = Machine::new();
    let session = m.session();
    for name in VISIBLE.into_iter().chain(["a", "a1", "d", "d1", "f"]) {
        m.apply_of(
            session,
            &Command::Lock { lock: name.into(), mode: LockMode::Shared, wait_ms: 0, queue: false },
        );
        let (key, value, content_type) = (name.into(), Vec::new(), String::new());
        let condition = Condition::Always;
        let put = Command::Put {
            key,
            value,
            content_type,
            ttl_ms: 0,
            ephemeral: true,
            keep: false,
            condition,
        };
        m.apply_of(session, &put);
    }
    let read = Some(Right::Read);
    let rule = |prefix| Rule { prefix: vec![prefix], keys: read, locks: read };
    let role = |name: &str| {
        let role = Role { rules: name.bytes().map(rule).collect(), ..Role::default() };
        AccessChange::PutRole(name.into(), role)
    };
    let token = NewToken { roles: vec!["be".into(), "c".into()], ..NewToken::admin([2; 32]) };
    let changes =
        [AccessChange::Enable([1; 32]), role("be"), role("c"), AccessChange::CreateToken(token)];
    let table = (1..).zip(changes).fold(Access::default(), |table, (index, change)| {
        table.changed(change, 1, (index, 0)).expect("a change")
    });
    ask(m.0.machine(), table.rights(4, 0).expect("a token"))
}

fn answer(query: Query) -> Answer {
    with(|store, rights| QueryContext::detached(0, rights, |it| store.answer(query, it)))
        .expect("some names")
        .expect("a valid query")
}

#[test]
fn hidden_spans_and_filtered_changes_add_to_the_cost() {
    let range = KeyRange::default;
    let all = [
        Query::Get { key: b"b".into() },
        Query::Count { range: KeyRange::of_prefix(b"b".into()), from: None },
        Query::Count { range: range(), from: None },
        Query::Locks { after: None, limit: 1 },
        Query::Changes(Follow { range: range(), after: Some(0), limit: 1, values: false }),
        Query::Holdings { session: 1, limit: 1 },
    ];
    let added = all.map(|query| {
        let query = encode_operation(&query);
        with(|it, rights| {
            it.costs().encoded_query_cost(&query, rights)
                - it.costs().encoded_query_cost(&query, Rights::ALL)
        })
    });
    assert_eq!(added, [0, 0, 3, 3, 1, 6]);
}

#[test]
fn list_of_locks_skips_exactly_the_hidden_ones() {
    let Answer::Locks { locks, .. } = answer(Query::Locks { after: None, limit: 9 }) else {
        panic!()
    };
    assert!(locks.iter().map(|lock| &lock.lock).eq(VISIBLE.map(str::as_bytes)));
}

#[test]
fn hidden_names_do_not_use_up_the_limit_of_holdings() {
    for limit in 0..7 {
        let names: Vec<Vec<u8>> = (0..limit).zip(VISIBLE).map(|(_, name)| name.into()).collect();
        let expected = Answer::Holdings { locks: names.clone(), keys: names };
        assert_eq!(answer(Query::Holdings { session: 1, limit }), expected);
    }
}

#[test]
fn count_has_the_visible_keys_within_its_bounds() {
    for start in ["", "a1", "b", "b1"] {
        for end in ["b2", "c", "c1", "d1", "e", "e1", "z"] {
            let range = KeyRange { prefix: vec![], start: start.into(), end: Some(end.into()) };
            let count = VISIBLE.iter().filter(|key| range.contains(key.as_bytes())).count() as u64;
            let counted = answer(Query::Count { range, from: None });
            assert_eq!(counted, Answer::Count { count, next: None }, "{start} to {end}");
        }
    }
}
