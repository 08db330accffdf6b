//! The request path of the command line, and the escaping of what it prints. The scenarios in
//! `tests/clients` cover lost replies and frozen servers.

use crate::commands::Alone;
use crate::harness::{Cluster, Directory, Printed, ask, beside, binary, copycat, wait_for};
use crate::program::{Program, text};
use serde_json::json;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpListener;
use std::{fs, thread};

/// Starts a server that sends these bytes for each request, and then stays silent.
fn canned(reply: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ = stream.write_all(reply.as_bytes());
            thread::spawn(move || io::copy(&mut stream, &mut io::sink()));
        }
    });
    endpoint
}

fn page(head: &str) -> String {
    canned(format!("HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}"))
}

fn run(line: &str, variables: &[(&str, &str)]) -> Printed {
    Program::start(binary(), &Vec::from_iter(line.split(' ')), variables).said()
}

#[test]
fn redirects_and_foreign_pages_are_reported_or_passed_over() {
    let (_turn, server, cache) = (beside(), Alone::start(), Directory::new());
    let (http, cache) = (server.0.servers[0].http, cache.join("").display().to_string());
    let at = |at: &str, line| run(line, &[("COPYCAT_ENDPOINT", at), ("XDG_CACHE_HOME", &cache)]);
    let moved = page(&format!("302 Found\r\nLocation: http://{http}/v1/kv"));
    let (foreign, missing) = (page("200 OK"), page("404 Not Found"));
    for line in ["put a 1", "delete a", "list", "watch a", "lock a -- true", "snapshot save -"] {
        for (endpoint, why) in [(&moved, "redirects to"), (&foreign, "not come from a Copycat")] {
            let said = at(endpoint, line);
            assert!(!said.status.success() && said.err.contains(why), "{line}: {}", said.err);
        }
    }
    let throttled = page("429 Too Many Requests\r\nRetry-After: 18446744073709551615");
    let codes = [&moved, &throttled, &foreign].map(|it| at(it, "put a 1").status.code());
    assert_eq!(codes, [1, 1, 5].map(Some));

    let head = "HTTP/1.1 200 OK\r\nCopycat-Served-By: 1\r\nContent-Length: 9";
    let stalled = canned(format!("{head}\r\n\r\n{{"));
    let said = at(&format!("{stalled},{moved},{missing},{http}"), "add n 1");
    assert_eq!(said.out, "1\n", "{}", said.err);
}

#[test]
fn transaction_reads_more_than_an_idempotency_key_keeps() {
    let (_turn, server, directory) = (beside(), Alone::start(), Directory::new());
    for key in ["big/a", "big/b", "big/c"] {
        server.fine(&["put", key, &"x".repeat(50_000)]);
    }
    let file = directory.join("txn").display().to_string();
    let gets = ["big/a", "big/b", "big/c"].map(|key| json!({ "get": { "key": key } }));
    let list = json!([{ "list": { "prefix": "big/" } }]);
    for then in [json!(gets), list] {
        fs::write(&file, json!({ "then": then }).to_string()).unwrap();
        assert!(server.parsed(&["txn", &file]).to_string().len() > 150_000, "{then}");
    }
}

#[test]
fn token_comes_from_a_file_or_a_pipe() {
    let (_turn, server, directory) = (beside(), Alone::start(), Directory::new());
    let (token, http) = (server.fine(&["auth", "enable"]), server.0.servers[0].http.to_string());
    let file = directory.join("token").display().to_string();
    fs::write(&file, format!("\u{feff}{}\r\n", token.trim())).unwrap();
    let script = r#"set -e
        COPYCAT_TOKEN_FILE=$1 "$0" put a 1
        COPYCAT_TOKEN_FILE=$1.missing "$0" get a --token "$2"
        cat "$1" | COPYCAT_TOKEN_FILE=/dev/stdin "$0" lock job --ttl 1m -- "$0" get a
        echo get a | COPYCAT_TOKEN=ct_wrong "$0" shell --token-file "$1""#;
    let words = ["-c", script, binary(), &file, token.trim()];
    let said = Program::start("sh", &words, &[("COPYCAT_ENDPOINT", &http)]).said();
    assert!(said.out.ends_with("\n111"), "{}{}", said.out, said.err);
    fs::write(&file, "\n").unwrap();
    assert!(server.fails(2, &["get", "a", "--token-file", &file]).contains("empty"));
}

#[test]
fn text_of_other_clients_cannot_control_a_terminal() {
    const TEXT: &str = "mark\x1b]0;a\x07\u{9b}2J\u{202e}\u{2066}\x7f";
    let (_turn, directory) = (beside(), Directory::new());
    let audit = directory.join("audit");
    let server = Alone(Cluster::start_some(1, &["--audit", audit.to_str().unwrap()], |_, _, _| {}));
    let http = server.0.servers[0].http;
    let check = |shown: &str| {
        let controls = ['\x07', '\u{9b}', '\u{202e}', '\u{2066}', '\x7f'];
        assert!(shown.contains("mark") && !shown.contains(controls), "{shown:?}");
    };
    server.fine(&["put", TEXT, TEXT]);
    server.fine(&["put", "plain", TEXT]);
    assert_eq!(server.fine(&["get", TEXT]), TEXT);
    assert_eq!(server.parsed(&["list"])[0]["key"], TEXT);
    let named = json!({ "name": "mark\u{202e}", "timeout": "1h" }).to_string();
    let session = &server.post("POST", "/v1/sessions", &named)["session"];
    ask(http, "PUT", &format!("/v1/locks/job?session={session}"), &[], b"");
    for line in ["list --values", "list --output json", "history plain", "session list"] {
        check(&server.fine(&Vec::from_iter(line.split(' '))));
    }
    check(&run(&format!("lock job --endpoint {http} -- true"), &[]).err);
    check(&server.fails(2, &["get", "a", "--at", TEXT]));
    check(&wait_for("the audit log", || Some(text(&audit)).filter(|it| it.contains("plain"))));
    server.fine(&["put", "p\u{202e}", ""]);
    let line = format!("copycat get --endpoint {http} p");
    let names = || Some(copycat(&["completions", "bash", "--line", &line]).out);
    assert_eq!(wait_for("names", || names().filter(|it| !it.is_empty())), "plain\n");

    if !cfg!(target_os = "linux") || !fs::exists("/usr/bin/script").unwrap() {
        return copycat_testkit::skip("a terminal needs script of util-linux");
    }
    for line in ["get plain", "get plain --meta", "export -"] {
        let line = format!("'{binary}' {line} --endpoint {http}", binary = binary());
        check(&Program::start("script", &["-qec", &line, "/dev/null"], &[]).said().out);
    }
}
