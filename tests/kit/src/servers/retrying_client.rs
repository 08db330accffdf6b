//! A client that repeats each request, at one server after the other, until it is answered.

use super::{json, peek, wait_for};
use crate::http::{Answer, Client};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// An election timeout that outlasts the stalls of a busy machine, for tests that cannot retry.
pub const STEADY: &str = "4s";
/// The default election timeout.
pub const BRISK: &str = "500ms";

/// Changes the election timeout, and waits until these servers have applied that. A flag would also
/// delay their first election.
pub fn set_election_timeout(servers: &[SocketAddr], timeout: &str) {
    let mut c = RetryingClient::new(servers, 0);
    wait_for("a change of the election timeout", || {
        let configuration = c.ok("GET /v1/cluster/settings", "")["configuration"].take();
        let body = json!({ "configuration": configuration, "election_timeout": timeout });
        (c.send("PUT /v1/cluster/settings", &[], &body.to_string()).status == 200).then_some(())
    });
    let index = c.index("GET /v1/kv?count", "");
    for &at in servers {
        let applied = || peek(at, "/v1/server")?["applied_index"].as_u64();
        wait_for("the new election timeout", || applied().filter(|&applied| applied >= index));
    }
}

pub struct RetryingClient {
    clients: Vec<Client>,
    at: usize,
}

impl RetryingClient {
    /// Creates a client that begins with the server at position `at`, modulo their number.
    pub fn new(servers: &[SocketAddr], at: usize) -> Self {
        let client = |&server| Client::new(server, Duration::from_secs(12));
        Self { clients: servers.iter().map(client).collect(), at }
    }

    /// Goes on at the next server.
    pub fn roam(&mut self) {
        self.at += 1;
    }

    /// Sends a request with these headers.
    pub fn send(&mut self, request: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let (method, path) = request.split_once(' ').unwrap();
        wait_for(request, || {
            self.at %= self.clients.len();
            let answer = self.clients[self.at].request(method, path, headers, body.as_bytes());
            let answer = answer.ok().filter(|answer| answer.status < 500);
            self.at += usize::from(answer.is_none());
            answer
        })
    }

    /// Sends a request like `PUT /v1/kv/a`. A command takes effect once, by an idempotency key.
    pub fn ask(&mut self, request: &str, body: &str) -> Answer {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let key = NEXT.fetch_add(1, Ordering::Relaxed).to_string();
        let keyed = [("Idempotency-Key", key.as_str())];
        self.send(request, if request.starts_with("GET") { &[] } else { &keyed }, body)
    }

    /// Returns the JSON of a request that must succeed.
    pub fn ok(&mut self, request: &str, body: &str) -> Value {
        let answer = self.ask(request, body);
        assert!(answer.status < 300, "{request}: {} {}", answer.status, answer.text());
        json(&answer)
    }

    /// Returns the index of a request that must succeed.
    pub fn index(&mut self, request: &str, body: &str) -> u64 {
        self.ok(request, body)["index"].as_u64().unwrap()
    }

    /// Registers a session that outlives the test.
    pub fn session(&mut self) -> u64 {
        self.ok("POST /v1/sessions", r#"{"timeout":"1h"}"#)["session"].as_u64().unwrap()
    }
}
