//! Events of a server, as long polls and as streams.

use crate::client::{Client, SOON, request};
use crate::fake::{Server, server};
use copycat_http::{ClusterEvent, HttpConfig, Refusal};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

fn happened(server: &Server, ids: std::ops::RangeInclusive<u64>) {
    let event = |id| ClusterEvent {
        id,
        time_ms: 1_700_000_000_000 + id,
        kind: if id % 2 == 1 { "role" } else { "leader" },
        term: 3,
        member: 1,
        voter: (id % 2 == 0).then_some(2),
        role: (id % 2 == 1).then_some("follower"),
        member_type: None,
        status: None,
        reason: (id % 2 == 0).then(|| "timeout".into()),
    };
    server.fake.state().feed.extend(ids.map(event));
}

fn ids(page: &Value) -> Vec<u64> {
    page["events"]
        .as_array()
        .expect("events")
        .iter()
        .map(|event| event["id"].as_u64().expect("a number"))
        .collect()
}

#[test]
fn feed_is_in_order() {
    let server = server();
    assert_eq!(server.get("/v1/cluster/events").json(), json!({"events": [], "last": 0}));
    happened(&server, 1..=4);
    let answer = server.get("/v1/cluster/events");
    let page = answer.json();
    assert_eq!((answer.status, answer.header("vary")), (200, Some("Accept")));
    assert_eq!((ids(&page), &page["last"]), (vec![1, 2, 3], &4.into()));
    let role = json!({
        "id": 1, "time_ms": 1_700_000_000_001_u64, "type": "role", "term": 3, "member": 1,
        "voter": null,
        "role": "follower", "member_type": null, "status": null, "reason": null,
    });
    assert_eq!((&page["events"][0], &page["events"][1]["reason"]), (&role, &"timeout".into()));
    assert_eq!(ids(&server.get("/v1/cluster/events?after=3").json()), [4]);
}

#[test]
fn feed_poll_waits_for_events() {
    let server = server();
    happened(&server, 1..=1);
    let start = Instant::now();
    let empty = server.get("/v1/cluster/events?after=1&wait=150ms");
    assert_eq!(empty.json(), json!({"events": [], "last": 1}));
    assert!((Duration::from_millis(150)..SOON).contains(&start.elapsed()));
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/cluster/events?after=1&wait=30s", &[], b""));
    std::thread::sleep(Duration::from_millis(50));
    happened(&server, 2..=2);
    let answer = client.answer("GET");
    assert_eq!((ids(&answer.json()), answer.header("copycat-wait")), (vec![2], None));
    let short =
        Server::start(HttpConfig { wait: Duration::from_millis(50), ..HttpConfig::default() });
    assert_eq!(short.get("/v1/cluster/events?wait=30s").header("copycat-wait"), Some("50ms"));
}

#[test]
fn trimmed_feed_gets_410() {
    let server = server();
    happened(&server, 10..=12);
    let early = server.get("/v1/cluster/events?after=8").problem(410, "feed_trimmed");
    assert_eq!((&early["resume"], &early["retryable"]), (&9.into(), &false.into()));
    assert_eq!(
        server.get("/v1/cluster/events?after=13").problem(410, "feed_trimmed")["resume"],
        12
    );
    assert_eq!(ids(&server.get("/v1/cluster/events?after=9").json()), [10, 11, 12]);
    // No event has the number 0, so this asks for everything that is kept.
    assert_eq!(ids(&server.get("/v1/cluster/events?after=0").json()), [10, 11, 12]);
    let stream = |id: &str| {
        server.call(
            "GET",
            "/v1/cluster/events",
            &[("Accept", "text/event-stream"), ("Last-Event-ID", id)],
            b"",
        )
    };
    assert_eq!(stream("8").problem(410, "feed_trimmed")["resume"], 9);
    stream("x").bad("Last-Event-ID");
    for (bad, field) in [("after=x", "after"), ("consistency=lease", "consistency")] {
        server.get(&format!("/v1/cluster/events?{bad}")).bad(field);
    }
    server.get("/v1/cluster/events?wait=6m").problem(400, "bad_duration");
    server.fake.state().failure = Some(Refusal::Overloaded(None));
    server.get("/v1/cluster/events").problem(503, "overloaded");
}

#[test]
fn feed_stream_sends_one_message_per_event() {
    let server =
        Server::start(HttpConfig { comment: Duration::from_millis(100), ..HttpConfig::default() });
    happened(&server, 1..=4);
    let mut client = Client::connect(&server);
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", "1")];
    client.send(&request("GET", "/v1/cluster/events", &headers, b""));
    let head = client.head();
    assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
    assert_eq!(head.header("x-accel-buffering"), Some("no"), "no proxy may gather it");
    let mut said = || client.chunk().map(|chunk| String::from_utf8(chunk).expect("text"));
    let first = said().expect("messages");
    let lines: Vec<_> = first.lines().collect();
    assert_eq!((lines[0], lines[1], lines.len()), ("id: 2", "event: event", 12));
    let data: Value =
        serde_json::from_str(lines[2].strip_prefix("data: ").expect("data")).expect("JSON");
    assert_eq!(
        crate::schema::fault(&json!({"$ref": "#/components/schemas/FeedEvent"}), &data),
        None
    );
    assert_eq!((lines[4], lines[8]), ("id: 3", "id: 4"));
    assert_eq!(said().expect("a comment"), ":\n");
    server.fake.state().feed.clear();
    happened(&server, 9..=9);
    let mut rest = std::iter::from_fn(said).filter(|text| text != ":\n");
    let end = rest.next().expect("an end");
    assert!(
        end.starts_with("id: 4\nevent: feed_trimmed\ndata: {") && end.contains("\"resume\":8"),
        "{end}"
    );
    assert_eq!(rest.next(), None);
}

#[test]
fn feed_stream_after_0_starts_with_oldest_event() {
    let server = server();
    happened(&server, 10..=12);
    for (path, headers) in [
        ("/v1/cluster/events?after=0", vec![("Accept", "text/event-stream")]),
        ("/v1/cluster/events", vec![("Accept", "text/event-stream"), ("Last-Event-ID", "0")]),
    ] {
        let mut client = Client::connect(&server);
        client.send(&request("GET", path, &headers, b""));
        assert_eq!(client.head().status, 200, "{path}");
        assert!(client.chunk().expect("messages").starts_with(b"id: 10\n"), "{path}");
    }
}

#[test]
fn feed_stream_can_start_on_empty_feed() {
    let server =
        Server::start(HttpConfig { comment: Duration::from_millis(50), ..HttpConfig::default() });
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/cluster/events", &[("Accept", "text/event-stream")], b""));
    assert_eq!(client.head().status, 200);
    assert_eq!(client.chunk().expect("a comment"), b":\n");
    happened(&server, 1..=1);
    let next = std::iter::from_fn(|| client.chunk()).find(|text| text != b":\n");
    assert!(next.expect("a message").starts_with(b"id: 1\n"));
    drop(client);
    let waits = server.fake.state().waits.clone();
    assert_eq!(waits[..2], [(None, Duration::ZERO), (Some(0), Duration::from_millis(50))]);
}
