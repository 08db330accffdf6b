//! Locks with values, observers of locks, semaphores, and lock requests as commands.

use crate::client::{Client, request, until};
use crate::server::{Server, server};
use serde_json::{Value, json};

impl Server {
    fn named(&self, name: &str) -> u64 {
        let answer = self.post("/v1/sessions", &json!({ "name": name }));
        answer.json()["session"].as_u64().expect("an id")
    }

    fn command_of(&self, session: u64, command: &Value) -> crate::client::Response {
        self.post("/v1/commands", &json!({ "session": session, "command": command }))
    }
}

#[test]
fn a_lock_has_a_value_with_its_type() {
    let server = server();
    let [a, b] = ["web-1", "web-2"].map(|name| server.named(name));
    let path = format!("/v1/locks/mail?session={a}");
    let kind = [("Content-Type", "application/json")];
    let held = server.call("PUT", &path, &kind, br#"{"at":"10.0.0.7:25"}"#);
    assert_eq!(held.status, 200);
    let token = held.token();
    let shown = server.get("/v1/locks/mail");
    let holder = &shown.json()["holders"][0];
    let expected = json!({
        "session": a, "name": "web-1", "token": token, "mode": "exclusive",
        "since_ms": server.time_of(held.index()), "value": "{\"at\":\"10.0.0.7:25\"}",
        "encoding": "utf-8", "content_type": "application/json",
    });
    assert_eq!(holder, &expected);
    assert_eq!((shown.version(), &shown.json()["version"]), (held.index(), &json!(held.index())));
    assert_eq!(server.get("/v1/locks").json()["locks"][0]["holders"][0], expected);
    // Errors describe the holders, too, unless they are kept for repeats.
    let path = format!("/v1/locks/mail?session={b}");
    assert_eq!(server.put(&path, b"").problem(409, "lock_held")["holders"][0], expected);
    let kept = server.call("PUT", &path, &[("Copycat-Sequence", "1")], b"");
    let kept = kept.problem(409, "lock_held")["holders"][0].clone();
    assert_eq!(
        (&kept["name"], &kept["value"], &kept["token"]),
        (&json!(null), &json!(null), &json!(token))
    );
    let stale = server.unlock("mail", a, "&token=1").problem(412, "lock_token_stale");
    assert_eq!(stale["holders"][0]["name"], "web-1");

    let path = format!("/v1/locks/mail/value?session={a}");
    let changed = server.put(&format!("{path}&token={token}"), b"\xff");
    assert_eq!((changed.status, &changed.json()["token"]), (200, &json!(token)));
    let holder = server.get("/v1/locks/mail").json()["holders"][0].clone();
    let value = (&holder["value"], &holder["encoding"], &holder["content_type"]);
    assert_eq!(value, (&json!("/w=="), &json!("base64"), &json!("application/octet-stream")));
    server.put(&format!("{path}&token=1"), b"x").problem(412, "lock_token_stale");
    server.put(&format!("/v1/locks/mail/value?session={b}"), b"x").problem(404, "lock_not_found");
    server.put("/v1/locks/mail/value", b"x").bad("session");
    let large = vec![b'x'; 4097];
    server.put(&path, &large).problem(413, "value_too_large");
    server.put(&format!("/v1/locks/other?session={a}"), &large).problem(413, "value_too_large");
    assert_eq!(server.put(&path, &large[1..]).status, 200);
}

#[test]
fn observers_wait_for_a_lock_to_change_hands() {
    let server = server();
    let session = server.begin();
    let watching = |query: &str| {
        let before = server.waiting();
        let mut client = Client::connect(&server);
        client.send(&request("GET", &format!("/v1/locks/l?wait=30s{query}"), &[], b""));
        until("it waits", || server.waiting() == before + 1);
        client
    };
    let mut first = watching("");
    assert_eq!(server.lock("l", session, "").status, 200);
    let found = first.answer("GET");
    let tag = found.header("etag").expect("a tag").to_string();
    assert_eq!((found.status, &found.json()["holders"][0]["session"]), (200, &json!(session)));
    assert_eq!(server.get("/v1/locks/l?wait=30s").status, 200, "it is held");
    let same = server.call("GET", "/v1/locks/l?wait=50ms", &[("If-None-Match", &tag)], b"");
    assert_eq!((same.status, same.header("etag")), (304, Some(tag.as_str())));
    let mut next = watching(&format!("&after={}", found.version()));
    assert_eq!(server.unlock("l", session, "").status, 200);
    let gone = next.answer("GET");
    gone.problem(404, "lock_not_found");
    let index = gone.header("copycat-index").expect("an index").to_string();
    let nobody = server.get(&format!("/v1/locks/l?wait=50ms&after={index}"));
    assert_eq!((nobody.status, nobody.header("etag")), (304, None));
    server.get("/v1/locks/l?wait=50ms").problem(404, "lock_not_found");
    server.get("/v1/locks/l?after=2").bad("after");
    server
        .call("GET", "/v1/locks/l?wait=1s&after=2", &[("If-None-Match", "\"3\"")], b"")
        .bad("after");
}

#[test]
fn permits_of_a_semaphore_are_shared() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    let first = server.lock("s", a, "&limit=5&permits=3");
    assert_eq!((first.status, &first.json()["mode"]), (200, &json!("shared")));
    let refused = server.lock("s", b, "&limit=5&permits=3").problem(409, "lock_held");
    assert_eq!(refused["holders"][0]["permits"], 3);
    assert_eq!(server.lock("s", b, "&limit=5").status, 200, "one if left out");
    let shown = server.get("/v1/locks/s").json();
    assert_eq!((&shown["limit"], &shown["holders"][1]["permits"]), (&json!(5), &json!(1)));
    for (session, more, limit) in [(b, "&limit=4", 5), (b, "", 5), (a, "&limit=5&permits=2", 5)] {
        let problem = server.lock("s", session, more).problem(422, "limit_mismatch");
        assert_eq!(
            (&problem["limit"], &problem["outcome"]),
            (&json!(limit), &json!("not_applied"))
        );
    }
    for (bad, field) in [
        ("&limit=0", "limit"),
        ("&limit=1000001", "limit"),
        ("&permits=1", "permits"),
        ("&limit=5&permits=0", "permits"),
        ("&limit=5&permits=6", "permits"),
        ("&limit=5&mode=shared", "mode"),
    ] {
        server.lock("t", a, bad).bad(field);
    }
}

#[test]
fn locks_are_requested_by_commands() {
    let server = server();
    let [a, b] = [server.begin(), server.begin()];
    let lock = |more: &Value| {
        let mut command = json!({"lock": {"lock": "l"}});
        command["lock"]
            .as_object_mut()
            .expect("an object")
            .extend(more.as_object().cloned().expect("fields"));
        command
    };
    let held = server.command_of(a, &lock(&json!({"value": "here"})));
    let token = held.json()["output"]["lock"]["token"].as_u64().expect("a token");
    let expected = json!({"lock": {"granted": true, "token": token, "mode": "exclusive"}});
    assert_eq!((held.status, &held.json()["output"]), (200, &expected));
    assert_eq!(server.get("/v1/locks/l").json()["holders"][0]["value"], "here");
    server.command_of(b, &lock(&json!({}))).problem(409, "lock_held");
    server.command_of(b, &lock(&json!({"wait": "20ms"}))).problem(409, "lock_held");
    let queued = server.command_of(b, &lock(&json!({"queue": true})));
    assert_eq!(queued.json()["output"], json!({"lock": {"granted": false, "position": 1}}));
    let set = json!({"set_lock_value": {"lock": "l", "token": token, "value": "there"}});
    assert_eq!(
        server.command_of(a, &set).json()["output"],
        json!({"set_lock_value": {"token": token}})
    );
    // In a batch, nobody waits, and what is refused does not stop the others.
    let batch = json!([
        {"session": a, "command": {"lock": {"lock": "l", "limit": 5}}},
        {"command": {"lock": {"lock": "m", "limit": 5, "permits": 2}}},
        {"command": {"unlock": {"lock": "l"}}},
    ]);
    let answers = server.post("/v1/commands", &batch).json();
    assert_eq!(answers[0]["output"]["error"]["code"], "limit_mismatch");
    assert_eq!(answers[1]["output"]["lock"]["mode"], "shared");
    assert_eq!(answers[2]["output"]["unlock"]["held"], true);
    let waits = json!([{"session": a, "command": lock(&json!({"wait": "1s"}))}]);
    server.post("/v1/commands", &waits).bad("[0].command.lock.wait");
    for (bad, field) in [
        (json!({"lock": ""}), "lock"),
        (json!({"permits": 1}), "permits"),
        (json!({"limit": 5, "mode": "shared"}), "mode"),
        (json!({"encoding": "base64"}), "encoding"),
        (json!({"value": "=", "encoding": "base64"}), "value"),
    ] {
        server.command_of(a, &lock(&bad)).bad(&format!("command.lock.{field}"));
    }
    let large = lock(&json!({"value": "x".repeat(4097)}));
    server.command_of(a, &large).problem(413, "value_too_large");
    server.post("/v1/commands", &json!({"command": lock(&json!({}))})).bad("command.lock");
}
