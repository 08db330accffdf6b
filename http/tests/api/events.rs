//! Events of sessions, as long polls and as streams.

use crate::calls::{Call, at_rest};
use crate::client::{Client, Response, SOON, request, until};
use crate::schema;
use crate::server::{Server, server};
use copycat_listener::HttpConfig;
use copycat_protocol::Refusal;
use copycat_protocol::sessions::{EndReason, SessionError};
use serde_json::{Value, json};
use std::cell::Cell;
use std::time::{Duration, Instant};

/// The size of a value of which a page of events holds two.
const LARGE: usize = 400_000;

/// Registers a session with a watch for all keys. Returns the ids of both.
fn watching(server: &Server, values: bool) -> (u64, u64) {
    let session = server.begin();
    (session, watch_all(server, session, values))
}

fn watch_all(server: &Server, session: u64, values: bool) -> u64 {
    let watch = json!({"prefix": "", "all": true, "values": values});
    let answer = server.post(&format!("/v1/sessions/{session}/watches"), &watch);
    answer.json()["watch"].as_u64().expect("an id")
}

impl Server {
    fn events(&self, session: u64, query: &str) -> Response {
        self.get(&format!("/v1/sessions/{session}/events{query}"))
    }
}

/// Sends a poll, and waits until the server holds it.
fn held(server: &Server, path: &str) -> Client {
    // Counts polls, not waiting requests: the poll that this one supersedes may end first.
    server.record();
    let mut client = Client::connect(server);
    client.send(&request("GET", path, &[], b""));
    until("it is held", || server.keep_alives().len() == 1);
    client
}

/// Opens a stream. Returns it with its first messages.
fn stream(
    server: &Server,
    session: u64,
    query: &str,
    headers: &[(&str, &str)],
) -> (Client, String) {
    let mut client = Client::connect(server);
    let headers = [&[("Accept", "text/event-stream")], headers].concat();
    client.send(&request("GET", &format!("/v1/sessions/{session}/events{query}"), &headers, b""));
    let head = client.head();
    assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
    assert_eq!(
        (head.header("vary"), head.header("cache-control")),
        (Some("Accept"), Some("no-store"))
    );
    let first = said(&mut client).expect("a first message");
    (client, first)
}

fn said(client: &mut Client) -> Option<String> {
    Some(String::from_utf8(client.chunk()?).expect("text"))
}

/// Returns the next messages of a stream that are no comment.
fn news(client: &mut Client) -> String {
    std::iter::from_fn(|| said(client)).find(|text| text != ":\n").expect("a message")
}

/// Returns the id, the name and the data of each message.
fn messages(text: &str) -> Vec<(Option<u64>, String, Value)> {
    assert!(text.ends_with("\n\n"), "{text:?}");
    let message = |text: &str| {
        let field =
            |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let data = serde_json::from_str(field("data").expect("data")).expect("JSON");
        assert!(text.lines().count() <= 3, "each field on one line: {text:?}");
        (
            field("id").expect("an id").parse().ok(),
            field("event").expect("a name").to_string(),
            data,
        )
    };
    text.trim_end().split("\n\n").filter(|text| !text.starts_with(':')).map(message).collect()
}

fn ids(text: &str) -> Vec<u64> {
    messages(text).into_iter().map(|(id, _, _)| id.expect("an id")).collect()
}

#[test]
fn every_kind_of_event() {
    let server = server();
    let (session, watch) = watching(&server, true);
    let other = server.begin();
    server.put(&format!("/v1/locks/%ff?session={other}"), b"");
    server.put(&format!("/v1/locks/%ff?session={session}&queue&mode=shared"), b"");
    let text = server.call("PUT", "/v1/kv/a", &[("Content-Type", "a/b")], b"grau").index();
    let deletion = server.delete("/v1/kv/a").index();
    let binary = server.put("/v1/kv/%ff?ttl=1ms", b"\xfe").index();
    until("it expires", || server.get("/v1/kv/%ff").status == 404);
    let release = server.delete(&format!("/v1/locks/%ff?session={other}")).index();
    let token = server.get("/v1/locks/%ff").json()["holders"][0]["token"].clone();
    let revocation = server.delete(&format!("/v1/locks/%ff/holders/{session}")).index();
    let put = json!({
        "type": "put", "watch": watch, "key": "a", "version": text, "created": true,
        "value": "grau", "encoding": "utf-8", "content_type": "a/b",
    });
    let gone = json!({"type": "delete", "watch": watch, "key": "a", "version": text});
    let odd = json!({
        "type": "put", "watch": watch, "key": "/w==", "key_encoding": "base64", "version": binary,
        "created": true,
        "value": "/g==", "encoding": "base64", "content_type": "application/octet-stream",
    });
    let expired = json!({"type": "expire", "watch": watch, "key": "/w==", "key_encoding": "base64",
        "version": binary});
    let granted = json!({
        "type": "lock_acquired", "lock": "/w==", "lock_encoding": "base64", "token": token,
        "mode": "shared",
    });
    let lost =
        json!({"type": "lock_lost", "lock": "/w==", "lock_encoding": "base64", "token": token});
    let batch = |index: u64, previous: u64, event: Value| {
        let events = [event];
        json!({"index": index, "previous": previous, "events": events})
    };
    // The key expires at the next entry, which the leader logs for that.
    let expiry = binary + 1;
    let batches = [
        batch(text, 0, put),
        batch(deletion, text, gone),
        batch(binary, deletion, odd),
        batch(expiry, binary, expired),
        batch(release, expiry, granted),
        batch(revocation, release, lost),
    ];
    let expected =
        json!({"batches": batches, "event_index": revocation, "more": false, "session": session});
    let answer = server.events(session, "");
    assert_eq!((answer.status, answer.json()), (200, expected));
    assert!(answer.index() >= revocation);
    assert_eq!(answer.header("vary"), Some("Accept"));
}

#[test]
fn batch_holds_all_events_of_an_index() {
    let server = server();
    let (session, watch) = watching(&server, false);
    let put = |key: &str| json!({"command": {"put": {"key": key, "value": "x"}}});
    let index = server.post("/v1/commands", &json!([put("a"), put("b"), put("a")])).index();
    let page = server.events(session, "").json();
    assert_eq!(page["batches"].as_array().expect("batches").len(), 1);
    let events = page["batches"][0]["events"].as_array().expect("events");
    assert_eq!(events.len(), 3);
    let content_type = "text/plain; charset=utf-8";
    let expected = json!({
        "type": "put", "watch": watch, "key": "a", "version": index, "created": false,
        "content_type": content_type,
    });
    assert_eq!(events[2], expected);
}

#[test]
fn poll_acknowledges_events_up_to_after() {
    let server = server();
    let (session, _) = watching(&server, true);
    let puts = [(); 4].map(|()| server.put("/v1/kv/a", &[b'x'; LARGE]).index());
    server.record();
    let indexes = |query: &str| -> Vec<u64> {
        let page = server.events(session, query).json();
        page["batches"]
            .as_array()
            .expect("batches")
            .iter()
            .map(|b| b["index"].as_u64().expect("a number"))
            .collect()
    };
    let after = |index: u64| format!("?after={index}");
    let cut = server.events(session, "");
    assert_eq!((&cut.json()["more"], &cut.json()["event_index"]), (&json!(true), &json!(puts[1])));
    assert_eq!(cut.index(), puts[1], "no index of the response acknowledges more than it has");
    assert_eq!(indexes(""), puts[..2], "nothing was acknowledged");
    assert_eq!(indexes(&after(puts[1])), puts[2..]);
    assert_eq!(indexes(""), puts[2..], "from the acknowledged index");
    let gap = server.events(session, &after(puts[0])).problem(409, "events_gap");
    assert_eq!((&gap["acknowledged"], &gap["retryable"]), (&puts[1].into(), &false.into()));
    assert!(indexes(&after(puts[3])).is_empty());
    let view = server.get(&format!("/v1/sessions/{session}")).json();
    assert_eq!([&view["acknowledged_index"], &view["queue_depth"]], [puts[3], 0]);
    let keep_alives = server.keep_alives();
    assert!(keep_alives.iter().all(|item| item.alive && item.poll));
    let acknowledged: Vec<_> = keep_alives.iter().map(|item| item.event_index).collect();
    assert_eq!(acknowledged, [0, 0, puts[1], 0, puts[3]], "one for each poll that was admitted");
}

#[test]
fn poll_waits_for_events() {
    let server = server();
    let (session, _) = watching(&server, false);
    let mut client = held(&server, &format!("/v1/sessions/{session}/events?wait=10s"));
    let index = server.put("/v1/kv/a", b"x").index();
    let answer = client.answer("GET");
    assert_eq!((answer.status, &answer.json()["batches"][0]["index"]), (200, &index.into()));
    assert_eq!(answer.header("copycat-wait"), None);
    let start = Instant::now();
    let empty = server.events(session, &format!("?after={index}&wait=150ms"));
    assert_eq!(
        empty.json(),
        json!({"batches": [], "event_index": index, "more": false, "session": session})
    );
    assert!((Duration::from_millis(150)..SOON).contains(&start.elapsed()));
    assert_eq!(server.keep_alives()[1].event_index, index);
    for bad in ["301s", "30", "", "soon"] {
        let problem = server.events(session, &format!("?wait={bad}")).problem(400, "bad_duration");
        assert_eq!(problem["field"], "wait", "{bad}");
    }
}

#[test]
fn shortened_event_wait_is_reported() {
    let server =
        Server::start(HttpConfig { wait: Duration::from_millis(600), ..HttpConfig::default() });
    let session = server.begin();
    assert_eq!(server.events(session, "?wait=5m").header("copycat-wait"), Some("600ms"));
    let short = server.begin_for("1s");
    let start = Instant::now();
    let cut = server.events(short, "?wait=5m");
    assert_eq!(cut.header("copycat-wait"), Some("500ms"), "half of its timeout");
    assert!((Duration::from_millis(500)..SOON).contains(&start.elapsed()));
    assert_eq!(server.events(short, "?wait=500ms").header("copycat-wait"), None);
    assert_eq!(server.events(short, "").header("copycat-wait"), None);
}

#[test]
fn the_newest_poll_wins() {
    let server = server();
    let (session, _) = watching(&server, false);
    let path = format!("/v1/sessions/{session}/events?wait=10s");
    let mut old = held(&server, &path);
    let mut new = held(&server, &path);
    assert_eq!(old.answer("GET").problem(409, "superseded")["retryable"], false);
    let (mut stream, _) = stream(&server, session, "", &[]);
    new.answer("GET").problem(409, "superseded");
    assert_eq!(server.events(session, "").status, 200);
    let (id, event, data) = messages(&news(&mut stream))[0].clone();
    assert_eq!((id, event.as_str(), &data["status"]), (None, "superseded", &409.into()));
    assert_eq!(said(&mut stream), None);
}

#[test]
fn odd_polls_are_refused() {
    let server = server();
    let session = server.begin();
    server.events(session, "?after=x").bad("after");
    server.events(session, "?session=1").bad("session");
    server.get("/v1/sessions/x/events").bad("session");
    server.events(session + 99, "").problem(404, "session_not_found");
    let path = format!("/v1/sessions/{session}/events");
    server.call("GET", &path, &[("Copycat-Session", "99")], b"").bad("Copycat-Session");
    let id = session.to_string();
    assert_eq!(server.call("GET", &path, &[("Copycat-Session", &id)], b"").status, 200);
    server.call("GET", &path, &[("Last-Event-ID", "x")], b"").bad("Last-Event-ID");
    server.fail(Refusal::Session(SessionError::Ended(EndReason::QueueFull)));
    assert_eq!(
        server.events(session, "?wait=10s").problem(410, "session_expired")["reason"],
        "queue_full"
    );
    server.recover();
    server.delete(&format!("/v1/sessions/{session}"));
    assert_eq!(
        server.events(session, "?wait=10s").problem(410, "session_expired")["reason"],
        "closed"
    );
    // Before it begins, a stream has the same errors as a poll.
    let streamed = |path: &str, more: &[(&str, &str)]| {
        server.call("GET", path, &[&[("Accept", "text/event-stream")], more].concat(), b"")
    };
    streamed(&path, &[]).problem(410, "session_expired");
    streamed("/v1/sessions/99/events", &[]).problem(404, "session_not_found");
    streamed(&path, &[("Last-Event-ID", "x")]).bad("Last-Event-ID");
    streamed(&format!("{path}?wait=1s"), &[]).bad("wait");
    streamed(&format!("{path}?wait=soon"), &[]).problem(400, "bad_duration");
    server.fail(Refusal::NoLeader);
    assert_eq!(streamed(&path, &[]).header("retry-after"), Some("1"));
}

#[test]
fn disconnect_cancels_wait() {
    let server = server();
    let (session, _) = watching(&server, false);
    let client = held(&server, &format!("/v1/sessions/{session}/events?wait=10s"));
    until("it waits", || server.waiting() == 1);
    drop(client);
    until("the poll is dropped", || server.waiting() == 0);
    let (client, _) = stream(&server, session, "", &[]);
    until("it waits", || server.waiting() == 1);
    drop(client);
    until("the stream is dropped", || server.waiting() == 0);
}

#[test]
fn stream_sends_one_message_per_batch() {
    let server = server();
    let (session, watch) = watching(&server, true);
    let early = [server.put("/v1/kv/a", b"one\ntwo").index(), server.put("/v1/kv/b", b"").index()];
    server.record();
    let (mut client, first) = stream(&server, session, "", &[]);
    assert_eq!(ids(&first), early);
    let (_, event, batch) = messages(&first)[0].clone();
    assert_eq!(event, "events");
    assert_eq!(schema::fault(&json!({"$ref": "#/components/schemas/Batch"}), &batch), None);
    assert_eq!((&batch["previous"], &batch["events"][0]["value"]), (&0.into(), &"one\ntwo".into()));
    assert_eq!(batch["events"][0]["watch"], watch);
    let third = server.put("/v1/kv/a", b"x").index();
    assert_eq!(ids(&news(&mut client)), [third]);
    let fourth = server.put("/v1/kv/a", b"x").index();
    assert_eq!(ids(&news(&mut client)), [fourth]);
    let after: Vec<_> = server.waits().into_iter().take(3).map(|(after, _)| after).collect();
    assert_eq!(after, [None, Some(early[1]), Some(third)], "each step behind the last");
    let [start] = &server.keep_alives()[..] else { panic!("it takes over only once") };
    assert_eq!((start.event_index, start.alive), (0, false));
    let view = server.get(&format!("/v1/sessions/{session}")).json();
    assert_eq!(view["acknowledged_index"], 0, "it acknowledges nothing");
}

#[test]
fn stream_acknowledges_its_start_position() {
    let server = server();
    let (session, _) = watching(&server, false);
    let puts = [(); 6].map(|()| server.put("/v1/kv/a", b"x").index());
    let id = puts.map(|index| index.to_string());
    server.record();
    let check = |query: &str, headers: &[(&str, &str)], seen: usize| {
        let (_client, first) = stream(&server, session, query, headers);
        assert_eq!(ids(&first), puts[seen..], "{query} {headers:?}");
        let view = server.get(&format!("/v1/sessions/{session}")).json();
        assert_eq!(view["acknowledged_index"], puts[..seen].last().copied().unwrap_or(0));
    };
    check("", &[], 0);
    check(&format!("?after={}", id[1]), &[], 2);
    check("", &[("Last-Event-ID", &id[2])], 3);
    // As a browser comes back.
    check(&format!("?after={}", id[1]), &[("Last-Event-ID", &id[3])], 4);
    check(&format!("?after={}", id[4]), &[("Last-Event-ID", &id[3])], 5);
    let gap = [("Accept", "text/event-stream"), ("Last-Event-ID", &id[0])];
    let refused = server.call("GET", &format!("/v1/sessions/{session}/events"), &gap, b"");
    assert_eq!(refused.problem(409, "events_gap")["acknowledged"], puts[4]);
    let takeovers = server.keep_alives().into_iter().filter(|item| item.poll);
    assert_eq!(takeovers.count(), 5, "each is a stream of its own");
}

#[test]
fn idle_stream_sends_comments() {
    let comment = Duration::from_millis(100);
    let server = Server::start(HttpConfig { comment, ..HttpConfig::default() });
    let (session, _) = watching(&server, false);
    server.record();
    let start = Instant::now();
    let (mut client, first) = stream(&server, session, "", &[]);
    assert_eq!(first, ":\n");
    assert_eq!(said(&mut client).expect("a comment"), ":\n");
    assert!((comment..SOON).contains(&start.elapsed()));
    assert_eq!(said(&mut client).expect("a comment"), ":\n");
    let index = server.put("/v1/kv/a", b"x").index();
    assert_eq!(ids(&news(&mut client)), [index]);
    assert_eq!(server.waits()[..2], [(None, Duration::ZERO), (None, comment)]);
}

#[test]
fn stream_ends_with_error_message() {
    let end = |timeout: &str, happens: &dyn Fn(&Server, u64)| {
        let server = server();
        let session = server.begin_for(timeout);
        watch_all(&server, session, false);
        let index = server.put("/v1/kv/a", b"x").index();
        let hold = server.hold_if(|call| matches!(call, Call::Wait { after: Some(_), .. }));
        let (mut client, first) = stream(&server, session, "", &[]);
        assert_eq!(ids(&first), [index]);
        happens(&server, session);
        drop(hold);
        let text = news(&mut client);
        let (id, event, problem) = messages(&text)[0].clone();
        assert_eq!(schema::fault(&json!({"$ref": "#/components/schemas/Problem"}), &problem), None);
        assert_eq!((id, said(&mut client)), (Some(index), None), "the last message");
        (event, problem)
    };
    let (event, problem) = end("2s", &Server::until_expired);
    let told = (event.as_str(), &problem["code"], &problem["status"], &problem["reason"]);
    assert_eq!(
        told,
        ("session_expired", &"session_expired".into(), &410.into(), &"timeout".into())
    );
    let acknowledged = Cell::new(0);
    let (event, problem) = end("30s", &|server, session| {
        acknowledged.set(server.put("/v1/kv/a", b"x").index());
        let seen = json!({"event_index": acknowledged.get()});
        server.post(&format!("/v1/sessions/{session}/keep-alive"), &seen);
    });
    assert_eq!(event, "events_gap");
    assert_eq!(problem["acknowledged"], acknowledged.get());
    let (event, problem) = end("30s", &|server, _| server.stop());
    assert_eq!((event.as_str(), &problem["code"]), ("error", &"no_leader".into()));
}

#[test]
fn slow_client_limits_event_reads() {
    let server = server();
    server.configure(json!({"session_event_bytes": 64 << 20}));
    let (session, _) = watching(&server, true);
    for _ in 0..20 {
        server.put("/v1/kv/a", &[b'x'; 1024 * 1024]);
    }
    server.record();
    let mut client = Client::connect_narrow(&server);
    let path = format!("/v1/sessions/{session}/events");
    client.send(&request("GET", &path, &[("Accept", "text/event-stream")], b""));
    assert_eq!(client.head().status, 200);
    let taken = at_rest(|| server.waits().len());
    assert!(taken < 10, "{taken} pages for a client that takes none");
    assert_eq!(server.get(&format!("/v1/sessions/{session}")).json()["queue_depth"], 20);
}

#[test]
fn event_stream_holds_request_slot() {
    let server = Server::start(HttpConfig { requests: 1, ..HttpConfig::default() });
    let session = server.begin();
    let (client, _) = stream(&server, session, "", &[]);
    server.get("/v1/kv/a").problem(503, "overloaded");
    drop(client);
    until("there is room again", || server.get("/v1/kv?prefix=a").status == 200);
}
