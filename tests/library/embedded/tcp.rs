//! The product's own state machine, over TCP.

use super::{Directory, turn};
use copycat::engine::{Event, MemberChange, MemberType, Role};
use copycat::store::Store;
use copycat::{Server, Storage};
use copycat_testkit::http::Client;
use copycat_testkit::ports::free_address;
use std::time::Duration;

/// Returns the next event that matches. Panics after 30 seconds.
fn next(events: &async_channel::Receiver<Event>, is: impl Fn(&Event) -> bool) -> Event {
    async_std::task::block_on(async_std::future::timeout(Duration::from_secs(30), async {
        loop {
            let event = events.recv().await.expect("the server runs");
            if is(&event) {
                return event;
            }
        }
    }))
    .expect("it happens in time")
}

#[test]
fn events_report_elections_and_membership_changes() {
    let _turn = turn();
    let (peer, second, directory) = (free_address(), free_address(), Directory::new("hears"));
    let server = |id| {
        Server::<Store>::builder(id)
            .storage(Storage::Mapped(directory.of(id)))
            .segment_size(1 << 20)
            .largest_entry((1 << 20) - 4096)
    };
    let first = server(1).bootstrap([(1, peer.clone())]).unwrap();
    let events = first.events();
    let other = server(2).peer_address(second).http_address("127.0.0.1:0").join([peer]).unwrap();
    let joined =
        next(&events, |e| matches!(e, Event::Member { change: MemberChange::Joined(_), .. }));
    let Event::Member {
        member: 2, change: MemberChange::Joined(MemberType::Passive), reason, ..
    } = joined
    else {
        panic!("{joined:?}")
    };
    assert_eq!(reason, "server 2 asked to join");
    next(&events, |e| {
        matches!(e, Event::Member { member: 2, change: MemberChange::Type(MemberType::Active), .. })
    });
    let known = first.cluster().member(2).unwrap().http_address().map(str::to_owned);
    assert_eq!(known, other.http().map(|at| at.to_string()), "where others find it");
    assert!(first.http().is_none());
    // The first server may have led before anybody listened. Stopping, it hands over.
    let heard = other.events();
    first.shutdown().unwrap();
    next(&heard, |e| matches!(e, Event::Role { role: Role::Leader, .. }));
    other.shutdown().unwrap();
    while let Ok(event) = async_std::task::block_on(events.recv()) {
        assert!(!matches!(event, Event::Removed { .. }));
    }
}

#[test]
fn wait_for_the_event_feed_ends_with_the_shutdown_of_its_server() {
    let _turn = turn();
    let mut reported = 0;
    for round in 0..30 {
        let address = free_address();
        let server = Server::<Store>::builder(1)
            .storage(Storage::Memory)
            .segment_size(1 << 20)
            .largest_entry((1 << 20) - 4096);
        let server =
            server.http_address("127.0.0.1:0").keys_and_locks().bootstrap([(1, address)]).unwrap();
        let http = server.http().unwrap();
        let mut client = Client::new(http, Duration::from_secs(30));
        // This waits for a leader.
        let put = client.request("PUT", "/v1/kv/a", &[], b"v").unwrap();
        assert_eq!(put.status, 201, "{}", put.text());
        let all = client.request("GET", "/v1/cluster/events?wait=0s", &[], b"").unwrap();
        let all: serde_json::Value = serde_json::from_slice(&all.body).unwrap();
        let last = all["last"]
            .as_u64()
            .or_else(|| all["events"].as_array()?.last()?["id"].as_u64())
            .unwrap();
        let waiting = std::thread::spawn(move || {
            client
                .request("GET", &format!("/v1/cluster/events?after={last}&wait=30s"), &[], b"")
                .unwrap()
        });
        std::thread::sleep(Duration::from_millis(300));
        server.shutdown().unwrap();
        let told = waiting.join().unwrap();
        // A new cluster may have an event of its own just then, which ends the wait.
        if told.status == 200 && told.text().contains(r#""events":[{"#) {
            continue;
        }
        assert_eq!(told.status, 200, "round {round}: {}", told.text());
        assert_eq!(told.header("connection"), Some("close"));
        assert!(told.header("copycat-wait").is_some(), "the wait was cut short");
        reported += 1;
        if reported == 5 {
            return;
        }
    }
    panic!("only {reported} waits were ended by the shutdown");
}
