//! The attacks of `frames.rs`, with each kind of certificate. The attacker knows everything except
//! the key of the member that it claims to be.

use super::{insist, rest};
use crate::certs::Certs;
use crate::frames::{self, append, entry, office, port};
use crate::handmade::{
    Peer, client_hello, cluster_at, frame, number, numbers, read_numbers, receive, text,
};
use crate::harness::{Cluster, PATIENCE, ask, get, json, long, turn, wait_for};
use async_std::io::ReadExt;
use async_std::task::block_on;
use copycat::TlsFiles;
use copycat_testkit::tls::{Stream, Tls};
use copycat_tls::issue::Holder;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);
/// The reply to a greeting: rejected (4) for its certificate (10).
const UNPROVED: [u8; 2] = [4, 10];

struct Attacker {
    name: &'static str,
    tls: Option<Tls>,
    /// True if it gets through the handshake, and is served as a native client.
    is_client: bool,
}

/// Returns attackers that must not count as server 2.
fn attackers(certs: &Certs) -> Vec<Attacker> {
    let (now, other) = (SystemTime::now(), Certs::new());
    let second = Holder::server(Some(2), &["127.0.0.1".into()]);
    other.issue(&second, now + DAY, "2");
    let named = Holder { is_server: false, ..second.clone() };
    let elsewhere = Holder::server(None, &["127.0.0.9".into()]);
    let all = [
        ("no TLS", None, false),
        ("no certificate", Some(certs.anonymous()), true),
        ("a client's with a member's names", Some(certs.issue(&named, now + DAY, "named")), true),
        ("another member's", Some(certs.showing("servers/3/server.crt")), true),
        ("one of another address", Some(certs.issue(&elsewhere, now + DAY, "elsewhere")), true),
        ("one of another CA", Some(certs.showing(&other.path("2/server.crt"))), false),
        ("an ended one", Some(certs.issue(&second, now - DAY, "ended")), false),
    ];
    all.map(|(name, tls, is_client)| Attacker { name, tls, is_client }).into()
}

impl Attacker {
    fn send(&self, to: SocketAddr, bytes: &[u8]) -> Stream {
        let mut stream =
            wait_for(self.name, || Stream::connect(to, self.tls.as_ref(), PATIENCE).ok());
        // The server may have closed the connection.
        let _ = stream.write_all(bytes);
        stream
    }

    /// Asserts that the server says at most that the certificate is wrong, and closes.
    fn is_refused(&self, to: SocketAddr, bytes: &[u8]) {
        let said = rest(&mut self.send(to, bytes));
        let is_alert = self.tls.is_none() && said.len() == 7 && said[0] == 21;
        let is_told = self.is_client && said == frame(&UNPROVED);
        assert!(said.is_empty() || is_alert || is_told, "{}: {said:?}", self.name);
    }
}

/// Returns the cluster's id, and the identity of server 2's directory.
fn secrets(cluster: &Cluster, certs: &Certs) -> (u128, u128) {
    let at = port(&cluster.servers[1]);
    let _expected = certs.showing("server.crt").expect_at(at);
    let id = cluster_at(at);
    let [accepted, _, identity] = read_numbers(&receive(&mut Peer::to(2).greet(at, id)).unwrap());
    assert_eq!(accepted, 0);
    (id, identity)
}

/// Returns frames with which a member would depose the leader, use up the terms, delete all keys,
/// and take memory.
fn harm(cluster: &Cluster) -> Vec<u8> {
    let (term, view) = (office(cluster).1, json(&get(cluster.servers[0].http, "/v1/server")));
    let [last, now] = ["commit_index", "time_ms"].map(|n| u128::from(view[n].as_u64().unwrap()));
    let all = [number(2), text(b""), number(1000)].concat();
    let forged = entry(last + 1, term + 1, now, 3, 8, &all);
    let frames = [
        frame(&append(term, (0, 0), &[], 0)),
        frame(&append(term + 1, (last, term), &[forged], last + 1)),
        frame(&append(1 << 40, (0, 0), &[], 0)),
        frame(&append(u64::MAX.into(), (0, 0), &[], 0)),
        u32::to_le_bytes(30 << 20).into(),
    ];
    frames.concat()
}

#[test]
fn only_its_own_certificate_makes_a_member() {
    let (_turn, certs) = (turn(), Certs::new());
    let mut cluster = certs.cluster_by_id();
    let (at, http) = (port(&cluster.servers[0]), cluster.servers[0].http);
    insist(cluster.servers[1].http, "PUT", "/v1/kv/kept", b"kept");
    let ((id, identity), attackers) = (secrets(&cluster, &certs), attackers(&certs));
    let bait = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = bait.local_addr().unwrap().to_string();
    let greeting = |from, purpose: &[u128], peer: &str| {
        let (http, peer, purpose) = (address.clone(), peer.into(), numbers(purpose));
        frame(&Peer { from, identity, http, peer, purpose }.hello(id))
    };
    for attacker in &attackers {
        let harm = harm(&cluster);
        // To send frames, to look, to join, to learn the members, and to renew a connection.
        for purpose in [&[0, 1][..], &[1], &[2, 1], &[3], &[4, 1]] {
            for (from, peer) in [(2, &*address), (2, "127.0.0.9:1"), (77, &*address)] {
                attacker.is_refused(at, &[greeting(from, purpose, peer), harm.clone()].concat());
            }
        }
        if !attacker.is_client {
            attacker.is_refused(at, &frame(&client_hello()));
            let said = rest(&mut attacker.send(http, b"GET /v1/kv/kept HTTP/1.0\r\n\r\n"));
            assert!(said.is_empty() || said.starts_with(b"HTTP/1.1 400 "), "{}", attacker.name);
        }
    }

    // All hold connections while a member starts again.
    cluster.servers[1].kill();
    let mut held = Vec::new();
    for (to, at) in [(1, at), (3, port(&cluster.servers[2]))] {
        let claim = greeting(2, &[0, to], &address);
        for attacker in &attackers {
            held.extend(
                (0..if long() { 30 } else { 2 })
                    .flat_map(|_| [attacker.send(at, &claim), attacker.send(at, &[])]),
            );
        }
        // These never finish their handshakes.
        held.extend((0..260).map(|_| attackers[0].send(at, &[22, 3, 1])));
    }
    cluster.servers[1].start();
    insist(cluster.servers[1].http, "PUT", "/v1/kv/meanwhile", b"x");
    for silent in &mut held {
        rest(silent);
    }

    bait.set_nonblocking(true).unwrap();
    assert!(bait.accept().is_err(), "the attacker's address was dialed");
    assert!(office(&cluster).1 < 1 << 32);
    for at in cluster.addresses() {
        assert_eq!(insist(at, "GET", "/v1/kv/kept", b""), b"kept");
        let (members, page) =
            (get(at, "/v1/cluster"), ask(at, "GET", "/", &[("Accept", "text/html")], b""));
        assert_eq!(json(&members)["members"].as_array().unwrap().len(), 3);
        assert!(!format!("{} {:?}", members.text(), page.headers).contains(&address));
    }
    // The certificate is all that the attackers lacked.
    let tls = Some(certs.showing("servers/2/server.crt"));
    let member = Attacker { name: "the member", tls, is_client: true };
    let claim = greeting(2, &[0, 1], &address);
    assert_eq!(wait_for("a welcome", || receive(&mut member.send(at, &claim)).ok())[0], 0);
}

#[test]
fn malicious_requests_do_no_harm_with_any_certificate() {
    let (_turn, certs) = (turn(), Certs::new());
    let mut cluster = certs.cluster_by_id();
    // The server treats all clients alike, so the short version has only one, and short frames.
    let clients = attackers(&certs).into_iter().filter(|attacker| attacker.is_client);
    for tls in clients.filter_map(|attacker| attacker.tls).take(if long() { 9 } else { 1 }) {
        let _expected: Vec<_> = cluster.servers.iter().map(|s| tls.expect_at(port(s))).collect();
        frames::x1_query(&mut cluster);
        if long() {
            frames::x1_command(&mut cluster);
            frames::x2_nested(&mut cluster);
            frames::x5_announced(&mut cluster);
        }
        cluster.wait_until_ready();
    }
}

/// Greets a server within TLS, and reads the welcome. Returns all bytes that were sent.
fn recorded(tls: &Tls, to: SocketAddr, greeting: &[u8]) -> Option<Vec<u8>> {
    let (mut socket, mut state) = (Stream::connect(to, None, PATIENCE).ok()?, tls.begin(to).ok()?);
    state.writer().write_all(greeting).ok()?;
    let mut sent = Vec::new();
    while state.process_new_packets().ok()?.plaintext_bytes_to_read() == 0 {
        let before = sent.len();
        while state.wants_write() {
            state.write_tls(&mut sent).ok()?;
        }
        socket.write_all(&sent[before..]).ok()?;
        state.read_tls(&mut socket).ok().filter(|&read| read > 0)?;
    }
    Some(sent)
}

#[test]
fn replayed_greeting_has_no_effect() {
    let (_turn, certs) = (turn(), Certs::new());
    let cluster = super::single(&certs.anonymous(), &["--tls", &certs.path("")]);
    let (at, member) = (port(&cluster.servers[0]), certs.showing("server.crt"));
    insist(cluster.servers[0].http, "PUT", "/v1/kv/a", b"");
    // The second time, the recorded handshake resumes a session.
    for _ in 0..2 {
        // The effect of a greeting that asks to join is that its address is dialed.
        let bait = TcpListener::bind("127.0.0.1:0").unwrap();
        let (peer, purpose) = (bait.local_addr().unwrap().to_string(), numbers(&[2, 1]));
        let greeting = frame(&Peer { peer, purpose, ..Peer::to(1) }.hello(0));
        let dialed = std::thread::spawn(move || bait.accept().map(|_| bait).unwrap());
        let sent = wait_for("a reply", || recorded(&member, at, &greeting));
        wait_for("the effect", || dialed.is_finished().then_some(()));
        let bait = dialed.join().unwrap();
        bait.set_nonblocking(true).unwrap();
        // The recording may have taken several attempts.
        while bait.accept().is_ok() {}
        rest(&mut Attacker { name: "a replay", tls: None, is_client: false }.send(at, &sent));
        assert!(bait.accept().is_err(), "the replay had the same effect");
    }
}

#[test]
fn members_say_nothing_to_an_impostor_at_the_address_of_a_member() {
    let (_turn, certs, other) = (turn(), Certs::new(), Certs::new());
    let mut cluster = certs.cluster_by_id();
    certs.run("server", &["--host", "127.0.0.9"]);
    // The impostor of the other CA accepts the members' certificates.
    let both = [&other, &certs].map(|of| std::fs::read(of.join("ca.crt")).unwrap());
    std::fs::write(other.join("ca.crt"), both.concat()).unwrap();
    cluster.servers[1].kill();
    let listener = block_on(async_std::net::TcpListener::bind(port(&cluster.servers[1]))).unwrap();
    let is_greeted = |directory: &str| {
        let tls = copycat::Tls::server(TlsFiles::server(directory)).unwrap();
        let (stream, _) = block_on(async_std::io::timeout(PATIENCE, listener.accept())).unwrap();
        let read = async { tls.accept(stream).await?.read_exact(&mut [0]).await };
        block_on(async_std::io::timeout(PATIENCE, read)).is_ok()
    };
    for directory in [certs.path("servers/3"), certs.path("servers/127.0.0.9"), other.path("")] {
        assert!(!is_greeted(&directory) && !is_greeted(&directory), "{directory}");
    }
    wait_for("a greeting", || is_greeted(&certs.path("servers/2")).then_some(()));
}
