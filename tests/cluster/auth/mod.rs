//! Tokens, roles and the audit log, on real processes.

mod audit;
#[cfg(feature = "etcd")]
mod audited_keys;
mod backups;
mod clients;
mod history;
mod init;
mod issuer;
mod jwts;
mod late_jwts;
mod life;
mod lock_sessions;
mod matrix;
mod native;
mod people;
mod quotas;
mod rotation;
mod secured;
mod supplied;
mod token_command;
mod waits;

use crate::harness::{Cluster, ask, json, wait_for};
use copycat_testkit::http::Answer;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// A caller with a token, or without one if the secret is empty.
#[derive(Clone, Debug)]
struct Caller {
    at: SocketAddr,
    id: u64,
    secret: String,
}

impl Caller {
    fn anonymous(at: SocketAddr) -> Self {
        Self { at, id: 0, secret: String::new() }
    }

    fn at(&self, at: SocketAddr) -> Self {
        Self { at, ..self.clone() }
    }

    fn bearer(&self) -> String {
        format!("Bearer {}", self.secret)
    }

    /// Sends a request, such as `PUT /v1/kv/a value`.
    fn once(&self, request: &str, more: &[(&str, &str)]) -> Answer {
        let mut parts = request.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let (bearer, mut headers) = (self.bearer(), more.to_vec());
        headers.extend((!self.secret.is_empty()).then_some(("Authorization", &*bearer)));
        ask(self.at, method, path, &headers, body.as_bytes())
    }

    /// Sends a request until no election is in its way.
    fn send(&self, request: &str) -> Answer {
        let is_final = |answer: &Answer| !matches!(answer.status, 503 | 504);
        wait_for(request, || Some(self.once(request, &[])).filter(is_final))
    }

    #[track_caller]
    fn done(&self, request: &str) -> Value {
        let answer = self.send(request);
        assert!(answer.status < 300, "{request}: {}", answer.text());
        json(&answer)
    }

    fn created(&self, request: &str) -> Self {
        let made = self.done(request);
        let secret = made["token"].as_str().unwrap().into();
        Self { at: self.at, id: made["id"].as_u64().unwrap(), secret }
    }

    /// Creates a role, and a token of the same name that has it.
    fn grant(&self, name: &str, role: &Value) -> Self {
        self.done(&format!("PUT /v1/auth/roles/{name} {role}"));
        self.token(&json!({ "name": name, "roles": [name] }))
    }

    fn token(&self, new: &Value) -> Self {
        self.created(&format!("POST /v1/auth/tokens {new}"))
    }

    /// Revokes a token, and returns the index of that.
    fn revoke(&self, other: &Self) -> u64 {
        self.done(&format!("DELETE /v1/auth/tokens/{}", other.id))["index"].as_u64().unwrap()
    }

    fn session(&self) -> u64 {
        self.done(r#"POST /v1/sessions {"timeout":"1h"}"#)["session"].as_u64().unwrap()
    }
}

/// Returns a role with sessions, and one right to the keys and locks below a prefix.
fn below(prefix: &str, right: &str) -> Value {
    json!({ "rules": [{ "prefix": prefix, "keys": right, "locks": right }], "sessions": true })
}

/// Starts servers and turns tokens on. Returns the first administrator, who calls a follower if
/// there is one.
fn closed(count: u16, flags: &[&str]) -> (Cluster, Caller) {
    let cluster = Cluster::start_some(count, flags, |_, _, _| {});
    let at = (wait_for("a leader", || cluster.some_leader()) + 1) % usize::from(count);
    let anybody = Caller::anonymous(cluster.servers[at].http);
    (cluster, anybody.created(r#"POST /v1/auth {"enabled":true}"#))
}
