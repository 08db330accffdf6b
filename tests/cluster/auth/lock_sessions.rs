//! `PUT /v1/locks/NAME?ttl=…`

use super::{Caller, below, closed};
use crate::harness::{beside, copycat, json, wait_for};
use serde_json::Value;
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

fn sessions(caller: &Caller) -> usize {
    caller.done("GET /v1/sessions")["sessions"].as_array().unwrap().len()
}

fn until_sessions(caller: &Caller, count: usize) {
    wait_for("the sessions", || (sessions(caller) == count).then_some(()));
}

fn release(held: &Value) -> String {
    format!("DELETE /v1/locks/{}?session={}", held["lock"].as_str().unwrap(), held["session"])
}

#[test]
fn session_lasts_as_long_as_its_lock() {
    let (_turn, (_cluster, admin)) = (beside(), closed(1, &[]));
    let twice = |request: &str, key| {
        let [first, second] = [(); 2].map(|()| admin.once(request, &[("Idempotency-Key", key)]));
        assert_eq!((first.status, first.text()), (200, second.text()));
        json(&first)
    };
    let held = twice("PUT /v1/locks/a?ttl=1m&session_name=me here", "take");
    assert_eq!([&held["ttl_ms"], &held["waited_ms"]], [60_000, 0]);
    admin.done(&format!("POST /v1/sessions/{}/keep-alive", held["session"]));
    admin.done(&format!("PUT /v1/kv/k?ephemeral&session={}", held["session"]));
    for (more, status) in
        [("", 409), ("&wait=1200ms", 409), ("&limit=2", 422), ("&queue", 400), ("&session=1", 400)]
    {
        assert_eq!(admin.send(&format!("PUT /v1/locks/a?ttl=1s{more}")).status, status, "{more}");
        assert_eq!(sessions(&admin), 1, "{more}");
    }
    twice(&release(&held), "give");
    assert_eq!((sessions(&admin), admin.send("GET /v1/kv/k").status), (0, 404));

    for (request, third) in
        [("PUT /v1/locks/b?ttl=1m&mode=shared", 200), ("PUT /v1/locks/c?ttl=1m&limit=2", 409)]
    {
        assert_eq!([(); 3].map(|()| admin.send(request).status), [200, 200, third]);
    }
    let held = admin.done("PUT /v1/locks/d?ttl=1m&lock_delay=1h");
    admin.done(&format!("DELETE /v1/locks/d/holders/{}", held["session"]));
    admin.done("PUT /v1/locks/d?ttl=1s&lock_delay=1h");
    until_sessions(&admin, 5);
    assert!(json(&admin.send("PUT /v1/locks/d?ttl=1s"))["delays"].is_array());
}

#[test]
fn ttl_begins_with_the_grant() {
    let (_turn, (_cluster, admin)) = (beside(), closed(1, &[]));
    for (lock, headers) in [("a", &[][..]), ("b", &[("Idempotency-Key", "k")])] {
        let (held, sent) = (admin.done(&format!("PUT /v1/locks/{lock}?ttl=1m")), Instant::now());
        let next = std::thread::scope(|scope| {
            let next = scope
                .spawn(|| admin.once(&format!("PUT /v1/locks/{lock}?ttl=2s&wait=1m"), headers));
            until_sessions(&admin, 2);
            std::thread::sleep(Duration::from_millis(2500));
            admin.done(&release(&held));
            json(&next.join().unwrap())
        });
        let waited = next["waited_ms"].as_u64().unwrap();
        until_sessions(&admin, 0);
        assert!(waited >= 2499 && sent.elapsed() >= Duration::from_millis(waited + 1999), "{next}");
    }
}

#[test]
fn wait_leaves_no_session_when_its_client_or_its_server_goes() {
    let (_turn, (mut cluster, admin)) = (beside(), closed(1, &[]));
    admin.done("PUT /v1/locks/a?ttl=1h");
    for end in ["hang up", "stop", "kill"] {
        let mut stream = TcpStream::connect(admin.at).unwrap();
        let head = format!("Host: {}\r\nAuthorization: {}", admin.at, admin.bearer());
        write!(stream, "PUT /v1/locks/a?ttl=1h&wait=5m HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
        until_sessions(&admin, 2);
        match end {
            "hang up" => drop(stream),
            "stop" => assert!(cluster.servers[0].stop().success()),
            _ => cluster.servers[0].kill(),
        }
        if !cluster.servers[0].is_running() {
            cluster.servers[0].start();
            cluster.wait_until_ready();
        }
        until_sessions(&admin, 1);
    }
}

#[test]
fn rights_and_limits_are_those_of_a_session_and_a_lock() {
    let (_turn, (_cluster, admin)) = (beside(), closed(1, &[]));
    let mut role = below("a", "write");
    let user = admin.grant("user", &role);
    role["sessions"] = false.into();
    assert_eq!(admin.grant("plain", &role).send("PUT /v1/locks/a?ttl=1m").status, 403);
    assert_eq!(user.send("PUT /v1/locks/b?ttl=1m").status, 403);
    let (at, token) =
        (format!("--endpoint=http://{}", admin.at), format!("--token={}", admin.secret));
    for (command, most) in [(["cluster", "settings"], "2"), (["quota", "set"], "1")] {
        let said = copycat(&[&command[..], &["--sessions", most, &at, &token]].concat());
        assert!(said.status.success(), "{}", said.err);
    }
    let held = user.done("PUT /v1/locks/a?ttl=1m");
    assert_eq!(admin.send(&release(&held)).status, 403);
    admin.session();
    let other = admin.grant("other", &below("a", "write"));
    let take = |who: &Caller| who.once("PUT /v1/locks/a2?ttl=1m", &[("Idempotency-Key", "k")]);
    assert_eq!(json(&take(&user))["quota"], "sessions");
    assert_eq!(json(&take(&other))["limit_name"], "sessions");
    user.done(&release(&held));
    assert_eq!(take(&other).status, 200, "a refusal is not saved");
}
