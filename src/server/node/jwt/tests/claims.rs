//! Claims within objects, and the names of people.

use crate::node::jwt::claims::{person, text};
use copycat_protocol::access::{Access, AccessChange, MEMBER, PERSON_BYTES, is_person_name};
use serde_json::{Value, json};

#[test]
fn literal_name_wins_over_a_path() {
    let claims = json!({
        "a.b": "literal",
        "a": { "b": "nested", "c": { "d": "deep" } },
        "kubernetes.io": { "namespace": "shop" },
    });
    let found = |name| text(claims.as_object().unwrap(), name);
    assert_eq!(found("a.b"), Some("literal"));
    assert_eq!(found("a.c.d"), Some("deep"));
    assert_eq!(found("kubernetes.io.namespace"), Some("shop"));
    assert_eq!([found("a"), found("a.c.e"), found("a.b.c"), found(".")], [None; 4]);
}

fn name(claims: &Value) -> Option<String> {
    let access = Access::default().changed(AccessChange::Enable([1; 32]), MEMBER, (1, 0)).unwrap();
    person(claims.as_object().unwrap(), "email", "id", &access)
}

#[test]
fn person_is_named_by_the_claim_or_else_by_the_subject() {
    for (claims, expected) in [
        (json!({ "sub": "7", "email": " ann@example.com " }), Some("ann@example.com")),
        (json!({ "sub": "7", "email": "ann@example.com", "email_verified": false }), Some("7")),
        (json!({ "sub": "7", "email": ["ann@example.com"] }), Some("7")),
        (json!({ "sub": "7", "email": "" }), Some("7")),
        (json!({}), None),
    ] {
        assert_eq!(name(&claims).as_deref(), expected, "{claims}");
    }
}

#[test]
fn name_is_bounded_text_that_never_passes_for_a_token() {
    for (given, expected) in [
        ("Admin", "Admin (id)"),
        ("cert@web", "cert@web (id)"),
        ("ann\nadmin", "ann\u{fffd}admin"),
        ("ad\u{200b}min\u{202e}", "ad\u{fffd}min\u{fffd}"),
    ] {
        assert_eq!(name(&json!({ "email": given })).unwrap(), expected);
    }
    for long in ["é".repeat(PERSON_BYTES), format!("cert@{}", "é".repeat(PERSON_BYTES))] {
        let cut = name(&json!({ "email": long })).unwrap();
        assert!(is_person_name(&cut) && cut.contains('…'), "{cut}");
    }
}
