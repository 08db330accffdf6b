//! Deletion of many keys at once.

use crate::server::{Server, server};
use serde_json::json;

fn filled() -> Server {
    let server = server();
    for key in ["a", "a%2F1", "a%2F2", "a%2F3", "b"] {
        assert_eq!(server.put(&format!("/v1/kv/{key}"), b"x").status, 201);
    }
    server
}

#[test]
fn prefix_is_deleted_at_one_index() {
    let server = filled();
    let before = server.get("/v1/kv/b").version();
    let answer = server.delete("/v1/kv?prefix=a/&limit=2");
    assert_eq!(
        (answer.status, answer.json()),
        (200, json!({"deleted": 2, "more": true, "index": before + 1}))
    );
    assert_eq!(answer.index(), before + 1);
    assert_eq!(
        server.delete("/v1/kv?prefix=a%2F").json(),
        json!({"deleted": 1, "more": false, "index": before + 2})
    );
    assert_eq!((server.get("/v1/kv/a").status, server.get("/v1/kv/b").status), (200, 200));
    assert_eq!(server.delete("/v1/kv?all=true").json()["deleted"], 2);
}

#[test]
fn deleting_all_keys_needs_confirmation() {
    let server = filled();
    for bare in ["/v1/kv", "/v1/kv?prefix=", "/v1/kv?all=false", "/v1/kv?prefix=&limit=1"] {
        server.delete(bare).bad("all");
    }
    server.delete("/v1/kv?all=yes").bad("all");
    for name in ["prefix=a", "limit=1", "all=true"] {
        server.delete(&format!("/v1/kv?key=a&{name}")).bad(name.split('=').next().expect("a name"));
        server.delete(&format!("/v1/kv/a?{name}")).bad(name.split('=').next().expect("a name"));
    }
    for limit in ["0", "10001", "x", ""] {
        server.delete(&format!("/v1/kv?prefix=a&limit={limit}")).bad("limit");
    }
    server.delete(&format!("/v1/kv?prefix={}", "a".repeat(4097))).bad("prefix");
    let conditional = server.call("DELETE", "/v1/kv?prefix=a", &[("If-Match", "\"1\"")], b"");
    conditional.bad("If-Match");
    assert_eq!(server.logged(), 5, "nothing was deleted");
    assert_eq!(server.delete("/v1/kv?prefix=a&limit=10000").json()["deleted"], 4);
}

#[test]
fn empty_prefix_needs_all_in_every_form() {
    let server = server();
    server.put("/v1/kv/b", b"x");
    server.delete("/v1/kv?prefix=&start=a").bad("all");
    for (path, body, field) in [
        (
            "commands",
            r#"{"command":{"delete_prefix":{"prefix":"","end":"z"}}}"#,
            "command.delete_prefix.all",
        ),
        (
            "transactions",
            r#"{"then":[{"delete":{"prefix":"","start":"a"}}]}"#,
            "then[0].delete.all",
        ),
        ("undo", r#"{"to":1,"prefix":""}"#, "all"),
        ("undo", r#"{"to":1,"prefix":"","start":"a"}"#, "all"),
        ("undo", r#"{"index":1,"prefix":""}"#, "all"),
        ("undo", r#"{"to":1}"#, "prefix"),
    ] {
        server.call("POST", &format!("/v1/{path}"), &[], body.as_bytes()).bad(field);
    }
    assert_eq!(
        server.call("DELETE", "/v1/kv?prefix=&start=a&all", &[], b"{}").json()["deleted"],
        1
    );
}
