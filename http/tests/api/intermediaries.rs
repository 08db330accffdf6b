//! The rules of HTTP that browsers, caches and proxies rely on, for every operation.

use crate::client::{Client, request, until};
use crate::openapi::{document, example};
use crate::server::{Server, server};
use copycat_listener::HttpConfig;
use copycat_protocol::Refusal;
use serde_json::Value;

const STREAM: &[(&str, &str)] = &[("Accept", "text/event-stream"), ("Cache-Control", "no-cache")];

/// Returns the method, a path and the description of each operation.
fn operations() -> impl Iterator<Item = (String, String, &'static Value)> {
    document()["paths"].as_object().expect("paths").iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().expect("methods").iter();
        methods.map(|(method, told)| (method.to_ascii_uppercase(), example(path), told))
    })
}

#[test]
fn no_operation_ignores_a_false_precondition() {
    let server = server();
    let version = server.put("/v1/kv/a", b"1").index();
    for (method, path, _) in operations() {
        let query = match (method.as_str(), path.as_str()) {
            ("POST", "/v1/kv/a") => "?add=1",
            ("PUT", "/v1/kv") => "?key=a",
            (_, "/v1/kv") => "?prefix=a",
            _ => "",
        };
        for header in [
            ("If-Match", "\"999\""),
            ("If-None-Match", "*"),
            ("If-Unmodified-Since", "Sat, 01 Jan 2000 00:00:00 GMT"),
        ] {
            println!("{method} {path} {header:?}");
            let answer = server.call(&method, &format!("{path}{query}"), &[header], b"");
            if !matches!(answer.status, 304 | 412) {
                answer.bad(header.0);
            }
        }
    }
    assert_eq!(server.get("/v1/kv/a").version(), version);
}

#[test]
fn every_stream_reports_transient_errors_as_events() {
    let (leaderless, busy) =
        (server(), Server::start(HttpConfig { requests: 0, ..HttpConfig::default() }));
    leaderless.fail_if(Refusal::NoLeader, |_| true);
    let streams: Vec<_> = operations()
        .filter(|(.., told)| told["responses"]["200"]["content"][STREAM[0].1].is_object())
        .collect();
    assert!(streams.len() >= 4);
    for (_, path, _) in streams {
        for (server, code) in [(&leaderless, "no_leader"), (&busy, "overloaded")] {
            let problem = server.get(&path).problem(503, code);
            server.call("GET", &path, &STREAM[..1], b"").problem(503, code);
            let answer = server.call("GET", &path, STREAM, b"");
            assert_eq!((answer.status, answer.header("content-type")), (200, Some(STREAM[0].1)));
            assert_eq!(answer.body, format!("id: \nevent: error\ndata: {problem}\n\n").as_bytes());
            let again = server.call("GET", &path, &[STREAM[0], ("Last-Event-ID", "7")], b"");
            assert!(again.body.starts_with(b"id: 7\nevent: error\n"), "{path}");
        }
    }
    leaderless.call("GET", "/v1/kv/events", STREAM, b"").problem(503, "no_leader");
}

#[test]
fn stream_over_the_connection_limit_gets_no_status() {
    let server = Server::start(HttpConfig { connections: 1, ..HttpConfig::default() });
    let open = || {
        let mut client = Client::connect(&server);
        client.send(&request("GET", "/v1/cluster/events", STREAM, b""));
        client
    };
    let mut first = open();
    assert_eq!(first.head().status, 200);
    until("a connection is closed in silence", || open().closed());
}

#[test]
fn encoded_bodies_are_not_stored() {
    let server = server();
    for (field, lines) in [
        ("Transfer-Encoding", "gzip, chunked"),
        ("Transfer-Encoding", "chunked, chunked"),
        ("Transfer-Encoding", "gzip\r\nTransfer-Encoding: chunked"),
        ("Content-Encoding", "chunked\r\nContent-Encoding: identity\r\nContent-Encoding: br"),
    ] {
        let mut client = Client::connect(&server);
        let head = request("POST", "/v1/kv?prefix=a", &[("Transfer-Encoding", lines)], b"");
        client.send(&[&head[..], b"1\r\nx\r\n0\r\n\r\n"].concat());
        client.answer("POST").bad(field);
    }
}

#[test]
fn invalid_trace_parents_are_ignored() {
    let (server, trace) = (server(), "a".repeat(32));
    let valid = format!("00-{trace}-00000000000000b7-01");
    for (parent, is_used) in [
        (valid.clone(), true),
        (format!("01{}-more", &valid[2..]), true),
        (format!("{valid}-more"), false),
        (valid.replace("b7", "00"), false),
        (format!("{valid}\r\ntraceparent: {valid}"), false),
    ] {
        let answer = server.call("GET", "/v1/kv/a", &[("traceparent", &parent)], b"");
        assert_eq!(answer.header("request-id") == Some(&trace), is_used, "{parent}");
    }
}
