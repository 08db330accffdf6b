//! Repeated requests: sequence numbers, idempotency keys, and the places where a session is named.

use crate::client::Response;
use crate::server::{Server, server};
use copycat_protocol::Refusal;
use copycat_protocol::sessions::{EndReason, SessionError};
use serde_json::{Value, json};

const SEQUENCE: &str = "Copycat-Sequence";
const SESSION: &str = "Copycat-Session";
const KEY: &str = "Idempotency-Key";

fn numbered(
    server: &Server,
    method: &str,
    path: &str,
    session: u64,
    number: u64,
    body: &[u8],
) -> Response {
    let (session, number) = (session.to_string(), number.to_string());
    server.call(method, path, &[(SESSION, &session), (SEQUENCE, &number)], body)
}

fn keyed(server: &Server, method: &str, path: &str, key: &str, body: &[u8]) -> Response {
    server.call(method, path, &[(KEY, key)], body)
}

/// Returns the keys with their versions, the locks with their tokens, and the number of sessions.
fn contents(server: &Server) -> Value {
    let list = |path: &str, field: &str| server.get(path).json()[field].take();
    let sessions = list("/v1/sessions", "sessions").as_array().map(Vec::len);
    json!([list("/v1/kv", "items"), list("/v1/locks", "locks"), sessions])
}

/// Returns one command of every kind that accepts a sequence number or an idempotency key.
fn commands(session: u64) -> Vec<(&'static str, String, Vec<u8>)> {
    let put = json!({"command": {"put": {"key": "c", "value": "x"}}});
    vec![
        ("PUT", "/v1/kv/a".into(), b"x".to_vec()),
        ("PUT", "/v1/kv?key=b".into(), b"x".to_vec()),
        ("DELETE", "/v1/kv/a".into(), Vec::new()),
        ("DELETE", "/v1/kv?prefix=b".into(), Vec::new()),
        ("POST", "/v1/kv/n?add=1".into(), Vec::new()),
        ("POST", "/v1/kv/n?touch&ttl=1h".into(), Vec::new()),
        ("POST", "/v1/kv?prefix=q/".into(), b"x".to_vec()),
        ("DELETE", "/v1/kv?prefix=q/&limit=1&return".into(), Vec::new()),
        (
            "POST",
            "/v1/transactions".into(),
            json!({"then": [{"get": {"key": "a"}}]}).to_string().into(),
        ),
        ("POST", "/v1/commands".into(), put.to_string().into()),
        ("POST", "/v1/commands".into(), json!([put, put]).to_string().into()),
        ("POST", format!("/v1/sessions/{session}/watches"), json!({"key": "z"}).to_string().into()),
        ("DELETE", format!("/v1/sessions/{session}/watches/1"), Vec::new()),
        ("PUT", format!("/v1/locks/l?session={session}"), Vec::new()),
        ("DELETE", format!("/v1/locks/l?session={session}"), Vec::new()),
    ]
}

#[test]
fn repeated_sequence_number_gets_first_reply() {
    let server = server();
    let session = server.begin();
    for (n, (method, path, body)) in (1..).zip(commands(session)) {
        let first = numbered(&server, method, &path, session, n, &body);
        assert!(first.status < 300, "{method} {path}: {}", first.status);
        assert_eq!(first.header("copycat-event-index"), Some("0"), "{method} {path}");
        let logged = server.logged();
        let again = numbered(&server, method, &path, session, n, &body);
        assert_eq!(
            (again.status, &again.body),
            (first.status, &first.body),
            "byte for byte: {method} {path}"
        );
        assert_eq!(again.header("copycat-index"), first.header("copycat-index"));
        assert_eq!(server.logged(), logged, "nothing is done twice: {method} {path}");
        let seen = json!({ "sequence": n });
        assert_eq!(server.post(&format!("/v1/sessions/{session}/keep-alive"), &seen).status, 200);
    }
}

#[test]
fn repeated_idempotency_key_gets_first_reply() {
    let server = server();
    let session = server.begin();
    let register =
        ("POST", "/v1/sessions".to_string(), json!({"name": "w"}).to_string().into_bytes());
    for (n, (method, path, body)) in (1..).zip(commands(session).into_iter().chain([register])) {
        let first = keyed(&server, method, &path, &format!("key-{n}"), &body);
        assert!(first.status < 300, "{method} {path}: {}", first.status);
        let before = contents(&server);
        let again = keyed(&server, method, &path, &format!("key-{n}"), &body);
        assert_eq!(
            (again.status, &again.body),
            (first.status, &first.body),
            "byte for byte: {method} {path}"
        );
        assert_eq!(contents(&server), before, "nothing is done twice: {method} {path}");
    }
    let other = keyed(&server, "PUT", "/v1/kv/a", "key-1", b"y");
    assert_eq!(other.problem(422, "idempotency_mismatch")["retryable"], false);
    let other = keyed(&server, "POST", "/v1/sessions", "key-1", b"");
    other.problem(422, "idempotency_mismatch");
}

#[test]
fn sequence_gaps_are_refused() {
    let server = server();
    server.configure(json!({"session_answers": 4}));
    let session = server.begin();
    let put =
        |number: u64, value: &[u8]| numbered(&server, "PUT", "/v1/kv/a", session, number, value);
    let ahead = put(3, b"x").problem(409, "sequence_gap");
    let expected = (&1.into(), &true.into(), &"not_applied".into());
    assert_eq!((&ahead["expected"], &ahead["retryable"], &ahead["outcome"]), expected);
    assert_eq!(put(1, b"x").status, 201);
    assert_eq!(put(1, b"y").problem(422, "sequence_mismatch")["outcome"], "not_applied");
    for number in 2..=4 {
        assert_eq!(put(number, b"x").status, 200);
    }
    let busy = put(5, b"x");
    let problem = busy.problem(429, "too_many_requests");
    assert_eq!((&problem["retryable"], &problem["outcome"]), (&true.into(), &"not_applied".into()));
    assert_eq!(busy.header("retry-after"), Some("1"));
    assert!(problem["detail"].as_str().expect("text").contains("keep-alive"), "{problem}");
    server.post(&format!("/v1/sessions/{session}/keep-alive"), &json!({"sequence": 4}));
    assert_eq!(put(5, b"x").status, 200);
    let old = put(2, b"x").problem(409, "sequence_acknowledged");
    let expected = (&4.into(), &false.into(), &"unknown".into());
    assert_eq!(
        (&old["acknowledged"], &old["retryable"], &old["outcome"]),
        expected,
        "it was answered once"
    );
}

#[test]
fn committed_error_uses_up_its_sequence_number() {
    let server = server();
    let session = server.begin_for("1h");
    let other = server.begin_for("1h");
    server.put(&format!("/v1/locks/l?session={other}"), b"");
    let watches = format!("/v1/sessions/{session}/watches");
    server.fill_watches(session, 1000);
    for (number, (method, path, body, status, code)) in [
        ("POST", watches, json!({"key": "d"}).to_string(), 429, "too_many_requests"),
        ("PUT", format!("/v1/locks/l?session={session}"), String::new(), 409, "lock_held"),
    ]
    .into_iter()
    .enumerate()
    {
        let number = number as u64 + 1;
        let first = numbered(&server, method, &path, session, number, body.as_bytes());
        assert_eq!(first.problem(status, code)["retryable"], false, "{path}");
        assert!(
            first.header("copycat-index").is_some() && first.header("retry-after").is_none(),
            "{path}"
        );
        let again = numbered(&server, method, &path, session, number, body.as_bytes());
        assert_eq!(again.problem(status, code), first.problem(status, code), "{path}");
        let other = numbered(&server, "PUT", "/v1/kv/a", session, number, b"x");
        other.problem(422, "sequence_mismatch");
    }
}

#[test]
fn requests_refused_early_use_no_sequence_number() {
    let server = server();
    let session = server.begin();
    numbered(&server, "PUT", "/v1/kv/a?ttl=soon", session, 1, b"x").problem(400, "bad_duration");
    numbered(&server, "PUT", "/v1/kv/a", session, 1, &[b'x'; 1024 * 1024 + 1])
        .problem(413, "value_too_large");
    assert_eq!(numbered(&server, "PUT", "/v1/kv/a", session, 1, b"x").status, 201);
}

#[test]
fn session_is_named_in_query_or_header() {
    let server = server();
    let session = server.begin();
    let by_query = format!("/v1/kv/a?session={session}&ephemeral");
    assert_eq!(server.put(&by_query, b"x").status, 201);
    let id = session.to_string();
    let both = server.call("PUT", &by_query, &[(SESSION, &id)], b"x");
    assert_eq!((both.status, both.header("copycat-event-index")), (200, Some("0")));
    server.call("PUT", &by_query, &[(SESSION, "99")], b"x").bad("session");
    for bad in ["", "x", "-1", "+1", "1.5", "18446744073709551616"] {
        server.call("PUT", "/v1/kv/a", &[(SESSION, bad)], b"x").bad(SESSION);
        server.put(&format!("/v1/kv/a?session={}", bad.replace('+', "%2B")), b"x").bad("session");
    }
    server.call("PUT", "/v1/kv/a", &[(SESSION, &id), (SESSION, &id)], b"x").bad(SESSION);
    assert_eq!(server.call("GET", "/v1/kv/a", &[(SESSION, "99")], b"").status, 200);
    assert_eq!(server.call("GET", "/v1/kv/a", &[(KEY, "k")], b"").status, 200);
    server.get("/v1/kv/a?session=1").bad("session");
}

#[test]
fn odd_numbers_and_keys_are_refused() {
    let server = server();
    let session = server.begin().to_string();
    let put = |headers: &[(&str, &str)]| server.call("PUT", "/v1/kv/a", headers, b"x");
    for bad in ["0", "", "x", "-1"] {
        put(&[(SESSION, &session), (SEQUENCE, bad)]).bad(SEQUENCE);
    }
    put(&[(SESSION, &session), (SEQUENCE, "1"), (SEQUENCE, "1")]).bad(SEQUENCE);
    put(&[(SEQUENCE, "1")]).bad("session");
    put(&[(SESSION, &session), (SEQUENCE, "1"), (KEY, "k")]).bad(KEY);
    for bad in ["", "a b", "ä", &"k".repeat(256)] {
        put(&[(KEY, bad)]).bad(KEY);
    }
    assert_eq!(put(&[(KEY, &"k".repeat(255))]).status, 201);
    assert_eq!(put(&[(KEY, "~!\"{}"), (SESSION, &session)]).status, 200, "also of a session");
    assert_eq!(server.logged(), 3, "nothing else was carried out");
}

#[test]
fn a_command_as_json_may_name_its_session() {
    let server = server();
    let session = server.begin();
    let put = |extra: Value| {
        let mut body = json!({"command": {"put": {"key": "a", "value": "x"}}});
        body.as_object_mut()
            .expect("an object")
            .extend(extra.as_object().expect("an object").clone());
        body
    };
    let one = put(json!({"session": session, "sequence": 1}));
    let first = server.post("/v1/commands", &one);
    assert_eq!((first.status, first.header("copycat-event-index")), (200, Some("0")));
    assert_eq!(server.post("/v1/commands", &one).body, first.body);
    let headers = |session: u64, sequence: u64, body: &Value| {
        numbered(&server, "POST", "/v1/commands", session, sequence, body.to_string().as_bytes())
    };
    assert_eq!(headers(session, 1, &one).body, first.body, "both say the same");
    headers(99, 1, &one).bad("session");
    headers(session, 2, &one).bad("sequence");
    server.post(&format!("/v1/commands?session={}", session + 1), &one).bad("session");
    assert_eq!(headers(session, 2, &put(json!({}))).status, 200);
    server.post("/v1/commands", &put(json!({"sequence": 3}))).bad("session");
    server.post("/v1/commands", &put(json!({"session": session, "sequence": 0}))).bad("sequence");
    let keyed = server.call("POST", "/v1/commands", &[(KEY, "k")], one.to_string().as_bytes());
    keyed.bad("sequence");
    server.post("/v1/transactions", &json!({"session": session})).bad("session");
}

#[test]
fn a_batch_is_one_command_of_one_session() {
    let server = server();
    let session = server.begin();
    let put = json!({"command": {"put": {"key": "a", "value": "x"}}});
    let of = |session: u64| json!({"session": session, "command": put["command"]});
    let mut first = of(session);
    first["sequence"] = 1.into();
    let batch = json!([first, put, of(session)]);
    let answer = server.post("/v1/commands", &batch);
    assert_eq!((answer.status, answer.header("copycat-event-index")), (200, Some("0")));
    let logged = server.logged();
    assert_eq!(server.post("/v1/commands", &batch).body, answer.body);
    assert_eq!(server.logged(), logged, "the whole of it is known again");
    for (batch, field) in [
        (json!([of(session), of(99)]), "[1].session"),
        (
            json!([put, {"session": session, "sequence": 2, "command": put["command"]}]),
            "[1].sequence",
        ),
        (json!([{"sequence": 2, "command": put["command"]}]), "session"),
        (json!([{"session": "x", "command": put["command"]}]), "[0].session"),
    ] {
        server.post("/v1/commands", &batch).bad(field);
    }
    let headers = numbered(
        &server,
        "POST",
        "/v1/commands",
        session,
        2,
        json!([put, put]).to_string().as_bytes(),
    );
    assert_eq!(headers.status, 200);
    let other = numbered(
        &server,
        "POST",
        "/v1/commands",
        99,
        3,
        json!([put, of(session)]).to_string().as_bytes(),
    );
    other.bad("[1].session");
}

#[test]
fn recognised_repeats_are_retryable_after_unknown_outcome() {
    let server = server();
    let session = server.begin();
    for failure in [Refusal::Timeout { maybe_applied: true }, Refusal::LeaderLost] {
        server.fail(failure);
        for (method, path, body) in commands(session) {
            let plain = server.call(method, &path, &[], &body).problem(504, "timeout");
            let harmless = path.contains("/watches")
                || (method, path.starts_with("/v1/locks")) == ("PUT", true);
            assert_eq!(
                (&plain["outcome"], &plain["retryable"]),
                (&"unknown".into(), &harmless.into()),
                "{path}"
            );
            for known in [
                numbered(&server, method, &path, session, 1, &body),
                keyed(&server, method, &path, "k", &body),
            ] {
                let problem = known.problem(504, "timeout");
                assert_eq!(
                    (&problem["outcome"], &problem["retryable"]),
                    (&"unknown".into(), &true.into()),
                    "{path}"
                );
            }
        }
    }
    server.fail(Refusal::Internal);
    let fault = keyed(&server, "PUT", "/v1/kv/a", "k", b"").problem(500, "internal");
    assert_eq!(
        (&fault["outcome"], &fault["retryable"]),
        (&"unknown".into(), &false.into()),
        "a fault stays one"
    );
}

#[test]
fn missing_and_expired_sessions_are_refused() {
    let server = server();
    let session = server.begin_for("1s");
    server.until_expired(session);
    for (method, path, body) in commands(session) {
        let gone =
            numbered(&server, method, &path, session, 1, &body).problem(410, "session_expired");
        // The command may repeat one that was carried out before the session ended.
        let expected = (&"timeout".into(), &false.into(), &"unknown".into());
        assert_eq!(
            (&gone["reason"], &gone["retryable"], &gone["outcome"]),
            expected,
            "{method} {path}"
        );
        let header = ("Copycat-Session", session.to_string());
        let gone = server
            .call(method, &path, &[(header.0, &header.1)], &body)
            .problem(410, "session_expired");
        assert_eq!(gone["outcome"], "not_applied", "{method} {path}");
    }
    let never = session + 9999;
    for (method, path, body) in commands(never) {
        let none =
            numbered(&server, method, &path, never, 1, &body).problem(404, "session_not_found");
        assert_eq!((&none["retryable"], &none["outcome"]), (&false.into(), &"not_applied".into()));
    }
    for (why, name) in [
        (EndReason::Closed, "closed"),
        (EndReason::QueueFull, "queue_full"),
        (EndReason::Forgotten, "unknown"),
    ] {
        server.fail(Refusal::Session(SessionError::Ended(why)));
        assert_eq!(server.put("/v1/kv/a", b"").problem(410, "session_expired")["reason"], name);
    }
}

/// The session may have been ended by this request: the leader that did it may have failed before
/// it answered, and the next one was asked again.
#[test]
fn end_of_an_ended_session_has_unknown_outcome() {
    let server = server();
    let path = format!("/v1/sessions/{}", server.begin());
    assert_eq!(server.delete(&path).status, 200);
    let again = server.delete(&path).problem(410, "session_expired");
    assert_eq!((&again["reason"], &again["outcome"]), (&"closed".into(), &"unknown".into()));
    assert_eq!(again["retryable"], false);
    let never = server.delete("/v1/sessions/99").problem(404, "session_not_found");
    assert_eq!(never["outcome"], "not_applied");
}

/// Method, path, headers, body, and the field that the error names.
type Odd = (&'static str, String, Vec<(&'static str, &'static str)>, Value, &'static str);

/// Returns every request that can name a session, with session 0 in each possible place.
fn of_no_session() -> Vec<Odd> {
    let put = json!({"put": {"key": "c", "value": "x"}});
    let mut all = Vec::new();
    for (method, path, body) in commands(1) {
        // If the path names the session, there is no parameter for it.
        let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
        all.push((
            method,
            path.replace("session=1", ""),
            vec![(SESSION, "0")],
            body.clone(),
            SESSION,
        ));
        all.push((
            method,
            path.replace("session=1", ""),
            vec![(SESSION, "0"), (SEQUENCE, "1")],
            body.clone(),
            SESSION,
        ));
        if path.starts_with("/v1/sessions") {
            all.push((method, path.replace("/sessions/1", "/sessions/0"), vec![], body, "session"));
        } else {
            let path = path.replace("session=1", "");
            let path = format!("{path}{}session=0", if path.contains('?') { "&" } else { "?" })
                .replace("?&", "?");
            all.push((method, path.clone(), vec![], body.clone(), "session"));
            all.push((method, path, vec![(SEQUENCE, "1")], body, "session"));
        }
    }
    let none = || Value::Null;
    for method in ["GET", "DELETE"] {
        all.push((method, "/v1/sessions/0".into(), vec![], none(), "session"));
    }
    all.push(("POST", "/v1/sessions/0/keep-alive".into(), vec![], none(), "session"));
    all.push(("POST", "/v1/sessions/1/keep-alive".into(), vec![(SESSION, "0")], none(), SESSION));
    all.push(("DELETE", "/v1/sessions/1".into(), vec![(SESSION, "0")], none(), SESSION));
    for wait in ["", "?wait=1s", "?after=0"] {
        all.push(("GET", format!("/v1/sessions/0/events{wait}"), vec![], none(), "session"));
    }
    all.push((
        "GET",
        "/v1/sessions/0/events".into(),
        vec![("Accept", "text/event-stream")],
        none(),
        "session",
    ));
    all.push(("GET", "/v1/sessions/1/events".into(), vec![(SESSION, "0")], none(), SESSION));
    all.push(("DELETE", "/v1/locks/l/holders/0".into(), vec![], none(), "session"));
    all.push(("DELETE", "/v1/locks/l/holders/1".into(), vec![(SESSION, "0")], none(), SESSION));
    all.push(("POST", "/v1/sessions".into(), vec![(SESSION, "0")], none(), SESSION));
    let command = json!({"command": put, "session": 0});
    all.push(("POST", "/v1/commands".into(), vec![], command.clone(), "session"));
    all.push((
        "POST",
        "/v1/commands".into(),
        vec![],
        json!([{"command": put}, command]),
        "[1].session",
    ));
    let revoke = json!({"command": {"revoke": {"lock": "l", "session": 0}}});
    all.push(("POST", "/v1/commands".into(), vec![], revoke, "command.revoke.session"));
    all
}

#[test]
fn session_0_is_a_bad_request_everywhere() {
    let server = server();
    server.record();
    for (method, path, headers, body, field) in of_no_session() {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into() };
        let answer = server.call(method, &path, &headers, &body);
        let said = (answer.status, answer.json());
        assert_eq!(said.0, 400, "{method} {path} {headers:?}: {}", said.1);
        assert_eq!(
            (&said.1["code"], &said.1["field"]),
            (&"bad_request".into(), &field.into()),
            "{method} {path}"
        );
        assert!(server.recorded(|_| Some(())).is_empty(), "{method} {path} {headers:?}");
    }
}

#[test]
fn retry_is_not_granted_a_lock_that_it_has_lost() {
    let lock = json!({"command": {"lock": {"lock": "l"}}});
    let value = json!({"command": {"set_lock_value": {"lock": "l", "value": "v"}}});
    for (method, path, body, status) in [
        ("PUT", "/v1/locks/l?", Value::Null, 409),
        ("PUT", "/v1/locks/l?limit=2&", Value::Null, 409),
        ("POST", "/v1/commands?", lock.clone(), 409),
        ("PUT", "/v1/locks/l/value?", json!("v"), 412),
        ("POST", "/v1/commands?", json!([lock, value]), 200),
    ] {
        for known in [(KEY, "k"), (SEQUENCE, "1")] {
            let server = server();
            let session = server.begin();
            if status == 412 {
                server.put(&format!("/v1/locks/l?session={session}"), b"");
            }
            let (path, text) = (format!("{path}session={session}"), body.to_string());
            let send = || server.call(method, &path, &[known], text.as_bytes());
            let first = send();
            assert_eq!((first.status, &send().body), (200, &first.body), "{path}");
            server.delete(&format!("/v1/locks/l/holders/{session}"));
            let late = send();
            assert_eq!(late.status, status, "{path}");
            for result in late.json().as_array().into_iter().flatten() {
                assert_eq!(result["output"]["error"]["code"], "lock_token_stale", "{result}");
            }
        }
    }
}

#[test]
fn batch_reports_a_lock_that_it_has_released_itself() {
    let server = server();
    let path = format!("/v1/commands?session={}", server.begin());
    let batch = ["lock", "unlock"].map(|kind| json!({"command": {kind: {"lock": "l"}}}));
    let done = keyed(&server, "POST", &path, "k", json!(batch).to_string().as_bytes()).json();
    assert!(done[0]["output"]["lock"]["token"].is_u64(), "{done}");
}

#[test]
fn retried_registration_renews_its_session_or_fails() {
    let server = server();
    let register = || keyed(&server, "POST", "/v1/sessions", "k", br#"{"timeout":"2s"}"#);
    server.record();
    let session = register().json()["session"].as_u64().expect("an id");
    assert_eq!(server.keep_alives().len(), 0);
    std::thread::sleep(std::time::Duration::from_millis(50));
    assert_eq!(register().json()["session"], session);
    assert_eq!(server.keep_alives().len(), 1);
    server.until_expired(session);
    register().problem(410, "session_expired");
}
