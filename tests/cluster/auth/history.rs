//! Rights to the history of keys, and its audit records.

use super::audit::line;
use super::{below, closed};
use crate::harness::{Directory, beside};
use crate::history::{UNBUFFERED, brief, stream};
use serde_json::{Value, json};

#[test]
fn the_past_needs_current_rights_and_its_changes_are_audited() {
    let (_turn, directory) = (beside(), Directory::new());
    let file = directory.join("audit");
    let (_cluster, admin) = closed(1, &["--audit", file.to_str().unwrap()]);
    let user = admin.grant("user", &below("a/", "write"));
    user.done("PUT /v1/kv/a/hidden 1");
    let then = user.done("PUT /v1/kv/a/own 2")["index"].take();
    let deleted = admin.done("DELETE /v1/kv?prefix=a/")["index"].take();
    admin.done(&format!("PUT /v1/auth/roles/user {}", below("a/own", "write")));
    for (path, list) in [
        (format!("kv?at={then}"), "items"),
        (format!("diff?from={then}"), "differences"),
        ("deleted".into(), "versions"),
    ] {
        assert_eq!(brief(&user.done(&format!("GET /v1/{path}"))[list], &["key"]), "a/own;");
    }
    for request in [
        format!("GET /v1/kv/a/hidden?at={then}"),
        "GET /v1/history/a/hidden".into(),
        format!(r#"POST /v1/undo {{"index":{deleted}}}"#),
        format!(r#"POST /v1/undo {{"index":{deleted},"dry_run":true}}"#),
    ] {
        assert_eq!(user.send(&request).status, 403, "{request}");
    }
    let undone = user.done(&format!(r#"POST /v1/undo {{"index":{deleted},"prefix":"a/own"}}"#));
    let versions = user.done("GET /v1/history/a/own")["versions"].take();
    assert_eq!(brief(&versions, &["author"]), "user;admin;user;");
    admin.done(&format!(r#"POST /v1/compact {{"index":{deleted}}}"#));
    let named = deleted.to_string();
    line(&file, &json!({ "undo": named, "prefix": "a/own", "index": undone["index"] }));
    line(&file, &json!({ "undo": named, "dry_run": "true", "code": "forbidden" }));
    line(&file, &json!({ "compact": named, "principal": "admin" }));
}

#[test]
fn a_stream_loses_rights_between_its_pages() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let users = ["narrowed", "revoked"].map(|name| admin.grant(name, &below("", "read")));
    for n in 0..UNBUFFERED {
        admin.done(&format!("PUT /v1/kv/a/{n} {}", "x".repeat(1_000_000)));
    }
    admin.done("PUT /v1/kv/z secret");
    let [narrowed, revoked] = users.each_ref().map(|user| stream(user.at, "", &user.bearer()));
    admin.done(&format!("PUT /v1/auth/roles/narrowed {}", below("a/", "read")));
    admin.revoke(&users[1]);
    assert_eq!(brief(&narrowed.skip(UNBUFFERED).collect::<Value>(), &["end"]), "true;");
    assert_eq!(revoked.last().unwrap()["error"]["status"], 401);
}
