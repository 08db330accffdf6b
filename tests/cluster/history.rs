//! The history of keys over HTTP: past reads, lists of one state, versions, diffs and undo.

use crate::backup::restore;
use crate::full::SMALL;
use crate::full_rounds::leave_behind;
use crate::harness::ChangingCluster;
use crate::harness::{Cluster, Directory, PATIENCE, Server, beside, json, peek, turn, wait_for};
use crate::retrying_client::RetryingClient;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

/// The number of values of a megabyte that no socket buffers.
pub(crate) const UNBUFFERED: usize = 12;

/// Returns a client of a server that keeps a history.
fn client(at: SocketAddr) -> RetryingClient {
    wait_for("a history", || peek(at, "/v1/history")?["oldest"].as_u64());
    RetryingClient::new(&[at], 0)
}

fn put(at: SocketAddr, key: &str, value: &str) -> u64 {
    RetryingClient::new(&[at], 0).index(&format!("PUT /v1/kv/{key}"), value)
}

fn single(flags: &[&str]) -> (Cluster, RetryingClient) {
    let cluster = Cluster::start_some(1, flags, |_, _, _| {});
    let c = client(cluster.servers[0].http);
    (cluster, c)
}

/// Returns some fields of each item, as in `a 1;b 2;`.
pub(crate) fn brief(items: &Value, fields: &[&str]) -> String {
    let line = |item: &Value| {
        let field = |name| item.pointer(&format!("/{name}")).unwrap_or(&Value::Null).to_string();
        fields.iter().map(field).collect::<Vec<_>>().join(" ").replace('"', "") + ";"
    };
    items.as_array().unwrap().iter().map(line).collect()
}

/// Reads a list one item at a time, and overwrites `a/3` after each.
fn paged(c: &mut RetryingClient, path: &str, list: &str, fields: &[&str]) -> String {
    let (mut text, mut cursor) = (String::new(), String::new());
    loop {
        let page = c.ok(&format!("GET {path}&limit=1{cursor}"), "");
        text += &brief(&page[list], fields);
        let Some(next) = page["next"].as_str() else { return text };
        cursor = format!("&cursor={next}");
        c.ok("PUT /v1/kv/a/3", "later");
    }
}

#[track_caller]
fn refused(c: &mut RetryingClient, request: &str, body: &str, code: &str) -> Value {
    let problem = json(&c.ask(request, body));
    assert_eq!(problem["code"], code, "{request} {body}: {problem}");
    problem
}

/// Sets the budget of the history, and returns the one in force.
fn set_budget(c: &mut RetryingClient, bytes: Option<u64>) -> Value {
    wait_for("a change of the settings", || {
        let configuration = c.ok("GET /v1/cluster/settings", "")["configuration"].take();
        let body = json!({ "configuration": configuration, "history_bytes": bytes }).to_string();
        json(&c.ask("PUT /v1/cluster/settings", &body)).get("history_bytes").cloned()
    })
}

fn naming(index: u64) -> String {
    json!({ "index": index }).to_string()
}

/// Begins a list, and returns its lines once the head has arrived.
pub(crate) fn stream(
    at: SocketAddr,
    query: &str,
    bearer: &str,
) -> impl Iterator<Item = Value> + use<> {
    let mut socket = TcpStream::connect(at).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let headers = format!("Accept: application/x-ndjson\r\nAuthorization: {bearer}");
    write!(socket, "GET /v1/kv?{query} HTTP/1.0\r\n{headers}\r\n\r\n").unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    let head: Vec<_> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains("200"), "{head:?}");
    lines.map(|line| serde_json::from_str(&line).unwrap())
}

#[test]
fn a_follower_reads_past_states_versions_and_differences() {
    let _turn = beside();
    let cluster = Cluster::start();
    let leader = cluster.leader();
    let mut c = client(cluster.servers[(leader + 1) % 3].http);
    let (first, then) = (c.index("PUT /v1/kv/a/1", "1"), c.index("PUT /v1/kv/a/2", "2"));
    c.ok("PUT /v1/kv/a/1", "10");
    c.ok("DELETE /v1/kv/a/2", "");
    let past = format!("GET /v1/kv/a/1?at={then}");
    let old = c.ask(&past, "");
    assert_eq!((&*old.text(), old.header("copycat-index")), ("1", Some(&*then.to_string())));
    assert_eq!(c.send(&past, &[("If-None-Match", &format!("\"{first}\""))], "").status, 304);
    assert_eq!(c.send(&past, &[("If-Match", &format!("\"{then}\""))], "").status, 412);
    refused(&mut c, &format!("GET /v1/kv/a/2?at={first}"), "", "key_not_found");
    let count = c.ok(&format!("GET /v1/kv?count&at={then}"), "");
    assert_eq!(count, json!({ "count": 2, "index": then }));

    let (item, change) = (&["key", "value"][..], &["kind", "value", "size"][..]);
    let difference = &["kind", "from/value", "to/value"][..];
    for (path, list, fields, expected) in [
        (&*format!("/v1/kv?at={then}"), "items", item, "a/1 1;a/2 2;"),
        (&format!("/v1/kv?at={then}&order=desc"), "items", item, "a/2 2;a/1 1;"),
        ("/v1/kv?at=now", "items", item, "a/1 10;a/3 3;"),
        ("/v1/kv?", "items", item, "a/1 10;a/3 later;"),
        ("/v1/history/a/1?", "versions", change, "replaced 10 2;created 1 1;"),
        ("/v1/history?key=a/2&values=none", "versions", change, "deleted null 1;created null 1;"),
        ("/v1/deleted?prefix=a/", "versions", item, "a/2 2;"),
        (
            &format!("/v1/diff?from={then}"),
            "differences",
            difference,
            "replaced 1 10;deleted 2 null;created null 3;",
        ),
    ] {
        c.ok("PUT /v1/kv/a/3", "3");
        assert_eq!(paged(&mut c, path, list, fields), expected, "{path}");
    }

    let page = c.ask(&format!("GET /v1/kv?at={then}&limit=1"), "");
    let link = page.header("link").unwrap().split(['<', '>']).nth(1).unwrap();
    assert_eq!(brief(&c.ok(&format!("GET {link}"), "")["items"], item), "a/2 2;");
    for (query, expected) in [
        (json!({ "query": { "get": { "key": "a/2" } }, "at": then }), r#""value":"2""#),
        (json!({ "query": { "count": { "prefix": "a/2" } }, "at": then }), r#""count":1"#),
        (json!({ "query": { "list": { "cursor": json(&page)["next"] } } }), r#""value":"2""#),
    ] {
        let answer = c.ok("POST /v1/queries", &query.to_string());
        assert!(answer["index"] == then && answer.to_string().contains(expected), "{answer}");
    }

    // The follower learns of the last commit only with the next message.
    for n in 0..10 {
        let index = put(cluster.servers[leader].http, "n", &n.to_string());
        assert_eq!(c.ok(&format!("GET /v1/kv/n?at={index}&consistency=sequential"), ""), n);
    }
}

#[test]
fn trimmed_and_future_indexes_are_refused() {
    let _turn = beside();
    let (_cluster, mut c) = single(&[]);
    let (secret, wiped) = (c.index("PUT /v1/kv/k", "secret"), c.index("PUT /v1/kv/k", "1"));
    assert!(c.index("GET /v1/history?age=1h", "") < secret);
    wait_for("the present", || (c.index("GET /v1/history?age=0s", "") >= wiped).then_some(()));
    refused(&mut c, "GET /v1/history?time=2999-01-01T00:00:00Z", "", "bad_request");
    assert_eq!(c.ok("GET /v1/quotas", "")["history"]["bytes"], "ksecret".len());
    assert_eq!(c.ok("POST /v1/compact", &naming(wiped))["oldest"], wiped);
    assert_eq!(c.ok("POST /v1/compact", &naming(secret))["oldest"], wiped);
    for (request, body, field) in [
        ("GET /v1/kv/k?at=N&consistency=sequential", "", "at"),
        ("GET /v1/kv?at=N", "", "at"),
        ("GET /v1/kv?count&at=N", "", "at"),
        ("GET /v1/diff?from=N", "", "from"),
        ("POST /v1/undo", r#"{"index":N}"#, "index"),
        ("POST /v1/undo", r#"{"key":"k","to":N,"dry_run":true}"#, "to"),
    ] {
        let mut at = |index: u64, code| {
            let [request, body] = [request, body].map(|it| it.replace('N', &index.to_string()));
            refused(&mut c, &request, &body, code)
        };
        assert_eq!(at(secret, "changes_trimmed")["oldest"], wiped);
        let future = at(u64::MAX, "bad_request");
        assert!(future["field"] == field && future["latest"].as_u64() > Some(wiped), "{future}");
    }
    refused(&mut c, "POST /v1/compact", &naming(u64::MAX), "bad_request");
    refused(&mut c, "GET /v1/history?age=1h", "", "changes_trimmed");
    let versions = c.ok("GET /v1/history/k", "")["versions"].take();
    assert_eq!((&*brief(&versions, &["value"]), versions[0]["time"].is_string()), ("1;", true));
    let oldest = format!("copycat_history_oldest_index {wiped}\n");
    wait_for("the metric", || c.ask("GET /metrics", "").text().contains(&oldest).then_some(()));
}

#[test]
fn undo_is_previewed_applied_once_and_revives_no_ephemeral_key() {
    let _turn = beside();
    let cluster = Cluster::start();
    let mut c = client(cluster.servers[(cluster.leader() + 1) % 3].http);
    let session = c.session();
    let keyless = c.index("POST /v1/sessions", "{}");
    c.ok(&format!("PUT /v1/kv/a/e?ephemeral&session={session}"), "");
    c.ok("PUT /v1/kv/a/%FF", "1");
    let deleted = c.index("DELETE /v1/kv?prefix=a/", "");
    let dry = json!({ "index": deleted, "dry_run": true, "limit": 1 }).to_string();
    let dry = c.ok("POST /v1/undo", &dry);
    assert_eq!(brief(&dry["keys"], &["key", "action"]), "a/e skip;");
    assert_eq!(brief(&json!([dry]), &["restored", "deleted", "skipped", "more"]), "1 0 1 true;");
    let mut undo = || json(&c.send("POST /v1/undo", &[("Idempotency-Key", "u")], &naming(deleted)));
    let (done, again) = (undo(), undo());
    assert_eq!(done, again);
    assert_eq!(brief(&c.ok("GET /v1/kv", "")["items"], &["key", "value"]), "YS// 1;");
    let conflict = refused(&mut c, "POST /v1/undo", &naming(deleted), "version_mismatch");
    assert_eq!([&conflict["key"], &conflict["key_encoding"]], ["YS//", "base64"]);
    assert_eq!(conflict["index"], done["index"]);
    refused(&mut c, "POST /v1/undo", &naming(keyless), "key_not_found");

    c.ok("PUT /v1/kv/b", "");
    let mut back = json!({ "prefix": "a/", "to": keyless, "unchanged_since": deleted });
    refused(&mut c, "POST /v1/undo", &back.to_string(), "version_mismatch");
    back["unchanged_since"] = done["index"].clone();
    let index = c.index("POST /v1/undo", &back.to_string());
    assert_eq!(brief(&c.ok("GET /v1/kv", "")["items"], &["key"]), "b;");
    wait_for("the entry", || {
        c.ok("GET /v1/server", "")["applied_index"].as_u64().filter(|&applied| applied >= index)
    });
    let log = c.ok(&format!("GET /v1/log/entries?from={index}&limit=1"), "");
    assert_eq!(brief(&log["entries"], &["command/name", "command/arguments/prefix"]), "undo a/;");
}

#[test]
fn the_largest_delete_is_undone_beyond_the_budget_and_after_further_writes() {
    let _turn = beside();
    let (_cluster, mut c) = single(&["--changes", "65536"]);
    wait_for("the budget", || (c.ok("GET /v1/history", "")["budget"] == 65536).then_some(()));
    for batch in 0..20 {
        let put =
            |n| json!({ "command": { "put": { "key": format!("a/{batch}/{n}"), "value": "7" } } });
        c.ok("POST /v1/commands", &(0..500).map(put).collect::<Value>().to_string());
    }
    let deleted = c.index("DELETE /v1/kv?prefix=a/", "");
    for _ in 0..20 {
        c.ok("PUT /v1/kv/other", "x");
    }
    assert_eq!(c.ok("POST /v1/undo", &naming(deleted))["restored"], 10_000);
    assert_eq!(c.ok("GET /v1/kv?prefix=a/&count", "")["count"], 10_000);
    assert_eq!(c.ok("GET /v1/kv/a/19/499", ""), 7);

    for bytes in [Some(0), None] {
        assert_eq!(set_budget(&mut c, bytes), bytes.unwrap_or(65536));
        assert_eq!(c.ok("GET /v1/history", "")["changes"], 0);
    }
}

#[test]
fn history_survives_an_install_and_a_crash_but_not_a_restore() {
    let (_turn, directory) = (turn(), Directory::new());
    let mut cluster = Cluster::start_with(&SMALL, |_, _, _| {});
    let away = (cluster.leader() + 1) % 3;
    let (mut c, value) = (client(cluster.servers[away].http), "v".repeat(500));
    let (put, deleted) = (c.index("PUT /v1/kv/k", &value), c.index("DELETE /v1/kv/k", ""));
    let past = format!("GET /v1/kv/k?at={put}&consistency=sequential");
    let check = |cluster: &mut Cluster| {
        cluster.wait_until_ready();
        cluster.wait_until_caught_up();
        for at in cluster.addresses() {
            let mut c = RetryingClient::new(&[at], 0);
            assert_eq!(c.ask(&past, "").text(), value);
            let page = c.ok("GET /v1/changes?key=k&after=0&consistency=sequential", "");
            assert_eq!(brief(&page["changes"], &["index"]), format!("{put};{deleted};"));
        }
    };
    leave_behind(&mut cluster, away);
    wait_for("a snapshot to be installed", || {
        let feed = peek(cluster.servers[away].http, "/v1/cluster/events?after=0")?;
        feed["events"].as_array()?.iter().any(|event| event["type"] == "install").then_some(())
    });
    check(&mut cluster);
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    check(&mut cluster);
    assert_eq!(c.ok("POST /v1/undo", &naming(deleted))["restored"], 1);

    cluster.wait_until_caught_up();
    c.ok("POST /v1/snapshots", "");
    let file = directory.join("backup").display().to_string();
    std::fs::write(&file, c.ask("GET /v1/snapshots/latest", "").body).unwrap();
    cluster = Cluster::start_some(1, &[], |id, data, list| {
        assert!(restore(&file, data, id, list).status.success());
    });
    let mut c = client(cluster.servers[0].http);
    assert_eq!(brief(&json!([c.ok("GET /v1/history", "")]), &["changes", "bytes"]), "0 0;");
    refused(&mut c, &past, "", "changes_trimmed");
    assert_eq!(c.ask("GET /v1/kv/k", "").text(), value);
}

/// Overwrites the last key while a list is stalled, which must show the old value.
fn check_one_state(at: SocketAddr) {
    for n in 0..UNBUFFERED {
        put(at, &n.to_string(), &"x".repeat(1_000_000));
    }
    let old = put(at, "z", "old");
    let lines = stream(at, "", "");
    let new = put(at, "z", "new");
    let last: Vec<_> = lines.skip(UNBUFFERED).collect();
    assert_eq!(brief(&json!(last), &["value", "end"]), "old null;null true;");
    assert!((old..new).contains(&last[1]["index"].as_u64().unwrap()));
}

#[test]
fn a_stream_shows_one_state_without_history() {
    let _turn = beside();
    let (cluster, mut c) = single(&[]);
    set_budget(&mut c, Some(0));
    check_one_state(cluster.servers[0].http);
}

#[test]
fn a_stream_shows_one_state_at_a_member_without_state() {
    let _turn = beside();
    let mut shape = ChangingCluster::start(1, &[]);
    shape.join(2, &[1], "reserve");
    shape.wait_until_ready(2);
    client(shape.http(2));
    check_one_state(shape.http(2));
}
