//! Single requests to a server.

use super::{PATIENCE, wait_for};
use crate::http::{Answer, Client};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

/// Sends one request on a new connection.
pub fn ask(
    server: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Answer {
    let mut client = Client::new(server, PATIENCE);
    client
        .request(method, path, headers, body)
        .unwrap_or_else(|e| panic!("{method} {path} at {server}: {e}"))
}

pub fn get(server: SocketAddr, path: &str) -> Answer {
    ask(server, "GET", path, &[], b"")
}

pub fn json(answer: &Answer) -> Value {
    serde_json::from_slice(&answer.body)
        .unwrap_or_else(|e| panic!("no JSON ({e}): {} {:?}", answer.status, answer.text()))
}

/// Returns the JSON of a page, or `None` if the server does not answer at once.
pub fn peek(server: SocketAddr, path: &str) -> Option<Value> {
    let answer =
        Client::new(server, Duration::from_millis(500)).request("GET", path, &[], b"").ok()?;
    if answer.status == 200 { serde_json::from_slice(&answer.body).ok() } else { None }
}

/// Returns whether the server says at once that it is ready.
pub fn is_ready(server: SocketAddr) -> bool {
    let mut client = Client::new(server, Duration::from_millis(500));
    client.request("GET", "/readyz", &[], b"").is_ok_and(|answer| answer.status == 200)
}

pub fn put(server: SocketAddr, key: &str, value: &str) -> u64 {
    let answer = ask(server, "PUT", &format!("/v1/kv/{key}"), &[], value.as_bytes());
    assert!(matches!(answer.status, 200 | 201), "{} {}", answer.status, answer.text());
    json(&answer)["index"].as_u64().unwrap()
}

/// Waits until these servers have applied everything that the leader has committed so far.
pub(super) fn wait_until_caught_up(leader: SocketAddr, servers: &[SocketAddr]) {
    let index = |at, name: &str| peek(at, "/v1/server")?[name].as_u64();
    let target = wait_for("the leader's commit index", || index(leader, "commit_index"));
    for &at in servers {
        wait_for("a server to catch up", || index(at, "applied_index").filter(|&it| it >= target));
    }
}
