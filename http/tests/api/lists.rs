//! Lists of keys, page by page and line by line.

use crate::client::{Client, request};
use crate::server::{Server, server};
use copycat_protocol::{Consistency, Refusal};
use serde_json::{Value, json};

fn keys(page: &Value) -> Vec<&str> {
    page["items"]
        .as_array()
        .expect("items")
        .iter()
        .map(|item| item["key"].as_str().expect("a key"))
        .collect()
}

fn filled(keys: &[&str]) -> Server {
    let server = server();
    for key in keys {
        assert_eq!(server.put(&format!("/v1/kv/{key}"), b"x").status, 201);
    }
    server
}

#[test]
fn pages_follow_each_other_without_gaps() {
    let server = filled(&["a", "app/1", "app/2", "app/3", "app/4", "app/5"]);
    let index = server.put("/v1/kv/b", b"x").index();
    let mut found = Vec::new();
    let mut path = "/v1/kv?prefix=app%2F&limit=2".to_string();
    loop {
        let answer = server.get(&path);
        assert_eq!(answer.status, 200);
        let page = answer.json();
        assert_eq!(page["index"], index);
        found.extend(keys(&page).into_iter().map(str::to_string));
        let Some(next) = page["next"].as_str() else {
            assert_eq!((answer.header("link"), &page["next"]), (None, &Value::Null));
            break;
        };
        let link = answer.header("link").expect("a link");
        let (url, rel) = link.strip_prefix('<').and_then(|l| l.split_once('>')).expect("a link");
        assert_eq!(rel, "; rel=\"next\"");
        assert!(url.contains(next));
        path = url.to_string();
    }
    assert_eq!(found, ["app/1", "app/2", "app/3", "app/4", "app/5"]);
    assert_eq!(keys(&server.get("/v1/kv").json()).len(), 7);
    assert_eq!(keys(&server.get("/v1/kv?prefix=c").json()).len(), 0);
    assert_eq!(keys(&server.get("/v1/kv?prefix=app/4&limit=1000").json()), ["app/4"]);
}

#[test]
fn list_is_whole_unless_a_page_is_asked_for() {
    let server = server();
    let put = |n| json!({"command": {"put": {"key": format!("n{n:04}"), "value": ""}}});
    for batch in Vec::from_iter((0..2500).map(put)).chunks(500) {
        assert_eq!(server.post("/v1/commands", &json!(batch)).status, 200);
    }
    for n in 0..4 {
        server.put(&format!("/v1/kv/a{n}"), &[b'x'; 400_000]);
    }
    for query in ["", "?wait=1s", "?order=desc", "?values=none"] {
        let all = server.get(&format!("/v1/kv{query}")).json();
        assert_eq!((keys(&all).len(), &all["next"]), (2504, &Value::Null), "{query}");
    }
    let all = server.call("POST", "/v1/queries", &[], br#"{"query":{"list":{}}}"#).json();
    assert_eq!(keys(&all["output"]["list"]).len(), 2504);
    assert!(keys(&all["output"]["list"]).is_sorted());
    let page = server.get("/v1/kv?limit=100").json();
    assert_eq!(keys(&page), ["a0", "a1"], "a megabyte a page");
    let rest = server.get(&format!("/v1/kv?cursor={}", page["next"].as_str().expect("more")));
    assert_eq!(keys(&rest.json()).len(), 2502);
}

#[test]
fn lists_of_sessions_and_locks_are_whole() {
    let (server, count) = (server(), 1010);
    // Each request opens a session for its lock.
    server.send_many(count, 200, |n| request("PUT", &format!("/v1/locks/{n}?ttl=1h"), &[], b""));
    for kind in ["sessions", "locks"] {
        let all = server.get(&format!("/v1/{kind}")).json();
        assert_eq!((all[kind].as_array().map(Vec::len), &all["next"]), (Some(count), &Value::Null));
        assert!(server.get(&format!("/v1/{kind}?limit=1000")).json()["next"].is_string());
    }
}

#[test]
fn interrupted_list_is_not_json() {
    let server = server();
    for n in 0..4 {
        server.put(&format!("/v1/kv/a{n}"), &[b'x'; 400_000]);
    }
    server.fail_pieces(Refusal::NoLeader, 0);
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/kv", &[], b""));
    let (mut byte, mut sent) = ([0], Vec::new());
    while client.read_exact(&mut byte).is_ok() {
        sent.extend(byte);
    }
    let sent = String::from_utf8(sent).expect("text");
    assert!(!sent.contains("\"next\"") && !sent.ends_with("\r\n0\r\n\r\n"));
}

#[test]
fn sequential_pages_never_go_back_in_time() {
    let server = filled(&["a", "b"]);
    let answer = server.get("/v1/kv?limit=1&consistency=sequential&index=1");
    let index = answer.index();
    server.record();
    let link = answer.header("link").expect("a link");
    assert!(
        index > 1 && link.contains(&format!("consistency=sequential&index={index}&")),
        "{link}"
    );
    let url = link[1..].split_once('>').expect("a link").0;
    assert_eq!(keys(&server.get(url).json()), ["b"]);
    let last = server.reads()[0];
    assert_eq!((last.consistency, last.index), (Consistency::Sequential, index));
}

#[test]
fn odd_pages_are_refused() {
    let server = filled(&["a1", "a2", "b"]);
    for bad in ["limit=0", "limit=1001", "limit=", "limit=x", "limit=-1"] {
        server.get(&format!("/v1/kv?{bad}")).bad("limit");
    }
    let cursor =
        server.get("/v1/kv?prefix=a&limit=1").json()["next"].as_str().expect("more").to_string();
    assert_eq!(keys(&server.get(&format!("/v1/kv?prefix=a&cursor={cursor}")).json()), ["a2"]);
    server.get(&format!("/v1/kv?prefix=b&cursor={cursor}")).bad("cursor");
    let behind = server.get(&format!("/v1/kv?prefix=a0&cursor={cursor}"));
    assert_eq!((behind.status, keys(&behind.json()).len()), (200, 0), "behind all that begin so");
    server.get("/v1/kv?cursor=nonsense").bad("cursor");
    server.get("/v1/kv?cursor=").bad("cursor");
    server.get("/v1/kv?key=a&prefix=a").bad("prefix");
}

/// Returns the items of a page, keys with the prefix `k` and folded prefixes with `p`.
fn listed(page: &Value) -> Vec<String> {
    let one = |item: &Value| match item["prefix"].as_str() {
        Some(prefix) => format!("p {prefix}"),
        None => format!("k {}", item["key"].as_str().expect("a key")),
    };
    page["items"].as_array().expect("items").iter().map(one).collect()
}

#[test]
fn deeper_levels_are_folded() {
    let server = filled(&["a/1", "a/b/1", "a/b/2", "a/c/1", "a/d", "a/e/%ff/x", "z"]);
    let page = server.get("/v1/kv?prefix=a/&separator=/").json();
    assert_eq!(listed(&page), ["k a/1", "p a/b/", "p a/c/", "k a/d", "p a/e/"]);
    assert_eq!(page["items"][1], json!({"prefix": "a/b/"}));
    let odd = server.get("/v1/kv?prefix=a/e/&separator=/").json();
    assert_eq!(odd["items"][0], json!({"prefix": "YS9lL/8v", "prefix_encoding": "base64"}));
    let mut found = Vec::new();
    let mut path =
        "/v1/kv?prefix=a%2F&separator=%2F&limit=1&max_bytes=7&values=none&timeout=3s".to_string();
    loop {
        let answer = server.get(&path);
        found.extend(listed(&answer.json()));
        let Some(link) = answer.header("link") else { break };
        path = link[1..].split_once('>').expect("a link").0.to_string();
        for kept in
            ["prefix=a%2F", "separator=%2F", "limit=1", "max_bytes=7", "values=none", "timeout=3s"]
        {
            assert!(path.contains(kept), "{kept} in {path}");
        }
    }
    assert_eq!(found, ["k a/1", "p a/b/", "p a/c/", "k a/d", "p a/e/"], "each prefix once");
}

#[test]
fn values_can_be_left_out_and_bytes_bounded() {
    let server = filled(&["a", "b", "c"]);
    let version = server.get("/v1/kv/a").version();
    let expected = json!({
        "key": "a", "content_type": "text/plain; charset=utf-8", "version": version,
        "created_index": version, "ttl_ms": null,
        "session": null,
    });
    assert_eq!(server.get("/v1/kv?values=none").json()["items"][0], expected);
    assert_eq!(keys(&server.get("/v1/kv?max_bytes=4").json()), ["a", "b"]);
    assert_eq!(keys(&server.get("/v1/kv?max_bytes=1").json()), ["a"], "one at least");
    assert_eq!(keys(&server.get("/v1/kv?max_bytes=1048576").json()).len(), 3);
    for bad in
        ["max_bytes=0", "max_bytes=1048577", "max_bytes=", "values=all", "values=", "separator="]
    {
        server.get(&format!("/v1/kv?{bad}")).bad(bad.split('=').next().expect("a name"));
    }
    server.get(&format!("/v1/kv?prefix={}", "a".repeat(4097))).bad("prefix");
}

/// Returns the lines of a complete list.
fn lines(server: &Server, path: &str) -> Vec<Value> {
    let answer = server.call("GET", path, &[("Accept", "application/x-ndjson")], b"");
    let kind = answer.header("content-type");
    assert_eq!((answer.status, kind), (200, Some("application/x-ndjson")), "{path}");
    let text = String::from_utf8(answer.body).expect("text");
    assert!(text.ends_with('\n'));
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[test]
fn a_whole_list_comes_line_by_line() {
    let server = server();
    server.send_many(249, 201, |n| request("PUT", &format!("/v1/kv/n{n:03}"), &[], b"x"));
    let index = server.put("/v1/kv/n249", b"x").index();
    server.record();
    let all = lines(&server, "/v1/kv?prefix=n&limit=100");
    assert_eq!(all.len(), 251);
    for (n, line) in all[..250].iter().enumerate() {
        assert_eq!((&line["key"], &line["value"]), (&format!("n{n:03}").into(), &"x".into()));
    }
    assert_eq!(all[250], json!({"end": true, "index": index}));
    let reads: Vec<_> = server.reads().iter().map(|read| (read.consistency, read.index)).collect();
    assert_eq!(
        reads,
        [(Consistency::Linearizable, 0), (Consistency::Sequential, index)],
        "the view for the further pages is not older than the first"
    );
    assert_eq!(lines(&server, "/v1/kv?prefix=none"), [json!({"end": true, "index": index})]);
    let folded = lines(&server, "/v1/kv?separator=0&limit=1&values=none");
    assert_eq!((&folded[0], &folded[1]), (&json!({"prefix": "n0"}), &json!({"prefix": "n10"})));
}

#[test]
fn list_failure_is_reported_in_last_line() {
    let server = filled(&["a", "b", "c"]);
    server.fail_pieces(Refusal::NoLeader, 1);
    let all = lines(&server, "/v1/kv?limit=1");
    assert_eq!((all.len(), &all[1]["key"]), (3, &"b".into()));
    let error = &all[2]["error"];
    assert_eq!(
        (&error["code"], &error["status"], &error["retryable"]),
        (&"no_leader".into(), &503.into(), &true.into())
    );
    // The first page can still fail with a status of its own.
    server.fail(Refusal::NoLeader);
    let answer = server.call("GET", "/v1/kv", &[("Accept", "application/x-ndjson")], b"");
    answer.problem(503, "no_leader");
}

#[test]
fn pages_are_read_as_fast_as_client_receives() {
    let server = server();
    for n in 0..20 {
        server.put(&format!("/v1/kv/n{n:02}"), &[b'x'; 1024 * 1024]);
    }
    server.record();
    let mut client = Client::connect_narrow(&server);
    client.send(&request("GET", "/v1/kv?limit=1", &[("Accept", "application/x-ndjson")], b""));
    assert_eq!(client.head().status, 200);
    // The server reads as many pages as the buffers of both ends hold, and then no more.
    let taken = server.chunks_at_rest();
    assert!(taken < 10, "{taken} pages for a client that takes none");
    let body = client.chunks();
    assert_eq!(body.iter().filter(|byte| **byte == b'\n').count(), 21);
    assert_eq!(server.chunks_at_rest(), 19, "each page after the first is read once");
}
