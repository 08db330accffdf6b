//! The requests and the limits of all three protocols, as an operator sees them.

use super::client::Grpc;
use super::start;
use crate::harness::{Server, ask, copycat, get, json, turn, wait_for};
use crate::metrics::scrape;
use async_std::task::block_on;
use copycat::client::{Client, Keys};
use copycat::store::Store;
use copycat_etcd::messages::{LeaseKeepAliveRequest, PutRequest, RangeRequest};
use copycat_protocol::limits::Limit;
use copycat_testkit::metrics::value;

fn post(server: &Server, path: &str, body: &str) -> u16 {
    ask(server.etcd(), "POST", &format!("/v3/{path}"), &[], body.as_bytes()).status
}

fn run(server: &Server, line: &str) -> String {
    let line = format!("{line} --endpoint {}", server.http);
    let said = copycat(&line.split(' ').collect::<Vec<_>>());
    assert!(said.status.success(), "{line}: {}{}", said.out, said.err);
    said.out
}

fn native(server: &Server) -> Keys {
    let peer = json(&get(server.http, "/v1/cluster"))["members"][0]["peer"].take();
    Keys::new(block_on(Client::<Store>::builder([peer.as_str().unwrap()]).connect()).unwrap())
}

fn await_usage(server: &Server, limit: &str, usage: [f64; 2]) {
    wait_for(limit, || {
        let all = scrape(server.http);
        let of = |name| value(&all, name, &[("limit", limit)]);
        (["copycat_limit_used", "copycat_limit_bound"].map(of) == usage.map(Some)).then_some(())
    });
}

fn await_log(server: &Server, text: &str) {
    wait_for(text, || server.process().output().contains(text).then_some(()));
}

#[test]
fn each_request_counts_once_under_its_protocol() {
    let (_turn, cluster) = (turn(), start(1, &[]));
    let server = &cluster.servers[0];
    let (grpc, keys) = (Grpc::connect(server.etcd()).unwrap(), native(server));
    assert_eq!(ask(server.http, "PUT", "/v1/kv/a", &[], b"").status, 201);
    block_on(keys.put("a", "").into_future()).unwrap();
    grpc.call::<()>("KV/Put", &PutRequest { key: "a".into(), ..Default::default() }).unwrap();
    let stale = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
    grpc.call::<()>("KV/Range", &stale).unwrap();
    assert_eq!(post(server, "kv/put", r#"{"key":"YQ=="}"#), 200);
    assert_eq!(post(server, "kv/put", "{}"), 400);
    assert_eq!(post(server, "lease/grant", r#"{"ID":7,"TTL":600}"#), 200);
    assert_eq!(post(server, "lock/lock", r#"{"name":"bA==","lease":7}"#), 200);
    let mut renewals = grpc.stream("Lease/LeaseKeepAlive");
    for _ in 0..3 {
        renewals.send(&LeaseKeepAliveRequest { id: 7 });
        renewals.recv::<()>().unwrap();
    }
    run(server, "quota set --bytes 1");
    assert_eq!(post(server, "kv/put", r#"{"key":"Yg=="}"#), 429);
    block_on(keys.put("b", "").into_future()).unwrap_err();
    await_log(server, "quota set --bytes");
    for (protocol, operation, consistency, outcome, count) in [
        ("http", "write", "", "ok", 1.0),
        ("etcd", "write", "", "ok", 2.0),
        ("etcd", "write", "", "refused", 1.0),
        ("etcd", "write", "", "failed", 1.0),
        ("etcd", "read", "sequential", "ok", 1.0),
        ("etcd", "session", "", "ok", 4.0),
        ("etcd", "wait", "", "ok", 1.0),
        ("native", "command", "", "ok", 1.0),
        ("native", "command", "", "failed", 1.0),
    ] {
        let labels = [
            ("protocol", protocol),
            ("operation", operation),
            ("consistency", consistency),
            ("outcome", outcome),
        ];
        let found = wait_for(&format!("{labels:?}"), || {
            value(&scrape(server.http), "copycat_client_requests_total", &labels)
                .filter(|&found| found >= count)
        });
        // A native client retries by itself after a stall.
        assert!(found == count || protocol == "native", "{labels:?}: {found}");
    }
    let all = scrape(server.http);
    let timed = |it| {
        value(
            &all,
            "copycat_client_request_seconds_count",
            &[("protocol", "etcd"), ("operation", it), ("consistency", "")],
        )
    };
    assert_eq!((timed("write"), timed("wait")), (Some(4.0), None));
    let writes = [("operation", "write"), ("consistency", ""), ("outcome", "ok")];
    assert_eq!(value(&all, "copycat_requests_total", &writes), Some(1.0));
    wait_for("the writes in the dashboard's frames", || {
        let frames = json(&get(server.http, "/v1/cluster/history"))["frames"].take();
        let writes = |field| -> u64 {
            let all = frames.as_array().unwrap().iter().filter_map(|it| it.get(field)?.as_array());
            all.flatten()
                .filter(|it| it["operation"] == "write")
                .filter_map(|it| it["count"].as_u64())
                .sum()
        };
        (["operations", "other_operations"].map(writes) == [1, 4]).then_some(())
    });
}

#[test]
fn limits_warn_before_they_refuse_and_any_member_names_them() {
    let (_turn, cluster) = (turn(), start(3, &[]));
    let [leader, follower, reserve] =
        [0, 1, 2].map(|n| &cluster.servers[(cluster.leader() + n) % 3]);
    run(leader, "cluster settings --sessions 5 --idempotency-keys 8");
    let grant = || post(follower, "lease/grant", r#"{"TTL":600}"#);
    assert_eq!([grant(), grant(), grant()], [200; 3]);
    assert!(!run(follower, "doctor").contains("--sessions"));
    assert_eq!(grant(), 200);
    let told = run(follower, "doctor");
    assert!(told.contains("leases: 4 of 5 (80%)") && told.contains("--sessions"), "{told}");
    await_usage(follower, "sessions", [4.0, 5.0]);
    assert_eq!([grant(), grant(), grant()], [200, 429, 429]);
    await_log(follower, "--sessions");

    // It has no state from which to guess the limit.
    run(leader, &format!("cluster demote {} --to reserve", reserve.id));
    let put = |at, key: &str| ask(at, "PUT", "/v1/kv/a", &[("Idempotency-Key", key)], b"");
    assert!((0..9).any(|n| put(leader.http, &n.to_string()).status == 503));
    for server in [leader, follower, reserve] {
        let session = ask(server.http, "POST", "/v1/sessions", &[], br#"{"timeout":"1h"}"#);
        for (answer, limit) in [(session, Limit::Sessions), (put(server.http, "x"), Limit::Keys)] {
            assert_eq!((answer.status, &json(&answer)["code"]), (503, &"overloaded".into()));
            assert_eq!(json(&answer)["detail"], limit.to_string());
        }
        await_log(server, "--idempotency-keys");
    }
}

#[test]
fn every_limit_is_measured_and_has_the_default_of_the_table() {
    let (_turn, cluster) = (turn(), start(1, &["--available-memory", "16GiB"]));
    let server = &cluster.servers[0];
    let grpc = Grpc::connect(server.etcd()).unwrap();
    let _stream = grpc.stream("Watch/Watch");
    run(server, "put p/a 1");
    for quota in ["--bytes 100", "--prefix p/ --bytes 50 --keys 4", "--sessions 9"] {
        run(server, &format!("quota set {quota}"));
    }
    await_usage(server, "prefix_keys", [1.0, 4.0]);
    // Tokens are off, and this server votes.
    let absent = [Limit::TokenRate, Limit::TokenConnections, Limit::PassiveMemory];
    for row in Limit::ALL.iter().filter(|it| !absent.contains(it)).map(|it| it.row()) {
        let labels = [("limit", row.name)];
        let bound =
            wait_for(row.name, || value(&scrape(server.http), "copycat_limit_bound", &labels));
        assert!(row.default == 0 || bound == row.default as f64, "{}: {bound}", row.name);
    }
    let keys = native(server);
    let _watch = block_on(keys.watch("p/a").into_future()).unwrap();
    await_usage(server, "session_watches", [1.0, 1000.0]);
    await_usage(server, "token_sessions", [1.0, 9.0]);
    await_usage(server, "native_connections", [1.0, 4096.0]);
}
