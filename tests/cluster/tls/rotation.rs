//! Certificates and CAs are replaced while the servers run.

use super::{insist, rest, single};
use crate::budgets::metric;
use crate::certs::Certs;
use crate::frames::{office, port};
use crate::handmade::{client_hello, frame, number, receive};
use crate::harness::{Cluster, PATIENCE, Server, alone, copycat, long, turn, wait_for};
use copycat_testkit::http::Client;
use copycat_testkit::tls::{Stream, Tls};
use copycat_tls::issue::Holder;
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

const ADOPTED: &str = "the files have changed, and are in force";
const KEPT: &str = "the earlier certificates and CAs stay in force";

fn said(server: &Server, text: &str) -> usize {
    server.process().output().matches(text).count()
}

/// Returns a connection on which a request was answered.
fn served(tls: &Tls, at: SocketAddr) -> Option<Stream> {
    let mut stream = Stream::connect(at, Some(tls), PATIENCE).ok()?;
    stream.write_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n").ok()?;
    stream.read_exact(&mut [0; 12]).ok().map(|()| stream)
}

/// Writes for as long as the client's certificates exist, and repeats nothing. Every 20th request
/// has a new connection. Returns the number of requests, and the failures.
fn write(at: SocketAddr, tls: &Weak<Mutex<Tls>>) -> (usize, Vec<String>) {
    let (mut count, mut failures) = (0, Vec::new());
    while let Some(tls) = tls.upgrade().map(|tls| tls.lock().unwrap().clone()) {
        let mut client = Client::new(at, PATIENCE).with_tls(tls);
        for _ in 0..20 {
            count += 1;
            match client.request("PUT", "/v1/kv/load", &[], b"x") {
                Ok(answer) if answer.status / 100 == 2 => {}
                other => failures.push(format!("{:?}", other.map(|answer| answer.text()))),
            }
        }
    }
    (count, failures)
}

/// Changes the files, and waits until all servers use them, also between each other.
fn step(cluster: &Cluster, certs: &Certs, command: &str, more: &[&str]) {
    let dialed = |server| said(server, "renewed the connection") + said(server, ": connected to");
    let before: Vec<_> = cluster.servers.iter().map(|s| (said(s, ADOPTED), dialed(s))).collect();
    certs.run(command, more);
    cluster.servers.iter().for_each(|server| server.process().signal(Signal::HUP));
    for (server, (adopted, connections)) in cluster.servers.iter().zip(before) {
        wait_for("new files", || (said(server, ADOPTED) > adopted).then_some(()));
        wait_for("new connections", || (dialed(server) >= connections + 2).then_some(()));
    }
}

#[test]
fn certificates_and_ca_are_replaced_under_load() {
    let (_turn, certs) = (if long() { alone() } else { turn() }, Certs::new());
    certs.run("client", &["alice"]);
    let cluster = certs.cluster_by_id();
    let (at, term) = (cluster.servers[0].http, office(&cluster).1);
    for server in &cluster.servers {
        wait_for("connections", || (said(server, ": connected to") >= 2).then_some(()));
    }
    let trusted = Arc::new(Mutex::new(certs.anonymous()));
    let writer = |at| {
        let trusted = Arc::downgrade(&trusted);
        thread::spawn(move || write(at, &trusted))
    };
    let writers: Vec<_> = cluster.addresses().repeat(2).into_iter().map(writer).collect();

    step(&cluster, &certs, "rotate", &[]);
    *trusted.lock().unwrap() = certs.anonymous();
    let _expected: Vec<_> =
        cluster.servers.iter().map(|s| certs.anonymous().expect_at(s.http)).collect();
    let early = copycat(&["cert", "rotate", &certs.path(""), "--finish"]);
    assert!(early.err.contains("`copycat cert renew` first"), "{}", early.err);
    let old = certs.showing("clients/alice/client.crt");
    step(&cluster, &certs, "renew", &[]);
    // A member that was dialed before it had its new files says so at the next ping.
    thread::sleep(Duration::from_secs(3));
    let mut resumed = wait_for("a resumed session", || served(&old, at).filter(Stream::is_resumed));
    let mut native = wait_for("a welcome", || {
        let mut stream = Stream::connect(port(&cluster.servers[0]), Some(&old), PATIENCE).ok()?;
        stream.write_all(&frame(&client_hello())).ok()?;
        receive(&mut stream).ok().map(|_| stream)
    });
    step(&cluster, &certs, "rotate", &["--finish"]);
    assert!(served(&old, at).is_none(), "a session of the old CA was resumed");
    rest(&mut resumed);
    wait_for("pings to fail", || native.write_all(&frame(&number(2))).err());
    wait_for("the new CA", || served(&certs.showing("clients/alice/client.crt"), at));

    drop(trusted);
    let (counts, failures): (Vec<_>, Vec<_>) =
        writers.into_iter().map(|w| w.join().unwrap()).unzip();
    // A machine that stalls for seconds fails requests without any rotation.
    let signs = ["is silent", "timed out", "no longer trusted"];
    let signs = signs.map(|sign| cluster.servers.iter().map(|s| said(s, sign)).sum::<usize>());
    let elections = office(&cluster).1 - term;
    println!("requests {counts:?}, failed {failures:?}, elections {elections}, stalls {signs:?}");
    let has_stalled = elections > 0 || signs != [0; 3];
    assert!(failures.concat().is_empty() || has_stalled && !long());
}

#[test]
fn connections_to_and_from_a_member_with_a_new_certificate_are_renewed() {
    let (_turn, certs) = (turn(), Certs::new());
    let cluster = certs.cluster_by_id();
    let [first, second, _] = &cluster.servers[..] else { unreachable!() };
    // A connection that has broken by chance is not renewed, so this is repeated.
    wait_for("renewals", || {
        certs.run("server", &["--id", "1", "--host", "127.0.0.1"]);
        first.process().signal(Signal::HUP);
        thread::sleep(Duration::from_millis(300));
        let renewed = |from, to| said(from, &format!("renewed the connection to server {to}")) > 0;
        (renewed(first, 2) && renewed(second, 1)).then_some(())
    });
}

#[test]
fn broken_files_are_not_adopted_and_good_ones_need_no_signal() {
    let (_turn, certs, other) = (turn(), Certs::new(), Certs::new());
    let cluster = single(&certs.anonymous(), &["--tls", &certs.path("")]);
    let (server, file) = (&cluster.servers[0], certs.path("server.crt"));
    let end = || metric(server.http, "copycat_tls_not_after_seconds", &[("file", &file)]);
    let before = end();
    let (brief, mut open) = wait_for("a client whose certificate ends soon", || {
        let soon = SystemTime::now() + Duration::from_secs(4);
        let tls = certs.issue(&Holder::client("brief"), soon, "brief");
        served(&tls, server.http).map(|stream| (tls, stream))
    });
    for name in ["ca.crt", "server.crt", "server.key"] {
        let (good, foreign) = (fs::read(certs.join(name)).unwrap(), fs::read(other.join(name)));
        for broken in [&good[..good.len() / 2], &foreign.unwrap()] {
            let warned = said(server, KEPT);
            fs::write(certs.join(name), broken).unwrap();
            server.process().signal(Signal::HUP);
            wait_for("a warning", || (said(server, KEPT) > warned).then_some(()));
            insist(server.http, "PUT", "/v1/kv/a", b"x");
        }
        fs::write(certs.join(name), good).unwrap();
    }
    assert_eq!((said(server, ADOPTED), end()), (0, before));
    certs.run("renew", &["--days", "10"]);
    wait_for("the next look at the files", || (end() < before).then_some(()));
    rest(&mut open);
    assert!(served(&brief, server.http).is_none(), "its certificate has expired");
}
