//! Thousands of waiting clients, and polls at a server that is cut off.

use crate::harness::{Cluster, PATIENCE, Server, ask, json, long, turn};
use crate::retrying_client::RetryingClient;
use serde_json::json as value;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// Opens `count` polls, each for its own session.
fn wait_for_events(server: SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut client = copycat_testkit::http::Client::new(server, PATIENCE);
    let body = value!({ "timeout": "1h" }).to_string();
    let mut waiting = Vec::new();
    for _ in 0..count {
        let session =
            client.request("POST", "/v1/sessions", &[], body.as_bytes()).expect("a session");
        let session = json(&session)["session"].as_u64().expect("a session");
        let watch = value!({ "key": format!("polled-{session}") }).to_string();
        let path = format!("/v1/sessions/{session}/watches");
        assert_eq!(
            client.request("POST", &path, &[], watch.as_bytes()).expect("a watch").status,
            201
        );
        let mut stream = TcpStream::connect(server).expect("a connection");
        let request =
            format!("GET /v1/sessions/{session}/events?wait=5m HTTP/1.1\r\nHost: {server}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("a request");
        waiting.push(stream);
    }
    waiting
}

#[test]
fn event_reaches_the_right_one_of_many_polls() {
    let _turn = turn();
    let count = if long() { 2000 } else { 300 };
    let cluster = Cluster::start();
    let mut polls = wait_for_events(cluster.servers[cluster.leader()].http, count);
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let sessions = client.ok("GET /v1/sessions?limit=1000", "")["sessions"].take();
    assert_eq!(sessions.as_array().unwrap().len(), count.min(1000), "they are alive");
    client.ok(&format!("PUT /v1/kv/polled-{}", sessions[0]["session"]), "x");
    let mut answer = [0; 12];
    polls[0].set_read_timeout(Some(PATIENCE)).expect("a timeout");
    polls[0].read_exact(&mut answer).expect("an answer");
    assert_eq!(&answer, b"HTTP/1.1 200");
}

#[test]
fn poll_that_keeps_nothing_alive_fails_unless_it_has_events() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let session = format!("/v1/sessions/{}", client.session());
    client.ok(&format!("POST {session}/watches"), r#"{"key":"k"}"#);
    let index = client.index("PUT /v1/kv/k", "");
    cluster.wait_until_caught_up();
    cluster.servers[1..].iter_mut().for_each(Server::kill);
    let poll = |(after, wait)| {
        let path = format!("{session}/events?after={after}&wait={wait}s&timeout=1s");
        ask(cluster.servers[0].http, "GET", &path, &[], b"").status
    };
    let statuses = [(0, 0), (index, 0), (index, 5)].map(poll);
    assert!(matches!(statuses, [200, 503 | 504, 503 | 504]), "{statuses:?}");
}
