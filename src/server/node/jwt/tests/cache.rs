//! The cache spares a check of the signature, and never changes its result.

use crate::node::jwt::cache::Cache;
use copycat_protocol::access::{Access, AccessChange, Bearer, MEMBER, Proof};

const SIGNATURE: &str = "a-signature-that-is-longer-than-the-tail";

fn bearer() -> Bearer {
    let table = Access::default().changed(AccessChange::Enable([1; 32]), MEMBER, (1, 0)).unwrap();
    Bearer { token: table.token(1).unwrap().clone(), proof: Proof::Lasting }
}

#[test]
fn other_claims_before_a_known_signature_are_not_known() {
    let mut cache = Cache::default();
    cache.insert(&format!("head.mine.{SIGNATURE}"), 1, bearer());
    assert_eq!(cache.get(&format!("head.mine.{SIGNATURE}"), 1), Some(bearer()));
    assert_eq!(cache.get(&format!("head.root.{SIGNATURE}"), 1), None);
}

#[test]
fn change_of_the_table_ends_all_that_is_known() {
    let mut cache = Cache::default();
    let [first, second] = [1, 2].map(|number| format!("{SIGNATURE}{number}"));
    cache.insert(&first, 1, bearer());
    assert_eq!(cache.get(&first, 2), None);
    cache.insert(&second, 2, bearer());
    assert_eq!(cache.get(&first, 2), None);
    assert_eq!(cache.get(&second, 2), Some(bearer()));
}

#[test]
fn full_cache_keeps_the_jwts_that_are_in_use() {
    let mut cache = Cache::default();
    let padding = "x".repeat(1 << 20);
    let jwt = |number: u32| format!("{padding}{SIGNATURE}{number}");
    cache.insert(&jwt(0), 1, bearer());
    for number in 1..40 {
        cache.insert(&jwt(number), 1, bearer());
        assert!(cache.get(&jwt(0), 1).is_some(), "after {number}");
    }
    assert!(cache.get(&jwt(1), 1).is_none());
    assert!(cache.get(&jwt(35), 1).is_some());
}
