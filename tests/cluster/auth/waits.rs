//! Waits whose callers lose their rights.

use super::{below, closed};
use crate::harness::beside;
use serde_json::json;
use std::thread;

#[test]
fn wait_ends_with_its_right_and_not_at_the_next_change() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let [narrowed, revoked] = ["n", "r"].map(|name| admin.grant(name, &below("a", "read")));
    let expiring = admin.token(&json!({ "name": "e", "roles": ["r"], "ttl": "2s" }));
    thread::scope(|scope| {
        for (caller, status) in [(&narrowed, 403), (&revoked, 401), (&expiring, 401)] {
            for path in ["kv/a?", "locks/a?", "kv?prefix=a&", "changes?prefix=a&"] {
                let request = format!("GET /v1/{path}wait=5m");
                scope.spawn(move || assert_eq!(caller.send(&request).status, status, "{path}"));
            }
        }
        admin.send("GET /v1/kv/a?wait=300ms");
        admin.done(&format!("PUT /v1/auth/roles/n {}", below("b", "read")));
        admin.revoke(&revoked);
    });
}
