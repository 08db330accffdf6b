//! The audit log.

use super::{Caller, below, closed, native};
use crate::harness::{Directory, beside, wait_for};
use async_std::task::block_on;
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Waits for a line with these fields, and returns it.
pub(super) fn line(file: &Path, fields: &Value) -> Value {
    let fits = |line: &Value| fields.as_object().unwrap().iter().all(|(k, v)| line[k] == *v);
    wait_for(&format!("a line with {fields}"), || {
        let text = fs::read_to_string(file).ok()?;
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).find(fits)
    })
}

#[test]
fn mutations_and_refusals_are_recorded_without_values_and_secrets() {
    let _turn = beside();
    let directory = Directory::new();
    let file = directory.join("audit");
    let (cluster, admin) = closed(1, &["--audit", file.to_str().unwrap()]);
    let user = admin.grant("user", &below("app", "write"));
    let put = user.once("PUT /v1/kv/app/a%0A%22 precious", &[("Request-Id", "mine")]);
    let index = crate::harness::json(&put)["index"].take();
    user.send("GET /v1/kv/app/unrecorded");
    user.send("GET /v1/kv/other");
    for read in [
        "GET /v1/kv?prefix=listed",
        "GET /v1/kv?prefix=counted&count",
        "GET /v1/changes?prefix=followed",
        r#"POST /v1/queries {"query":{"list":{"prefix":"queried"}}}"#,
    ] {
        user.send(read);
    }
    for prefix in ["listed", "counted", "followed", "queried"] {
        line(&file, &json!({ "prefix": prefix, "code": "forbidden" }));
    }
    admin.send(&format!("DELETE /v1/auth/tokens/{}", user.secret));
    Caller::anonymous(admin.at).send("DELETE /v1/cluster/members/1");
    user.done(
        r#"POST /v1/transactions {"then":[{"delete":{"key":"app/1"}},{"delete":{"key":"app/2"}}]}"#,
    );
    let keys = native::connect(&cluster, &user).unwrap();
    block_on(keys.put("other/native", "precious").into_future()).unwrap_err();
    block_on(keys.get("other/read", copycat::Consistency::Sequential)).unwrap_err();
    block_on(keys.list("other/list").into_future()).unwrap_err();
    let _guard = block_on(keys.lock("app-l").into_future()).unwrap();
    let mut leaving = TcpStream::connect(user.at).unwrap();
    let path = format!("/v1/locks/app-l?session={}&wait=60s", user.session());
    let headers = format!("Host: localhost\r\nAuthorization: {}", user.bearer());
    write!(leaving, "PUT {path} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    wait_for("the wait", || user.done("GET /v1/locks/app-l")["queue"].get(0).map(drop));
    drop(leaving);
    for fields in [
        json!({ "operation": "POST /v1/auth/tokens", "principal": "admin", "index": user.id }),
        json!({ "request_id": "mine", "token_id": user.id, "key": "app/a\n\"", "index": index }),
        json!({ "principal": "user", "key": "other", "code": "forbidden" }),
        json!({ "principal": null, "member": "1", "code": "unauthenticated" }),
        json!({ "key": ["app/1", "app/2"], "outcome": "applied" }),
        json!({ "operation": "command", "key": "other/native", "outcome": "not_applied" }),
        json!({ "operation": "command", "principal": "user", "lock": "app-l" }),
        json!({ "operation": "query", "key": "other/read", "code": "forbidden" }),
        json!({ "operation": "query", "prefix": "other/list", "code": "forbidden" }),
        json!({ "operation": "PUT /v1/locks/app-l", "outcome": "unknown" }),
    ] {
        let found = line(&file, &fields);
        assert!(found["address"] == "127.0.0.1" && found["time"].is_string(), "{found}");
    }
    let text = fs::read_to_string(&file).unwrap();
    assert!(
        !["precious", &user.secret, "unrecorded"].iter().any(|word| text.contains(word)),
        "{text}"
    );
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);

    let full = directory.join("full");
    std::os::unix::fs::symlink("/dev/full", &full).unwrap();
    fs::rename(full, &file).unwrap();
    user.done("PUT /v1/kv/app/lost v");
    let warned = || cluster.servers[0].process().output().contains("lines of the audit log");
    wait_for("a warning", || warned().then_some(()));
    fs::remove_file(&file).unwrap();
    user.done("PUT /v1/kv/app/rotated v");
    line(&file, &json!({ "lost": 1 }));
    line(&file, &json!({ "key": "app/rotated" }));
}
