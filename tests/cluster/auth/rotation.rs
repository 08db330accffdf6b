//! New secrets for a token, and the warnings before a token expires.

use super::{Caller, below, closed, native};
use crate::etcd::client::{Grpc, Stream};
use crate::harness::{Cluster, Server, beside, copycat, json, wait_for};
use async_std::task::block_on;
use copycat::Keys;
use copycat_etcd::messages::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use serde_json::{Value, json};
use std::thread::{self, JoinHandle};

const UNAUTHENTICATED: i32 = 16;

/// A caller's waits, stream and connection on the three ports.
pub(super) struct Open(Vec<JoinHandle<u16>>, Stream, Keys);

/// Writes on each port, and begins waits and a stream that nothing else will end.
pub(super) fn open_everywhere(cluster: &Cluster, caller: &Caller) -> Open {
    let etcd = Grpc::connect(cluster.servers[0].etcd()).unwrap().with("token", &caller.secret);
    let keys = native::connect(cluster, caller).unwrap();
    caller.done("PUT /v1/kv/app/k http");
    etcd.call::<()>("KV/Put", &PutRequest { key: "app/k".into(), ..Default::default() }).unwrap();
    block_on(keys.put("app/k", "native").into_future()).unwrap();
    let (mut watch, key) = (etcd.stream("Watch/Watch"), "app/quiet".into());
    let create_request = Some(WatchCreateRequest { key, ..Default::default() });
    watch.send(&WatchRequest { create_request, ..Default::default() });
    assert!(watch.recv::<WatchResponse>().unwrap().created);
    let waits = ["kv/app/quiet?", "locks/app%2Fquiet?", "changes?prefix=app/quiet&"].map(|path| {
        let caller = caller.clone();
        thread::spawn(move || caller.send(&format!("GET /v1/{path}wait=5m")).status)
    });
    caller.send("GET /v1/kv/app/quiet?wait=300ms");
    Open(waits.into(), watch, keys)
}

pub(super) fn assert_refused_everywhere(caller: &Caller, Open(waits, mut watch, keys): Open) {
    assert_eq!(Vec::from_iter(waits.into_iter().map(|it| it.join().unwrap())), [401; 3]);
    assert_eq!(watch.recv::<WatchResponse>().unwrap_err().code, UNAUTHENTICATED);
    assert!(block_on(keys.put("app/k", "late").into_future()).is_err());
    assert_eq!(caller.send("GET /v1/kv/app/k").status, 401);
}

impl Caller {
    fn rotate(&self, other: &Self, asked: &Value) -> Self {
        self.created(&format!("POST /v1/auth/tokens/{}/rotate {asked}", other.id))
    }
}

#[test]
fn old_secret_ends_with_its_streams_and_waits_on_all_ports() {
    let _turn = beside();
    let (cluster, admin) = closed(3, &["--etcd", "{free}", "--election-timeout", "3s"]);
    let mut user = admin.grant("user", &below("app/", "write"));
    for grace in ["0s", "2s"] {
        let open = open_everywhere(&cluster, &user);
        let new = admin.rotate(&user, &json!({ "grace": grace }));
        assert_refused_everywhere(&user, open);
        assert_eq!(new.send("GET /v1/kv/app/k").text(), "native");
        user = new;
    }
}

#[test]
fn sessions_locks_and_retries_outlast_rotations_and_a_restart() {
    let _turn = beside();
    let (mut cluster, admin) = closed(3, &[]);
    let first = admin.grant("user", &below("app/", "write"));
    let session = first.session();
    let held = first.done(&format!("PUT /v1/locks/app%2Fl?session={session}"))["token"].take();
    let add = |caller: &Caller| {
        let once = || caller.once("POST /v1/kv/app/n?add=1", &[("Idempotency-Key", "a")]);
        wait_for("the sum", || Some(once()).filter(|it| it.status < 300));
    };
    add(&first);
    let second = admin.rotate(&first, &json!({}));
    let grace = admin.done(&format!("GET /v1/auth/tokens/{}", first.id))["grace_ms"].take();
    assert!((3_500_000..=3_600_000).contains(&grace.as_u64().unwrap()), "{grace}");
    // The new secret's request makes its server learn of the rotation.
    let [new, old] =
        [&second, &first].map(|it| it.done("GET /v1/auth/self")["expires_in_ms"].take());
    assert!(new.is_null() && (1..=3_600_000).contains(&old.as_u64().unwrap()), "{new}, {old}");
    admin.done("POST /v1/snapshots");
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    [&first, &second].into_iter().for_each(add);

    let third = admin.rotate(&first, &json!({ "grace": "0s" }));
    for at in cluster.addresses() {
        let statuses =
            [&first, &second, &third].map(|it| it.at(at).send("GET /v1/kv/app/n").status);
        assert_eq!(statuses, [401, 401, 200]);
    }
    add(&third);
    third.done(&format!("POST /v1/sessions/{session}/keep-alive"));
    third.done(&format!("PUT /v1/kv/app/k?lock=app/l&token={held} fenced"));
    assert_eq!((third.id, third.done("GET /v1/kv/app/n")), (first.id, json!(1)));
    let last = format!(r#"POST /v1/auth/tokens/{}/rotate {{"ttl":"1h"}}"#, admin.id);
    assert_eq!(json(&admin.send(&last))["code"], "auth_conflict");
}

#[test]
fn token_in_use_is_reported_before_it_expires() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let [used, idle] = ["used", "idle"]
        .map(|name| admin.token(&json!({ "name": name, "roles": ["admin"], "ttl": "2h" })));
    used.done("GET /v1/kv");
    let shown = |it: &Caller| admin.done(&format!("GET /v1/auth/tokens/{}", it.id));
    let [created, last] = ["created_at_ms", "last_used_at_ms"].map(|it| shown(&used)[it].as_u64());
    assert!(created.is_some() && last >= created && shown(&idle)["last_used_at_ms"].is_null());
    let warnings = || {
        let line = ["doctor", "--endpoint", &admin.at.to_string(), "--token", &admin.secret];
        let (doctor, metrics) = (copycat(&line).out, admin.send("GET /metrics").text());
        ["used", "idle"].map(|name| {
            let metric = format!("copycat_token_expires_in_seconds{{token=\"{name}\"}}");
            (doctor.contains(&format!("({name}) is in use")), metrics.contains(&metric))
        })
    };
    assert_eq!(warnings(), [(true, true), (false, false)]);
    admin.rotate(&used, &json!({ "ttl": "90d" }));
    assert_eq!(warnings(), [(false, false); 2]);
}

#[test]
fn last_admin_keeps_its_old_secret_for_a_minute_at_least() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let rotate =
        |grace| format!(r#"POST /v1/auth/tokens/{}/rotate {{"grace":"{grace}"}}"#, admin.id);
    let refused = admin.send(&rotate("59s"));
    assert!(refused.status == 409 && refused.text().contains("second admin"), "{}", refused.text());
    admin.done(&rotate("1m"));
    admin.token(&json!({ "name": "second", "roles": ["admin"] })).done(&rotate("0s"));
}
