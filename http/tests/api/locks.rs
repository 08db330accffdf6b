//! Locks: acquiring, waiting, releasing, revoking and reading.

use crate::client::{Client, SOON, request, until};
use crate::server::{Server, server};
use copycat_protocol::Refusal;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

impl Server {
    pub(crate) fn lock(&self, name: &str, session: u64, more: &str) -> crate::client::Response {
        self.put(&format!("/v1/locks/{name}?session={session}{more}"), b"")
    }

    pub(crate) fn unlock(&self, name: &str, session: u64, more: &str) -> crate::client::Response {
        self.delete(&format!("/v1/locks/{name}?session={session}{more}"))
    }
}

fn queue_length(server: &Server, name: &str) -> usize {
    server.get(&format!("/v1/locks/{name}")).json()["queue"].as_array().expect("a queue").len()
}

/// Sends a request for a lock, and waits until the server holds it.
fn waiting(server: &Server, name: &str, session: u64) -> Client {
    let before = queue_length(server, name);
    let mut client = Client::connect(server);
    client.send(&request("PUT", &format!("/v1/locks/{name}?session={session}&wait=30s"), &[], b""));
    until("it waits", || queue_length(server, name) == before + 1);
    client
}

#[test]
fn a_lock_is_taken_and_released() {
    let server = server();
    let session = server.begin();
    let held = server.lock("l", session, "");
    let token = held.token();
    let expected = json!({
        "lock": "l", "session": session, "token": token, "mode": "exclusive",
        "index": held.index(),
    });
    assert_eq!((held.status, held.json()), (200, expected));
    assert_eq!(held.header("copycat-event-index"), Some("0"));
    assert_eq!(server.lock("l", session, "").json()["token"], token, "the same again");
    let id = session.to_string();
    let by_header = server.call("PUT", "/v1/locks/m?mode=shared", &[("Copycat-Session", &id)], b"");
    assert_eq!((by_header.status, &by_header.json()["mode"]), (200, &"shared".into()));
    let stale = server.unlock("l", session, "&token=1").problem(412, "lock_token_stale");
    assert_eq!(stale["holders"][0]["token"], token);
    let released = server.unlock("l", session, &format!("&token={token}"));
    assert_eq!(
        (released.status, released.json()),
        (200, json!({"released": true, "held": true, "index": released.index()}))
    );
    let again = server.unlock("l", session, "");
    again.problem(404, "lock_not_found");
    assert_eq!(again.index(), released.index() + 1);
    assert!(server.lock("l", session, "").json()["token"].as_u64() > Some(token), "tokens rise");
}

#[test]
fn held_lock_is_refused_or_queued() {
    let server = server();
    let [a, b, c] = [server.begin(), server.begin(), server.begin()];
    let held = server.lock("l", a, "");
    let refused = server.lock("l", b, "");
    let problem = refused.problem(409, "lock_held");
    assert_eq!((&problem["position"], &problem["queue"]), (&1.into(), &json!([])));
    assert_eq!((&problem["retryable"], &problem["outcome"]), (&true.into(), &"not_applied".into()));
    let holder = json!({
        "session": a, "token": held.token(), "mode": "exclusive",
        "since_ms": server.time_of(held.index()),
    });
    assert_eq!(problem["holders"], json!([holder]));
    assert_eq!(refused.index(), held.index() + 1);
    let queued = server.lock("l", b, "&queue&mode=shared");
    let index = queued.index();
    let place =
        json!({"session": b, "mode": "shared", "since_ms": server.time_of(index), "position": 1});
    let expected = json!({
        "lock": "l", "session": b, "position": 1, "holders": [holder], "queue": [place],
        "index": index,
    });
    assert_eq!((queued.status, queued.json()), (202, expected));
    assert_eq!(server.lock("l", b, "&queue&mode=shared").json()["position"], 1, "the same place");
    assert_eq!(server.lock("l", c, "&wait=0s").problem(409, "lock_held")["position"], 2);
    assert_eq!(server.lock("l", c, "&queue=true&mode=shared").json()["position"], 2);
    let shown = server.get("/v1/locks/l").json();
    assert_eq!((&shown["holders"], &shown["queue"][1]["session"]), (&json!([holder]), &c.into()));
    assert_eq!(server.unlock("l", a, "").status, 200);
    let sharing = server.get("/v1/locks/l").json();
    let tokens: Vec<_> = sharing["holders"]
        .as_array()
        .expect("holders")
        .iter()
        .map(|h| h["token"].as_u64())
        .collect();
    assert!(tokens.len() == 2 && tokens[0] < tokens[1], "each its own: {tokens:?}");
    assert_eq!(server.lock("l", a, "").problem(409, "lock_held")["holders"][0]["mode"], "shared");
}

#[test]
fn waiting_session_leaves_lock_queue() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    server.lock("l", a, "");
    server.lock("l", b, "&queue");
    server.unlock("l", b, "&token=9").problem(412, "lock_token_stale");
    assert_eq!(server.unlock("l", b, "").json()["held"], false);
    assert_eq!(server.get("/v1/locks/l").json()["queue"], json!([]));
}

#[test]
fn lock_request_waits_for_release() {
    let server = server();
    let [a, b, c] = [server.begin(), server.begin(), server.begin()];
    server.lock("l", a, "");
    let mut second = waiting(&server, "l", b);
    let mut third = waiting(&server, "l", c);
    assert_eq!(server.unlock("l", a, "").status, 200);
    let held = second.answer("PUT");
    assert_eq!(
        (held.status, &held.json()["session"]),
        (200, &b.into()),
        "first come, first served"
    );
    assert_eq!(server.delete(&format!("/v1/sessions/{b}")).status, 200);
    let next = third.answer("PUT");
    assert_eq!(
        (next.status, &next.json()["session"]),
        (200, &c.into()),
        "the end of a session releases its locks"
    );
    assert!(next.json()["token"].as_u64() > held.json()["token"].as_u64());
    let start = Instant::now();
    let in_vain = server.lock("l", a, "&wait=150ms");
    assert_eq!(in_vain.problem(409, "lock_held")["queue"], json!([]), "the place is given up");
    assert!((Duration::from_millis(150)..SOON).contains(&start.elapsed()));
    let stays = server.lock("l", a, "&wait=1ms&queue");
    assert_eq!((stays.status, &stays.json()["position"]), (202, &1.into()));
}

#[test]
fn disconnect_cancels_lock_wait() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    server.lock("l", a, "");
    let client = waiting(&server, "l", b);
    drop(client);
    until("the wait is dropped", || queue_length(&server, "l") == 0);
}

#[test]
fn waits_are_bounded() {
    let config = copycat_listener::HttpConfig {
        wait: Duration::from_millis(50),
        ..copycat_listener::HttpConfig::default()
    };
    let server = Server::start(config);
    let [a, b] = [server.begin(), server.begin()];
    server.lock("l", a, "");
    let shortened = server.lock("l", b, "&wait=5m");
    shortened.problem(409, "lock_held");
    assert_eq!(shortened.header("copycat-wait"), Some("50ms"));
    // It must be the same command at a server with another limit.
    for header in ["Copycat-Sequence", "Idempotency-Key"] {
        let path = format!("/v1/locks/l?session={b}&wait=60ms");
        let whole = server.call("PUT", &path, &[(header, "1")], b"");
        whole.problem(409, "lock_held");
        assert_eq!(whole.header("copycat-wait"), None, "{header}");
    }
    for bad in ["301s", "30", "", "soon"] {
        let problem = server.lock("l", b, &format!("&wait={bad}")).problem(400, "bad_duration");
        assert_eq!(problem["field"], "wait", "{bad}");
    }
}

#[test]
fn odd_requests_for_locks_are_refused() {
    let server = server();
    let session = server.begin();
    server.put("/v1/locks/l", b"").bad("session");
    server.delete("/v1/locks/l").bad("session");
    server.put("/v1/locks/l?session=x", b"").bad("session");
    server.lock("l", session, "&mode=both").bad("mode");
    server.lock("l", session, "&queue=maybe").bad("queue");
    server.lock("l", session, "&token=1").bad("token");
    server.unlock("l", session, "&token=x").bad("token");
    server.unlock("l", session, "&wait=1s").bad("wait");
    server.call("PUT", "/v1/locks/l?session=1", &[("Copycat-Session", "2")], b"").bad("session");
    server.lock("l", 99, "").problem(404, "session_not_found");
    server.unlock("l", 99, "").problem(404, "session_not_found");
    assert_eq!(server.get("/v1/locks").json()["locks"], json!([]));
    for failure in [Refusal::Timeout { maybe_applied: true }, Refusal::LeaderLost] {
        server.fail(failure);
        let problem = server.lock("l", session, "").problem(504, "timeout");
        assert_eq!((&problem["outcome"], &problem["retryable"]), (&"unknown".into(), &true.into()));
        assert_eq!(server.get("/v1/locks/l").problem(504, "timeout")["outcome"], "not_applied");
    }
}

#[test]
fn names_are_bytes_and_never_normalised() {
    let server = server();
    let session = server.begin();
    for (path, name, encoding) in [
        ("l", json!("l"), Value::Null),
        ("a%2Fb", json!("a/b"), Value::Null),
        ("a%2fb%252F", json!("a/b%2F"), Value::Null),
        ("..", json!(".."), Value::Null),
        (".", json!("."), Value::Null),
        ("a+b%20c", json!("a+b c"), Value::Null),
        ("verify", json!("verify"), Value::Null),
        ("%E2%82%AC", json!("€"), Value::Null),
        ("%ff%00", json!("/wA="), json!("base64")),
    ] {
        let held = server.lock(path, session, "").json();
        assert_eq!((&held["lock"], &held["lock_encoding"]), (&name, &encoding), "{path}");
        let token = held["token"].clone();
        assert_eq!(server.get(&format!("/v1/locks/{path}")).json()["lock"], name);
        assert_eq!(
            server.get(&format!("/v1/locks/{path}/verify?token={token}")).json()["lock"],
            name
        );
        assert_eq!(server.unlock(path, session, "").status, 200, "{path}");
    }
    let longest = "%6c".repeat(255);
    assert_eq!(server.lock(&longest, session, "").status, 200);
    let long = format!("{longest}l");
    for bad in [long.as_str(), "50%", "%zz"] {
        server.lock(bad, session, "").bad("name");
        server.unlock(bad, session, "").bad("name");
        server.get(&format!("/v1/locks/{bad}")).bad("name");
        server.get(&format!("/v1/locks/{bad}/verify?token=1")).bad("name");
        server.delete(&format!("/v1/locks/{bad}/holders/1")).bad("name");
    }
    server.get("/v1/locks/").bad("name");
    server.put("/v1/locks/?session=1", b"").bad("name");
    server.get("/v1/locks//verify?token=1").bad("name");
    server.delete("/v1/locks//holders/1").bad("name");
    server.get("/v1/locks/a/b").problem(404, "no_such_endpoint");
    server.call("POST", "/v1/locks/a", &[], b"").problem(405, "method_not_allowed");
}

#[test]
fn tokens_are_verified() {
    let server = server();
    let session = server.begin();
    let held = server.lock("l", session, "&mode=shared");
    let token = json!(held.token());
    let index = held.index();
    let answer =
        server.get_by_lease(&format!("/v1/locks/l/verify?token={token}&consistency=lease"));
    let expected =
        json!({"lock": "l", "token": token, "session": session, "mode": "shared", "index": index});
    assert_eq!((answer.status, answer.json()), (200, expected));
    assert_eq!(answer.header("copycat-consistency"), Some("lease"));
    let stale = server.get("/v1/locks/l/verify?token=1");
    let problem = stale.problem(412, "lock_token_stale");
    assert_eq!((&problem["holders"][0]["token"], stale.index()), (&token, index));
    let none = server.get("/v1/locks/none/verify?token=1").problem(412, "lock_token_stale");
    assert_eq!(none["holders"], json!([]));
    server.get("/v1/locks/l/verify").bad("token");
    server.get("/v1/locks/l/verify?token=").bad("token");
    server.get("/v1/locks/l/verify?token=1&session=1").bad("session");
}

#[test]
fn lock_is_revoked() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    let token = server.lock("l", a, "").token();
    server.lock("l", b, "&queue");
    let revoked = server.delete(&format!("/v1/locks/l/holders/{a}"));
    assert_eq!(
        (revoked.status, revoked.json()),
        (200, json!({"revoked": true, "token": token, "index": revoked.index()}))
    );
    assert_eq!(revoked.header("copycat-event-index"), None, "nobody's command");
    assert_eq!(server.get("/v1/locks/l").json()["holders"][0]["session"], b);
    server.delete(&format!("/v1/locks/l/holders/{a}")).problem(404, "lock_not_found");
    server.delete(&format!("/v1/locks/none/holders/{a}")).problem(404, "lock_not_found");
    server.delete("/v1/locks/l/holders/x").bad("session");
    server.delete(&format!("/v1/locks/l/holders/{b}?token=1")).problem(412, "lock_token_stale");
    let by = server.delete(&format!("/v1/locks/l/holders/{b}?session={a}"));
    assert_eq!(
        by.header("copycat-event-index"),
        Some(&*revoked.index().to_string()),
        "a command of the session that it names"
    );
    let events = server.get(&format!("/v1/sessions/{a}/events")).json();
    assert_eq!(
        events["batches"][0]["events"],
        json!([{"type": "lock_lost", "lock": "l", "token": token}])
    );
}

#[test]
fn waiting_session_is_dismissed() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    server.lock("l", a, "");
    server.lock("l", b, "&queue");
    let away = server.delete(&format!("/v1/locks/l/waiters/{b}"));
    let index = away.json()["index"].clone();
    assert_eq!((away.status, away.json()), (200, json!({"revoked": true, "index": index})));
    assert_eq!(server.get("/v1/locks/l").json()["queue"], json!([]));
    let events = server.get(&format!("/v1/sessions/{b}/events")).json();
    assert_eq!(
        events["batches"][0]["events"],
        json!([{"type": "lock_lost", "lock": "l"}]),
        "it had no token"
    );
    for session in [a, b] {
        server.delete(&format!("/v1/locks/l/waiters/{session}")).problem(404, "lock_not_found");
    }
    server.delete("/v1/locks/l/waiters/x").bad("session");
    server.lock("l", b, "&queue");
    let answer =
        server.post("/v1/commands", &json!({"command": {"dismiss": {"lock": "l", "session": b}}}));
    assert_eq!(answer.json()["output"], json!({"dismiss": {"dismissed": true}}));
    server
        .post("/v1/commands", &json!({"command": {"dismiss": {"lock": "l", "session": 0}}}))
        .bad("command.dismiss.session");
}

#[test]
fn deadlock_of_two_lock_upgrades_is_refused() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    for session in [a, b] {
        assert_eq!(server.lock("l", session, "&mode=shared").status, 200);
    }
    assert_eq!(server.lock("l", a, "&queue").status, 202);
    let problem = server.lock("l", b, "&wait=20s").problem(409, "would_deadlock");
    assert_eq!(
        (&problem["outcome"], &problem["retryable"]),
        (&json!("not_applied"), &json!(false))
    );
    assert_eq!(
        (&problem["holders"][1]["session"], &problem["queue"][0]["session"]),
        (&json!(b), &json!(a))
    );
}

#[test]
fn locks_are_listed_page_by_page() {
    let server = server();
    let session = server.begin();
    for name in ["c", "a", "%ff", "b"] {
        assert_eq!(server.lock(name, session, "").status, 200);
    }
    let index = server.get("/v1/locks/b").version();
    let mut found = Vec::new();
    let mut path = "/v1/locks?limit=1".to_string();
    loop {
        let answer = server.get(&path);
        let page = answer.json();
        found.push(page["locks"][0]["lock"].as_str().expect("a name").to_string());
        assert!(page["locks"][0].get("index").is_none() && page["index"] == index);
        let Some(link) = answer.header("link") else { break };
        path = link[1..].split_once('>').expect("a link").0.to_string();
    }
    assert_eq!(found, ["a", "b", "c", "/w=="]);
    assert_eq!(server.get("/v1/locks").json()["locks"].as_array().expect("locks").len(), 4);
    assert_eq!(server.get("/v1/locks/a").json()["index"], index);
    let none = server.get("/v1/locks/none");
    none.problem(404, "lock_not_found");
    assert_eq!(none.index(), index);
    for bad in ["limit=0", "limit=1001", "cursor=x", "prefix=a"] {
        server.get(&format!("/v1/locks?{bad}")).bad(bad.split('=').next().expect("a name"));
    }
    assert_eq!(server.get("/v1/locks/a").json()["holders"][0]["mode"], "exclusive");
}
