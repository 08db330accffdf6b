//! Pages of the history lose nothing, and stay within their bounds.

use super::*;
use crate::history::feed::Window;
use crate::{Changes, Follow};
use copycat_protocol::access::Visible;

fn follow(after: u64) -> Follow {
    Follow { range: KeyRange::default(), after: Some(after), limit: 99, values: true }
}

fn page(m: &Logged, cursor: Option<u64>, limit: u64) -> (Vec<u64>, Option<u64>) {
    let range = KeyRange::default();
    match m.ask(Query::Versions(Versions {
        range,
        cursor,
        limit,
        values: true,
        only_deleted: false,
    })) {
        Ok(Answer::Versions { versions, next, .. }) => {
            (versions.iter().map(|it| it.index).collect(), next)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn cursor_outlasts_a_trim() {
    let mut m = Logged::new();
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|key| m.write(&put(key, 1)));
    let (first, cursor) = page(&m, None, 1);
    m.run(Command::Forget(a));
    assert_eq!([first, page(&m, cursor, 9).0], [vec![d], vec![c, b]]);
}

#[test]
fn large_values_end_a_page() {
    let mut m = Logged::new();
    let bytes = usize::try_from(crate::keys::list::PAGE_BYTES / 8).unwrap();
    (0..9).for_each(|key| _ = m.write(&put(&format!("k{key}"), bytes)));
    assert_eq!(page(&m, None, 99).0.len(), 8);
    for (limit, key) in [(2, "k2"), (99, "k8")] {
        let diff = Diff { range: KeyRange::default(), from: 0, to: None, limit, values: true };
        let Ok(Answer::Diff { next, .. }) = m.ask(Query::Diff(diff)) else { panic!() };
        assert_eq!(next, Some(key.into()));
    }
}

#[test]
fn index_that_fits_no_page_is_never_delivered_in_part() {
    let mut m = Logged::new();
    (0..17).for_each(|key| _ = m.write(&put(&key.to_string(), 1 << 20)));
    let deleted = m.write(&delete(""));
    m.undo(deleted);
    let changes =
        |after| m.executor.machine().history_reader().changes(&follow(after), &Visible::ALL);
    let Changes::Page { changes: deletes, through } = changes(deleted - 1) else { panic!() };
    assert_eq!((deletes.len(), through), (17, Some(deleted)));
    assert!(matches!(changes(deleted), Changes::Trimmed { oldest } if oldest == deleted + 1));
    assert!(matches!(changes(0), Changes::Page { changes, .. } if changes.len() == 1));
}

#[test]
fn window_gets_each_change_of_the_journal() {
    let (mut store, mut window) = (Store::default(), Window::default());
    assert!(store.take_journal(Some(u64::MAX)).is_none());
    let mut m = Logged::of(store, 7);
    let [a, b] = ["a", "b"].map(|key| m.write(&put(key, 9)));
    let mut journal = m.executor.machine().feed.journal().cloned().unwrap();
    assert_eq!((journal.first(), journal.bytes()), (Some((&b"a"[..], a)), 2 * (256 + 10)));
    (0..2).for_each(|_| window.take_from(&mut journal));
    assert_eq!([a - 1, a, a].map(|it| window.drop_through(it)), [false, true, false]);
    let all = m.executor.machine().history_reader().changes(&follow(a), &Visible::ALL);
    assert_eq!(window.changes(&follow(0), b, &Visible::ALL), all);
}

#[test]
fn journal_is_given_up_when_it_outgrows_its_memory() {
    for (keys, is_kept) in [(3, true), (30, false)] {
        let mut store = Store::default();
        store.take_journal(Some(4000));
        let mut m = Logged::of(store, 9);
        m.write(&KeyCommand::Batch((0..keys).map(|n| put(&format!("{n}"), 1)).collect()));
        assert_eq!(m.executor.machine().feed.journal().is_some(), is_kept);
    }
}
