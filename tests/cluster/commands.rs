//! The flags of the commands for keys, and what the program prints for shells and for `man`.

use crate::harness::{Cluster, Directory, Printed, ask, beside, binary, copycat, json};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Output};

/// A cluster of a single server.
pub struct Alone(pub Cluster);

impl Alone {
    pub fn start() -> Self {
        Self(Cluster::start_some(1, &[], |_, _, _| {}))
    }

    pub fn run(&self, arguments: &[&str]) -> Printed {
        let endpoint = format!("http://{}", self.0.servers[0].http);
        copycat(&[arguments, &["--endpoint", &endpoint]].concat())
    }

    /// Runs a command that succeeds. Returns its output.
    pub fn fine(&self, arguments: &[&str]) -> String {
        let said = self.run(arguments);
        assert!(said.status.success(), "{arguments:?}: {}{}", said.out, said.err);
        said.out
    }

    /// Runs a command that fails with this exit code. Returns its error.
    pub fn fails(&self, code: i32, arguments: &[&str]) -> String {
        let said = self.run(arguments);
        assert_eq!(said.status.code(), Some(code), "{arguments:?}: {}{}", said.out, said.err);
        said.err
    }

    pub fn parsed(&self, arguments: &[&str]) -> Value {
        let out = self.fine(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&out).unwrap_or_else(|e| panic!("{arguments:?}: {e}: {out}"))
    }

    pub fn post(&self, method: &str, path: &str, body: &str) -> Value {
        json(&ask(self.0.servers[0].http, method, path, &[], body.as_bytes()))
    }
}

/// Runs a command with a file as its standard input.
fn with_input(arguments: &[&str], input: &Path) -> Output {
    Command::new(binary()).args(arguments).stdin(File::open(input).unwrap()).output().unwrap()
}

#[test]
fn conditions_have_the_names_of_the_api_and_their_old_ones() {
    let _turn = beside();
    let server = Alone::start();
    for (create, if_version) in [("--create", "--if-version"), ("--if-absent", "--if-match")] {
        let first = server.fine(&["put", "a", "1", create]);
        let first = first.trim().strip_prefix("version ").unwrap();
        server.fails(4, &["put", "a", "2", create]);
        server.fine(&["put", "a", "3", if_version, first]);
        server.fails(4, &["put", "a", "4", if_version, first]);
        server.fails(4, &["delete", "a", if_version, first]);
        let second = server.parsed(&["get", "a"])["version"].to_string();
        assert_eq!(server.fine(&["delete", "a", if_version, &second]), "deleted\n");
    }
    server.fails(2, &["put", "a", "1", "--create", "--if-version", "1"]);
}

#[test]
fn keys_with_a_lifetime_a_session_and_a_lock() {
    let _turn = beside();
    let server = Alone::start();
    server.fine(&["put", "brief", "x", "--ttl", "1h"]);
    assert_eq!(server.parsed(&["get", "brief"])["ttl_ms"], 3_600_000);
    server.fails(2, &["put", "brief", "x", "--ttl", "1"]);

    let session = server.fine(&["session", "create"]);
    let session = session.trim();
    server.fine(&["put", "mine", "x", "--session", session, "--ephemeral"]);
    assert_eq!(server.parsed(&["get", "mine"])["session"].to_string(), session);
    server.fails(2, &["put", "mine", "x", "--ephemeral"]);

    let lock = server.post("PUT", &format!("/v1/locks/l?session={session}"), "");
    let (token, stale) = (lock["token"].to_string(), "1");
    let guard = |token| ["--lock", "l", "--token", token];
    let transaction = "tests/cluster/commands.json";
    for change in [&["put", "k", "x"][..], &["delete", "k"], &["txn", transaction]] {
        server.fails(4, &[change, &guard(stale)].concat());
    }
    server.fine(&[&["put", "k", "x"][..], &guard(&token)].concat());
    server.fine(&[&["delete", "k"][..], &guard(&token)].concat());
    server.fails(2, &["put", "k", "x", "--lock", "l"]);
    server.fails(2, &["put", "k", "x", "--token", &token]);

    assert_eq!(server.fine(&["session", "close", session]), "closed\n");
    server.fails(3, &["get", "mine"]);
    server.fails(3, &["put", "mine", "x", "--session", session]);
    // As after an attempt whose answer was lost.
    assert_eq!(server.fine(&["session", "close", session]), "closed\n");
    assert_eq!(server.parsed(&["session", "close", session])["session"].to_string(), session);
}

#[test]
fn keys_are_listed_with_values_and_deleted_by_prefix() {
    let _turn = beside();
    let server = Alone::start();
    server.fine(&["put", "a/1", "one"]);
    server.fine(&["put", "a/2", "two\nlines"]);
    server.fine(&["put", "b", "x"]);
    assert_eq!(server.fine(&["list", "a/"]), "a/1\na/2\n");
    assert_eq!(
        server.fine(&["list", "--prefix", "a/", "--values"]),
        "a/1\tone\na/2\ttwo\\nlines\n"
    );
    assert_eq!(server.parsed(&["list", "a/"])[1]["value"], "two\nlines");
    server.fails(2, &["list", "a/", "--prefix", "a/"]);

    assert_eq!(server.fine(&["delete", "--prefix", "a/"]), "deleted keys: 2\n");
    // More than are deleted in one step.
    for batch in 0..11 {
        let put =
            |n| json!({ "command": { "put": { "key": format!("c/{batch}/{n}"), "value": "" } } });
        let batch: Vec<Value> = (0..1000).map(put).collect();
        let done = server.post("POST", "/v1/commands", &Value::Array(batch).to_string());
        assert_eq!(done.as_array().map(Vec::len), Some(1000), "{done}");
    }
    let done = server.parsed(&["delete", "--prefix", "c/"]);
    assert!(done["deleted"] == 11_000 && done["more"] == false, "{done}");
    assert_eq!(server.fine(&["list"]), "b\n");

    assert!(server.fails(2, &["delete", "--prefix", ""]).contains("--all"));
    server.fails(2, &["delete"]);
    server.fails(2, &["delete", "b", "--all"]);
    server.fails(2, &["delete", "--prefix", "b", "--if-version", "1"]);
    assert_eq!(server.fine(&["delete", "--all"]), "deleted keys: 1\n");
    assert_eq!(server.fine(&["list"]), "");
}

#[test]
fn numbers_queues_and_ranges() {
    let _turn = beside();
    let server = Alone::start();
    assert_eq!(server.fine(&["add", "n", "5"]), "5\n");
    assert_eq!(server.fine(&["add", "n", "-7", "--ttl", "1h"]), "-2\n");
    server.fine(&["put", "text", "x"]);
    assert!(server.fails(1, &["add", "text", "1"]).contains("not_a_number"));
    let touched = server.fine(&["touch", "text", "--ttl", "1h"]);
    assert_eq!(touched, format!("version {}\n", server.parsed(&["get", "text"])["version"]));
    server.fails(3, &["touch", "none", "--ttl", "1h"]);

    for job in ["one", "two", "three"] {
        assert!(server.fine(&["put", "--prefix", "jobs/", job]).starts_with("jobs/0"));
    }
    server.fails(2, &["put", "--prefix", "jobs/", "key", "value"]);
    let take = ["delete", "--prefix", "jobs/", "--limit", "1", "--return"];
    assert!(server.fine(&take).ends_with("\tone\n"));
    assert_eq!(server.parsed(&take)["items"][0]["value"], "two");
    assert_eq!(server.fine(&["list", "jobs/", "--count"]), "1\n");
    server.fine(&take);
    assert_eq!(server.fine(&take), "", "nothing is left");

    assert_eq!(server.fine(&["list", "--start", "n", "--desc"]), "text\nn\n");
    assert_eq!(server.fine(&["list", "--end", "text"]), "n\n");
    assert!(server.fine(&["put", "text", "y", "--return"]).ends_with("\nbefore: x\n"));
    assert_eq!(server.fine(&["delete", "text", "--return"]), "deleted\nbefore: y\n");
    assert_eq!(server.fine(&["delete", "--start", "a", "--end", "z"]), "deleted keys: 1\n");
    server.fails(2, &["delete", "n", "--start", "a"]);
}

#[test]
fn transaction_from_a_file_or_standard_input() {
    let _turn = beside();
    let (server, directory) = (Alone::start(), Directory::new());
    let file = directory.join("move.json");
    let transaction = json!({
        "if": { "key": "a", "value": "1" },
        "then": [{ "put": { "key": "b", "value": "1" } }, { "delete": { "key": "a" } }],
        "else": [{ "get": { "key": "b" } }],
    });
    fs::write(&file, transaction.to_string()).unwrap();
    let name = file.to_str().unwrap();
    server.fine(&["put", "a", "1"]);
    let done = server.fine(&["txn", name]);
    let lines: Vec<&str> = done.lines().collect();
    assert!(lines[0].starts_with("the condition held at index "), "{done}");
    assert!(lines[1].starts_with("put b ") && lines[2].starts_with("delete a "), "{done}");

    let endpoint = format!("http://{}", server.0.servers[0].http);
    let other = with_input(&["txn", "-", "--endpoint", &endpoint, "--output", "json"], &file);
    assert_eq!((other.status.code(), &other.stderr[..]), (Some(4), &b""[..]));
    let other: Value = serde_json::from_slice(&other.stdout).unwrap();
    assert_eq!(other["succeeded"], false);
    assert_eq!(other["results"][0]["get"]["item"]["value"], "1");
    assert!(server.fails(1, &["txn", &format!("{name}.not-there")]).contains("not-there"));
}

#[test]
fn value_that_no_server_takes_is_not_sent() {
    let directory = Directory::new();
    let file = directory.join("large");
    fs::write(&file, vec![0; (1 << 20) + 1]).unwrap();
    let said = with_input(&["put", "k", "--endpoint", "http://127.0.0.1:1"], &file);
    let error = String::from_utf8_lossy(&said.stderr);
    assert_eq!(said.status.code(), Some(1), "{error}");
    assert!(error.contains("at most 1048576 bytes; nothing was sent"), "{error}");
}

#[test]
fn completions_and_manual_pages() {
    let line =
        format!("source <({binary} completions bash) && complete -p copycat", binary = binary());
    let said = Command::new("bash").args(["-c", &line]).output().unwrap();
    let out = String::from_utf8_lossy(&said.stdout);
    assert!(said.status.success() && out.contains("_copycat"), "{out}{:?}", said.stderr);
    assert_eq!(copycat(&["completions", "abacus"]).status.code(), Some(2));

    let page = copycat(&["man", "put"]);
    assert!(page.status.success() && page.out.contains(".TH copycat-put 1"), "{}", page.out);
    assert_eq!(copycat(&["man", "fly"]).status.code(), Some(2));
}
