//! Keys of their own below a prefix, and writes that return what was there before.

use crate::server::server;
use serde_json::{Value, json};

#[test]
fn queue_gives_out_its_items_in_order() {
    let server = server();
    let push = |value: &[u8]| server.call("POST", "/v1/kv?prefix=jobs/", &[], value);
    let first = push(b"one");
    let index = first.index();
    let key = format!("jobs/{index:020}");
    let expected = json!({"key": key, "version": index, "created": true, "index": index});
    assert_eq!((first.status, first.json()), (201, expected));
    assert_eq!(first.header("location"), Some(&*format!("/v1/kv/{key}")));
    assert_eq!(push(b"two").status, 201);
    let take = || server.delete("/v1/kv?prefix=jobs/&limit=1&return").json();
    let taken = take();
    assert_eq!(
        (&taken["deleted"], &taken["more"], &taken["items"][0]["value"]),
        (&json!(1), &json!(true), &json!("one"))
    );
    assert_eq!(taken["items"][0]["key"], key);
    assert_eq!(take()["items"][0]["value"], "two");
    assert_eq!(take(), json!({"deleted": 0, "more": false, "items": [], "index": index + 4}));
    let create = json!({"command": {"create": {"prefix": "jobs/", "value": "three", "ttl": "1m"}}});
    let output = server.post("/v1/commands", &create).json();
    assert_eq!(output["output"]["create"]["key"], format!("jobs/{:020}", index + 5));
}

#[test]
fn previous_value_is_returned() {
    let server = server();
    let put = |value: &[u8]| server.put("/v1/kv/a?return", value).json();
    let first = put(b"one");
    assert_eq!(first.get("previous"), Some(&Value::Null));
    let before = put(b"two");
    assert_eq!(
        (&before["previous"]["value"], &before["previous"]["version"]),
        (&json!("one"), &first["version"])
    );
    assert_eq!(server.put("/v1/kv/a", b"three").json().get("previous"), None);
    let gone = server.delete("/v1/kv/a?return").json();
    assert_eq!((&gone["deleted"], &gone["previous"]["value"]), (&json!(true), &json!("three")));
    assert_eq!(server.delete("/v1/kv/a?return").json()["previous"], Value::Null);
    let failed = server.call("PUT", "/v1/kv/a?return", &[("If-Match", "\"1\"")], b"x");
    failed.problem(412, "version_mismatch");
    let batch = json!([
        {"command": {"put": {"key": "b", "value": "x", "return": true}}},
        {"command": {"delete": {"key": "b", "return": true}}},
        {"command": {"delete_prefix": {"prefix": "b", "return": true}}},
    ]);
    let outputs = server.post("/v1/commands", &batch).json();
    assert_eq!(outputs[0]["output"]["put"].get("previous"), Some(&Value::Null));
    assert_eq!(outputs[1]["output"]["delete"]["previous"]["value"], "x");
    assert_eq!(outputs[2]["output"]["delete_prefix"]["items"], json!([]));
}

/// The answer is kept for repeats, in a table that all clients share.
#[test]
fn returned_value_is_small_with_an_idempotency_key() {
    let server = server();
    let large = [b'x'; 65 * 1024];
    for key in ["a", "b"] {
        server.put(&format!("/v1/kv/{key}"), &large);
    }
    let delete = |key| json!({"command": {"delete": {"key": key, "return": true}}});
    let batch = json!([delete("a"), delete("b")]).to_string();
    let keyed = server.call("POST", "/v1/commands", &[("Idempotency-Key", "k")], batch.as_bytes());
    let keyed = keyed.json();
    assert!(keyed[0]["output"]["delete"]["previous"].is_object(), "a single item may be larger");
    assert_eq!(keyed[1]["output"]["error"]["code"], "body_too_large");
    assert_eq!(server.get("/v1/kv/b").body, large, "nothing was done");
    server.put("/v1/kv/a", &large);
    let plain = server.call("POST", "/v1/commands", &[], batch.as_bytes()).json();
    assert!(plain[1]["output"]["delete"]["previous"].is_object());
}

#[test]
fn created_keys_are_checked() {
    let server = server();
    let create = |path: &str, headers: &[(&str, &str)]| server.call("POST", path, headers, b"x");
    create("/v1/kv", &[]).bad("prefix");
    create(&format!("/v1/kv?prefix={}", "a".repeat(4070)), &[]).bad("prefix");
    create("/v1/kv?prefix=a&ephemeral", &[]).bad("ephemeral");
    create("/v1/kv?prefix=a", &[("If-None-Match", "*")]).bad("If-None-Match");
    assert_eq!(server.logged(), 0, "nothing was done");
    assert_eq!(create(&format!("/v1/kv?prefix={}", "a".repeat(4069)), &[]).status, 201);
    let session = server.begin();
    let made = create(&format!("/v1/kv?prefix=a&ephemeral&session={session}&ttl=1m"), &[]);
    let found = server.get(&format!("{}?meta", made.header("location").expect("a place"))).json();
    assert_eq!((&found["session"], &found["ttl_ms"]), (&json!(session), &json!(60_000)));
}
