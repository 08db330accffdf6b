//! Requests end soon, whatever happens to the leader: they are answered, repeated, or reported as
//! of unknown outcome. None is forgotten until its timeout, which is longer than the tests wait.

use crate::harness::{Cluster, PATIENCE, Server, alone, ask, get, json, long, turn};
use copycat_testkit::http::Client;
use copycat_testkit::proxy::Link;
use rustix::process::Signal;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Duration of a disturbance.
const TROUBLE: Duration = Duration::from_secs(2);
/// Duration of a cut connection.
const CUT: Duration = Duration::from_millis(50);

/// The kinds of request. Each is sent to every server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Keyed,
    Read,
}

/// Starts clients that send requests until `over` is set. A request that may be repeated is sent
/// again to the next server.
fn clients<'a>(
    scope: &'a thread::Scope<'a, '_>,
    servers: &'a [SocketAddr],
    over: &'a AtomicBool,
    done: &'a AtomicUsize,
    rounds: usize,
) {
    for (number, kind) in
        [Kind::Plain, Kind::Keyed, Kind::Read].into_iter().cycle().take(9).enumerate()
    {
        scope.spawn(move || {
            let (mut asked, mut lost) = (0, 0);
            while !over.load(Ordering::Relaxed) {
                asked += 1;
                let (begun, mut at) = (Instant::now(), number / 3);
                loop {
                    let mut client = Client::new(servers[at % servers.len()], PATIENCE);
                    let key = format!("{number}-{asked}");
                    let (path, headers) = (
                        format!("/v1/kv/{number}?timeout=60s"),
                        [("Idempotency-Key", key.as_str())],
                    );
                    let answer = match kind {
                        Kind::Plain => client.request("PUT", &path, &[], b"x"),
                        Kind::Keyed => client.request("PUT", &path, &headers, b"x"),
                        Kind::Read => client.request("GET", &format!("{path}&meta"), &[], b""),
                    };
                    match answer {
                        Ok(answer)
                            if answer.status < 300
                                || kind == Kind::Read && answer.status == 404 =>
                        {
                            break;
                        }
                        Ok(answer) => {
                            let problem = json(&answer);
                            let unknown = problem["outcome"] == "unknown";
                            assert!(!unknown || kind == Kind::Plain, "{kind:?}: {problem}");
                            assert!(unknown || problem["retryable"] == true, "{kind:?}: {problem}");
                            if unknown {
                                // A client has one request on its way when a disturbance begins.
                                lost += 1;
                                assert!(!long() || lost <= rounds, "{lost} times: {problem}");
                                break;
                            }
                        }
                        // The server has ended.
                        Err(_) if kind == Kind::Plain => break,
                        Err(_) => {}
                    }
                    at += 1;
                    thread::sleep(Duration::from_millis(20));
                }
                let took = begun.elapsed();
                assert!(
                    took < PATIENCE,
                    "{kind:?} at server {} took {took:?}",
                    at % servers.len() + 1
                );
                done.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
}

/// Disturbs the leader and repairs it, under load, for a number of rounds.
fn disturbed(name: &str, rounds: usize, disturb: impl Fn(&mut Server), mend: impl Fn(&mut Server)) {
    let mut cluster = Cluster::start();
    let (servers, over, done) = (cluster.addresses(), AtomicBool::new(false), AtomicUsize::new(0));
    thread::scope(|scope| {
        clients(scope, &servers, &over, &done, rounds);
        for round in 0..rounds {
            let leader = cluster.leader();
            let before = done.load(Ordering::Relaxed);
            disturb(&mut cluster.servers[leader]);
            thread::sleep(TROUBLE);
            mend(&mut cluster.servers[leader]);
            cluster.wait_until_ready();
            thread::sleep(Duration::from_millis(500));
            println!("{name}, round {round}: {} requests", done.load(Ordering::Relaxed) - before);
        }
        over.store(true, Ordering::Relaxed);
    });
    assert!(done.load(Ordering::Relaxed) > rounds, "no load");
}

#[test]
fn requests_end_soon_when_the_leader_is_paused() {
    let _turn = if long() { alone() } else { turn() };
    let rounds = if long() { 10 } else { 2 };
    let signal = |signal| move |server: &mut Server| server.process().signal(signal);
    disturbed("paused", rounds, signal(Signal::STOP), signal(Signal::CONT));
}

#[test]
fn requests_end_soon_when_the_leader_is_asked_to_stop() {
    let _turn = if long() { alone() } else { turn() };
    let rounds = if long() { 10 } else { 2 };
    disturbed("stopped", rounds, |server| assert!(server.stop().success()), Server::start);
}

/// The leader's replies to a follower are lost with the connection on which they were sent.
#[test]
fn requests_end_soon_when_connections_to_a_follower_break() {
    let _turn = if long() { alone() } else { turn() };
    let rounds = if long() { 30 } else { 3 };
    let cluster = Cluster::start();
    let (servers, over, done) = (cluster.addresses(), AtomicBool::new(false), AtomicUsize::new(0));
    let follower = &cluster.servers[(cluster.leader() + 1) % 3];
    thread::scope(|scope| {
        clients(scope, &servers, &over, &done, rounds);
        for _ in 0..rounds {
            thread::sleep(Duration::from_millis(500));
            follower.link(Link::Cut);
            thread::sleep(CUT);
            follower.link(Link::Open);
        }
        thread::sleep(Duration::from_millis(500));
        over.store(true, Ordering::Relaxed);
    });
    assert!(done.load(Ordering::Relaxed) > rounds, "no load");
}

/// A client abandons a poll while its server is paused. When the server resumes, it must not
/// announce this poll: that would end the one that the client has since begun elsewhere.
#[test]
fn abandoned_poll_does_not_end_a_newer_one() {
    let _turn = turn();
    let cluster = Cluster::start();
    let leader = cluster.leader();
    let (sleeper, other) = (&cluster.servers[(leader + 1) % 3], &cluster.servers[(leader + 2) % 3]);
    let session =
        json(&ask(other.http, "POST", "/v1/sessions", &[], br#"{"timeout":"60s"}"#))["session"]
            .clone();
    let watches = format!("/v1/sessions/{session}/watches");
    assert_eq!(ask(other.http, "POST", &watches, &[], br#"{"key":"polled"}"#).status, 201);
    sleeper.process().signal(Signal::STOP);
    let path = format!("/v1/sessions/{session}/events?wait=20s");
    let given_up =
        Client::new(sleeper.http, Duration::from_millis(300)).request("GET", &path, &[], b"");
    assert!(given_up.is_err(), "its server sleeps");
    let live = thread::scope(|scope| {
        let live = scope.spawn(|| get(other.http, &path));
        thread::sleep(Duration::from_millis(500));
        sleeper.process().signal(Signal::CONT);
        thread::sleep(Duration::from_secs(1));
        assert_eq!(ask(other.http, "PUT", "/v1/kv/polled", &[], b"x").status, 201);
        live.join().expect("the poll ends")
    });
    assert_eq!(live.status, 200, "{}", live.text());
    assert_eq!(json(&live)["batches"][0]["events"][0]["key"], "polled");
}

fn session(server: SocketAddr) -> String {
    let session = ask(server, "POST", "/v1/sessions", &[], br#"{"timeout":"60s"}"#);
    json(&session)["session"].to_string()
}

/// A session that has queued for a lock keeps its place when it later waits for a moment. The reply
/// at the end of the wait says so.
#[test]
fn queued_session_keeps_its_place_after_a_later_wait() {
    let _turn = turn();
    let cluster = Cluster::start();
    let server = cluster.servers[0].http;
    let (holder, waiter) = (session(server), session(server));
    let lock = |session: &str, how: &str| {
        ask(server, "PUT", &format!("/v1/locks/job?session={session}{how}"), &[], b"")
    };
    assert_eq!(lock(&holder, "").status, 200);
    assert_eq!(lock(&waiter, "&queue").status, 202);
    let waited = lock(&waiter, "&wait=500ms&timeout=60s");
    assert_eq!((waited.status, &json(&waited)["position"]), (202, &1.into()), "{}", waited.text());
    let other = session(server);
    assert_eq!(lock(&other, "&wait=500ms").status, 409, "one that only waits gives its place up");
}

/// A stream ends when the session is polled at another server.
#[test]
fn a_stream_ends_when_its_session_is_polled_elsewhere() {
    let _turn = turn();
    let cluster = Cluster::start();
    let (here, there) = (cluster.servers[0].http, cluster.servers[1].http);
    let path = format!("/v1/sessions/{}/events", session(here));
    let headers = [("Accept", "text/event-stream")];
    thread::scope(|scope| {
        let stream = scope.spawn(|| {
            Client::new(here, Duration::from_secs(20)).request("GET", &path, &headers, b"")
        });
        thread::sleep(Duration::from_millis(700));
        assert_eq!(get(there, &format!("{path}?wait=1s")).status, 200);
        let said = stream.join().expect("no panic").expect("the stream ends").text();
        assert!(said.contains("superseded"), "{said}");
    });
}
