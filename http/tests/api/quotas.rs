//! `/v1/quotas`, and the error of a command that exceeds one.

use crate::fake::server;
use copycat_protocol::store::quotas::{Exceeded, Gauge, Limit, PrefixUsage, Quota};
use serde_json::json;

#[test]
fn each_kind_is_set_logged_and_removed() {
    let check = |body: serde_json::Value, query: &str, quota: fn(Option<u64>) -> Quota| {
        let server = server();
        assert_eq!(server.put("/v1/quotas", body.to_string().as_bytes()).status, 200);
        assert_eq!(server.call("DELETE", &format!("/v1/quotas?{query}"), &[], b"").status, 200);
        assert_eq!(server.fake.state().quotas, [quota(Some(7)), quota(None)]);
        let logged = &server.get("/v1/log/entries").json()["entries"][0]["command"];
        assert_eq!(*logged, json!({ "name": "set_quota", "arguments": body }));
    };
    check(json!({ "bytes": 7 }), "bytes", Quota::Bytes);
    check(json!({ "sessions": 7 }), "sessions", |most| Quota::Sessions { token: None, most });
    let token = |most| Quota::Sessions { token: Some("web".into()), most };
    check(json!({ "token": "web", "sessions": 7 }), "token=web", token);
    let binary = json!({ "prefix": "/w==", "prefix_encoding": "base64", "bytes": null, "keys": 7 });
    check(binary, "prefix=%FF", |keys| Quota::Prefix { prefix: vec![255], bytes: None, keys });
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
    assert_eq!(server.fake.state().quotas, []);
}

#[test]
fn usage_and_refusal_name_a_binary_prefix() {
    let (server, keys) = (server(), Gauge { used: 3, most: Some(2) });
    let usage = PrefixUsage { prefix: vec![255], bytes: Gauge::default(), keys };
    server.fake.state().usage.prefixes.push(usage);
    let limit = Limit::PrefixKeys(vec![255]);
    server.fake.state().exceeded = Some(Exceeded { limit, most: 2, used: 3 });
    let problem = server.put("/v1/kv/%FF", b"").problem(507, "storage_full");
    let shown = &server.get("/v1/quotas").json()["prefixes"][0];
    for (named, amounts) in [(&problem, &problem), (shown, &shown["keys"])] {
        assert_eq!([&named["prefix"], &named["prefix_encoding"]], ["/w==", "base64"]);
        assert_eq!([&amounts["used"], &amounts["limit"]], [3, 2]);
    }
}
