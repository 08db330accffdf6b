//! Events of a server, as long polls and as streams.

use crate::calls::Call;
use crate::client::{Client, SOON, request, until};
use crate::server::{Server, founder, server};
use async_std::task::block_on;
use copycat_listener::HttpConfig;
use copycat_protocol::{Refusal, Setting};
use copycat_server::node::Feed;
use copycat_transport::LocalNetwork;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The number of events that a server keeps.
const KEPT: u64 = 1024;

impl Server {
    /// Returns the number of the last event.
    pub(crate) fn last_event(&self) -> u64 {
        let page = self.get("/v1/cluster/events").json();
        page["last"].as_u64().expect("a number")
    }

    /// Causes events, by changes of a setting. Returns the number of the last one.
    fn cause_events(&self, count: u64) -> u64 {
        let last = || match block_on(self.node.feed(None, Duration::ZERO)) {
            Ok(Feed::Events { last, .. }) => last,
            other => panic!("{other:?}"),
        };
        let wanted = last() + count;
        let mut settings = self.node.settings();
        for _ in 0..count {
            let named = [(Setting::Keys, settings.idempotency_keys + 1)].into_iter().collect();
            let change = self.node.change_settings(named, settings.configuration, SOON);
            settings = block_on(change).expect("it is changed").output;
        }
        until("each change is an event", || last() == wanted);
        wanted
    }

    /// Causes one event more than the server keeps. Returns the number of the last one.
    pub(crate) fn overflow_feed(&self) -> u64 {
        self.cause_events(KEPT + 1)
    }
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
    let last = server.cause_events(2);
    let answer = server.get("/v1/cluster/events");
    let page = answer.json();
    assert_eq!((answer.status, answer.header("vary")), (200, Some("Accept")));
    assert_eq!(page["last"], last);
    let all = ids(&page);
    assert_eq!(all, Vec::from_iter(all[0]..=last));
    let mut events = page["events"].as_array().expect("events").iter();
    let elected = events.find(|event| event["role"] == "leader").expect("an election");
    let expected = json!({
        "id": elected["id"], "time_ms": elected["time_ms"], "type": "role",
        "term": server.node.status().term, "member": 1, "voter": null, "role": "leader",
        "member_type": null, "status": null, "reason": elected["reason"],
    });
    assert!(*elected == expected && elected["reason"].is_string(), "{elected}");
    let after = |id: u64| server.get(&format!("/v1/cluster/events?after={id}")).json();
    assert_eq!(ids(&after(last - 1)), [last]);
    assert_eq!(after(last), json!({"events": [], "last": last}));
}

#[test]
fn feed_poll_waits_for_events() {
    let server = server();
    let last = server.last_event();
    let start = Instant::now();
    let empty = server.get(&format!("/v1/cluster/events?after={last}&wait=150ms"));
    assert_eq!(empty.json(), json!({"events": [], "last": last}));
    assert!((Duration::from_millis(150)..SOON).contains(&start.elapsed()));
    let mut client = Client::connect(&server);
    client.send(&request("GET", &format!("/v1/cluster/events?after={last}&wait=30s"), &[], b""));
    until("it waits", || server.waiting() == 1);
    server.cause_events(1);
    let answer = client.answer("GET");
    assert_eq!((ids(&answer.json()), answer.header("copycat-wait")), (vec![last + 1], None));
    let short =
        Server::start(HttpConfig { wait: Duration::from_millis(50), ..HttpConfig::default() });
    let path = format!("/v1/cluster/events?after={}&wait=30s", short.last_event());
    assert_eq!(short.get(&path).header("copycat-wait"), Some("50ms"));
}

#[test]
fn trimmed_feed_gets_410() {
    let server = server();
    let all = ids(&server.get("/v1/cluster/events").json());
    let after = |id: u64| server.get(&format!("/v1/cluster/events?after={id}"));
    // Lower numbers are those of an earlier run.
    let resume = all[0] - 1;
    let early = after(resume - 1).problem(410, "feed_trimmed");
    assert_eq!((&early["resume"], &early["retryable"]), (&resume.into(), &false.into()));
    assert_eq!(after(server.last_event() + 1).problem(410, "feed_trimmed")["resume"], resume);
    assert_eq!(ids(&after(resume).json()), all);
    // No event has the number 0, so this asks for everything that is kept.
    assert_eq!(ids(&after(0).json()), all);
    let stream = |id: &str| {
        server.call(
            "GET",
            "/v1/cluster/events",
            &[("Accept", "text/event-stream"), ("Last-Event-ID", id)],
            b"",
        )
    };
    assert_eq!(stream("8").problem(410, "feed_trimmed")["resume"], resume);
    stream("x").bad("Last-Event-ID");
    for (bad, field) in [("after=x", "after"), ("consistency=lease", "consistency")] {
        server.get(&format!("/v1/cluster/events?{bad}")).bad(field);
    }
    server.get("/v1/cluster/events?wait=6m").problem(400, "bad_duration");
    server.fail_if(Refusal::Overloaded(None), Call::is_wait);
    server.get("/v1/cluster/events").problem(503, "overloaded");
}

#[test]
fn feed_stream_sends_one_message_per_event() {
    let server =
        Server::start(HttpConfig { comment: Duration::from_millis(100), ..HttpConfig::default() });
    let last = server.cause_events(3);
    let id = |back: u64| format!("id: {}", last - back);
    let seen = (last - 3).to_string();
    let mut client = Client::connect(&server);
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", &seen)];
    client.send(&request("GET", "/v1/cluster/events", &headers, b""));
    let head = client.head();
    assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
    assert_eq!(head.header("x-accel-buffering"), Some("no"), "no proxy may gather it");
    let mut said = || client.chunk().map(|chunk| String::from_utf8(chunk).expect("text"));
    let first = said().expect("messages");
    let lines: Vec<_> = first.lines().collect();
    assert_eq!((lines[0], lines[1], lines.len()), (&*id(2), "event: event", 12));
    let data: Value =
        serde_json::from_str(lines[2].strip_prefix("data: ").expect("data")).expect("JSON");
    assert_eq!(
        crate::schema::fault(&json!({"$ref": "#/components/schemas/FeedEvent"}), &data),
        None
    );
    assert_eq!((lines[4], lines[8]), (&*id(1), &*id(0)));
    assert_eq!(said().expect("a comment"), ":\n");
    let hold = server.hold_if(|call| matches!(call, Call::Wait { after: Some(_), .. }));
    until("the stream is held", || !server.waits().is_empty());
    let resume = server.overflow_feed() - KEPT;
    drop(hold);
    let mut rest = std::iter::from_fn(said).filter(|text| text != ":\n");
    let end = rest.next().expect("an end");
    assert!(end.starts_with(&format!("id: {last}\nevent: feed_trimmed\ndata: {{")), "{end}");
    assert!(end.contains(&format!("\"resume\":{resume}")), "{end}");
    assert_eq!(rest.next(), None);
}

#[test]
fn feed_stream_after_0_starts_with_oldest_event() {
    let server = server();
    let oldest = format!("id: {}\n", ids(&server.get("/v1/cluster/events").json())[0]);
    for (path, headers) in [
        ("/v1/cluster/events?after=0", vec![("Accept", "text/event-stream")]),
        ("/v1/cluster/events", vec![("Accept", "text/event-stream"), ("Last-Event-ID", "0")]),
    ] {
        let mut client = Client::connect(&server);
        client.send(&request("GET", path, &headers, b""));
        assert_eq!(client.head().status, 200, "{path}");
        assert!(client.chunk().expect("messages").starts_with(oldest.as_bytes()), "{path}");
    }
}

#[test]
fn feed_stream_can_start_on_empty_feed() {
    let comment = Duration::from_millis(50);
    let network = LocalNetwork::new();
    let mut settings = founder(1, &network);
    // It has no event until it asks for votes, or the other founder does.
    settings.given.set(Setting::ElectionTimeout, 1000);
    let server = Server::unready(settings, HttpConfig { comment, ..HttpConfig::default() });
    let last = server.last_event();
    assert_eq!(server.get("/v1/cluster/events").json(), json!({"events": [], "last": last}));
    server.record();
    let mut client = Client::connect(&server);
    client.send(&request("GET", "/v1/cluster/events", &[("Accept", "text/event-stream")], b""));
    assert_eq!(client.head().status, 200);
    assert_eq!(client.chunk().expect("a comment"), b":\n");
    let mut settings = founder(2, &network);
    settings.given.set(Setting::ElectionTimeout, 1000);
    let _other = Server::unready(settings, HttpConfig::default());
    let next = std::iter::from_fn(|| client.chunk()).find(|text| text != b":\n");
    assert!(next.expect("a message").starts_with(format!("id: {}\n", last + 1).as_bytes()));
    assert_eq!(server.waits()[..2], [(None, Duration::ZERO), (Some(last), comment)]);
}
