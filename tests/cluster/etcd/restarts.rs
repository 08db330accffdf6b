//! Servers that stop and start under clients of the HTTP and etcd ports, which retry no write.

use super::client::{Grpc, Status};
use super::etcdctl::{await_output, spawn};
use super::{FLAGS, is_installed, start};
use crate::harness::put;
use crate::harness::{Cluster, PATIENCE, Server, ask, get, json, peek, turn, wait_for};
use copycat_etcd::messages::{PutRequest, PutResponse};
use copycat_testkit::http::{Client, Lost};
use rustix::process::Signal;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// Repeats a write until the server has closed the connection in order, and refuses a new one.
fn write_over_http(server: SocketAddr, [method, path, body]: [&str; 3], done: &AtomicU64) {
    let mut client = Client::new(server, PATIENCE);
    loop {
        match client.request(method, path, &[], body.as_bytes()) {
            Ok(answer) => {
                assert!(answer.status < 300, "{path}: {}", answer.text());
                // The system would reset a connection that came just as the port is closed.
                let is_last = answer.header("connection") == Some("close");
                assert!(!is_last || TcpStream::connect(server).is_err(), "{path}: it listens");
            }
            Err(Lost::NeverSent(_)) => return,
            Err(lost) => panic!("{path}: {lost}"),
        }
        done.fetch_add(1, Relaxed);
    }
}

/// Repeats a write until the connection takes no more calls.
fn write_over_grpc(server: SocketAddr, done: &AtomicU64) {
    let client = Grpc::connect(server).unwrap();
    let request = PutRequest { key: b"k".to_vec(), ..PutRequest::default() };
    loop {
        match client.call::<PutResponse>("KV/Put", &request) {
            Ok(_) => done.fetch_add(1, Relaxed),
            Err(status) => return assert_eq!(status.code, Status::LOST, "{status:?}"),
        };
    }
}

#[test]
fn rolling_restart_answers_every_write_that_it_applies() {
    let (_turn, mut cluster, mut answered) = (turn(), start(3, &[]), 0);
    for after_leader in [1, 0, 2, 0] {
        let at = (cluster.leader() + after_leader) % 3;
        let server = &mut cluster.servers[at];
        let (http, etcd, done) = (server.http, server.etcd(), [0; 3].map(AtomicU64::new));
        let gateway = ["POST", "/v3/kv/put", r#"{"key":"aw=="}"#];
        thread::scope(|scope| {
            scope.spawn(|| write_over_http(http, ["PUT", "/v1/kv/k", ""], &done[0]));
            scope.spawn(|| write_over_http(etcd, gateway, &done[1]));
            scope.spawn(|| write_over_grpc(etcd, &done[2]));
            wait_for("writes", || done.iter().all(|it| it.load(Relaxed) > 20).then_some(()));
            assert!(server.stop().success());
        });
        answered += done.map(AtomicU64::into_inner).iter().sum::<u64>();
        server.start();
        cluster.wait_until_ready();
    }
    let found = ask(cluster.servers[0].etcd(), "POST", "/v3/kv/range", &[], br#"{"key":"aw=="}"#);
    assert_eq!(json(&found)["kvs"][0]["version"], answered.to_string());
}

#[test]
fn stopping_server_answers_long_polls_and_ends_streams() {
    let (_turn, cluster) = (turn(), start(1, &[]));
    let http = cluster.servers[0].http;
    let session = json(&ask(http, "POST", "/v1/sessions", &[], br#"{"timeout":"10m"}"#));
    let index = put(http, "k", "v");
    let (plain, stream) = ("application/json", "text/event-stream");
    let waits = [
        (format!("kv/k?after={index}&wait=1m"), plain, 304),
        (format!("changes?prefix=&after={index}&wait=1m"), plain, 200),
        (format!("sessions/{}/events?wait=1m", session["session"]), plain, 200),
        ("kv/missing?wait=1m".into(), plain, 503),
        ("changes?prefix=".into(), stream, 200),
        ("dashboard".into(), stream, 200),
    ];
    thread::scope(|scope| {
        for (path, accept, status) in &waits {
            let mut client = Client::new(http, PATIENCE);
            client.request("GET", "/livez", &[], b"").unwrap();
            scope.spawn(move || {
                let answer =
                    client.request("GET", &format!("/v1/{path}"), &[("Accept", accept)], b"");
                let answer = answer.unwrap_or_else(|lost| panic!("{path}: {lost}"));
                assert_eq!(answer.status, *status, "{path}: {}", answer.text());
                assert!(
                    *accept == stream || answer.header("connection") == Some("close"),
                    "{path}"
                );
            });
        }
        thread::sleep(Duration::from_secs(1));
        cluster.servers[0].process().signal(Signal::TERM);
    });
}

#[test]
fn starting_server_holds_writes_and_watches_until_the_others_are_back() {
    if !is_installed("etcdctl") {
        return;
    }
    let (_turn, mut cluster) = (turn(), Cluster::start_with(&FLAGS, |_, _, _| {}));
    let (http, etcd) = (cluster.servers[0].http, cluster.servers[0].etcd());
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers[0].start();
    wait_for("the first server", || peek(http, "/v1/server"));
    assert_eq!(["/livez", "/readyz"].map(|probe| get(etcd, probe).status), [200, 503]);
    let watch = spawn(&cluster.servers[..1], "watch k");
    thread::scope(|scope| {
        scope.spawn(|| put(http, "held?timeout=20s", "v"));
        // Longer than a server that has been ready waits for a leader.
        thread::sleep(Duration::from_secs(4));
        cluster.servers[1..].iter_mut().for_each(Server::start);
    });
    wait_for("the watch", || {
        ask(http, "PUT", "/v1/kv/k", &[], b"seen");
        watch.out().contains("PUT").then_some(())
    });
    await_output(&watch, "seen");
}

#[test]
fn server_that_stops_before_it_is_ready_refuses_what_it_holds() {
    let (_turn, mut cluster) = (turn(), Cluster::start());
    cluster.servers.iter_mut().for_each(Server::kill);
    let server = &mut cluster.servers[0];
    server.start();
    let mut client = Client::new(server.http, PATIENCE);
    wait_for("the server", || client.request("GET", "/livez", &[], b"").ok());
    let held = thread::spawn(move || client.request("PUT", "/v1/kv/k?timeout=20s", &[], b""));
    thread::sleep(Duration::from_secs(1));
    assert!(server.stop().success());
    assert_eq!(json(&held.join().unwrap().unwrap())["outcome"], "not_applied");
}

#[test]
fn waiter_for_an_etcd_lock_keeps_its_place_through_a_stop() {
    let (_turn, mut cluster) = (turn(), start(3, &[]));
    let [first, second] = [0, 1].map(|at| cluster.servers[at].etcd());
    let post =
        |at, path: &str, body: &str| ask(at, "POST", &format!("/v3/{path}"), &[], body.as_bytes());
    let lock = move |lease: u32| {
        post(first, "lease/grant", &format!(r#"{{"ID":{lease},"TTL":600}}"#));
        post(first, "lock/lock", &format!(r#"{{"name":"bA==","lease":{lease}}}"#)).status
    };
    let contenders =
        || json(&post(second, "kv/range", r#"{"key":"bA==","range_end":"bQ=="}"#))["count"].take();
    assert_eq!(lock(1), 200);
    let waiter = thread::spawn(move || lock(2));
    wait_for("the waiter", || (contenders() == "2").then_some(()));
    assert!(cluster.servers[0].stop().success());
    assert_eq!((waiter.join().unwrap(), contenders()), (503, "2".into()));
}
