//! Servers that stop or are killed.

use copycat_testkit::cpu_share::turn;
use copycat_testkit::servers::retrying_client::RetryingClient;
use copycat_testkit::servers::{Cluster, Server, json};
use std::ops::Range;

fn write(cluster: &Cluster, numbers: Range<u64>) {
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    for number in numbers {
        client.ok(&format!("PUT /v1/kv/n/{number:02}"), &number.to_string());
    }
}

/// Checks that each server's own state has the keys that `write` has put below `end`.
fn assert_written(cluster: &Cluster, end: u64) {
    let index = RetryingClient::new(&cluster.addresses(), 0).index("GET /v1/kv?count", "");
    let list = format!("GET /v1/kv?prefix=n/&consistency=sequential&index={index}");
    let expected: Vec<String> = (0..end).map(|number| number.to_string()).collect();
    for server in &cluster.servers {
        let page = RetryingClient::new(&[server.http], 0).ok(&list, "");
        let items = page["items"].as_array().unwrap();
        let values: Vec<&str> = items.iter().map(|item| item["value"].as_str().unwrap()).collect();
        assert_eq!(values, expected, "server {}", server.id);
    }
}

#[test]
fn another_server_takes_over_from_a_killed_leader() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    write(&cluster, 0..10);
    let killed = cluster.leader();
    cluster.servers[killed].kill();

    write(&cluster, 10..20);
    assert_ne!(cluster.leader(), killed);

    cluster.servers[killed].start();
    cluster.wait_until_ready();
    assert_written(&cluster, 20);
}

#[test]
fn writes_outlast_the_kill_of_all_servers_and_a_retry_applies_once() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let mut count = |key| {
        let answer = client.send("POST /v1/kv/visits?add=1", &[("Idempotency-Key", key)], "");
        json(&answer)["value"].take()
    };
    assert_eq!(count("first"), 1);
    write(&cluster, 0..20);

    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();

    assert_written(&cluster, 20);
    assert_eq!(count("first"), 1);
    assert_eq!(count("second"), 2);
}
