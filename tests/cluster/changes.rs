//! `/v1/changes`, lists that wait, and `copycat watch` with a template.

use crate::harness::{
    Cluster, Directory, PATIENCE, beside, binary, get, json, long, turn, wait_for,
};
use crate::program::{Program, text};
use crate::retrying_client::RetryingClient;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

/// Sends a GET, and returns its connection.
fn open(server: SocketAddr, path: &str, headers: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(server).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {server}\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    BufReader::with_capacity(1024, stream)
}

/// Returns the next JSON body, or the data of the next message of a stream.
fn next(from: &mut BufReader<TcpStream>) -> Value {
    let object = |line: String| serde_json::from_str(&line[line.find('{')?..]).ok();
    from.lines().map(Result::unwrap).find_map(object).expect("a message")
}

fn told(page: &Value) -> String {
    let changes = page["changes"].as_array().unwrap_or_else(|| panic!("{page}"));
    let line = |change: &Value| format!("{} {};", change["type"], change["key"]).replace('"', "");
    changes.iter().map(line).collect()
}

#[test]
fn changes_are_polled_and_streamed_at_any_server() {
    let _turn = beside();
    let cluster = Cluster::start();
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    c.ok("PUT /v1/kv/a/before", "");
    let start = c.index("GET /v1/changes", "");
    let first = c.index("PUT /v1/kv/a/1", "one");
    c.ok("PUT /v1/kv/b", "");
    c.ok("PUT /v1/kv/a/12", "");
    c.ok("DELETE /v1/kv?prefix=a/1", "");
    for (query, expected) in [
        ("prefix=a/", "put a/1;put a/12;delete a/1;delete a/12;"),
        ("key=a/1", "put a/1;delete a/1;"),
        ("start=a/10&end=c", "put b;put a/12;delete a/12;"),
        ("prefix=c&wait=50ms", ""),
    ] {
        c.roam();
        assert_eq!(told(&c.ok(&format!("GET /v1/changes?after={start}&{query}"), "")), expected);
    }
    let put = json!({"index": first, "type": "put", "key": "a/1", "version": first,
        "created": true});
    let page = c.ok(&format!("GET /v1/changes?after={start}&limit=1&values=none"), "");
    assert_eq!(page, json!({"changes": [put], "index": first, "more": true}));
    assert_eq!(c.ask("GET /v1/changes?key=a&prefix=a", "").status, 400);

    let brief = c.index("PUT /v1/kv/a/brief?ttl=300ms", "");
    let page = c.ok(&format!("GET /v1/changes?start=a/b&end=a/c&after={brief}&wait=1m"), "");
    assert_eq!(told(&page), "expire a/brief;");

    cluster.wait_until_caught_up();
    let headers = format!("Accept: text/event-stream\r\nLast-Event-ID: {first}\r\n");
    let path = "/v1/changes?key=a/1&after=0&consistency=sequential";
    let mut stream = open(cluster.servers[1].http, path, &headers);
    assert_eq!(told(&next(&mut stream)), "delete a/1;");
    c.ok("PUT /v1/kv/a/1", "again");
    let change = wait_for("a message", || next(&mut stream)["changes"].get(0).cloned());
    assert_eq!(change["value"], "again");
}

#[test]
fn lists_wait_for_a_change_or_for_a_key() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let mut any = open(cluster.servers[0].http, "/v1/kv?prefix=q/&wait=1m", "");
    assert_eq!(c.ok("GET /v1/kv?prefix=q/&wait=50ms", "")["items"], json!([]));
    let at = c.index("PUT /v1/kv/q/1", "");
    assert_eq!(next(&mut any)["items"][0]["key"], "q/1");
    let path = format!("/v1/kv?prefix=q/&after={at}");
    let mut changed = open(cluster.servers[0].http, &format!("{path}&wait=1m"), "");
    c.ok("PUT /v1/kv/elsewhere", "");
    assert_eq!(c.ask(&format!("GET {path}&wait=50ms"), "").status, 304);
    c.ok("DELETE /v1/kv/q/1", "");
    assert_eq!(next(&mut changed)["items"], json!([]));
}

#[test]
fn the_window_leaves_a_late_follower_behind_but_not_a_waiting_one() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &["--changes", "65536"], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let server = cluster.servers[0].http;
    wait_for("the budget", || {
        (json(&c.ask("GET /v1/history", ""))["budget"] == 65536).then_some(())
    });
    let start = c.index("GET /v1/changes", "").to_string();
    // A follower is left behind only if it has missed a change.
    c.ok("PUT /v1/kv/a/1", "");
    c.ok("PUT /v1/kv/b/1", "");
    let mut waiting = open(server, "/v1/changes?prefix=a/", "Accept: text/event-stream\r\n");
    let quiet = next(&mut waiting)["index"].take();
    for _ in 0..40 {
        c.ok("PUT /v1/kv/elsewhere", &"x".repeat(4000));
    }
    c.ok("PUT /v1/kv/a/1", "");
    let heard = wait_for("a change", || Some(told(&next(&mut waiting))).filter(|t| !t.is_empty()));
    assert_eq!(heard, "put a/1;");
    let late = json(&c.ask(&format!("GET /v1/changes?prefix=a/&after={start}"), ""));
    assert_eq!((&late["status"], &late["code"]), (&json!(410), &json!("changes_trimmed")));
    for after in [&late["oldest"], &quiet] {
        let rest = c.ok(&format!("GET /v1/changes?prefix=a/&after={after}"), "");
        assert_eq!(told(&rest), "put a/1;");
    }
    c.ok(&format!("GET /v1/kv?prefix=b/&after={start}&wait=1m"), "");
    let line = ["watch", "a/1", "--after", &start, "--endpoint", &server.to_string()];
    let said = Program::start(binary(), &line, &[]).said();
    assert!(said.status.code() == Some(1) && said.err.contains("missed"), "{}", said.err);
}

#[test]
fn watch_rewrites_a_file_and_runs_a_command() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let (mut c, files) = (RetryingClient::new(&cluster.addresses(), 0), Directory::new());
    let [template, to, seen] = ["in", "out", "seen"].map(|f| files.join(f).display().to_string());
    fs::write(&template, "{{ keys.port }}{% for name in keys %} {{ name }}{% endfor %};").unwrap();
    c.ok("PUT /v1/kv/web/port", "80");
    let (exec, server) = (format!("cat {to} >>{seen}"), cluster.servers[0].http.to_string());
    let line = ["watch", "--prefix", "web/", "--template", &template, "--to", &to, "--exec", &exec];
    let watch = Program::start(binary(), &line, &[("COPYCAT_ENDPOINT", &server)]);
    let expect = |all: &str| wait_for(all, || (text(&files.join("seen")) == all).then_some(()));
    expect("80 port;");
    c.ok("PUT /v1/kv/web/port", "80");
    c.ok("DELETE /v1/kv/web/port", "");
    wait_for("a warning", || watch.err().contains("stays as it is").then_some(()));
    c.ok("PUT /v1/kv/web/host", "secret");
    c.ok("PUT /v1/kv/web/port", "81");
    expect("80 port;81 host port;");
    assert!(!watch.out().contains("secret"));
}

#[test]
fn one_change_reaches_thousands_of_followers() {
    let _turn = turn();
    let count = if long() { 10_000 } else { 300 };
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let cluster = Cluster::start_with(&["--connections-per-address", "16000"], |_, _, _| {});
    let (servers, server) = (cluster.addresses(), &cluster.servers[cluster.leader()]);
    let mut c = RetryingClient::new(&servers, 0);
    let after = c.index("GET /v1/changes", "");
    let path = format!("/v1/changes?prefix=followed/&after={after}&wait=5m&consistency=sequential");
    let mut polls = Vec::new();
    for _ in 0..count / 100 {
        polls.extend((0..100).map(|_| open(server.http, &path, "")));
        // A connection that does not fit into the listener's backlog takes a second.
        get(server.http, "/livez");
    }
    c.ok("PUT /v1/kv/other", "x");
    c.ok("PUT /v1/kv/followed/1", "x");
    for poll in &mut polls {
        assert_eq!(told(&next(poll)), "put followed/1;");
    }
}
