//! Rotations, issuers and bound tokens.

use super::*;
use AccessChange::{CreateBound, DeleteIssuer, NoteUses, PutIssuer, Rotate, SetKeys};

fn rotate(id: TokenId, byte: u8, grace_ms: u64, ttl_ms: u64) -> AccessChange {
    Rotate(id, Rotation { hash: [byte; 32], grace_ms, ttl_ms })
}

fn put_issuer(url: &str) -> AccessChange {
    PutIssuer("ci".into(), NewIssuer { url: url.into(), audience: "a".into(), keys: None })
}

fn set_keys(index: u64, key: &str) -> AccessChange {
    SetKeys { issuer: "ci".into(), index, keys: vec![key.into()] }
}

fn bound() -> AccessChange {
    let binding = Binding { issuer: "ci".into(), claims: [("sub".into(), "job".into())].into() };
    CreateBound(NewToken::admin([9; 32]), binding)
}

/// Returns the bytes of the secrets that work at a time.
fn working(table: &Access, time: u64) -> Vec<u8> {
    let works = |&byte: &u8| {
        table.find(&[byte; 32]).is_some_and(|token| {
            let signer = ForwardedCaller {
                token: token.id,
                secret: token.secret_with(&[byte; 32]),
                jwt: None,
            };
            table.rights(token.id, time).is_ok() && table.check_secret(&signer, time).is_ok()
        })
    };
    (2..10).filter(works).collect()
}

#[test]
fn no_old_secret_outlasts_a_later_grace_or_the_end_that_it_had() {
    let first = [token(&["admin"], 50), rotate(2, 3, 1000, 5000), rotate(2, 4, 200, 0)];
    let rotated = table(first.clone()).unwrap();
    let found = [149, 150, 300, 5100].map(|time| working(&rotated, time));
    assert_eq!(found, [&[2, 3, 4][..], &[3, 4], &[4], &[]]);
    assert_eq!([100, 150, 300].map(|at| rotated.next_end(at)), [150, 300, 5100].map(Some));
    assert_eq!(working(&table(first.into_iter().chain([rotate(2, 5, 0, 0)])).unwrap(), 100), [5]);
}

#[test]
fn token_keeps_exactly_its_share_of_old_secrets_and_ended_ones_do_not_count() {
    let most = u8::try_from(OLD_SECRETS).unwrap();
    let rotations = |count: u8, grace_ms| (2..2 + count).map(move |it| rotate(1, it, grace_ms, 0));
    assert!(table(rotations(most, 1)).is_ok());
    assert_eq!(table(rotations(most + 1, 1)).err(), Some(AccessError::TooManySecrets));
    assert!(table(rotations(most + 1, 0)).is_ok());
}

#[test]
fn changes_that_would_lock_somebody_out_are_refused() {
    let many = (2..20).map(|byte| rotate(1, byte, 1, 0)).collect();
    for (changes, error) in [
        (vec![rotate(1, 2, 0, 1000)], AccessError::LastAdmin),
        (vec![put_issuer("u"), bound(), Revoke(1)], AccessError::LastAdmin),
        (vec![put_issuer("u"), bound(), rotate(3, 2, 0, 0)], AccessError::NoSecret),
        (vec![put_issuer("u"), bound(), DeleteIssuer("ci".into())], AccessError::IssuerInUse(3)),
        (vec![bound()], AccessError::NoSuchIssuer),
        (vec![rotate(7, 2, 0, 0)], AccessError::NoSuchToken),
        (many, AccessError::TooManySecrets),
    ] {
        assert_eq!(table(changes).err(), Some(error));
    }
}

#[test]
fn fetched_keys_count_only_for_the_issuer_that_they_came_from() {
    let keys = |last: &[AccessChange]| {
        let table = table([&[put_issuer("u"), set_keys(2, "k")], last].concat()).unwrap();
        table.issuer("ci").unwrap().keys.concat()
    };
    assert_eq!(keys(&[put_issuer("u")]), "k");
    assert_eq!(keys(&[set_keys(2, "stale")]), "k");
    assert_eq!(keys(&[put_issuer("other"), set_keys(3, "late")]), "");
}

#[test]
fn saved_table_has_all_of_that() {
    let (rotation, uses) = (rotate(1, 2, 50, 0), NoteUses(vec![(1, 7), (1, 9), (99, 9)]));
    let first = table([put_issuer("u"), set_keys(2, "k"), rotation, uses, bound()]).unwrap();
    let mut to = Encoder::default();
    first.dated(Some(5)).save(&mut to);
    let loaded = Access::load(&mut Decoder::new(&to.finish())).unwrap();
    assert_eq!((working(&loaded, 100), loaded.find(&[1; 32]).is_some()), (vec![2], true));
    assert_eq!([1, 99].map(|id| loaded.last_use(id)), [Some(9), None]);
    let token = loaded.token(6).unwrap();
    assert_eq!((token.created_at_ms(), &*token.binding().unwrap().issuer), (Some(5), "ci"));
    assert_eq!(loaded.issuer("ci").unwrap().keys, ["k"]);
}
