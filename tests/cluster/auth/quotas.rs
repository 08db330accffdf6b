//! Quotas, for callers with and without tokens.

use super::{Caller, below, closed, native};
use crate::harness::{Cluster, Directory, beside, copycat, json, turn, wait_for};
use crate::retrying_client::{STEADY, set_election_timeout};
use async_std::task::block_on;
use copycat::Error;
use copycat::store::{Exceeded, QuotaLimit};
use copycat_testkit::http::Answer;
use serde_json::{Value, json};
use std::thread;

#[track_caller]
fn refused(answer: &Answer, quota: &str) -> Value {
    assert_eq!(answer.status, 507, "{}", answer.text());
    let problem = json(answer);
    assert_eq!([&problem["quota"], &problem["outcome"]], [quota, "not_applied"]);
    problem
}

#[test]
fn concurrent_writers_at_all_members_fill_a_quota_exactly() {
    let _turn = turn();
    let cluster = Cluster::start();
    set_election_timeout(&cluster.addresses(), STEADY);
    let follower = cluster.servers[(cluster.leader() + 1) % 3].http;
    let admin = Caller::anonymous(follower).created(r#"POST /v1/auth {"enabled":true}"#);
    admin.done(r#"PUT /v1/quotas {"prefix":"q/","keys":25}"#);
    let write = |writer: usize, caller: Caller| {
        let answers = (0..6).map(|n| caller.send(&format!("PUT /v1/kv/q/{writer}.{n} v")));
        let failed = answers.filter(|answer| answer.status >= 300);
        failed.map(|answer| refused(&answer, "prefix_keys")).collect::<Vec<_>>()
    };
    let callers = cluster.addresses().repeat(4).into_iter().map(|at| admin.at(at)).enumerate();
    let writers: Vec<_> = callers.map(|(n, it)| thread::spawn(move || write(n, it))).collect();
    let problems: Vec<_> = writers.into_iter().flat_map(|it| it.join().unwrap()).collect();
    assert_eq!(problems.len(), 12 * 6 - 25);
    assert!(problems.iter().all(|it| it["prefix"] == "q/" && it["used"] == 25));
    assert_eq!(admin.done("GET /v1/kv?count")["count"], 25);
    admin.done("PUT /v1/kv/elsewhere v");

    let numbered = format!("PUT /v1/kv/q/numbered?session={} v", admin.session());
    let keyed = ("PUT /v1/kv/q/keyed v", ("Idempotency-Key", "same"));
    for (request, header) in [keyed, (&numbered, ("Copycat-Sequence", "1"))] {
        let once = || Some(admin.once(request, &[header]));
        let send = || wait_for(request, || once().filter(|it| !matches!(it.status, 503 | 504)));
        refused(&send(), "prefix_keys");
        admin.done("DELETE /v1/kv?prefix=q/&limit=1");
        assert_eq!([send().status, send().status], [201, 201], "{request}");
    }
}

#[test]
fn data_above_a_quota_opens_and_only_growth_is_refused() {
    let _turn = beside();
    let (mut cluster, admin) = closed(1, &[]);
    let session = admin.session();
    admin.done(&format!("PUT /v1/locks/l?session={session}"));
    admin.done("PUT /v1/kv/a 123456789");
    admin.done(r#"PUT /v1/quotas {"bytes":5}"#);
    // The first start replays the log, and the second loads a snapshot.
    for _ in 0..2 {
        cluster.servers[0].kill();
        cluster.servers[0].start();
        cluster.wait_until_ready();
        let problem = refused(&admin.send("PUT /v1/kv/b 1"), "bytes");
        assert_eq!([&problem["used"], &problem["limit"]], [10, 5]);
        assert_eq!(admin.done("GET /v1/kv/a"), 123_456_789);
        admin.done("POST /v1/snapshots");
    }
    admin.done(&format!("POST /v1/sessions/{session}/keep-alive"));
    admin.done(&format!("DELETE /v1/locks/l?session={session}"));
    admin.done("PUT /v1/kv/a 987654321");
    let keys = native::connect(&cluster, &admin).unwrap();
    let exceeded = Exceeded { limit: QuotaLimit::Bytes, most: 5, used: 10 };
    assert_eq!(block_on(keys.put("b", "1").into_future()).err(), Some(Error::Quota(exceeded)));
    block_on(keys.delete("a").into_future()).unwrap();
    block_on(keys.put("b", "1").into_future()).unwrap();
}

#[test]
fn sessions_are_limited_per_token_and_the_change_is_audited() {
    let (_turn, directory) = (beside(), Directory::new());
    let file = directory.join("audit");
    let (cluster, admin) = closed(1, &["--audit", file.to_str().unwrap()]);
    let [web, job] = ["web", "job"].map(|name| admin.grant(name, &below("", "write")));
    admin.done(r#"PUT /v1/quotas {"sessions":1}"#);
    admin.done(r#"PUT /v1/quotas {"sessions":2,"token":"web"}"#);
    let [first, ..] = [&web, &web, &job, &admin].map(Caller::session);
    for (caller, limit) in [(&web, 2), (&job, 1)] {
        assert_eq!(refused(&caller.send("POST /v1/sessions"), "sessions")["limit"], limit);
    }
    let exceeded = Exceeded { limit: QuotaLimit::Sessions, most: 2, used: 2 };
    assert_eq!(native::connect(&cluster, &web).err(), Some(Error::Quota(exceeded)));
    web.done(&format!("DELETE /v1/sessions/{first}"));
    web.session();
    let expected = json!([{ "token": "web", "sessions": { "used": 2, "limit": 2 } }]);
    assert_eq!(admin.done("GET /v1/quotas")["tokens"], expected);
    wait_for("the audit record", || {
        let text = std::fs::read_to_string(&file).ok()?;
        let mut lines = text.lines().flat_map(serde_json::from_str::<Value>);
        lines.find(|line| line["name"] == "web" && line["sessions"] == "2")
    });
}

#[test]
fn the_smallest_member_limits_the_data() {
    let _turn = turn();
    let cluster = Cluster::start_with(&["--available-memory", "{id}6MiB"], |_, _, _| {});
    let callers: Vec<_> = cluster.addresses().into_iter().map(Caller::anonymous).collect();
    for caller in &callers {
        let is_known = || caller.done("GET /v1/quotas")["memory"]["limit"] == 4 << 20;
        wait_for("the lowest limit", || is_known().then_some(()));
    }
    let put = |key| format!("POST /v1/transactions {}", crate::values::heavy(key));
    for key in 0..3 {
        callers[0].done(&put(key));
    }
    for caller in &callers {
        assert_eq!(refused(&caller.send(&put(3)), "memory")["limit"], 4 << 20);
    }
    let metrics = || callers[0].send("GET /metrics").text();
    wait_for("the metric", || metrics().find("_memory_quota_bytes 4194304\n"));
    callers[0].done("DELETE /v1/kv?prefix=0");
    callers[0].done(&put(3));
}

#[test]
#[cfg(target_os = "linux")]
fn a_resource_limit_sets_the_memory_quota() {
    use rustix::process::{Resource, Rlimit, prlimit};
    let _turn = beside();
    let (cluster, admin) = closed(1, &[]);
    let quota = || admin.done("GET /v1/quotas")["memory"]["limit"].as_u64().unwrap();
    let lower = quota() - 4096;
    let limit = Rlimit { current: Some(4 * lower), maximum: Some(4 * lower) };
    prlimit(Some(cluster.servers[0].process().pid()), Resource::Data, limit).unwrap();
    wait_for("the lower quota", || (quota() == lower).then_some(()));
}

#[test]
fn the_command_line_sets_shows_and_removes_quotas() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    // The doctor would report an election as a fault.
    set_election_timeout(&cluster.addresses(), STEADY);
    let run = |line: &str, code| {
        let line = format!("{line} --endpoint {}", cluster.servers[0].http);
        let said = copycat(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(said.status.code(), Some(code), "{line}: {}{}", said.out, said.err);
        said.out + &said.err
    };
    let shown = || serde_json::from_str::<Value>(&run("quota show --json", 0)).unwrap();
    for set in ["--bytes 1.5GB", "--prefix a --bytes 2kib", "--prefix a --keys 1", "--sessions 3"] {
        run(&format!("quota set {set}"), 0);
    }
    for bad in ["--bytes=-1", "--bytes lots", "--keys 1", "--prefix a", "--for-token a --bytes 1"] {
        run(&format!("quota set {bad}"), 2);
    }
    assert_eq!(shown()["bytes"]["limit"], 1_500_000_000);
    assert_eq!(shown()["prefixes"][0]["bytes"]["limit"], 2048);
    run("put a1 v", 0);
    assert!(run("put a2 v", 1).contains(r#"quota of 1 keys under "a""#));
    for command in ["status", "doctor"] {
        assert!(run(command, 0).contains(r#"keys under "a" 1 of 1 (100%)"#), "{command}");
    }
    assert!(run("quota", 0).contains("100%"));
    for quota in ["--bytes", "--prefix a", "--sessions"] {
        run(&format!("quota remove {quota}"), 0);
    }
    assert!(shown()["bytes"]["limit"].is_null() && shown()["sessions"]["limit"].is_null());
    run("put a2 v", 0);
}
