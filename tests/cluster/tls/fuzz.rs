//! Handshakes, records, requests and frames, changed at random and sent to all ports of servers
//! with and without TLS. `COPYCAT_TEST_LONG=1` runs for 10 minutes, and `COPYCAT_FUZZ_SEED=n`
//! selects other changes.

use super::insist;
use crate::certs::Certs;
use crate::frames::port;
use crate::fuzz::{client_frames, peer_frames};
use crate::handmade::{Peer, client_hello, cluster_at, frame};
use crate::harness::{Cluster, PATIENCE, binary, long, turn};
use copycat_testkit::Mutator;
use copycat_testkit::tls::{Stream, Tls};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::time::{Duration, Instant};

const REQUESTS: [&str; 3] = [
    "GET /v1/kv/fuzz?meta HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer x\r\n\r\n",
    "POST /v1/queries HTTP/1.1\r\nHost: [::1]:1\r\nTransfer-Encoding: chunked\r\n\r\n\
     2\r\n{}\r\n0\r\n\r\n",
    "OPTIONS / HTTP/1.1\r\nOrigin: http://a\r\nAccess-Control-Request-Method: PUT\r\n\r\n",
];

/// Sends `inner` within TLS, if there is any, and then `raw` as it is. Waits for the server, so
/// that it reads everything.
fn throw(to: SocketAddr, tls: Option<&Tls>, inner: &[u8], raw: &[u8]) -> io::Result<()> {
    let mut stream = Stream::connect(to, tls, PATIENCE)?;
    stream.write_all(inner)?;
    let mut socket = &*stream;
    socket.write_all(raw)?;
    socket.shutdown(Shutdown::Write)?;
    socket.read_to_end(&mut Vec::new()).map(drop)
}

#[test]
fn ports_with_and_without_tls_survive_changed_bytes() {
    let (_turn, certs) = (turn(), Certs::new());
    let (directory, member) = (certs.path(""), certs.showing("server.crt"));
    let mut both = [(None, 2), (Some(&member), 4)].map(|(tls, flags)| {
        let more = ["--allow-origin", "http://a", "--tls", &directory];
        let cluster = Cluster::start_for(tls, binary(), 1, &more[..flags], |_, _, _| {});
        let server = &cluster.servers[0];
        insist(server.http, "PUT", "/v1/kv/kept", b"kept");
        let (id, idle) = (cluster_at(port(server)), server.process().usage().1);
        (cluster, tls, id, idle)
    });
    let seed = std::env::var("COPYCAT_FUZZ_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (mut mutator, mut rounds) = (Mutator::new(seed), 0);
    let end = Instant::now() + Duration::from_secs(if long() { 600 } else { 2 });
    while Instant::now() < end || rounds < 10 {
        for (cluster, tls, id, idle) in &both {
            let server = &cluster.servers[0];
            let mut after = |greeting: Vec<u8>, frames: Vec<Vec<u8>>| {
                [frame(&greeting), frame(&mutator.change(&frames))].concat()
            };
            for (to, bytes) in [
                (port(server), after(client_hello(), client_frames())),
                (port(server), after(Peer::to(1).hello(*id), peer_frames())),
                (server.http, mutator.change(&REQUESTS.map(Vec::from))),
            ] {
                let mut hello = Vec::new();
                member.begin(to).unwrap().write_tls(&mut hello).unwrap();
                let raw = [hello, [&[23, 3, 3, 0, 40][..], &[7; 40]].concat()];
                // The server may close a connection at any time.
                let _ = throw(to, *tls, &bytes, &[]);
                let _ = throw(to, *tls, &bytes[..bytes.len() / 2], &mutator.change(&raw));
                let _ = throw(to, None, &[], &mutator.change(&raw[..1]));
                let _ = throw(to, None, &raw[0], &mutator.change(&raw));
                let _ = throw(to, None, &[], &bytes);
            }
            let now = server.process().usage().1;
            assert!(now < 2 * idle || !long(), "memory {idle} -> {now}");
        }
        rounds += 1;
    }
    for (cluster, _, _, idle) in &mut both {
        cluster.wait_until_ready();
        let (at, process) = (cluster.servers[0].http, cluster.servers[0].process());
        println!(
            "seed {seed}, {} connections; memory {idle} -> {}",
            rounds * 15,
            process.usage().1
        );
        assert_eq!(insist(at, "GET", "/v1/kv/kept", b""), b"kept");
        insist(at, "PUT", "/v1/kv/after", b"x");
        assert!(!process.output().contains("panicked"));
    }
}
