//! `/v1/quotas`, and the error of a command that exceeds one.

use crate::server::server;
use serde_json::json;

#[test]
fn each_kind_is_set_logged_and_removed() {
    let server = server();
    let quotas = || {
        let mut shown = server.get("/v1/quotas").json();
        shown["index"].take();
        shown
    };
    let none = quotas();
    let binary = json!({ "prefix": "/w==", "prefix_encoding": "base64", "bytes": null, "keys": 7 });
    for (body, query, limit) in [
        (json!({ "bytes": 7 }), "bytes", "/bytes/limit"),
        (json!({ "sessions": 7 }), "sessions", "/sessions/limit"),
        (json!({ "token": "web", "sessions": 7 }), "token=web", "/tokens/0/sessions/limit"),
        (binary, "prefix=%FF", "/prefixes/0/keys/limit"),
    ] {
        let set = server.put("/v1/quotas", body.to_string().as_bytes());
        assert_eq!(set.status, 200);
        assert_eq!(quotas().pointer(limit), Some(&json!(7)), "{}", quotas());
        let logged = server.commands_from(set.index());
        assert_eq!(logged, [json!({ "name": "set_quota", "arguments": body })]);
        assert_eq!(server.delete(&format!("/v1/quotas?{query}")).status, 200);
        assert_eq!(quotas(), none, "{query}");
    }
}

#[test]
fn unclear_requests_change_nothing() {
    let server = server();
    for (body, field) in [
        (json!({ "prefix": "a" }), "body"),
        (json!({ "bytes": -1 }), "bytes"),
        (json!({ "keys": 1 }), "keys"),
        (json!({ "bytes": 1, "sessions": 1 }), "sessions"),
        (json!({ "bytes": 1, "token": "web" }), "token"),
        (json!({ "sessions": 1, "token": "a b" }), "token"),
        (json!({ "bytes": 1, "prefix": "a".repeat(4097) }), "prefix"),
    ] {
        server.put("/v1/quotas", body.to_string().as_bytes()).bad(field);
    }
    for path in ["/v1/quotas", "/v1/quotas?bytes&prefix=a"] {
        server.call("DELETE", path, &[], b"").bad("query");
    }
    assert_eq!(server.logged(), 0);
}

#[test]
fn usage_and_refusal_name_a_binary_prefix() {
    let server = server();
    for n in 0..3 {
        server.put(&format!("/v1/kv/%FF{n}"), b"");
    }
    let quota = json!({ "prefix": "/w==", "prefix_encoding": "base64", "keys": 2 });
    assert_eq!(server.put("/v1/quotas", quota.to_string().as_bytes()).status, 200);
    let problem = server.put("/v1/kv/%FF", b"").problem(507, "storage_full");
    let shown = &server.get("/v1/quotas").json()["prefixes"][0];
    for (named, amounts) in [(&problem, &problem), (shown, &shown["keys"])] {
        assert_eq!([&named["prefix"], &named["prefix_encoding"]], ["/w==", "base64"]);
        assert_eq!([&amounts["used"], &amounts["limit"]], [3, 2]);
    }
}
