mod bounds;
mod identities;
mod proofs;
mod unions;

use super::AccessChange::{CreateToken, DeleteRole, Disable, Enable, PutRole, Revoke};
use super::*;
use crate::codec::{Decoder, Encoder};
use crate::ranges::KeyRange;
use crate::{Ask, Submit, decode, encode};

/// Applies changes in the name of the first token, at the indexes from 2 on.
fn table(changes: impl IntoIterator<Item = AccessChange>) -> Result<Access, AccessError> {
    let first = Access::default().changed(Enable([1; 32]), ANONYMOUS, (1, 100))?;
    changes.into_iter().zip(2..).try_fold(first, |all, (one, at)| all.changed(one, 1, (at, 100)))
}

fn token(roles: &[&str], ttl_ms: u64) -> AccessChange {
    let roles = roles.iter().map(ToString::to_string).collect();
    CreateToken(NewToken { roles, ttl_ms, ..NewToken::admin([2; 32]) })
}

/// Returns all names of up to `length` of these bytes.
fn names(bytes: &[u8], length: usize) -> Vec<Vec<u8>> {
    let Some(shorter) = length.checked_sub(1) else { return vec![Vec::new()] };
    let longer = |name: Vec<u8>| bytes.iter().map(move |&byte| [&name[..], &[byte]].concat());
    names(bytes, shorter).into_iter().flat_map(longer).chain([Vec::new()]).collect()
}

#[test]
fn ranges_and_lists_agree_with_the_longest_prefix_of_each_key() {
    let (prefixes, keys) = (names(&[0, 1, 255], 2), names(&[0, 1, 2, 255], 3));
    let mut state = 1_usize;
    let mut draw = |below: usize| {
        state = (state * 1103 + 12_345) % 1_000_003;
        state % below
    };
    for _ in 0..200 {
        let roles = [(); 2].map(|()| {
            let all = [None, Some(Right::None), Some(Right::Read), Some(Right::Write)];
            let rules = prefixes.iter().filter_map(|prefix| {
                Some(Rule { prefix: prefix.clone(), keys: *all.get(draw(12))?, locks: None })
            });
            Role { rules: rules.collect(), ..Role::default() }
        });
        let expected = |key: &[u8]| {
            let of = |role: &Role| {
                let at = |end| role.rules.iter().find(|rule| rule.prefix == key[..end])?.keys;
                (0..=key.len()).rev().find_map(at).unwrap_or_default()
            };
            of(&roles[0]).max(of(&roles[1]))
        };
        let [a, b] = roles.clone();
        let changes = [PutRole("a".into(), a), PutRole("b".into(), b), token(&["a", "b"], 0)];
        let table = table(changes).unwrap();
        let rights = table.rights(4, 100).unwrap();
        assert!(rights.visible(Space::Locks, &KeyRange::default()).is_err());
        for prefix in &prefixes {
            let end = prefixes.get(draw(26)).cloned();
            let start = prefixes.get(draw(26)).cloned().unwrap_or_default();
            let range = KeyRange { prefix: prefix.clone(), start, end };
            let inside: Vec<_> = keys.iter().filter(|key| range.span().contains(key)).collect();
            let visible = rights.visible(Space::Keys, &range);
            for key in &inside {
                let has = expected(key);
                assert_eq!(visible.as_ref().is_ok_and(|v| v.has(key)), has >= Right::Read);
                let writes = rights.check(Space::Keys, key, Right::Write).is_ok();
                assert_eq!(writes, has == Right::Write);
            }
            let reads = |key: &&Vec<u8>| expected(key) >= Right::Read;
            assert!(inside.is_empty() || visible.is_ok() == inside.iter().any(reads));
            if let (Ok(visible), Some(key)) = (visible, inside.get(draw(inside.len().max(1)))) {
                let (_, Names { first, behind }) = visible.around(key);
                let is_near = |it: &[u8]| first <= it && behind.is_none_or(|behind| it < behind);
                assert!(is_near(key));
                assert!(inside.iter().all(|it| !is_near(it) || reads(it) == reads(key)));
            }
            for right in [Right::Read, Right::Write].into_iter().filter(|_| !inside.is_empty()) {
                let all = inside.iter().all(|key| expected(key) >= right);
                assert_eq!(rights.check_range(&range, right).is_ok(), all, "{range:?} {roles:?}");
            }
        }
    }
}

fn reading(prefixes: &[u8]) -> Role {
    let rule = |&byte| Rule { prefix: vec![byte], keys: Some(Right::Read), locks: None };
    Role { rules: prefixes.iter().map(rule).collect(), ..Role::default() }
}

#[test]
fn adjacent_prefixes_of_several_roles_are_one_span() {
    let roles = [PutRole("a".into(), reading(b"bdx")), PutRole("b".into(), reading(b"ce"))];
    let table = table(roles.into_iter().chain([token(&["a", "b"], 0)])).unwrap();
    let visible = |start: &str, end: Option<&str>| {
        let range = KeyRange { prefix: vec![], start: start.into(), end: end.map(Into::into) };
        table.rights(4, 100).unwrap().visible(Space::Keys, &range).unwrap()
    };
    let whole = Names { first: b"b", behind: Some(b"f") };
    assert_eq!(visible("", None).around(b"c1"), (true, whole));
    let ranges = [("b", Some("f")), ("b", Some("f1")), ("a", Some("f")), ("b", None), ("", None)];
    assert_eq!(ranges.map(|(start, end)| visible(start, end).gaps()), [0, 1, 1, 2, 3]);
}

#[test]
fn tokens_share_their_roles_and_follow_a_change_of_one() {
    let changes = [PutRole("a".into(), reading(b"b")), token(&["a"], 0), token(&["a"], 0)];
    let before = table(changes).unwrap();
    let reads = |table: &Access, id| {
        [b"b", b"c"]
            .map(|key| table.rights(id, 100).unwrap().check(Space::Keys, key, Right::Read).is_ok())
    };
    assert_eq!(reads(&before, 3), [true, false]);
    let after = before.changed(PutRole("a".into(), reading(b"c")), 1, (5, 100)).unwrap();
    assert_eq!([3, 4].map(|id| reads(&after, id)), [[false, true]; 2]);
    for table in [before, after] {
        let [one, other] = [3, 4].map(|id| table.rights(id, 100).unwrap().0.unwrap());
        assert!(std::ptr::eq(one, other));
    }
}

#[test]
fn token_ends_at_its_time_and_is_dropped_by_the_next_change() {
    let table = table([token(&[ADMIN], 50)]).unwrap();
    assert!(table.rights(2, 149).is_ok());
    assert_eq!(table.rights(2, 150).err(), Some(AccessError::BadToken));
    assert_eq!(table.rights(ANONYMOUS, 100).err(), Some(AccessError::NoToken));
    assert_eq!(table.changed(Disable, 2, (3, 150)), Err(AccessError::BadToken));
    let later = table.changed(PutRole("a".into(), Role::default()), 1, (3, 150)).unwrap();
    assert_eq!((later.tokens().len(), later.find(&[2; 32])), (1, None));
}

#[test]
fn changes_that_break_an_invariant_are_refused() {
    let role = || PutRole("a".into(), Role::default());
    for (changes, error) in [
        (vec![Enable([3; 32])], AccessError::Enabled),
        (vec![Disable, role()], AccessError::Disabled),
        (vec![token(&[ADMIN], 9), Revoke(1)], AccessError::LastAdmin),
        (vec![token(&[], 0), Revoke(1)], AccessError::LastAdmin),
        (vec![token(&[ADMIN], 0), Revoke(1), role()], AccessError::BadToken),
        (vec![Revoke(9)], AccessError::NoSuchToken),
        (vec![token(&["a"], 0)], AccessError::NoSuchRole),
        (vec![role(), token(&["a"], 0), DeleteRole("a".into())], AccessError::RoleInUse(3)),
        (vec![PutRole(ADMIN.into(), Role::default())], AccessError::BuiltIn),
        ((0..ROLES).map(|n| PutRole(n.to_string(), Role::default())).collect(), AccessError::Full),
    ] {
        assert_eq!(table(changes), Err(error));
    }
}

#[test]
fn changed_role_applies_to_its_tokens_and_survives_a_snapshot() {
    let reader = Role { cluster: ClusterRight::Read, ..Role::default() };
    let changes =
        [PutRole("a".into(), Role::admin()), token(&["a"], 0), PutRole("a".into(), reader)];
    let table = table(changes).unwrap();
    assert_eq!(table.changed(Disable, 3, (5, 100)), Err(AccessError::Cluster(ClusterRight::Admin)));
    let mut to = Encoder::default();
    table.save(&mut to);
    assert_eq!(Access::load(&mut Decoder::new(&to.finish())), Ok(table));
}

#[test]
fn requests_with_a_token_do_not_nest() {
    let (submit, ask) = (Submit::Unregister { session: 3 }.by(7), Ask::Session(3).by(7));
    assert_eq!(decode(&encode(&submit)).as_ref(), Ok(&submit));
    assert_eq!(decode(&encode(&ask)).as_ref(), Ok(&ask));
    assert!(decode::<Submit>(&encode(&submit.by(8))).is_err());
    assert!(decode::<Ask>(&encode(&ask.by(8))).is_err());
    // The same variant, as a number of two bytes.
    assert!(decode::<Submit>(&[251, 6, 0, 7].repeat(1 << 20)).is_err());
}
