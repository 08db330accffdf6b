//! The bounds of names, roles and tokens, and lookups in the table.

use super::*;

#[test]
fn names_begin_with_a_letter_or_digit_and_are_short_plain_text() {
    let changes = |name: &str| {
        let token = NewToken { name: name.into(), ..NewToken::admin([2; 32]) };
        [PutRole(name.into(), Role::default()), DeleteRole(name.into()), CreateToken(token)]
    };
    for name in ["a", "0a-_.@", &"a".repeat(NAME_BYTES)] {
        assert!(changes(name).iter().all(AccessChange::is_valid), "{name}");
    }
    for name in ["", "-a", "a b", "a\n", "a/b", "aä", &"a".repeat(NAME_BYTES + 1)] {
        assert!(!changes(name).iter().any(AccessChange::is_valid), "{name}");
    }
}

#[test]
fn rules_prefixes_and_roles_of_a_token_are_valid_up_to_their_bounds() {
    let role = |count, bytes| {
        let rules = vec![Rule { prefix: vec![0; bytes], keys: None, locks: None }; count];
        PutRole("a".into(), Role { rules, ..Role::default() })
    };
    for more in [0, 1] {
        let roles = vec![ADMIN; ROLES_OF_TOKEN + more];
        let changes = [role(RULES + more, 1), role(1, PREFIX_BYTES + more), token(&roles, 0)];
        assert_eq!(changes.map(|it| it.is_valid()), [more == 0; 3]);
    }
}

#[test]
fn table_holds_as_many_roles_as_its_bound() {
    let full = table((1..ROLES).map(|n| PutRole(n.to_string(), Role::default()))).unwrap();
    assert_eq!(full.roles().len(), ROLES);
}

#[test]
fn only_a_member_adds_a_token_to_a_full_table() {
    let (first, last) = (table([]).unwrap(), TOKENS as u64);
    let mut tokens = vec![Token::clone(first.token(1).unwrap()); TOKENS - 1];
    tokens.iter_mut().zip(1..).for_each(|(token, id)| token.id = id);
    let mut to = Encoder::default();
    to.put(&(last - 1));
    to.put_all(first.roles());
    to.put_all(tokens.iter());
    let almost = Access::load(&mut Decoder::new(&to.finish())).unwrap();

    let full = almost.changed(token(&[], 0), 1, (last, 100)).unwrap();
    assert_eq!(full.changed(token(&[], 0), 1, (last + 1, 100)).err(), Some(AccessError::Full));
    let over = full.changed(token(&[], 0), MEMBER, (last + 1, 100)).unwrap();
    assert!(over.changed(PutRole("a".into(), Role::default()), 1, (last + 2, 100)).is_ok());
}

#[test]
fn table_finds_its_roles_tokens_and_ends() {
    let table = table([token(&[], 50)]).unwrap();
    assert_eq!([ADMIN, "a"].map(|name| table.role(name)), [Some(&Role::admin()), None]);
    let found = [1, 2, 3].map(|byte| table.find(&[byte; 32]).map(|token| token.id));
    assert_eq!(found, [Some(1), Some(2), None]);
    assert_eq!([149, 150].map(|time| table.next_end(time)), [Some(150), None]);
}

/// A server takes a table only if its index is higher than that of its own.
#[test]
fn turning_tokens_off_advances_the_index() {
    assert_eq!(table([Disable]).unwrap().index(), 2);
}
