//! A wait for a lock that has ended is never granted, and the requests of a session do not undo
//! each other.

use crate::harness::ChangingCluster;
use crate::harness::{Cluster, PATIENCE, ask, beside, get, json, turn, wait_for};
use crate::retrying_client::{BRISK, RetryingClient, STEADY, set_election_timeout};
use copycat_testkit::http::Answer;
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

fn lock(server: SocketAddr, method: &str, session: u64, more: &str) -> Answer {
    ask(server, method, &format!("/v1/locks/l?session={session}{more}"), &[], b"")
}

/// Returns a session that holds the lock, and another one.
fn rivals(server: SocketAddr) -> [u64; 2] {
    let sessions = [(); 2].map(|()| RetryingClient::new(&[server], 0).session());
    RetryingClient::new(&[server], 0).ok(&format!("PUT /v1/locks/l?session={}", sessions[0]), "");
    sessions
}

fn until_waiters(server: SocketAddr, count: usize) {
    let waiters = || json(&get(server, "/v1/locks/l"))["queue"].as_array().map(Vec::len);
    wait_for("the queue", || (waiters()? == count).then_some(()));
}

/// Begins a wait that outlasts the test, and returns its connection.
fn wait(server: SocketAddr, session: u64) -> TcpStream {
    let mut stream = TcpStream::connect(server).expect("a connection");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let path = format!("/v1/locks/l?session={session}&wait=5m");
    write!(stream, "PUT {path} HTTP/1.1\r\nHost: {server}\r\n\r\n").expect("it is sent");
    until_waiters(server, 1);
    stream
}

fn status(stream: TcpStream) -> String {
    BufReader::new(stream).lines().next().expect("a reply").expect("text")[9..12].into()
}

#[test]
fn wait_ends_with_a_server_that_stops_or_restarts() {
    let _turn = turn();
    let mut cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let server = cluster.servers[0].http;
    let [_, waiter] = rivals(server);
    let restart = |cluster: &mut Cluster| {
        cluster.servers[0].start();
        cluster.wait_until_ready();
        until_waiters(server, 0);
    };
    // A stop waits only a second for the disk, and then leaves the outcome unknown.
    wait_for("a wait that a stop withdraws", || {
        let stream = wait(server, waiter);
        cluster.servers[0].stop();
        let status = status(stream);
        assert!(matches!(&*status, "503" | "504"), "{status}");
        restart(&mut cluster);
        (status == "503").then_some(())
    });
    let _stream = wait(server, waiter);
    cluster.servers[0].kill();
    restart(&mut cluster);
}

/// Begins a wait while no election can refuse it.
fn wait_among(running: &[SocketAddr], server: SocketAddr, session: u64) -> TcpStream {
    set_election_timeout(running, STEADY);
    let stream = wait(server, session);
    set_election_timeout(running, BRISK);
    stream
}

#[test]
fn wait_ends_with_a_server_that_dies_or_loses_its_quorum() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let (all, leader) = (cluster.addresses(), cluster.leader());
    let (server, [dies, last]) = (all[leader], [1, 2].map(|n| (leader + n) % 3));
    let [_, waiter] = rivals(server);
    let _stream = wait_among(&all, all[dies], waiter);
    cluster.servers[dies].kill();
    until_waiters(server, 0);
    let stream = wait_among(&[server, all[last]], server, waiter);
    cluster.servers[last].kill();
    assert_eq!(status(stream), "504");
    cluster.servers[last].start();
    until_waiters(server, 0);
}

#[test]
fn wait_ends_in_an_outage_at_a_member_that_cannot_read_the_lock() {
    let _turn = beside();
    let mut shape = ChangingCluster::start(1, &[]);
    shape.join(2, &[1], "reserve");
    shape.wait_until_ready(2);
    let [_, waiter] = rivals(shape.http(1));
    // The leader would end the wait of a member that it misses during a stall.
    wait_for("a wait that lasts until the outage", || {
        let stream = wait_among(&[shape.http(1)], shape.http(2), waiter);
        // An outage takes several election timeouts, and a reserve learns the short one later.
        let known = |id| json(&get(shape.http(id), "/v1/cluster"))["configuration_index"].take();
        wait_for("the reserve's settings", || (known(2) == known(1)).then_some(()));
        shape.signal(1, Signal::STOP);
        let status = status(stream);
        shape.signal(1, Signal::CONT);
        assert!(matches!(&*status, "503" | "504"), "{status}");
        until_waiters(shape.http(2), 0);
        (status == "504").then_some(())
    });
}

#[test]
fn short_wait_leaves_a_longer_one_whose_grant_has_an_event() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let server = cluster.servers[0].http;
    let [holder, waiter] = rivals(server);
    let long = wait(server, waiter);
    assert_eq!(lock(server, "PUT", waiter, "&wait=100ms").status, 409);
    lock(server, "DELETE", holder, "");
    assert_eq!(status(long), "200");
    let told = json(&get(server, &format!("/v1/sessions/{waiter}/events?wait=1s")));
    assert_eq!(told["batches"][0]["events"][0]["type"], "lock_acquired");
}

#[test]
fn retry_gets_its_grant_after_a_change_of_the_idempotency_window() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let server = cluster.servers[0].http;
    let path = format!("/v1/locks/l?session={}&wait=1m", rivals(server)[0]);
    let request = || ask(server, "PUT", &path, &[("Idempotency-Key", "k")], b"");
    let first = request();
    let current = json(&get(server, "/v1/cluster/settings"))["configuration"].take();
    let window = format!(r#"{{"idempotency_window":"20s","configuration":{current}}}"#);
    assert_eq!(ask(server, "PUT", "/v1/cluster/settings", &[], window.as_bytes()).status, 200);
    assert_eq!((first.status, request().text()), (200, first.text()));
}

#[test]
fn revocation_with_a_token_spares_a_later_grant() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let server = cluster.servers[0].http;
    let [holder, _] = rivals(server);
    let tokens = [(); 2].map(|()| {
        lock(server, "DELETE", holder, "");
        json(&lock(server, "PUT", holder, ""))["token"].take()
    });
    let paths = tokens.map(|token| format!("/v1/locks/l/holders/{holder}?token={token}"));
    assert_eq!(paths.map(|path| ask(server, "DELETE", &path, &[], b"").status), [412, 200]);
}
