//! The rights of a caller with several tokens.

use super::*;

/// Returns a table in which each of two tokens reads one prefix, and their ids.
fn two_teams(ttl_ms_of_first: u64) -> (Access, [TokenId; 2]) {
    let reader = |prefix: &str| {
        let rules = vec![Rule { prefix: prefix.into(), keys: Some(Right::Read), locks: None }];
        PutRole(prefix.into(), Role { rules, ..Role::default() })
    };
    let changes = [reader("a"), reader("b"), token(&["a"], ttl_ms_of_first), token(&["b"], 0)];
    (table(changes).unwrap(), [4, 5])
}

fn readable(rights: Rights<'_>) -> Vec<&'static str> {
    let may_read = |key: &&str| rights.check(Space::Keys, key.as_bytes(), Right::Read).is_ok();
    ["a", "b", "c"].into_iter().filter(may_read).collect()
}

#[test]
fn rights_add_up_and_each_ends_with_its_token() {
    let (table, ids) = two_teams(50);
    assert_eq!(readable(table.rights_of(&ids, 100).unwrap()), ["a", "b"]);
    assert_eq!(readable(table.rights_of(&ids, 150).unwrap()), ["b"]);
    let revoked = table.changed(AccessChange::Revoke(ids[1]), MEMBER, (6, 100)).unwrap();
    assert_eq!(readable(revoked.rights_of(&ids, 100).unwrap()), ["a"]);
    assert_eq!(revoked.rights_of(&ids, 150).err(), Some(AccessError::BadToken));
}

#[test]
fn old_token_does_not_open_the_past_of_the_keys_of_a_new_one() {
    let (table, ids) = two_teams(0);
    let rights = table.rights_of(&ids, 100).unwrap();
    assert_eq!([rights.past_begins(b"a"), rights.past_begins(b"b")], ids);
    assert_eq!(rights.latest_past_begins(), ids[1]);
}
