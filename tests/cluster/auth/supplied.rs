//! The first admin token from a file.

use super::Caller;
use crate::harness::{
    Directory, Process, beside, binary, copycat, free_ports, is_ready, local, server_arguments,
    wait_for,
};
use crate::program::Program;
use serde_json::json;
use std::fs;
use std::net::{SocketAddr, TcpStream};

/// Returns the address and the command line of a single server that reads the file `token`.
fn server(directory: &Directory) -> (SocketAddr, Vec<String>) {
    let port = free_ports(2);
    let (http, peer) = (local(port), local(port + 1));
    let mut line = server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
    line.push(format!("--admin-token-file={}", directory.join("token").display()));
    (http, line)
}

#[test]
fn supplied_token_is_never_printed_or_revived() {
    let (_turn, directory) = (beside(), Directory::new());
    let ((at, line), (secret, _)) =
        (server(&directory), copycat_protocol::access::secret::generate().unwrap());
    fs::write(directory.join("token"), format!("\u{feff}{secret}\r\n")).unwrap();
    let start = || {
        let process = Process::start(directory.join("log"), &line);
        wait_for("its port", || TcpStream::connect(at).ok());
        assert_eq!(Caller::anonymous(at).send("PUT /v1/kv/k v").status, 401);
        process
    };
    let (process, mut first) = (start(), Caller { at, id: 0, secret });
    first.id = first.done("GET /v1/auth/self")["id"].as_u64().unwrap();
    let second = first.token(&json!({ "name": "second", "roles": ["admin"] }));
    second.revoke(&first);
    process.kill();

    let process = start();
    wait_for("a note", || process.output().contains("token is ignored").then_some(()));
    wait_for("the server", || is_ready(at).then_some(()));
    assert_eq!(first.send("GET /v1/auth/self").status, 401);
    assert!(!process.output().contains("ct_"));
    second.done(r#"POST /v1/auth {"enabled":false}"#);
    Caller::anonymous(at).done("POST /v1/snapshots");
    process.kill();

    // The supplied token stays revoked, and a new one would end up in the log.
    let mut process = Process::start(directory.join("log"), &line);
    assert_eq!(wait_for("its end", || process.has_ended()).code(), Some(2));
    assert!(process.output().contains("at a terminal"), "{}", process.output());
    assert!(!process.output().contains("shown only once"));
}

#[test]
fn weak_or_missing_token_stops_the_start() {
    let directory = Directory::new();
    let ((_, mut line), (good, _)) =
        (server(&directory), copycat_protocol::access::secret::generate().unwrap());
    let refused = |line: &[String]| {
        let said = copycat(line);
        assert_eq!(said.status.code(), Some(2), "{}", said.err);
        assert!(said.err.contains("--admin-token-file") && !said.err.contains(&good[3..20]));
    };
    refused(&line);
    let pattern = format!("ct_{}", "0123456789abcdef".repeat(3));
    for weak in ["\n", "password", &good[..50], &good[3..], &pattern, &format!("{good}\n{good}")] {
        fs::write(directory.join("token"), weak).unwrap();
        refused(&line);
    }
    line.pop();
    let empty = Program::start(binary(), &line, &[("COPYCAT_ADMIN_TOKEN_FILE", "")]).said();
    assert!(empty.err.contains("is empty"), "{}", empty.err);
    line.push(format!("--admin-token-file={good}"));
    refused(&line);
    assert!(!directory.join("data").exists());
}
