//! The stored data of a release, and the answers that it gave when `record` wrote them.

use copycat_testkit::http::Answer;
use copycat_testkit::servers::retrying_client::RetryingClient;
use copycat_testkit::servers::{Directory, Server, json};
use flate2::read::GzDecoder;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};

/// These fields depend on the time or on the server that answers, or are text for people.
const VOLATILE: [&str; 6] =
    ["last_keep_alive_ms", "keep_alive_age_ms", "last_used_at_ms", "server", "detail", "title"];
/// These fields count down.
const REMAINING: [&str; 2] = [".expires_in_ms", ".grace_ms"];
/// The time in milliseconds that they may lose during a test.
const ELAPSED: u64 = 3_600_000;

#[derive(Deserialize)]
pub(crate) struct Exchange {
    pub(crate) request: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
    pub(crate) status: u16,
    pub(crate) answer: Value,
}

pub(crate) fn unpack(release: &str) -> (Directory, Vec<Exchange>) {
    let files = Directory::new();
    let archive = format!("{}/tests/upgrade/{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let compressed = File::open(archive).unwrap();
    tar::Archive::new(GzDecoder::new(compressed)).unpack(files.join("")).unwrap();
    let recorded = serde_json::from_slice(&fs::read(files.join("answers.json")).unwrap()).unwrap();
    (files, recorded)
}

/// Asserts that two values are equal, except that objects may have gained fields.
fn assert_same(place: &str, old: &Value, new: &Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(_)) => {
            for (field, old) in old.iter().filter(|(field, _)| !VOLATILE.contains(&&***field)) {
                assert_same(&format!("{place}.{field}"), old, &new[field]);
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            assert_eq!(new.len(), old.len(), "length of {place}");
            for (at, (old, new)) in old.iter().zip(new).enumerate() {
                assert_same(&format!("{place}[{at}]"), old, new);
            }
        }
        (Value::Number(old), Value::Number(new))
            if REMAINING.iter().any(|it| place.ends_with(it)) =>
        {
            assert!(old.as_u64().unwrap().abs_diff(new.as_u64().unwrap()) < ELAPSED, "{place}");
        }
        // The default follows the memory once all members have feature level 6.
        _ if place.ends_with("settings: .sessions") && old == 65_536 && new != old => {
            assert_eq!(new.as_u64().unwrap() % 8191, 0, "{place}");
        }
        _ => assert_eq!(new, old, "{place}"),
    }
}

pub(crate) fn send(
    server: &Server,
    request: &str,
    headers: &BTreeMap<String, String>,
    body: &str,
) -> Answer {
    let headers: Vec<_> = headers.iter().map(|(name, value)| (&**name, &**value)).collect();
    RetryingClient::new(&[server.http], 0).send(request, &headers, body)
}

pub(crate) fn assert_answers(server: &Server, recorded: &[Exchange]) {
    for Exchange { request, headers, body, status, answer } in recorded {
        let place = format!("server {}, {request}: ", server.id);
        let found = send(server, request, headers, body);
        assert_eq!(found.status, *status, "{place}{}", found.text());
        assert_same(&place, answer, &json(&found));
    }
}
