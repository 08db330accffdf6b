//! Roles and tokens. `tests/cluster/auth` checks the rights.

use crate::server::server;

#[test]
fn roles_and_tokens_are_checked_and_read_back() {
    let server = server();
    assert_eq!(server.get("/v1/auth/self").json()["enabled"], false);
    server.put("/v1/auth/roles/a", b"{}").problem(409, "auth_conflict");
    let admin = server.enable_tokens();
    server.get("/v1/auth/roles").problem(401, "unauthenticated");
    let call = |method, path: &str, body: &str| {
        let headers = [("Authorization", admin.as_str())];
        server.call(method, &format!("/v1/auth{path}"), &headers, body.as_bytes())
    };
    let role = r#"{"rules":[{"prefix":"/w==","prefix_encoding":"base64","keys":"read"}]}"#;
    let role = call("PUT", "/roles/a", role).json();
    assert_eq!(call("PUT", "/roles/a", &role.to_string()).json(), role);
    assert_eq!(call("GET", "/roles", "").json()["roles"][0], role);
    for (body, field) in [
        (r#"{"rules":[{"keys":"write"}]}"#, "rules[0].prefix"),
        (r#"{"rules":[{"prefix":""}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"","keys":"none"},{"prefix":"","keys":"read"}]}"#, "rules[1]"),
        (r#"{"rules":[{"prefix":"app/secret/*","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"app/*/secret","locks":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"YS8q","prefix_encoding":"base64","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":" app/secret/","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"app/secret/\u00a0","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"app/secret/\u200b","keys":"none"}]}"#, "rules[0]"),
        (r#"{"cluster":"write"}"#, "cluster"),
        (r#"{"name":"b"}"#, "name"),
    ] {
        assert_eq!(call("PUT", "/roles/a", body).json()["field"], field, "{body}");
    }
    let spaced = r#"{"rules":[{"prefix":"my app/","keys":"read"}]}"#;
    assert_eq!(call("PUT", "/roles/a", spaced).status, 200);
    call("PUT", "/roles/a%20b", "{}").problem(400, "bad_request");
    call("POST", "/tokens", r#"{"name":"t","roles":["b"]}"#).problem(404, "role_not_found");
    call("POST", "/tokens", r#"{"name":"t","roles":[],"ttl":"0s"}"#).problem(400, "bad_duration");
    call("POST", "/tokens", r#"{"name":"t","roles":["a"],"ttl":"1d"}"#);
    let left_ms = call("GET", "/tokens", "").json()["tokens"][1]["expires_in_ms"].as_u64();
    assert!((86_340_000..=86_400_000).contains(&left_ms.expect("an end")), "{left_ms:?}");
}
