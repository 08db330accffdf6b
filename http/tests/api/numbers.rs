//! `POST /v1/kv/{key}`: numbers that are added to, and new lifetimes.

use crate::server::server;
use serde_json::json;

#[test]
fn numbers_are_added_up() {
    let server = server();
    let add = |path: &str| server.call("POST", path, &[], b"");
    let first = add("/v1/kv/hits?add=5");
    let index = first.index();
    assert_eq!(
        (first.status, first.json()),
        (200, json!({"key": "hits", "value": 5, "version": index, "index": index}))
    );
    assert_eq!(first.version(), index);
    assert_eq!(add("/v1/kv?key=hits&add=-7").json()["value"], -2);
    // A plus sign is a space in a URL.
    assert_eq!(add("/v1/kv/hits?add=+12").json()["value"], 10);
    assert_eq!(server.get("/v1/kv/hits").body, b"10");
    assert_eq!(add(&format!("/v1/kv/least?add={}", i64::MIN)).json()["value"], i64::MIN);
    for bad in ["", "x", "1.5", "9223372036854775808"] {
        add(&format!("/v1/kv/hits?add={bad}")).bad("add");
    }
}

#[test]
fn what_is_no_number_is_refused() {
    let server = server();
    server.put("/v1/kv/text", b"many");
    let add = |path: &str| server.call("POST", path, &[], b"");
    let problem = add("/v1/kv/text?add=1").problem(422, "not_a_number");
    assert_eq!(
        (&problem["outcome"], &problem["retryable"]),
        (&json!("not_applied"), &json!(false))
    );
    assert_eq!(server.get("/v1/kv/text").body, b"many");
    server.put("/v1/kv/most", i64::MAX.to_string().as_bytes());
    add("/v1/kv/most?add=1").problem(422, "not_a_number");
    let batch = json!([{"command": {"add": {"key": "text", "by": 1}}},
        {"command": {"add": {"key": "n", "by": 1}}}]);
    let outputs = server.post("/v1/commands", &batch).json();
    assert_eq!(outputs[0]["output"], json!({"error": {"code": "not_a_number", "version": null}}));
    assert_eq!(outputs[1]["output"]["add"]["value"], 1);
}

#[test]
fn touched_key_keeps_its_version() {
    let server = server();
    let touch = |path: &str| server.call("POST", path, &[], b"");
    touch("/v1/kv/a?touch&ttl=30s").problem(404, "key_not_found");
    let version = server.put("/v1/kv/a", b"x").index();
    let touched = touch("/v1/kv/a?touch&ttl=30s");
    assert_eq!(
        (touched.status, touched.json()),
        (200, json!({"key": "a", "version": version, "index": version + 1}))
    );
    assert_eq!(touched.version(), version);
    let meta = server.get("/v1/kv/a?meta").json();
    assert_eq!((&meta["ttl_ms"], &meta["version"]), (&json!(30_000), &json!(version)));
    let other = server.call("POST", "/v1/kv/a?touch&ttl=1h", &[("If-Match", "\"1\"")], b"");
    other.problem(412, "version_mismatch");
    let command =
        json!({"command": {"touch": {"key": "a", "ttl": "1m", "if": {"version": version}}}});
    let output = &server.post("/v1/commands", &command).json()["output"];
    assert_eq!(output, &json!({"touch": {"key": "a", "version": version}}));
}

#[test]
fn a_post_says_what_to_do() {
    let server = server();
    let post = |path: &str, body: &[u8]| server.call("POST", path, &[], body);
    post("/v1/kv/a", b"").bad("add");
    post("/v1/kv/a?touch", b"").bad("ttl");
    post("/v1/kv/a?touch&add=1&ttl=1s", b"").bad("touch");
    post("/v1/kv?key=a&add=1&ephemeral", b"").bad("ephemeral");
    post("/v1/kv?key=a&prefix=b", b"").bad("prefix");
    post("/v1/kv?add=1", b"").bad("add");
    post("/v1/kv/a?add=1", b"1").bad("body");
    assert_eq!(server.logged(), 0, "nothing was done");
    let counter = post("/v1/kv/a?add=1&ttl=1m", b"");
    assert_eq!(
        (counter.status, &server.get("/v1/kv/a?meta").json()["ttl_ms"]),
        (200, &json!(60_000))
    );
}
