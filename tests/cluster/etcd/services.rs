//! Watches, locks, elections and the JSON gateway.

use super::client::{Grpc, Status, Stream};
use super::start;
use crate::harness::{Cluster, PATIENCE, ask, beside, get, json, wait_for};
use crate::retrying_client::{BRISK, set_election_timeout};
use copycat_etcd::messages::*;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const LOCK: &str = "/v3lockpb.Lock/Lock";

pub(super) fn connect(cluster: &Cluster, at: usize) -> Grpc {
    Grpc::connect(cluster.servers[at].etcd()).unwrap()
}

pub(super) fn alone() -> (Cluster, Grpc) {
    let cluster = start(1, &[]);
    let client = connect(&cluster, 0);
    (cluster, client)
}

fn status(code: i32, message: &str) -> Status {
    Status { code, message: message.into() }
}

fn try_put(client: &Grpc, key: &str, value: &str) -> Result<i64, Status> {
    let request = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    Ok(client.call::<PutResponse>("KV/Put", &request)?.header.unwrap().revision)
}

pub(super) fn put(client: &Grpc, key: &str, value: &str) -> i64 {
    try_put(client, key, value).unwrap()
}

/// Returns the bounds of the keys in a folder.
fn bounds(folder: &str) -> (Vec<u8>, Vec<u8>) {
    (format!("{folder}/").into(), format!("{folder}0").into())
}

pub(super) fn clear(client: &Grpc, folder: &str) {
    let (key, range_end) = bounds(folder);
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    client.call::<Empty>("KV/DeleteRange", &request).unwrap();
}

pub(super) fn list(client: &Grpc, folder: &str) -> Vec<KeyValue> {
    let (key, range_end) = bounds(folder);
    let request = RangeRequest { key, range_end, ..Default::default() };
    client.call::<RangeResponse>("KV/Range", &request).unwrap().kvs
}

fn wait_for_keys(client: &Grpc, folder: &str, count: usize) {
    wait_for("the keys", || (list(client, folder).len() == count).then_some(()));
}

pub(super) fn grant(client: &Grpc, ids: impl IntoIterator<Item = i64>) {
    for id in ids {
        client.call::<Empty>("Lease/LeaseGrant", &LeaseGrantRequest { id, ttl: 600 }).unwrap();
    }
}

pub(super) fn begin(client: &Grpc, method: &str, request: &impl prost::Message) -> Stream {
    let stream = client.stream(method);
    stream.send(request);
    stream.close();
    stream
}

pub(super) fn below(folder: &str) -> WatchCreateRequest {
    let (key, range_end) = bounds(folder);
    WatchCreateRequest { key, range_end, ..Default::default() }
}

pub(super) struct Watches(pub(super) Stream);

impl Watches {
    pub(super) fn open(client: &Grpc) -> Self {
        Self(client.stream("Watch/Watch"))
    }

    pub(super) fn next(&mut self) -> WatchResponse {
        self.0.recv().unwrap()
    }

    pub(super) fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.0.send(&WatchRequest { create_request: Some(request), ..Default::default() });
        let response = self.next();
        assert!(response.created, "{response:?}");
        response
    }

    /// Requests progress. Returns its revision, and the events before it with their watches' ids.
    pub(super) fn progress(&mut self) -> (i64, Vec<(i64, Event)>) {
        self.0.send(&WatchRequest { progress_request: Some(Empty {}), ..Default::default() });
        let mut events = Vec::new();
        loop {
            let response = self.next();
            assert!(!response.canceled, "{response:?}");
            if response.watch_id == -1 {
                return (response.header.unwrap().revision, events);
            }
            events.extend(response.events.into_iter().map(|event| (response.watch_id, event)));
        }
    }

    /// Returns the outstanding events as `ID:PREVIOUS>VALUE`, watch by watch.
    pub(super) fn drain(&mut self) -> String {
        let value = |kv: Option<KeyValue>| String::from_utf8(kv.unwrap_or_default().value).unwrap();
        let mut events = self.progress().1;
        events.sort_by_key(|(id, _)| *id);
        let texts = events.into_iter().map(|(id, event)| {
            let new = if event.r#type == 1 { "deleted".into() } else { value(event.kv) };
            format!("{id}:{}>{new}", value(event.prev_kv))
        });
        texts.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn watches_have_ids_filters_starts_and_ends() {
    let _turn = beside();
    let (_cluster, client) = alone();
    let first = put(&client, "a/k", "1");
    let mut watches = Watches::open(&client);
    for (request, id) in [
        (WatchCreateRequest { watch_id: 1, prev_kv: true, ..below("a") }, 1),
        (WatchCreateRequest { filters: vec![0], ..below("a") }, 0),
        (WatchCreateRequest { start_revision: i64::MAX, ..below("a") }, 2),
        (WatchCreateRequest { watch_id: 1, ..below("b") }, -1),
        (WatchCreateRequest { key: "z".into(), ..below("a") }, -1),
        (WatchCreateRequest { start_revision: first, filters: vec![1], ..below("a") }, 3),
    ] {
        let response = watches.create(request);
        assert_eq!((response.watch_id, response.canceled), (id, id == -1));
    }
    // Progress would take the watch of the future back, so there is none until that has ended.
    watches.0.send(&WatchRequest { progress_request: Some(Empty {}), ..Default::default() });
    let cancel_request = Some(WatchCancelRequest { watch_id: 2 });
    watches.0.send(&WatchRequest { cancel_request, ..Default::default() });
    assert_eq!([(); 2].map(|()| watches.next().watch_id), [3, 2]);
    put(&client, "a/k", "2");
    clear(&client, "a");
    assert_eq!(watches.drain(), "0:>deleted 1:1>2 1:2>deleted 3:>2");
    for watch_id in [99, 3] {
        let cancel_request = Some(WatchCancelRequest { watch_id });
        watches.0.send(&WatchRequest { cancel_request, ..Default::default() });
    }
    assert!(matches!(watches.next(), WatchResponse { watch_id: 3, canceled: true, .. }));
    put(&client, "a/k", "3");
    assert_eq!(watches.drain(), "1:>3");
}

#[test]
fn progress_divides_the_events_of_all_watches() {
    let _turn = beside();
    let (_cluster, client) = alone();
    let mut watches = Watches::open(&client);
    watches.create(below("0"));
    watches.create(below("1"));
    let write = move || (0..200).map(|n| put(&client, &format!("{}/k", n % 2), "")).collect();
    let writer = std::thread::spawn::<_, Vec<i64>>(write);
    let (mut seen, mut reported, mut is_last) = (Vec::new(), 0, false);
    while !is_last {
        is_last = writer.is_finished();
        let (revision, events) = watches.progress();
        for at in events.into_iter().map(|(_, event)| event.kv.unwrap().mod_revision) {
            assert!(reported < at && at <= revision, "{at} between {reported} and {revision}");
            seen.push(at);
        }
        reported = revision;
    }
    seen.sort_unstable();
    assert_eq!(seen, writer.join().unwrap());
}

#[test]
fn quiet_watch_outlives_compaction_and_gets_progress() {
    let _turn = beside();
    let (_cluster, client) = alone();
    let (mut quiet, mut notified) = (Watches::open(&client), Watches::open(&client));
    quiet.create(below("quiet"));
    let revisions: Vec<i64> = (0..10).map(|_| put(&client, "busy/k", "")).collect();
    let revision = revisions[9];
    client.call::<Empty>("KV/Compact", &CompactionRequest { revision, physical: true }).unwrap();
    assert_eq!(quiet.progress(), (revision, vec![]));
    quiet.create(WatchCreateRequest { start_revision: revisions[8], ..below("quiet") });
    let end = quiet.next();
    assert_eq!((end.watch_id, end.canceled, end.compact_revision), (1, true, revision));
    let last = put(&client, "quiet/k", "1");
    assert_eq!(quiet.drain(), "0:>1");
    notified.create(WatchCreateRequest { progress_notify: true, ..below("quiet") });
    let WatchResponse { watch_id, header, events, .. } = notified.next();
    assert_eq!((watch_id, header.unwrap().revision, events), (0, last, vec![]));
}

#[test]
fn revision_is_only_split_into_requested_fragments() {
    let _turn = beside();
    let (_cluster, client) = alone();
    for n in 0..5 {
        put(&client, &format!("a/{n}"), &"x".repeat(1 << 20));
    }
    let mut watches = Watches::open(&client);
    for fragment in [false, true] {
        watches.create(WatchCreateRequest { prev_kv: true, fragment, ..below("a") });
    }
    clear(&client, "a");
    let more = (1, 1, true);
    for expected in [(0, 5, false), more, more, more, more, (1, 1, false)] {
        let response = watches.next();
        assert_eq!((response.watch_id, response.events.len(), response.fragment), expected);
    }
}

#[test]
fn watch_misses_nothing_when_the_leader_is_killed() {
    let _turn = beside();
    let mut cluster = start(3, &[]);
    let leader = cluster.leader();
    let [old, second, third] = [0, 1, 2].map(|n| connect(&cluster, (leader + n) % 3));
    put(&old, "a/before", "");
    let mut staying = Watches::open(&second);
    staying.create(below("a"));
    let start_revision = put(&old, "a/k", "1") + 1;
    put(&old, "a/k", "2");
    cluster.servers[leader].kill();
    wait_for("a leader", || try_put(&third, "other", "").ok());
    put(&third, "a/k", "3");
    assert_eq!(staying.drain(), "0:>1 0:>2 0:>3");
    let strict = third.with("hasleader", "true");
    let mut resumed = Watches::open(&strict);
    resumed.create(WatchCreateRequest { start_revision, ..below("a") });
    assert_eq!(resumed.drain(), "0:>2 0:>3");

    set_election_timeout(&[1, 2].map(|n| cluster.servers[(leader + n) % 3].http), BRISK);
    cluster.servers[(leader + 1) % 3].kill();
    let unknown = try_put(&third.with("grpc-timeout", "50m"), "other", "").unwrap_err();
    assert_eq!(unknown.code, 14, "Go clients retry a write on DeadlineExceeded: {unknown:?}");
    assert_eq!(resumed.0.recv::<Empty>(), Err(status(14, "etcdserver: no leader")));
    assert_eq!(try_put(&strict, "other", ""), Err(status(14, "etcdserver: no leader")));
    assert_eq!(get(cluster.servers[(leader + 2) % 3].etcd(), "/health").status, 503);
}

#[test]
fn lock_queues_behind_a_client_recipe_and_forgets_cancelled_waiters() {
    let _turn = beside();
    let (_cluster, client) = alone();
    grant(&client, 10..15);
    put(&client, "l/recipe", "");
    let request = |lease| LockRequest { name: "l".into(), lease };
    let [cancelled, mut first, mut expired, mut second] = [0_u8, 1, 2, 3].map(|n| {
        let call = begin(&client, LOCK, &request(10 + i64::from(n)));
        wait_for_keys(&client, "l", 2 + usize::from(n));
        call
    });
    drop(cancelled);
    let late = client.with("grpc-timeout", "200m").call::<Empty>(LOCK, &request(14));
    assert_eq!(late, Err(status(4, "context deadline exceeded")));
    client.call::<Empty>("Lease/LeaseRevoke", &LeaseRevokeRequest { id: 12 }).unwrap();
    assert_eq!(expired.recv::<Empty>(), Err(status(2, "mutex: session is expired")));
    wait_for_keys(&client, "l", 3);
    let mut key = b"l/recipe".to_vec();
    for (waiter, own) in [(&mut first, b"l/b"), (&mut second, b"l/d")] {
        assert_eq!(waiter.recv_within::<Empty>(Duration::from_millis(100)), None);
        client.call::<Empty>("/v3lockpb.Lock/Unlock", &UnlockRequest { key }).unwrap();
        key = waiter.recv::<LockResponse>().unwrap().key;
        assert_eq!(key, own);
    }
    assert_eq!(client.call::<LockResponse>(LOCK, &request(13)).unwrap().key, key);
}

#[test]
fn election_is_observed_through_proclamations_and_resignation() {
    let _turn = beside();
    let (_cluster, client) = alone();
    grant(&client, [1, 2]);
    let path = |method: &str| format!("/v3electionpb.Election/{method}");
    let name = LeaderRequest { name: "e".into() };
    let current = || client.call::<LeaderResponse>(&path("Leader"), &name);
    assert_eq!(current(), Err(status(2, "election: no leader")));
    let mut observer = begin(&client, &path("Observe"), &name);
    let mut observed = || observer.recv::<LeaderResponse>().unwrap().kv.unwrap().value;
    let campaign = |lease, value: &str| {
        let request = CampaignRequest { name: "e".into(), lease, value: value.into() };
        begin(&client, &path("Campaign"), &request)
    };
    let leader = campaign(1, "a").recv::<CampaignResponse>().unwrap().leader;
    assert_eq!(observed(), b"a");
    let mut rival = campaign(2, "z");
    wait_for_keys(&client, "e", 2);
    let proclaim = |value: &str| {
        let request = ProclaimRequest { leader: leader.clone(), value: value.into() };
        client.call::<Empty>(&path("Proclaim"), &request)
    };
    proclaim("b").and(proclaim("c")).unwrap();
    client.call::<Empty>(&path("Resign"), &ResignRequest { leader: leader.clone() }).unwrap();
    assert_eq!([observed(), observed(), observed()], [b"b", b"c", b"z"]);
    assert_eq!(rival.recv::<CampaignResponse>().unwrap().leader.unwrap().key, b"e/2");
    assert_eq!(proclaim("d"), Err(status(2, "election: not leader")));
    assert_eq!(current().unwrap().kv.unwrap().value, b"z");
}

#[test]
fn gateway_takes_all_forms_and_answers_in_etcds() {
    let _turn = beside();
    let cluster = start(1, &[]);
    let check = |path: &str, body: &str, code: u16, pointer: &str, expected: Value| {
        let answer = ask(cluster.servers[0].etcd(), "POST", path, &[], body.as_bytes());
        let found = json(&answer).pointer(pointer).cloned().unwrap_or_default();
        assert_eq!((answer.status, found), (code, expected), "{path}: {}", answer.text());
    };
    check("/v3/lease/grant", r#"{"ID":7,"TTL":"600"}"#, 200, "/TTL", json!("600"));
    let loose = r#" {"key":"-_8","value":null,"lease":7,"other":["}\""]} "#;
    check("/v3beta/kv/put", loose, 200, "/prev_kv", Value::Null);
    let range = r#"{"key":"AA==","rangeEnd":"AA==","sort_order":"DESCEND","sortTarget":3}"#;
    check("/v3alpha/kv/range", range, 200, "/kvs/0/key", json!("+/8="));
    check("/v3/kv/range", range, 200, "/kvs/0/value", Value::Null);
    let txn = r#"{"compare":[{"key":"+/8=","target":"LEASE","lease":"7"}]}"#;
    check("/v3/kv/txn", txn, 200, "/succeeded", json!(true));
    check("/v3/kv/lease/timetolive", r#"{"ID":8}"#, 200, "/TTL", json!("-1"));
    check("/v3/lease/keepalive", r#"{"ID":7}"#, 200, "/result/TTL", json!("600"));
    check("/v3/lease/keepalive", r#"{"ID":8}"#, 200, "/result/TTL", Value::Null);
    check("/v3/lease/keepalive", "{", 400, "/error/grpc_code", json!(3));
    let text = "etcdserver: key is not provided";
    check("/v3/kv/put", "", 400, "", json!({"error": text, "code": 3, "message": text}));
    check("/v3/kv/put", r#"{"key":"!"}"#, 400, "/error", json!("key: illegal base64 data"));
    let text = "Copycat does not serve this etcd call: use `copycat doctor`";
    check("/v3/maintenance/hash", "{}", 501, "/error", json!(text));
}

#[test]
fn gateway_streams_both_ways_with_one_chunk_for_each_response() {
    let _turn = beside();
    let (cluster, client) = alone();
    let address = cluster.servers[0].etcd();
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("Host: {address}\r\nTransfer-Encoding: chunked");
    write!(&socket, "POST /v3/watch HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
    let send = |text: &str| write!(&socket, "{:x}\r\n{text}\r\n", text.len()).unwrap();
    send(r#"{"create_request":{"key":"YQ=="}}{"create_requ"#);
    let mut reader = BufReader::new(&socket);
    assert!(reader.by_ref().lines().any(|line| line.unwrap().is_empty()));
    let mut chunk = || {
        let length = reader.by_ref().lines().next().unwrap().unwrap();
        let mut bytes = vec![0; usize::from_str_radix(&length, 16).unwrap() + 2];
        reader.read_exact(&mut bytes).unwrap();
        serde_json::from_slice::<Value>(&bytes).unwrap()["result"].take()
    };
    assert_eq!(chunk()["created"], true);
    send(r#"est":{"key":"YQ=="}}"#);
    assert_eq!(chunk()["watch_id"], "1");
    send("");
    let at = put(&client, "a", "").to_string();
    let kv = json!({"key": "YQ==", "create_revision": at, "mod_revision": at, "version": "1"});
    for _ in 0..2 {
        assert_eq!(chunk()["events"], json!([{"kv": kv}]));
    }
}

#[test]
fn both_apis_share_keys_events_and_undo() {
    let _turn = beside();
    let (cluster, client) = alone();
    let http = cluster.servers[0].http;
    let mut watches = Watches::open(&client);
    watches.create(WatchCreateRequest { prev_kv: true, ..below("a") });
    ask(http, "PUT", "/v1/kv/a/k", &[], b"native");
    let index = put(&client, "a/k", "etcd");
    let found = get(http, "/v1/kv/a/k");
    assert_eq!(found.text(), "etcd");
    assert_eq!(found.header("content-type"), Some("text/plain; charset=utf-8"));
    let (headers, undo) = ([("content-type", "application/json")], json!({"index": index}));
    assert_eq!(ask(http, "POST", "/v1/undo", &headers, undo.to_string().as_bytes()).status, 200);
    assert_eq!(list(&client, "a")[0].value, b"native");
    assert_eq!(watches.drain(), "0:>native 0:native>etcd 0:etcd>native");
}

#[test]
fn raised_alarm_refuses_puts_on_all_servers_until_it_is_disarmed() {
    let _turn = beside();
    let cluster = start(3, &[]);
    let [first, second] = [0, 1].map(|at| connect(&cluster, at));
    let alarm = |client: &Grpc, action| {
        let request = AlarmRequest { action, member_id: 9, alarm: 1 };
        client.call::<AlarmResponse>("Maintenance/Alarm", &request).unwrap().alarms
    };
    let raised = [AlarmMember { member_id: 9, alarm: 1 }];
    assert_eq!(alarm(&first, 1), raised);
    assert_eq!(alarm(&second, 0), raised);
    let no_space = status(8, "etcdserver: mvcc: database space exceeded");
    assert_eq!(try_put(&second, "a/1", ""), Err(no_space));
    assert_eq!(get(cluster.servers[1].etcd(), "/health").status, 503);
    assert_eq!(alarm(&second, 2), raised);
    assert_eq!((alarm(&first, 2), alarm(&first, 0)), (vec![], vec![]));
    put(&first, "a/1", "");
}

#[test]
fn streams_of_one_range_outlast_compactions_and_get_their_own_events() {
    let _turn = beside();
    let (_cluster, client) = alone();
    put(&client, "a/1", "0");
    let mut streams = [false, true, false, true].map(|prev_kv| {
        let mut watches = Watches::open(&client);
        watches.create(WatchCreateRequest { prev_kv, ..below("a") });
        (watches, prev_kv)
    });
    for round in 1..10 {
        streams.iter_mut().for_each(|(watches, _)| assert_eq!(watches.drain(), ""));
        put(&client, "b", "");
        let request = CompactionRequest { revision: put(&client, "b", ""), ..Default::default() };
        client.call::<Empty>("KV/Compact", &request).unwrap();
        assert_eq!(streams[0].0.drain(), "");
        put(&client, "a/1", &round.to_string());
        for (watches, prev_kv) in &mut streams {
            let previous = if *prev_kv { (round - 1).to_string() } else { String::new() };
            assert_eq!(watches.drain(), format!("0:{previous}>{round}"));
        }
    }
}
