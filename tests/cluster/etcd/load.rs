//! Large ranges, stalled clients, watches without a history, and many leases.

use super::client::Status;
use super::protection::await_metric;
use super::services::{Watches, alone, begin, below, clear, connect, grant, list, put};
use super::start;
use crate::budgets::metric;
use crate::harness::{Cluster, PATIENCE, ask, beside, copycat, get, json, turn, wait_for};
use copycat_etcd::messages::*;
use prost::Message;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

fn run(cluster: &Cluster, line: &str) -> String {
    let line = format!("{line} --endpoint http://{}", cluster.servers[0].http);
    let said = copycat(&line.split(' ').collect::<Vec<_>>());
    assert!(said.status.success() || line.starts_with("doctor"), "{}", said.err);
    said.out
}

#[test]
fn ranges_above_the_budget_are_served_and_stalled_readers_are_shed() {
    let (_turn, cluster) = (turn(), start(3, &["--bytes-out", "4MiB"]));
    let (at, value) = ((cluster.leader() + 1) % 3, "x".repeat(1_400_000));
    let [client, deaf] = [(); 2].map(|()| connect(&cluster, at));
    (0..12).for_each(|n| _ = put(&client, &format!("a/{n}"), &value));
    let all = RangeRequest { key: "a/".into(), range_end: "a0".into(), ..Default::default() };
    let mut unread = begin(&deaf, "KV/Range", &all);
    let labels = [("port", "etcd"), ("direction", "out")];
    await_metric(&cluster.servers[at], "copycat_budget_bytes", &labels, |held| held > 2e6);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            let (client, value) = (connect(&cluster, at), value.as_bytes());
            let whole = move || list(&client, "a").iter().filter(|kv| kv.value == value).count();
            scope.spawn(move || assert_eq!(whole(), 12));
        }
    });
    assert_eq!(unread.recv::<()>().unwrap_err().code, Status::LOST);
    await_metric(&cluster.servers[at], "copycat_budget_bytes", &labels, |held| held == 0.0);
}

#[test]
fn client_that_sends_without_reading_loses_its_stream() {
    let (_turn, cluster) = (turn(), start(1, &["--bytes-in", "8MiB"]));
    let [client, deaf] = [(); 2].map(|()| connect(&cluster, 0));
    let mut stalled = Watches::open(&deaf);
    stalled.create(below("a"));
    (0..5).for_each(|_| _ = put(&client, "a/k", &"x".repeat(1 << 20)));
    // An unknown field.
    let padding = RangeRequest { max_create_revision: 1, ..Default::default() }.encode_to_vec();
    let message = [&[0, 0, 0, 0x40, 0][..], &padding.repeat(8192)].concat();
    wait_for("full buffers", || {
        stalled.0.send_raw(message.repeat(64));
        let labels = [("port", "etcd"), ("direction", "in")];
        (metric(cluster.servers[0].http, "copycat_budget_full_total", &labels) > 0.0).then_some(())
    });
    let end = std::iter::repeat_with(|| stalled.0.recv::<()>()).find_map(Result::err).unwrap();
    // On a slow machine, the whole connection is shed first.
    assert_ne!(end.message, "timed out");
    put(&client, "a/k", &"x".repeat(1 << 20));
}

#[test]
fn watches_of_both_ports_need_no_history() {
    let (_turn, cluster) = (beside(), start(3, &[]));
    run(&cluster, "cluster settings --history-bytes 0");
    let at = (cluster.leader() + 1) % 3;
    let (client, http) = (connect(&cluster, at), cluster.servers[at].http);
    let start_revision = put(&client, "quiet/k", "old") + 1;
    let mut watches = Watches::open(&client);
    watches.create(WatchCreateRequest { prev_kv: true, ..below("a") });
    let socket = TcpStream::connect(http).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("Host: {http}\r\nAccept: text/event-stream");
    write!(&socket, "GET /v1/changes?prefix=a/ HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
    let mut pages =
        BufReader::new(socket).lines().map(Result::unwrap).filter(|it| it.starts_with("data:"));
    pages.next();
    (0..50).for_each(|n| _ = put(&client, &format!("a/{n}"), "v"));
    clear(&client, "a");
    put(&client, "other", "");
    assert_eq!(watches.drain(), [["0:>v"; 50], ["0:v>deleted"; 50]].concat().join(" "));
    let mut seen = 0;
    while seen < 100 {
        seen += pages.next().unwrap().matches("\"a/").count();
    }

    watches.create(WatchCreateRequest { start_revision, ..below("a") });
    assert!(watches.next().compact_revision > 0, "it has missed changes");
    watches.create(WatchCreateRequest { start_revision, ..below("quiet") });
    let resume = |it| get(http, &format!("/v1/changes?prefix={it}/&after={start_revision}")).status;
    assert_eq!(["a", "quiet"].map(resume), [410, 200]);
    put(&client, "quiet/k", "new");
    assert_eq!(watches.drain(), "2:>new");
}

#[test]
fn renewals_share_entries() {
    let (_turn, (cluster, client)) = (beside(), alone());
    grant(&client, 1..=20);
    let (before, mut stream) = (cluster.applied(0).unwrap(), client.stream("Lease/LeaseKeepAlive"));
    let ids = || (0..3000).map(|n| 1 + n % 21);
    ids().for_each(|id| stream.send(&LeaseKeepAliveRequest { id }));
    for id in ids() {
        let response: LeaseKeepAliveResponse = stream.recv().unwrap();
        assert_eq!((response.id, response.ttl), (id, if id <= 20 { 600 } else { 0 }));
    }
    assert!((3..300).contains(&(cluster.applied(0).unwrap() - before)));
}

#[test]
fn request_limit_is_a_flag_and_applies_after_unpacking() {
    let flags = ["--etcd-request-bytes", "6MiB", "--etcd-progress-interval", "100ms"];
    let (_turn, cluster) = (beside(), start(1, &flags));
    let client = connect(&cluster, 0);
    let send = |encoding, bytes, cut| {
        let request = PutRequest { key: "a/k".into(), value: vec![7; bytes], ..Default::default() };
        let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packer.write_all(&request.encode_to_vec()).unwrap();
        let mut packed = packer.finish().unwrap();
        packed.truncate(packed.len() - cut);
        let mut call = client.with("grpc-encoding", encoding).stream("KV/Put");
        call.send_raw(
            [&[1][..], &u32::try_from(packed.len()).unwrap().to_be_bytes(), &packed].concat(),
        );
        call.close();
        call.recv::<()>().map_or_else(|status| status.code, |()| 0)
    };
    put(&client, "a/k", &"x".repeat(5 << 20));
    assert_eq!([send("gzip", 5 << 20, 0), send("gzip", 7 << 20, 0)], [0, 3]);
    assert_eq!([send("gzip", 99, 9), send("snappy", 99, 0)], [13, 12]);
    assert!(list(&client, "a")[0].value == vec![7; 5 << 20]);
    let mut watches = Watches::open(&client);
    watches.create(WatchCreateRequest { progress_notify: true, ..below("a") });
    // At the default interval, these would outlast the wait.
    let mut count = 0;
    wait_for("notifications", || {
        count += usize::from(watches.next().events.is_empty());
        (count == 20).then_some(())
    });
}

#[test]
fn defaults_follow_the_memory_and_a_short_history_is_reported() {
    let (_turn, mut cluster) = (beside(), start(1, &["--available-memory", "2GiB"]));
    let http = cluster.servers[0].http;
    let bound = |limit| metric(http, "copycat_limit_bound", &[("limit", limit)]);
    let expect = |bounds: [u32; 2]| {
        wait_for("the bounds", || {
            (["sessions", "history_bytes"].map(bound) == bounds.map(f64::from)).then_some(())
        });
    };
    expect([32 * 8191, 256 << 20]);
    assert!(run(&cluster, "doctor").contains("ok       history"));
    run(&cluster, "cluster settings --sessions 65536 --history-bytes 1MiB");
    cluster.servers[0].stop();
    cluster.servers[0].start();
    cluster.wait_until_ready();
    (0..9).for_each(|_| _ = ask(http, "PUT", "/v1/kv/k", &[], &[0; 300_000]));
    await_metric(&cluster.servers[0], "copycat_history_full", &[], |it| it == 1.0);
    assert!(run(&cluster, "doctor").contains("under five minutes"));
    expect([65_536, 1 << 20]);
    for (sessions, bound) in [("8191", 8191), ("auto", 32 * 8191)] {
        run(&cluster, &format!("cluster settings --sessions {sessions}"));
        expect([bound, 1 << 20]);
    }
    assert!(json(&get(http, "/v1/cluster/settings")).to_string().contains("262112"));
}

#[test]
fn writes_with_long_responses_wait_for_space_before_they_are_applied() {
    let (_turn, cluster) = (turn(), start(1, &["--bytes-out", "2MiB"]));
    put(&connect(&cluster, 0), "a/k", &"x".repeat(1 << 20));
    let request =
        &PutRequest { key: "a/k".into(), prev_kv: true, ignore_value: true, ..Default::default() };
    let client = connect(&cluster, 0);
    std::thread::scope(|scope| {
        for mut call in [(); 12].map(|()| begin(&client, "KV/Put", request)) {
            scope.spawn(move || assert!(call.recv::<PutResponse>().unwrap().prev_kv.is_some()));
        }
    });
    let grpc = [("Content-Type", "application/grpc")];
    let answer = ask(cluster.servers[0].etcd(), "POST", "/etcdserverpb.KV/Range", &grpc, &[0; 5]);
    assert_eq!(answer.header("grpc-accept-encoding"), Some("gzip"));
}

#[test]
fn leases_that_are_renewed_in_turn_stay() {
    let (_turn, (_cluster, client)) = (turn(), alone());
    let mut streams = Vec::from_iter((0..250).map(|_| client.stream("Lease/LeaseKeepAlive")));
    for id in 1..=250 {
        client
            .call::<LeaseGrantResponse>("Lease/LeaseGrant", &LeaseGrantRequest { id, ttl: 12 })
            .unwrap();
    }
    for _ in 0..3 {
        for (id, stream) in (1..).zip(&mut streams) {
            stream.send(&LeaseKeepAliveRequest { id });
            assert_eq!(stream.recv::<LeaseKeepAliveResponse>().unwrap().ttl, 12);
        }
        std::thread::sleep(std::time::Duration::from_millis(300));
    }
}
