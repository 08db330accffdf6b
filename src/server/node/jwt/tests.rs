mod cache;
mod claims;
mod matching;

use super::fetch::may_follow;
use super::keys::of_given_set as of_set;
use super::refresh::Schedule;
use serde_json::{Value, json};
use std::time::Duration;

/// Returns the seconds of an hour in which a fetch begins.
fn fetches(is_wanted: impl Fn(u64) -> bool, fails: bool) -> Vec<u64> {
    let mut schedule = Schedule::default();
    let begins = |&second: &u64| {
        let now = Duration::from_secs(1000 + second);
        let begins = schedule.begins(is_wanted(second), now);
        if begins && fails {
            schedule.note_failure(now);
        }
        begins
    };
    (0..3600).filter(begins).collect()
}

#[test]
fn fetches_are_regular_and_bounded_whatever_callers_send() {
    assert_eq!(fetches(|_| false, false)[..3], [0, 300, 600]);
    assert_eq!(fetches(|_| false, true)[..3], [0, 30, 60]);
    assert_eq!(fetches(|_| true, true).len(), 3600 / 5 + 4);
    assert_eq!(fetches(|second| second < 8, false)[..8], [0, 1, 2, 3, 4, 5, 10, 310]);
}

#[test]
fn only_strong_public_keys_for_signatures_are_kept() {
    let rsa = |length: usize| json!({ "kty": "RSA", "n": "w".repeat(length), "e": "AQAB" });
    let with = |name: &str, value: Value| {
        let mut key = rsa(342);
        key[name] = value;
        key
    };
    let kept = |keys: &[Value]| of_set(&json!({ "keys": keys }));
    let useless = [rsa(172), with("use", "enc".into()), json!({ "kty": "oct", "k": "AQAB" })];
    assert!(kept(&useless).unwrap_err().contains("no key"));
    let all = [&useless[..], &[rsa(342), with("x5c", json!(["long"]))]].concat();
    assert_eq!(kept(&all), Ok(vec![rsa(342).to_string()]));
    assert_eq!(kept(&[with("use", "jwt-svid".into())]), Ok(vec![rsa(342).to_string()]));
    assert!(kept(&[with("d", "AQAB".into())]).unwrap_err().contains("private"));
    let many = Vec::from_iter((0..100).map(|id| with("kid", id.to_string().into())));
    assert!(kept(&many).unwrap_err().contains("more than"));
}

#[test]
fn keys_of_only_three_curves_are_kept_and_only_if_they_can_be_read() {
    let point = "A".repeat(43);
    for (kty, crv, x, is_kept) in [
        ("EC", "P-256", &*point, true),
        ("EC", "P-384", &point, true),
        ("OKP", "Ed25519", &point, true),
        ("EC", "P-521", &point, false),
        ("OKP", "P-256", &point, false),
        ("EC", "P-256", "no base64", false),
    ] {
        let key = json!({ "kty": kty, "crv": crv, "x": x, "y": point });
        assert_eq!(of_set(&json!({ "keys": [key] })).is_ok(), is_kept, "{kty} {crv} {x}");
    }
}

#[test]
fn keys_come_over_https_or_from_loopback_to_loopback() {
    for (issuer, keys, is_followed) in [
        ("https://id.example", "https://keys.example/certs?v=3", true),
        ("http://127.0.0.1:1", "http://[::1]:2/keys", true),
        ("https://id.example", "http://id.example/keys", false),
        ("https://id.example", "http://127.0.0.1:2/keys", false),
        ("http://127.0.0.1:1", "http://keys.example/keys", false),
        ("https://id.example", "/keys", false),
    ] {
        let [issuer, keys] = [issuer, keys].map(|url| url.parse().unwrap());
        assert_eq!(may_follow(&issuer, &keys), is_followed, "{issuer} {keys}");
    }
}
