//! The replies to clients that wait for a lock or for events, and the end of a wait whose client
//! disconnects.

use crate::harness::{Cluster, PATIENCE, ask, get, json, turn, wait_for};
use crate::retrying_client::RetryingClient;
use copycat_testkit::http::Answer;
use rustix::process::Signal;
use serde_json::{Value, json as value};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

fn register(server: SocketAddr) -> u64 {
    let answer = ask(server, "POST", "/v1/sessions", &[], br#"{"timeout":"30s"}"#);
    json(&answer)["session"].as_u64().expect("a session")
}

/// Sends a request without a body.
fn send(stream: &mut TcpStream, method: &str, path: &str) {
    let host = stream.peer_addr().expect("connected");
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it is sent");
}

/// Opens a connection and completes one request on it.
fn used(server: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(server).expect("a connection");
    send(&mut stream, "GET", "/livez");
    let mut answer = [0; 4096];
    assert!(stream.read(&mut answer).expect("an answer") > 12 && &answer[..12] == b"HTTP/1.1 200");
    stream
}

fn sessions(list: &Value) -> Vec<u64> {
    list.as_array().into_iter().flatten().filter_map(|one| one["session"].as_u64()).collect()
}

/// Waits until exactly these sessions are in the lock's queue.
fn until_queued(server: SocketAddr, lock: &str, queue: &[u64]) {
    let path = format!("/v1/locks/{lock}");
    wait_for("the queue", || {
        (sessions(&json(&get(server, &path))["queue"]) == queue).then_some(())
    });
}

fn put(server: SocketAddr, path: &str) -> Answer {
    ask(server, "PUT", path, &[], b"")
}

fn code(answer: &Answer) -> (u16, String) {
    (answer.status, json(answer)["code"].as_str().unwrap_or_default().into())
}

#[test]
fn a_repeat_of_a_wait_for_a_lock_is_answered_as_the_first() {
    let _turn = turn();
    let cluster = Cluster::start();
    let [a, b, c] = [0, 1, 2].map(|at| cluster.servers[at].http);
    let (holder, waiter) = (register(a), register(b));
    let same = |one: &Answer, other: &Answer| {
        assert_eq!((one.status, one.text()), (other.status, other.text()), "byte for byte");
        for header in ["copycat-index", "copycat-term", "copycat-event-index", "copycat-wait"] {
            assert_eq!(one.header(header), other.header(header), "{header}");
        }
    };
    for name in ["Copycat-Sequence", "Idempotency-Key"] {
        let lock = format!("/v1/locks/{name}");
        let (one, two) = ([(name, "1")], [(name, "2")]);
        assert_eq!(put(a, &format!("{lock}?session={holder}")).status, 200);
        let brief = format!("{lock}?session={waiter}&wait=500ms");
        let refused = ask(b, "PUT", &brief, &one, b"");
        assert_eq!(code(&refused), (409, "lock_held".into()), "{}", refused.text());
        let long = &format!("{lock}?session={waiter}&wait=14s");
        let (granted, twin) = thread::scope(|scope| {
            let waits =
                [b, c].map(|server| scope.spawn(move || ask(server, "PUT", long, &two, b"")));
            until_queued(a, name, &[waiter]);
            thread::sleep(Duration::from_millis(300));
            assert_eq!(ask(a, "DELETE", &format!("{lock}?session={holder}"), &[], b"").status, 200);
            let [granted, twin] = waits.map(|wait| wait.join().unwrap());
            (granted, twin)
        });
        assert_eq!(
            (granted.status, json(&granted)["session"].as_u64()),
            (200, Some(waiter)),
            "{}",
            granted.text()
        );
        same(&granted, &twin);
        // A refusal stays the same, whoever holds the lock since. A lost grant is not repeated.
        assert_eq!(ask(a, "DELETE", &format!("{lock}?session={waiter}"), &[], b"").status, 200);
        assert_eq!(put(a, &format!("{lock}?session={holder}")).status, 200);
        for server in [a, b, c] {
            same(&refused, &ask(server, "PUT", &brief, &one, b""));
            assert_eq!(code(&ask(server, "PUT", long, &two, b"")), (409, "lock_held".into()));
        }
        assert_eq!(json(&get(b, &lock))["queue"], value!([]), "a repeat takes no place");
    }
}

#[test]
fn disconnected_waiter_loses_its_place_in_the_queue() {
    let _turn = turn();
    let cluster = Cluster::start();
    let [a, b, c] = [0, 1, 2].map(|at| cluster.servers[at].http);
    // Neither a session nor the first wait ends by itself while the test is patient.
    let [holder, goes, stays, last] =
        [a, b, b, c].map(|at| RetryingClient::new(&[at], 0).session());
    assert_eq!(put(a, &format!("/v1/locks/l?session={holder}")).status, 200);
    let fresh = TcpStream::connect(b).unwrap();
    for (mut stream, further) in [(fresh, ""), (used(b), ""), (used(b), "GET /")] {
        send(&mut stream, "PUT", &format!("/v1/locks/l?session={goes}&wait=5m"));
        until_queued(c, "l", &[goes]);
        stream.write_all(further.as_bytes()).unwrap();
        drop(stream);
        until_queued(c, "l", &[]);
    }
    // A waiter that was promised an event keeps its place.
    let mut stream = used(b);
    send(&mut stream, "PUT", &format!("/v1/locks/l?session={stays}&wait=14s&queue"));
    until_queued(c, "l", &[stays]);
    drop(stream);
    // A session that starts a new wait does not lose its place when the earlier wait ends.
    let mut before = used(a);
    send(&mut before, "PUT", &format!("/v1/locks/l?session={last}&wait=14s"));
    until_queued(c, "l", &[stays, last]);
    thread::scope(|scope| {
        let waits = scope.spawn(|| put(c, &format!("/v1/locks/l?session={last}&wait=13s")));
        thread::sleep(Duration::from_millis(500));
        drop(before);
        thread::sleep(Duration::from_secs(1));
        assert_eq!(sessions(&json(&get(b, "/v1/locks/l"))["queue"]), [stays, last]);
        for session in [holder, stays] {
            assert_eq!(
                ask(a, "DELETE", &format!("/v1/locks/l?session={session}"), &[], b"").status,
                200
            );
        }
        assert_eq!(waits.join().unwrap().status, 200);
    });
}

#[test]
fn shared_lock_is_upgraded_and_a_waiter_is_revoked() {
    let _turn = turn();
    let cluster = Cluster::start();
    let [a, b, c] = [0, 1, 2].map(|at| cluster.servers[at].http);
    let [one, two, three] = [a, b, c].map(register);
    let shared = put(a, &format!("/v1/locks/s?session={one}&mode=shared"));
    let alone = put(b, &format!("/v1/locks/s?session={one}"));
    assert_eq!(
        (alone.status, &json(&alone)["mode"]),
        (200, &value!("exclusive")),
        "{}",
        alone.text()
    );
    assert!(json(&alone)["token"].as_u64() > json(&shared)["token"].as_u64());
    assert_eq!(ask(a, "DELETE", &format!("/v1/locks/s?session={one}"), &[], b"").status, 200);
    for session in [one, two] {
        assert_eq!(put(a, &format!("/v1/locks/s?session={session}&mode=shared")).status, 200);
    }
    let in_vain = put(a, &format!("/v1/locks/s?session={one}&wait=500ms"));
    assert_eq!(code(&in_vain), (409, "lock_held".into()), "{}", in_vain.text());
    thread::scope(|scope| {
        let first = scope.spawn(|| put(a, &format!("/v1/locks/s?session={one}&wait=14s")));
        until_queued(b, "s", &[one]);
        let second = put(b, &format!("/v1/locks/s?session={two}&wait=14s"));
        assert_eq!(code(&second), (409, "would_deadlock".into()), "{}", second.text());
        let behind = scope.spawn(|| put(c, &format!("/v1/locks/s?session={three}&wait=14s")));
        until_queued(b, "s", &[one, three]);
        let away = ask(a, "DELETE", &format!("/v1/locks/s/waiters/{three}"), &[], b"");
        assert_eq!((away.status, &json(&away)["revoked"]), (200, &value!(true)), "{}", away.text());
        assert_eq!(code(&behind.join().unwrap()), (409, "waiter_removed".into()), "at once");
        let told = json(&get(c, &format!("/v1/sessions/{three}/events?wait=5s")));
        assert_eq!(told["batches"][0]["events"], value!([{"type": "lock_lost", "lock": "s"}]));
        let nobody = ask(a, "DELETE", &format!("/v1/locks/s/waiters/{two}"), &[], b"");
        assert_eq!(code(&nobody), (404, "lock_not_found".into()), "it has the lock");
        assert_eq!(ask(a, "DELETE", &format!("/v1/locks/s?session={two}"), &[], b"").status, 200);
        let first = first.join().unwrap();
        assert_eq!(
            (first.status, &json(&first)["mode"]),
            (200, &value!("exclusive")),
            "{}",
            first.text()
        );
    });
}

/// The server that holds the request cannot read the lock when the wait ends. It must not invent an
/// outcome.
#[test]
fn lock_wait_of_unknown_outcome_is_not_reported_as_refused() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let (here, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    let server = cluster.servers[here].http;
    let [holder, waiter] = [server, server].map(register);
    assert_eq!(put(server, &format!("/v1/locks/l?session={holder}")).status, 200);
    let path = format!("/v1/locks/l?session={waiter}&wait=1500ms&timeout=25s");
    let waits = thread::spawn(move || put(server, &path));
    until_queued(server, "l", &[waiter]);
    others.into_iter().for_each(|at| cluster.servers[at].kill());
    // Longer than the wait, and longer than a request waits for a leader.
    thread::sleep(Duration::from_secs(8));
    assert!(!waits.is_finished(), "{}", waits.join().unwrap().text());
    others.into_iter().for_each(|at| cluster.servers[at].start());
    let told = waits.join().unwrap();
    assert_eq!(code(&told), (409, "lock_held".into()), "{}", told.text());
    until_queued(server, "l", &[]);
}

#[test]
fn poll_from_a_future_index_is_refused() {
    let _turn = turn();
    let cluster = Cluster::start();
    for server in cluster.addresses() {
        let path = format!("/v1/sessions/{}/events?after=1000000000", register(server));
        // A busy server may skip the check, so as not to hold up the keep-alive.
        let refused = || Some(get(server, &path)).filter(|it| (400..500).contains(&it.status));
        assert_eq!(code(&wait_for("a refusal", refused)), (409, "events_gap".into()));
    }
}

#[test]
fn wait_for_a_version_ends_if_the_same_entry_deleted_it() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let both = r#"{"then":[{"put":{"key":"k","value":"x"}},{"delete":{"key":"k"}}]}"#;
    let index = c.index("POST /v1/transactions", both);
    let tag = format!("\"{index}\"");
    assert_eq!(c.send("GET /v1/kv/k?wait=1s", &[("If-None-Match", &tag)], "").status, 404);
    assert_eq!(c.ask(&format!("GET /v1/kv/k?wait=1ms&after={index}"), "").status, 304);
}

#[test]
fn requests_behind_a_wait_are_answered() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut stream = used(cluster.servers[0].http);
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    for path in ["/v1/kv/k?wait=500ms", "/livez", "/v1/none", "/livez"] {
        send(&mut stream, "GET", path);
        thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(statuses(stream).take(4).collect::<Vec<_>>(), [404, 200, 404, 200]);
}

fn statuses(stream: TcpStream) -> impl Iterator<Item = u16> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.filter_map(|line| line.split_once("HTTP/1.1 ")?.1[..3].parse().ok())
}

#[test]
fn only_sequential_waits_outlast_an_outage() {
    let _turn = turn();
    let cluster = Cluster::start();
    let server = cluster.servers[0].http;
    let mut c = RetryingClient::new(&[server], 0);
    let events = format!("sessions/{}/events?", c.session());
    let open = |path: &str| {
        let mut stream = used(server);
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        send(&mut stream, "GET", &format!("/v1/{path}wait=5m"));
        statuses(stream)
    };
    let mut stale = open("kv/k?consistency=sequential&");
    let others = |signal| cluster.servers[1..].iter().for_each(|it| it.process().signal(signal));
    // A request whose first read or keep-alive meets the outage may time out instead.
    wait_for("an outage that finds all requests waiting", || {
        c.ok("PUT /v1/kv/other", "");
        let waits = ["kv/k?", "locks/l?", "kv?prefix=k&", "changes?key=k&", &events].map(open);
        c.ask("GET /v1/kv/k?wait=300ms", "");
        c.ok("PUT /v1/kv/other", "");
        others(Signal::STOP);
        let ends = waits.map(|mut wait| wait.next());
        others(Signal::CONT);
        assert!(ends.iter().all(|end| matches!(end, Some(503 | 504))), "{ends:?}");
        (ends == [Some(503); 5]).then_some(())
    });
    c.ok("PUT /v1/kv/k", "");
    assert_eq!(stale.next(), Some(200));
}

/// The poll is not the first request of its connection, so nothing else tells the server that its
/// client has gone.
#[test]
fn abandoned_poll_at_a_paused_server_supersedes_no_other() {
    let _turn = turn();
    let cluster = Cluster::start();
    let leader = cluster.leader();
    let (asleep, awake) = (&cluster.servers[(leader + 1) % 3], cluster.servers[leader].http);
    let session = register(awake);
    let mut stream = used(asleep.http);
    asleep.process().signal(Signal::STOP);
    send(&mut stream, "GET", &format!("/v1/sessions/{session}/events?wait=10s"));
    drop(stream);
    let live = thread::spawn(move || get(awake, &format!("/v1/sessions/{session}/events?wait=4s")));
    thread::sleep(Duration::from_secs(1));
    asleep.process().signal(Signal::CONT);
    let live = live.join().unwrap();
    assert_eq!(live.status, 200, "{}", live.text());
}

/// Opens a stream of a session's events, and waits for the beginning of its response.
fn events(server: SocketAddr, session: u64, query: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    let head = format!("Host: {server}\r\nAccept: text/event-stream\r\n\r\n");
    write!(stream, "GET /v1/sessions/{session}/events?{query} HTTP/1.1\r\n{head}").expect("sent");
    stream.read_exact(&mut [0]).expect("a response");
    stream
}

/// Returns the type of a stream's next message, if that comes within the comments of 14 s.
fn next_message(stream: TcpStream) -> Option<String> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let mut said = lines.filter(|line| line == ":" || line.starts_with("event: ")).take(8);
    said.find_map(|line| line.strip_prefix("event: ").map(String::from))
}

#[test]
fn overtaken_poll_supersedes_no_other() {
    let _turn = turn();
    let cluster = Cluster::start();
    let server = cluster.servers[cluster.leader()].http;
    let session = register(server);
    ask(server, "POST", &format!("/v1/sessions/{session}/watches"), &[], br#"{"key":"k"}"#);
    let after = format!("after={}", json(&put(server, "/v1/kv/k"))["index"]);
    let live = events(server, session, &after);
    let late = get(server, &format!("/v1/sessions/{session}/events?after=0"));
    assert_eq!(code(&late), (409, "events_gap".into()));
    put(server, "/v1/kv/k");
    assert_eq!(next_message(live).as_deref(), Some("events"));
}

#[test]
fn streams_end_at_a_server_that_is_or_was_cut_off() {
    let _turn = turn();
    let cluster = Cluster::start();
    let server = cluster.servers[0].http;
    let others = |signal| cluster.servers[1..].iter().for_each(|it| it.process().signal(signal));
    let [unannounced, silent] = [register(server), register(server)];
    let silent = events(server, silent, "timeout=2s");
    others(Signal::STOP);
    assert_eq!(next_message(silent).as_deref(), Some("error"));
    let unannounced = events(server, unannounced, "timeout=1s");
    others(Signal::CONT);
    assert_eq!(next_message(unannounced).as_deref(), Some("error"));
}
