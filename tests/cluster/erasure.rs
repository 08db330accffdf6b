//! Compacted values leave the files of all members.

use crate::full::SMALL;
use crate::harness::{Cluster, Server, ask, copycat, get, json, turn, wait_for};
use crate::retrying_client::RetryingClient;
use serde_json::json;
use std::fs;
use std::process::Command;

pub const SECRET: &str = "correct-horse-battery-staple";

/// Returns `None` if a file went away during the search.
pub fn has_secret(server: &Server) -> Option<bool> {
    let status = Command::new("grep").args(["-rqsaF", SECRET]).arg(&server.data).status().unwrap();
    status.code().filter(|&code| code < 2).map(|code| code == 0)
}

#[test]
fn compacted_secret_leaves_the_disks_of_an_idle_cluster() {
    let _turn = turn();
    let mut cluster = Cluster::start_with(&SMALL, |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let (long, live) = (SECRET.repeat(4), "live".repeat(500));
    let put = |key: &str, value: &str| json!({"put": {"key": key, "value": value}});
    c.ok("PUT /v1/kv/s/short", SECRET);
    c.ok("PUT /v1/kv/s/long?ttl=1h", &long);
    let batch = [put("s/batch", &long), put("a", &live)].map(|it| json!({"command": it}));
    c.ok("POST /v1/commands", &json!(batch).to_string());
    let both = json!({"if": {"all": []}, "then": [put("s/both", SECRET), put("b", &live)]});
    c.ok("POST /v1/transactions", &both.to_string());
    c.ok("PUT /v1/kv/s/long", "replaced");
    let endpoint = cluster.servers[0].http.to_string();
    let run = |line: &[&str]| {
        let said = copycat(&[line, &["--endpoint", &endpoint]].concat());
        assert!(said.status.success(), "{}", said.err);
    };
    run(&["put", "s/large", &SECRET.repeat(1000)]);
    run(&["undo", &c.index("DELETE /v1/kv?prefix=s/", "").to_string()]);
    run(&["put", "s/large", "replaced"]);
    run(&["delete", "s/short"]);
    let index = c.index("DELETE /v1/kv?prefix=s/", "");
    c.ok("POST /v1/snapshots", "");
    cluster.wait_until_caught_up();
    let wait = |server: &Server, is_there| {
        wait_for("the files", || (has_secret(server)? == is_there).then_some(()));
    };
    cluster.servers.iter().for_each(|server| wait(server, true));
    cluster.servers[2].kill();
    // These files are left by an earlier repair, and by a crash.
    fs::write(cluster.servers[1].data.join("0000000001-0001.log.damaged"), SECRET).unwrap();
    for name in ["damaged", "kept", "tmp", "part"] {
        fs::write(cluster.servers[2].data.join(format!("snapshot.{name}")), SECRET).unwrap();
    }
    fs::write(cluster.servers[2].data.join("0000000001-0002.tmp"), SECRET).unwrap();
    c.ok("POST /v1/compact", &json!({"index": index}).to_string());
    cluster.servers[..2].iter().for_each(|server| wait(server, false));
    cluster.servers[2].start();
    wait(&cluster.servers[2], false);
    // A server that stops saves the dashboard's recording.
    cluster.servers[0].stop();
    cluster.servers[1..].iter_mut().for_each(Server::kill);
    wait(&cluster.servers[0], false);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    for at in cluster.addresses() {
        for key in ["a", "b"] {
            assert_eq!(get(at, &format!("/v1/kv/{key}?consistency=sequential")).text(), live);
        }
    }
}

#[test]
fn compact_of_one_key_leaves_the_history_and_the_times_of_the_others() {
    let _turn = turn();
    let mut cluster = Cluster::start_with(&SMALL, |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let put = |key: &str, value: &str| json!({"command": {"put": {"key": key, "value": value}}});
    let before = c.index("PUT /v1/kv/other", "1");
    let then = c.index("PUT /v1/kv/s", SECRET);
    c.ok("PUT /v1/kv/s", &SECRET.repeat(1000));
    let batch = json!([put("s", &SECRET.repeat(40)), put("beside", &"live".repeat(500))]);
    c.ok("POST /v1/commands", &batch.to_string());
    c.ok("PUT /v1/kv/other", "2");
    let replaced = c.index("PUT /v1/kv/s", "new");
    c.ok("POST /v1/snapshots", "");
    cluster.wait_until_caught_up();
    let at = cluster.servers[0].http;
    let times = || {
        let time = |key| json(&get(at, &format!("/v1/kv/{key}?meta")))["changed_at_ms"].as_u64();
        ["s", "beside", "other"].map(|key| wait_for("a time", || time(key)))
    };
    let first_times = times();
    cluster.servers[2].kill();
    let compact = ["compact", &replaced.to_string(), "--key", "s", "--endpoint", &at.to_string()];
    wait_for("the compact", || copycat(&compact).status.success().then_some(()));
    cluster.servers[2].start();
    for server in &cluster.servers {
        wait_for("the files", || (!has_secret(server)?).then_some(()));
    }
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    assert_eq!(times(), first_times);
    for (path, status) in [
        (format!("kv/s?at={then}"), 410),
        (format!("kv?at={then}"), 410),
        (format!("changes?key=s&after={before}"), 410),
        (format!("kv/s?at={replaced}"), 200),
        (format!("kv/other?at={then}"), 200),
        (format!("changes?key=other&after={before}"), 200),
    ] {
        assert_eq!(get(at, &format!("/v1/{path}")).status, status, "{path}");
    }
    let undo = json!({ "index": replaced }).to_string();
    assert_eq!(ask(at, "POST", "/v1/undo", &[], undo.as_bytes()).status, 410);
    assert_eq!(get(at, &format!("/v1/kv/other?at={before}")).text(), "1");
}
