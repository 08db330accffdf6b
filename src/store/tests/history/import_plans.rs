//! What an import compares, what it prunes, and what its preview shows.

use super::imports::import;
use super::*;
use crate::tests::sessions::registration;
use copycat_engine::sessions::Limits;
use copycat_protocol::store::import::{Import, Imported, Obstacle, Preview};

fn typed(value: &str, content_type: &str, ttl_ms: u64) -> KeyCommand {
    let mut command = put_with("a/1", value.into(), ttl_ms, false);
    let KeyCommand::Put { content_type: own, .. } = &mut command else { unreachable!() };
    *own = content_type.into();
    command
}

/// Returns a put with a media type, as each import over HTTP has.
fn put(key: &str, bytes: usize) -> KeyCommand {
    let mut command = super::put(key, bytes);
    let KeyCommand::Put { content_type, .. } = &mut command else { unreachable!() };
    *content_type = "text/plain".into();
    command
}

impl Logged {
    fn put_ephemeral(&mut self, key: &str) {
        self.entry(Kind::Register, &registration(Limits { events: 9, event_bytes: 999 }, 0));
        self.session = self.index();
        self.write(&put_with(key, b"x".into(), 0, true));
        self.session = 0;
    }

    fn preview(&self, import: Import) -> Preview {
        match self.ask_of_keys(&KeyQuery::Import(import)) {
            Some(KeyAnswer::Import(Ok(preview))) => preview,
            other => panic!("{other:?}"),
        }
    }

    fn keys(&self) -> Vec<String> {
        self.state().into_keys().map(|key| String::from_utf8(key).unwrap()).collect()
    }
}

#[test]
fn key_is_left_alone_only_if_its_value_its_type_and_its_ttl_are_the_same() {
    for (new, changed) in [
        (typed("false", "text/plain", 9000), 0),
        (typed("falsy", "text/plain", 9000), 1),
        (typed("false!", "text/plain", 9000), 1),
        (typed("false", "application/json", 9000), 1),
        (typed("false", "text/plain", 8000), 1),
        (typed("false", "text/plain", 0), 1),
    ] {
        let mut m = Logged::new();
        let version = m.write(&typed("false", "text/plain", 9000));
        let expected = Imported { changed, unchanged: 1 - changed, ..Imported::default() };
        assert_eq!(m.import(import(vec![new.clone()], false, None)), Ok(expected), "{new:?}");
        assert_eq!(m.state()[&b"a/1"[..]].version == version, changed == 0);
    }
}

#[test]
fn prune_spares_named_keys_ephemeral_keys_and_those_outside_the_range() {
    let mut m = Logged::new();
    for key in ["a", "a/named", "a/other", "a/same", "b"] {
        m.write(&put(key, 1));
    }
    m.write(&put_with("a/ttl", Vec::new(), 9000, false));
    m.put_ephemeral("a/ephemeral");
    let puts = || vec![put("a/named", 2), put("a/new", 1), put("a/same", 1)];

    let without = m.preview(import(puts(), false, None)).imported;
    assert_eq!(without, Imported { created: 1, changed: 1, deleted: 0, unchanged: 1 });
    assert_eq!(m.import(import(puts(), true, None)), Ok(Imported { deleted: 2, ..without }));
    assert_eq!(m.keys(), ["a/ephemeral", "a/named", "a/new", "a/same"]);
    assert!(["a", "b"].iter().all(|key| m.get(key, m.index()).unwrap().is_some()));
}

#[test]
fn import_takes_no_key_from_a_session() {
    let mut m = Logged::new();
    m.put_ephemeral("a/2");
    let before = m.state();
    let refused = m.import(import(vec![put("a/1", 1), put("a/2", 1)], false, None));
    assert_eq!(refused, Err(Obstacle::Ephemeral("a/2".into())));

    let mut create = put("a/2", 5);
    let KeyCommand::Put { condition, .. } = &mut create else { unreachable!() };
    *condition = Condition::Absent;
    let skipped = m.import(import(vec![create], false, None));
    assert_eq!(skipped, Ok(Imported { unchanged: 1, ..Imported::default() }));
    assert_eq!(m.state(), before);
}

#[test]
fn import_is_valid_only_with_plain_puts_in_its_range_and_in_order() {
    for (puts, is_valid) in [
        (vec![put("a/1", 1), put("a/2", 1)], true),
        (vec![put("a/2", 1), put("a/1", 1)], false),
        (vec![put("a/1", 1), put("a/1", 1)], false),
        (vec![put("a/1", 1), put("b", 1)], false),
        (vec![put("a/1", 1), delete("a/")], false),
        (vec![put_with("a/1", Vec::new(), 0, true)], false),
    ] {
        assert_eq!(import(puts.clone(), true, None).is_valid(), is_valid, "{puts:?}");
    }
}

#[test]
fn import_that_is_fenced_by_a_future_index_is_refused() {
    let mut m = Logged::new();
    let latest = m.write(&put("a/1", 1));
    let refused = m.import(import(Vec::new(), true, Some(latest + 1)));
    assert_eq!(refused, Err(Obstacle::Future { latest }));
}

#[test]
fn preview_shows_both_sides_of_each_change_in_key_order() {
    let mut m = Logged::new();
    m.write(&KeyCommand::Batch(vec![put("a/1", 1), put("a/2", 2), put("a/4", 4)]));
    let preview = m.preview(import(vec![put("a/2", 5), put("a/3", 3), put("a/4", 4)], true, None));
    let length = |side: Option<Item>| side.map(|item| item.value.len());
    let sides = preview.differences.into_iter().map(|it| (length(it.from), length(it.to)));
    assert_eq!(Vec::from_iter(sides), [(Some(1), None), (Some(2), Some(5)), (None, Some(3))]);
    assert_eq!(preview.next, None);
}

#[test]
fn preview_ends_at_the_size_of_a_page_and_names_the_next_key() {
    use crate::keys::list::{ITEMS, PAGE_BYTES};
    let mut m = Logged::new();
    let many = (0..=ITEMS).map(|number| put(&format!("a/{number:05}"), 0)).collect();
    let preview = m.preview(import(many, false, None));
    assert_eq!(preview.next, Some(format!("a/{ITEMS:05}").into()));

    // Both sides count.
    let eighth = usize::try_from(PAGE_BYTES / 8).unwrap();
    let large = |bytes| Vec::from_iter((0..6).map(|number| put(&format!("a/{number}"), bytes)));
    large(eighth).iter().for_each(|put| _ = m.write(put));
    assert_eq!(m.preview(import(large(eighth + 1), false, None)).next, Some("a/4".into()));
}

#[test]
fn fence_from_before_the_history_holds_only_for_keys_without_a_ttl() {
    for (ttl_ms, is_proven) in [(0, true), (9000, false)] {
        let mut m = Logged::new();
        let since = m.write(&typed("x", "text/plain", ttl_ms));
        let oldest = m.write(&put("b", 1));
        m.run(Command::Compact(oldest));
        // A touch may have left the history.
        let expected = is_proven.then(Imported::default).ok_or(Obstacle::Unproven { oldest });
        assert_eq!(m.import(import(Vec::new(), false, Some(since))), expected);
    }
}

#[test]
fn each_large_value_is_located_at_its_own_bytes_in_the_entry() {
    let mut m = Logged::new();
    let values = [("a/1", vec![1; 2000]), ("a/2", vec![2; 2000])];
    let puts = values.iter().map(|(key, value)| put_with(key, value.clone(), 0, false)).collect();
    let command = KeyCommand::Import(import(puts, false, None));
    m.extended(&command);
    for (key, value) in values {
        let at = m.executor.machine().keys.get(key.as_bytes()).unwrap().location().unwrap();
        assert_eq!(encode_operation(&command)[at.offset as usize..][..value.len()], value);
    }
}
