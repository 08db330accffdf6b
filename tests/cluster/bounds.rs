//! Bounds that one client reaches, and their effect on the others.

use crate::harness::{
    Cluster, PATIENCE, alone, ask, beside, copycat, json, long, peek, turn, wait_for,
};
use crate::retrying_client::RetryingClient;
use async_std::{future, task};
use copycat::client::{Change, Client, Error, Keys};
use copycat_testkit::http;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

#[test]
fn a_watcher_reads_on_and_keeps_its_lock_whatever_others_write() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    for batch in 0..30 {
        let put = |n| json!({"command": {"put": {"key": format!("a/{batch}/{n}"), "value": ""}}});
        c.ok("POST /v1/commands", &(0..1000).map(put).collect::<Value>().to_string());
    }
    let session = c.session();
    let token = &c.ok(&format!("PUT /v1/locks/l?session={session}"), "")["token"];
    let watch = r#"{"prefix":"a/","values":true}"#;
    let watch = &c.ok(&format!("POST /v1/sessions/{session}/watches"), watch)["watch"];
    let mut after = 0;
    for (times, request, bytes) in
        [(3, "DELETE /v1/kv?prefix=a/", 0), (24, "PUT /v1/kv/a/", 1 << 20)]
    {
        (0..times).for_each(|_| drop(c.ok(request, &"x".repeat(bytes))));
        let (last, mut events) = (c.index("PUT /v1/kv/a/last", ""), Vec::new());
        while after < last {
            let page = c.ok(&format!("GET /v1/sessions/{session}/events?after={after}"), "");
            for batch in page["batches"].as_array().unwrap() {
                assert!(batch["previous"].as_u64() <= Some(after));
                after = batch["index"].as_u64().unwrap();
                events.push(batch["events"][0].clone());
            }
        }
        assert_eq!(events[0], json!({"type": "resync", "watch": watch}));
        assert_eq!(events.last().unwrap()["key"], "a/last");
        c.ok(&format!("GET /v1/locks/l/verify?token={token}"), "");
    }
}

async fn native(cluster: &Cluster) -> Keys {
    let peer = cluster.servers[0].arguments().iter().skip_while(|a| *a != "--peer").nth(1);
    Keys::new(Client::builder(peer.cloned()).session_timeout(PATIENCE).connect().await.unwrap())
}

#[test]
fn a_native_watch_goes_on_after_a_resync() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &["--session-event-bytes", "65536"], |_, _, _| {});
    RetryingClient::new(&cluster.addresses(), 0);
    let run = async {
        let (keys, other) = (native(&cluster).await, native(&cluster).await);
        let (mut watch, guard) = (keys.watch("a").await?, keys.lock("l").await?);
        let _unread = keys.client().events();
        // The client has this event, but has not acknowledged it when it is replaced.
        keys.put("a", "first").await?;
        keys.put("b", "").await?;
        let index = keys.put("a", vec![0; 70_000]).await?.version;
        keys.delete("a").await?;
        assert!(matches!(watch.next().await, Some(Ok(Change::Put { .. }))));
        assert_eq!(watch.next().await, Some(Ok(Change::Resync { index })));
        assert!(matches!(watch.next().await, Some(Ok(Change::Delete { .. }))));
        let shared = guard.downgrade().await?;
        other.lock("l").shared().refuse_deadlock().await?;
        shared.unlock().await
    };
    assert_eq!(task::block_on(future::timeout(PATIENCE, Box::pin(run))).unwrap(), Ok(true));
}

#[test]
fn a_native_watch_that_is_not_read_leaves_the_queue_of_its_session_empty() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let keys = task::block_on(native(&cluster));
    let _unread = task::block_on(keys.watch("a")).unwrap();
    let index = task::block_on(keys.put("a", "").into_future()).unwrap().version;
    let path = format!("/v1/sessions/{}", keys.client().session().unwrap());
    wait_for("the acknowledgement", || {
        peek(cluster.servers[0].http, &path).filter(|it| it["acknowledged_index"] == index)
    });
}

#[test]
fn a_native_watch_that_is_not_read_takes_bounded_memory() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &["--durability", "never"], |_, _, _| {});
    RetryingClient::new(&cluster.addresses(), 0);
    let run = async {
        let keys = native(&cluster).await;
        let (mut watch, mut last, mut values) = (keys.watch("a").await?, 0, 0);
        for _ in 0..100 {
            last = keys.put("a", vec![0; 1 << 20]).await?.version;
        }
        // Its answer follows the events of the others.
        keys.put("b", "").await?;
        loop {
            match watch.next().await.unwrap()? {
                Change::Resync { index } if index == last => return Ok::<_, Error>(values),
                change => values += u32::from(matches!(change, Change::Put { .. })),
            }
        }
    };
    let values = task::block_on(future::timeout(PATIENCE * 2, Box::pin(run))).unwrap();
    assert!(matches!(values, Ok(1..=64)), "{values:?}");
}

/// Sends puts with idempotency keys of about 40 bytes from 16 clients.
fn put_keyed(servers: &[SocketAddr], round: u32, each: u32) {
    thread::scope(|scope| {
        for client in 0..16 {
            scope.spawn(move || {
                let mut c = RetryingClient::new(servers, client);
                for n in 0..each {
                    let key = format!("modest:{round}-{client}-{n:028}");
                    assert!(c.send("PUT /v1/kv/k", &[("Idempotency-Key", &key)], "").status < 300);
                }
            });
        }
    });
}

#[test]
fn a_caller_that_fills_the_table_of_keys_is_the_one_refused() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &["--changes", "65536"], |_, _, _| {});
    let (servers, each) = (cluster.addresses(), if long() { 2000 } else { 10 });
    let mut c = RetryingClient::new(&servers, 0);
    c.ok("PUT /v1/kv/large", &"x".repeat(60_000));
    let mut greedy = http::Client::new(servers[0], PATIENCE);
    let read = br#"{"if":{"all":[]},"then":[{"get":{"key":"large"}}]}"#;
    let mut statuses = (0..).map(|n| {
        let key = format!("greedy:{n}");
        greedy
            .request("POST", "/v1/transactions", &[("Idempotency-Key", &key)], read)
            .unwrap()
            .status
    });
    let memory = || cluster.servers[0].process().usage().1;
    put_keyed(&servers, 0, each);
    let before = memory();
    let refused = statuses.by_ref().take(1500).filter(|&status| status == 503).count();
    assert!((400..700).contains(&refused), "{refused} refused");
    thread::scope(|scope| {
        let others = scope.spawn(|| put_keyed(&servers, 1, each));
        while !others.is_finished() {
            assert_eq!(statuses.next(), Some(503));
            thread::sleep(Duration::from_millis(5));
        }
        others.join().unwrap();
    });
    let keyed = [("Idempotency-Key", "greedy:session")];
    assert_eq!(ask(servers[0], "POST", "/v1/sessions", &keyed, b"").status, 201);
    assert!(memory() < before + (256 << 20), "memory {before} -> {}", memory());
}

/// With the documented settings for this load, no put is refused and memory stays bounded.
#[test]
#[ignore = "takes 12 minutes and 4 GB: make long-cluster"]
fn five_thousand_keyed_puts_a_second_go_on_beyond_the_window() {
    const CLIENTS: u32 = 100;
    const WINDOW: Duration = Duration::from_secs(600);
    /// The puts of one client in one window.
    const SHARE: usize = 600 * 5000 / CLIENTS as usize;
    let _turn = alone();
    let cluster = Cluster::start_with(&["--changes", "64MiB"], |_, _, _| {});
    let servers = cluster.addresses();
    let mut c = RetryingClient::new(&servers, 0);
    let configuration = &c.ok("GET /v1/cluster/settings", "")["configuration"];
    let settings = json!({"configuration": configuration,
        "idempotency_keys": 3_500_000, "idempotency_key_bytes": 256 << 20});
    assert_eq!(c.send("PUT /v1/cluster/settings", &[], &settings.to_string()).status, 200);
    let begin = Instant::now();
    let run = |client: u32| {
        let mut c = http::Client::new(servers[client as usize % 3], PATIENCE);
        let mut replies = Vec::<Duration>::new();
        for n in 0..SHARE + SHARE / 10 {
            // It fills its share at once, and then replaces each key as that expires.
            let due = n.checked_sub(SHARE).map_or(Duration::ZERO, |old| replies[old] + WINDOW);
            thread::sleep(due.saturating_sub(begin.elapsed()));
            if n == SHARE {
                // The server closes a connection that was idle for two minutes.
                c = http::Client::new(c.server(), PATIENCE);
            }
            let key = format!("{client:04}-{n:031}");
            let answer = c.request("PUT", "/v1/kv/k", &[("Idempotency-Key", &key)], b"x").unwrap();
            assert!(answer.status < 300, "put {n}: {}", answer.text());
            replies.push(begin.elapsed());
        }
        replies[SHARE - 1]
    };
    let filled = thread::scope(|scope| {
        let all = Vec::from_iter((0..CLIENTS).map(|client| scope.spawn(move || run(client))));
        all.into_iter().map(|it| it.join().unwrap()).max().unwrap()
    });
    if filled > WINDOW {
        copycat_testkit::skip("the soak: this machine is too slow to fill one window");
    }
    let memory = cluster.servers.iter().map(|server| server.process().usage().1).max().unwrap();
    println!("three million keyed puts in {filled:.0?}, {} MiB on a server", memory >> 20);
    assert!(memory < 2 << 30, "{memory} bytes on a server");
}

#[test]
fn large_answers_leave_room_for_small_ones_in_the_idempotency_table() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let at = cluster.servers[0].http;
    let line = format!("cluster settings --idempotency-key-bytes 1000000 --endpoint {at}");
    let said = copycat(&line.split(' ').collect::<Vec<_>>());
    assert!(said.status.success(), "{}", said.err);
    let push =
        |queue, bytes| ask(at, "POST", &format!("/v1/kv?prefix={queue}"), &[], &vec![b'x'; bytes]);
    let pop = |queue, key: &str| {
        let path = format!("/v1/kv?prefix={queue}&limit=1&return");
        ask(at, "DELETE", &path, &[("Idempotency-Key", key)], b"")
    };
    (0..20).for_each(|_| assert_eq!(push("large", 70_000).status, 201));
    let pops: Vec<_> = (0..20).map(|caller| pop("large", &format!("{caller}:a"))).collect();
    let statuses: Vec<_> = pops.iter().map(|it| it.status).collect();
    assert_eq!(statuses, [&[200; 13][..], &[503; 7]].concat());
    assert!(pop("large", "0:a").body == pops[0].body, "a retry gets the same item");
    assert_eq!(json(&ask(at, "GET", "/v1/kv?prefix=large&count", &[], b""))["count"], 7);
    push("small", 100);
    assert_eq!(json(&pop("small", "other:a"))["deleted"], 1);
}
