//! Malicious or broken clients. The others are served as before, each attacker gets its error, and
//! nothing is left behind.

use crate::frames::port;
use crate::handmade::{self, frame, number, query_request, text};
use crate::harness::{Cluster, alone, ask, json, turn, wait_for};
use crate::load::{Load, assert_kept};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

/// Number of sockets that send one byte per second: more than a browser opens, fewer than an
/// address may have.
const SLOW: usize = 500;

fn connect(to: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(to).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream
}

/// Reads until the server closes the connection.
fn rest(stream: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    // A reset ends the connection as well as a close.
    let _ = stream.read_to_end(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the number of open files and sockets of a process.
fn descriptors(pid: i32) -> usize {
    std::fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

/// Sends one byte per second on each socket. The server closes them when their header block takes
/// too long.
fn slow_headers(victim: SocketAddr) {
    let mut sockets: Vec<TcpStream> = (0..SLOW).map(|_| connect(victim)).collect();
    for byte in b"GET /v1" {
        for socket in &mut sockets {
            // The server may have closed the connection already.
            let _ = socket.write_all(&[*byte]);
        }
        thread::sleep(Duration::from_secs(1));
    }
    for socket in &mut sockets {
        let said = rest(socket);
        assert!(!said.contains(" 200 "), "{said}");
    }
}

/// Requests answers and never reads them, then disconnects.
fn never_reads(victim: SocketAddr) {
    let one = format!("GET /v1/kv/hostile-large HTTP/1.1\r\nHost: {victim}\r\n\r\n");
    let sockets: Vec<TcpStream> = (0..20)
        .map(|_| {
            let mut stream = connect(victim);
            stream.write_all(one.repeat(50).as_bytes()).unwrap();
            stream
        })
        .collect();
    thread::sleep(Duration::from_secs(2));
    drop(sockets);
}

/// Sends requests that must be refused, and checks their errors.
fn refused(victim: SocketAddr) {
    let large = vec![b'x'; 2 * 1024 * 1024];
    let deep =
        [b"{\"if\":".to_vec(), b"{\"not\":".repeat(10_000), b"{}".to_vec(), b"}".repeat(10_001)]
            .concat();
    let long = "x".repeat(100_000);
    for _ in 0..10 {
        let code = |answer: &copycat_testkit::http::Answer| {
            json(answer)["code"].as_str().map(str::to_string)
        };
        let answer = ask(victim, "PUT", "/v1/kv/hostile", &[], &large);
        assert_eq!((answer.status, code(&answer).as_deref()), (413, Some("value_too_large")));
        for path in ["/v1/transactions", "/v1/commands", "/v1/queries"] {
            let answer = ask(victim, "POST", path, &[], &deep);
            assert_eq!(
                (answer.status, code(&answer).as_deref()),
                (400, Some("bad_request")),
                "{path}"
            );
        }
        let answer = ask(victim, "GET", "/v1/kv/a", &[("X-Long", &long)], b"");
        assert_eq!(answer.status, 431);
        let answer = ask(victim, "PUT", "/v1/kv/a", &[("Origin", "http://evil.example")], b"x");
        assert_eq!((answer.status, code(&answer).as_deref()), (403, Some("foreign_origin")));
        let mut stream = connect(victim);
        stream
            .write_all(b"GET /v1/kv/a HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n")
            .unwrap();
        let said = rest(&mut stream);
        assert!(said.starts_with("HTTP/1.1 403 ") && said.contains("foreign_host"), "{said}");
    }
}

/// Closes the sending side of connections. The server considers such a client gone, because this is
/// how a long poll is given up. It ends the connection soon, with an answer if one was ready.
fn half_closed(victim: SocketAddr) {
    for _ in 0..50 {
        let mut stream = connect(victim);
        stream
            .write_all(format!("GET /livez HTTP/1.1\r\nHost: {victim}\r\n\r\n").as_bytes())
            .unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let said = rest(&mut stream);
        assert!(said.is_empty() || said.starts_with("HTTP/1.1 200 "), "{said}");
        let mut stream = connect(victim);
        stream
            .write_all(
                b"PUT /v1/kv/half HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nhalf",
            )
            .unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let said = rest(&mut stream);
        assert!(!said.starts_with("HTTP/1.1 2"), "{said}");
    }
    assert_eq!(ask(victim, "GET", "/v1/kv/half", &[], b"").status, 404, "half a body is no value");
}

#[test]
fn clients_are_served_during_attacks() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    cluster.wait_until_ready();
    let victim = cluster.servers[0].http;
    assert_eq!(
        ask(victim, "PUT", "/v1/kv/hostile-large", &[], &vec![b'x'; 512 * 1024]).status,
        201
    );
    let load = Load::start("hostile", 4, &cluster.addresses());
    wait_for("some writes", || (load.count() >= 50).then_some(()));
    let pid = cluster.servers[0].process().pid().as_raw_nonzero().get();
    let (descriptors_before, memory_before) =
        (descriptors(pid), cluster.servers[0].process().usage().1);

    let attacks: Vec<_> = [slow_headers, never_reads, refused, half_closed]
        .map(|attack| thread::spawn(move || attack(victim)))
        .into_iter()
        .collect();
    // The slow sockets stay for much longer than this.
    thread::sleep(Duration::from_secs(1));
    let (attacked, mut most) = (Instant::now(), 0);
    while !attacks.iter().all(thread::JoinHandle::is_finished) {
        most = most.max(cluster.servers[0].process().usage().1);
        thread::sleep(Duration::from_millis(50));
    }
    assert!(load.first_since(attacked).is_some(), "nobody else was served");
    for attack in attacks {
        attack.join().unwrap();
    }
    let kept = load.finish();
    assert!(most < memory_before + 128 * 1024 * 1024, "memory {memory_before} -> {most}");
    wait_for("the attackers' sockets to be closed", || {
        (descriptors(pid) <= descriptors_before + 8).then_some(())
    });
    assert_kept(victim, "hostile/", &kept);
}

/// A program may send many queries before it reads the first reply.
#[test]
fn replies_to_pipelined_queries_take_bounded_memory() {
    let _turn = alone();
    let cluster = Cluster::start();
    let server = &cluster.servers[cluster.leader()];
    let (count, large) = (200, vec![b'x'; 1 << 20]);
    assert_eq!(ask(server.http, "PUT", "/v1/kv/large", &[], &large).status, 201);
    let before = server.process().usage().1;
    let get = [number(0), text(b"large")].concat();
    for consistency in [2, 0] {
        let mut client = handmade::Client::new(port(server));
        let query = frame(&query_request(client.register(), consistency, &get));
        client.stream.write_all(&query.repeat(count)).unwrap();
        let mut most = 0;
        for _ in 0..count {
            assert!(client.answer().len() > large.len());
            most = most.max(server.process().usage().1);
        }
        println!("consistency {consistency}: memory {before} -> at most {most}");
        assert!(most < before + (100 << 20), "consistency {consistency}: {before} -> {most}");
    }
}
