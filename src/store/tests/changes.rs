//! The window of changes.

use super::*;

/// Returns a page as text, and its end; or the oldest index.
fn page(
    m: &Machine,
    range: KeyRange,
    after: u64,
    limit: u64,
) -> Result<(String, Option<u64>), u64> {
    let line = |c: &KeyChange| format!("{} {:?} {};", c.index, c.kind, c.key.escape_ascii());
    match m.ask(&Query::Changes(Follow { range, after: Some(after), limit, values: true })) {
        Answer::Changes(Changes::Page { changes, through }) => {
            Ok((changes.iter().map(line).collect(), through))
        }
        Answer::Changes(Changes::Trimmed { oldest }) => Err(oldest),
        other => panic!("{other:?}"),
    }
}

#[test]
fn pages_have_the_changes_of_their_range_and_never_split_an_index() {
    let mut m = Machine::new();
    for key in ["a", "ab", "a"] {
        m.put(key, "x", Condition::Always);
    }
    m.put_for("b", 10);
    m.apply(&Command::DeletePrefix { prefix: "a".into(), limit: 10 });
    m.pass(10);
    let of_a = "1 Created a;3 Replaced a;5 Deleted a;";
    assert_eq!(page(&m, KeyRange::of_key("a".into()), 0, 9), Ok((of_a.into(), None)));
    let all = |after| page(&m, KeyRange::default(), after, 1);
    assert_eq!(all(4), Ok(("5 Deleted a;5 Deleted ab;".into(), Some(5))));
    assert_eq!(all(5), Ok(("6 Expired b;".into(), None)));
    assert_eq!(all(99), Ok((String::new(), None)));
}

#[test]
fn a_full_window_drops_whole_indexes() {
    let mut m = Machine::with_history(600);
    for key in ["a", "b", "c", "d"] {
        m.put(key, "x", Condition::Always);
    }
    assert_eq!(page(&m, KeyRange::default(), 1, 9), Err(2));
    assert_eq!(page(&m, KeyRange::default(), 2, 9), Ok(("3 Created c;4 Created d;".into(), None)));
    m.apply(&Command::DeletePrefix { prefix: Vec::new(), limit: 10 });
    assert_eq!(page(&m, KeyRange::default(), 3, 9), Err(4));
    // The newest index stays, however large it is.
    assert_eq!(page(&m, KeyRange::default(), 4, 9).unwrap().0.matches("5 Deleted").count(), 4);
}

#[test]
fn an_index_that_fits_into_no_page_counts_as_trimmed() {
    let mut m = Machine::new();
    m.put("a", "x", Condition::Always);
    m.put("b", &"x".repeat(17 << 20), Condition::Always);
    assert_eq!(page(&m, KeyRange::default(), 0, 9), Ok(("1 Created a;".into(), Some(1))));
    assert_eq!(page(&m, KeyRange::default(), 1, 9), Err(2));
}
