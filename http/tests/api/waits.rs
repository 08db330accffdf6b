//! Reads that wait for a change.

use crate::client::{Client, SOON, request, until};
use crate::server::{Server, server};
use copycat_listener::HttpConfig;
use copycat_protocol::{Consistency, Refusal};
use std::time::{Duration, Instant};

/// Sends a read, and waits until the server holds it.
fn held(server: &Server, path: &str, headers: &[(&str, &str)]) -> Client {
    let before = server.waiting();
    let mut client = Client::connect(server);
    client.send(&request("GET", path, headers, b""));
    until("it is held", || server.waiting() == before + 1);
    client
}

#[test]
fn read_waits_until_key_changes() {
    let server = server();
    server.put("/v1/kv/a", b"one");
    for (path, headers) in [
        ("/v1/kv/a?wait=30s&after=VERSION", vec![]),
        ("/v1/kv?key=a&wait=5m", vec![("If-None-Match", "\"VERSION\"")]),
        ("/v1/kv/a?wait=30s&after=VERSION", vec![("If-None-Match", "W/\"VERSION\"")]),
    ] {
        let version = server.get("/v1/kv/a").version().to_string();
        let path = path.replace("VERSION", &version);
        let headers: Vec<_> = headers
            .iter()
            .map(|(n, v): &(&str, &str)| (*n, v.replace("VERSION", &version)))
            .collect();
        let headers: Vec<_> = headers.iter().map(|(n, v)| (*n, v.as_str())).collect();
        let mut client = held(&server, &path, &headers);
        server.put("/v1/kv/other", b"x");
        let index = server.put("/v1/kv/a", b"two").index().to_string();
        let answer = client.answer("GET");
        assert_eq!((answer.status, answer.body.as_slice()), (200, &b"two"[..]), "{path}");
        assert_eq!(answer.header("etag"), Some(format!("\"{index}\"").as_str()));
        assert_eq!(answer.header("copycat-index"), Some(index.as_str()));
        assert_eq!(answer.header("copycat-wait"), None);
        // Only the first read asks the leader. It may come after the put.
        let consistency = answer.header("copycat-consistency");
        assert!(matches!(consistency, Some("sequential" | "linearizable")), "{consistency:?}");
    }
}

#[test]
fn polls_of_one_change_get_their_own_form_and_no_earlier_value() {
    let server = server();
    let mut version = server.put("/v1/kv/a", b"first").index();
    for value in ["second", "third"] {
        let poll = |number: usize| {
            let meta = if number.is_multiple_of(3) { "&meta" } else { "" };
            let path = format!("/v1/kv/a?wait=5m&after={version}{meta}");
            held(&server, &path, &[("Request-Id", &format!("poll-{number}"))])
        };
        let polls = Vec::from_iter((0..40).map(poll));
        version = server.put("/v1/kv/a", value.as_bytes()).index();
        for (number, mut client) in polls.into_iter().enumerate() {
            let answer = client.answer("GET");
            assert_eq!(answer.header("request-id"), Some(format!("poll-{number}").as_str()));
            assert_eq!(answer.header("etag"), Some(format!("\"{version}\"").as_str()));
            if number.is_multiple_of(3) {
                assert_eq!(answer.json()["value"], value);
                assert!(answer.json()["changed_at_ms"].is_u64());
            } else {
                assert_eq!(answer.body, value.as_bytes());
            }
        }
    }
}

#[test]
fn wait_ends_at_once_if_key_has_changed() {
    let server = server();
    let old = server.put("/v1/kv/a", b"one").index();
    let new = server.put("/v1/kv/a", b"two").index();
    assert_eq!(server.get(&format!("/v1/kv/a?wait=30s&after={old}")).body, b"two");
    let meta = server.get(&format!("/v1/kv/a?wait=30s&after={old}&meta"));
    assert_eq!(meta.header("copycat-consistency"), Some("linearizable"));
    assert_eq!((&meta.json()["value"], &meta.json()["version"]), (&"two".into(), &new.into()));
    assert_eq!(
        server.get("/v1/kv/a?wait=30s").body,
        b"two",
        "it exists: that is all that was asked"
    );
    let curls = server.call("GET", "/v1/kv/a?wait=30s", &[("If-None-Match", "\"\"")], b"");
    assert_eq!(curls.status, 200);
}

#[test]
fn read_waits_until_key_exists() {
    let server = server();
    server.record();
    for headers in [&[][..], &[("If-None-Match", "\"\"")]] {
        let mut client = held(&server, "/v1/kv/a?wait=30s", headers);
        server.put("/v1/kv/a", b"x");
        assert_eq!(client.answer("GET").status, 200);
        server.delete("/v1/kv/a");
    }
    assert_eq!(server.waits(), [(None, Duration::from_secs(30)); 2]);
}

#[test]
fn a_deletion_is_a_change() {
    let server = server();
    let put = server.put("/v1/kv/a", b"x").index();
    let mut client = held(&server, &format!("/v1/kv/a?wait=30s&after={put}"), &[]);
    let deletion = server.delete("/v1/kv/a").index();
    let answer = client.answer("GET");
    answer.problem(404, "key_not_found");
    assert_eq!((answer.index(), answer.header("etag")), (deletion, None));
    let mut client = held(&server, &format!("/v1/kv/a?wait=30s&after={deletion}"), &[]);
    server.put("/v1/kv/a", b"y");
    assert_eq!(client.answer("GET").body, b"y", "gone on from there");
}

#[test]
fn wait_timeout_for_deleted_key_gets_304() {
    let server = server();
    let put = server.put("/v1/kv/a", b"x").index();
    let deletion = server.delete("/v1/kv/a").index();
    let read = |wait: &str, after: u64| server.get(&format!("/v1/kv/a?wait={wait}&after={after}"));
    let gone = read("30s", put);
    gone.problem(404, "key_not_found");
    assert_eq!(gone.index(), deletion, "it was deleted after the put");
    let same = read("1ms", deletion);
    assert_eq!((same.status, same.index(), same.header("etag")), (304, deletion, None));
    assert_eq!(read("0s", deletion).status, 304, "a look without a wait");
    server.get("/v1/kv/a?wait=1ms").problem(404, "key_not_found");
    // A later index than that of the deletion works as well.
    let later = server.put("/v1/kv/b", b"x").index();
    let same = read("1ms", later);
    assert_eq!((same.status, same.index()), (304, later));
}

#[test]
fn key_wait_times_out() {
    let server = server();
    let put = server.put("/v1/kv/a", b"x").index();
    let start = Instant::now();
    let same = server.get(&format!("/v1/kv/a?wait=150ms&after={put}"));
    assert_eq!((same.status, same.version(), same.index()), (304, put, put));
    assert!((Duration::from_millis(150)..SOON).contains(&start.elapsed()));
    server.get("/v1/kv/b?wait=1ms").problem(404, "key_not_found");
    assert_eq!(
        server.get(&format!("/v1/kv/a?wait=0s&after={put}")).status,
        304,
        "a look without a wait"
    );
}

#[test]
fn long_key_wait_is_shortened_and_reported() {
    let server =
        Server::start(HttpConfig { wait: Duration::from_millis(50), ..HttpConfig::default() });
    server.record();
    let answer = server.get("/v1/kv/a?wait=30s");
    answer.problem(404, "key_not_found");
    assert_eq!(answer.header("copycat-wait"), Some("50ms"));
    assert_eq!(server.get("/v1/kv/a?wait=50ms").header("copycat-wait"), None, "not cut");
    assert_eq!(server.waits(), [(None, Duration::from_millis(50)); 2]);
}

#[test]
fn odd_waits_are_refused() {
    let server = server();
    server.record();
    for bad in ["301s", "6m", "30", "", "-1s", "soon"] {
        let problem = server.get(&format!("/v1/kv/a?wait={bad}")).problem(400, "bad_duration");
        assert_eq!(problem["field"], "wait", "{bad}");
    }
    let read =
        |path: &str, name: &str, value: &str| server.call("GET", path, &[(name, value)], b"");
    server.get("/v1/kv/a?after=17").bad("after");
    server.get("/v1/kv/a?wait=1s&after=x").bad("after");
    read("/v1/kv/a?wait=1s&after=17", "If-None-Match", "\"18\"").bad("after");
    read("/v1/kv/a?wait=1s", "If-None-Match", "\"17\", \"18\"").bad("If-None-Match");
    read("/v1/kv/a?wait=1s", "If-None-Match", "*").bad("If-None-Match");
    read("/v1/kv/a?wait=1s", "If-Match", "\"17\"").bad("If-Match");
    server.put("/v1/kv/a?wait=1s", b"").bad("wait");
    assert!(server.waits().is_empty(), "nothing was waited for");
}

#[test]
fn first_read_of_wait_uses_requested_consistency() {
    let server = server();
    server.record();
    let answer = server.get("/v1/kv/a?wait=1ms&consistency=sequential&index=0");
    assert_eq!(answer.header("copycat-consistency"), Some("sequential"));
    let read = server.reads()[0];
    assert_eq!(
        (read.consistency, read.timeout),
        (Consistency::Sequential, Duration::from_secs(10))
    );
    server.fail(Refusal::LeaderLost);
    assert_eq!(server.get("/v1/kv/a?wait=1s").problem(504, "timeout")["outcome"], "not_applied");
    server.fail(Refusal::Overloaded(None));
    assert_eq!(server.get("/v1/kv/a?wait=1s").problem(503, "overloaded")["retryable"], true);
}

#[test]
fn connection_timeouts_do_not_end_wait() {
    let short = Duration::from_millis(100);
    let server = Server::start(HttpConfig {
        header_timeout: short,
        idle_timeout: short,
        body_timeout: short,
        write_timeout: short,
        ..HttpConfig::default()
    });
    let start = Instant::now();
    server.get("/v1/kv/a?wait=1s&timeout=500ms").problem(404, "key_not_found");
    assert!((Duration::from_secs(1)..SOON).contains(&start.elapsed()));
}

#[test]
fn disconnect_cancels_wait() {
    let server = server();
    let client = held(&server, "/v1/kv/a?wait=5m", &[]);
    drop(client);
    until("the watch is dropped", || server.waiting() == 0);
}

#[test]
fn requests_around_a_wait_are_answered_in_order() {
    let server = server();
    server.put("/v1/kv/long", &[b'x'; 1024 * 1024]);
    let get = |path: &str| request("GET", &format!("/v1/kv/{path}"), &[], b"");
    let mut client = Client::connect(&server);
    let paths = ["a?wait=30ms", "long", "long?wait=1s", "long?wait=1s", "a?wait=1ms"].repeat(3);
    for at_once in [true, false] {
        let all: Vec<u8> = paths.iter().flat_map(|path| get(path)).collect();
        let (first, rest) = all.split_at(if at_once { all.len() } else { get(paths[0]).len() });
        client.send(first);
        std::thread::sleep(std::time::Duration::from_millis(10));
        client.send(rest);
        for path in &paths {
            let answer = client.answer("GET");
            assert_eq!(answer.body.len() == 1024 * 1024, path.starts_with("long"), "{path}");
        }
    }
}
