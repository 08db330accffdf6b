//! Compacted values leave the files of all members.

use crate::full::SMALL;
use crate::harness::{Cluster, Server, copycat, get, turn, wait_for};
use crate::insistent::Insistent;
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
    let mut c = Insistent::new(&cluster.addresses(), 0);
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
