//! Compacted values leave the files of all members.

use crate::full::SMALL;
use crate::harness::{Cluster, Server, get, turn, wait_for};
use crate::insistent::Insistent;
use serde_json::json;
use std::process::Command;

const SECRET: &str = "correct-horse-battery-staple";

/// Returns `None` if a file went away during the search.
fn has_secret(server: &Server) -> Option<bool> {
    let status = Command::new("grep").args(["-rqsaF", SECRET]).arg(&server.data).status().unwrap();
    status.code().filter(|&code| code < 2).map(|code| code == 0)
}

#[test]
fn compacted_secret_leaves_the_disks_of_an_idle_cluster() {
    let _turn = turn();
    let mut cluster = Cluster::start_with(&SMALL, |_, _, _| {});
    let mut c = Insistent::new(&cluster.addresses(), 0).levelled();
    let (long, live) = (SECRET.repeat(4), "live".repeat(500));
    let put = |key: &str, value: &str| json!({"put": {"key": key, "value": value}});
    c.ok("PUT /v1/kv/s/short", SECRET);
    c.ok("PUT /v1/kv/s/long?ttl=1h", &long);
    let batch = [put("s/batch", &long), put("a", &live)].map(|it| json!({"command": it}));
    c.ok("POST /v1/commands", &json!(batch).to_string());
    let both = json!({"if": {"all": []}, "then": [put("s/both", SECRET), put("b", &live)]});
    c.ok("POST /v1/transactions", &both.to_string());
    c.ok("PUT /v1/kv/s/long", "replaced");
    let index = c.index("DELETE /v1/kv?prefix=s/", "");
    c.ok("POST /v1/snapshots", "");
    cluster.wait_until_caught_up();
    let wait = |server: &Server, is_there| {
        wait_for("the files", || (has_secret(server)? == is_there).then_some(()));
    };
    cluster.servers.iter().for_each(|server| wait(server, true));
    cluster.servers[2].kill();
    c.ok("POST /v1/compact", &json!({"index": index}).to_string());
    cluster.servers[..2].iter().for_each(|server| wait(server, false));
    cluster.servers[2].start();
    wait(&cluster.servers[2], false);
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    for at in cluster.addresses() {
        for key in ["a", "b"] {
            assert_eq!(get(at, &format!("/v1/kv/{key}?consistency=sequential")).text(), live);
        }
    }
}
