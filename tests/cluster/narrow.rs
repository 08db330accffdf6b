//! Links on which a value takes several election timeouts.

use crate::harness::{Cluster, ask, get, json, peek, turn, wait_for};
use crate::retrying_client::RetryingClient;
use copycat_testkit::proxy::Link;

const VALUE: usize = 1 << 20;
/// A value takes three and a half seconds.
const NARROW: Link = Link::Narrow(300_000);

#[test]
fn large_put_causes_no_election() {
    let _turn = turn();
    let cluster = Cluster::start();
    cluster.servers.iter().for_each(|server| server.link(NARROW));
    // A busy machine may cause one.
    wait_for("a put within one term", || {
        let follower = cluster.servers[(cluster.leader() + 1) % 3].http;
        let term = || json(&get(follower, "/v1/server"))["term"].as_u64().unwrap();
        let before = term();
        let put = ask(follower, "PUT", "/v1/kv/k?timeout=12s", &[], &vec![7; VALUE]);
        (put.status < 300 && term() == before).then_some(())
    });
}

#[test]
fn small_puts_pass_a_large_one_on_both_of_its_hops() {
    let _turn = turn();
    let cluster = Cluster::start();
    cluster.wait_until_caught_up();
    let value: Vec<u8> = (0..=250).cycle().take(VALUE).collect();
    let follower = cluster.servers[(cluster.leader() + 1) % 3].http;
    let mut client = RetryingClient::new(&[follower], 0);
    cluster.servers.iter().for_each(|server| server.link(NARROW));
    // Progress counts in bytes on the links, not in time. An election may spoil a round.
    wait_for("small puts that each wait for less than a value", || {
        let put = || ask(follower, "PUT", "/v1/kv/large?timeout=14s", &[], &value).status;
        std::thread::scope(|scope| {
            let (large, mut longest) = (scope.spawn(put), 0);
            while !large.is_finished() {
                let before = carried(&cluster);
                client.ok("PUT /v1/kv/small", "x");
                let links = carried(&cluster).into_iter().zip(before);
                longest = links.map(|(now, before)| now - before).fold(longest, u64::max);
            }
            println!("a small put waited for {longest} bytes");
            (large.join().unwrap() < 300 && longest < VALUE as u64 * 9 / 10).then_some(())
        })
    });
    cluster.wait_until_caught_up();
    for server in &cluster.servers {
        assert!(get(server.http, "/v1/kv/large?consistency=sequential").body == value);
    }
}

/// Returns the number of bytes that each server's link has carried.
fn carried(cluster: &Cluster) -> Vec<u64> {
    cluster.servers.iter().map(|server| server.proxy.bytes()).collect()
}

#[test]
fn member_catches_up_while_its_snapshot_grows_old() {
    let _turn = turn();
    let flags = ["--segment-size", "2097152", "--largest-entry", "1048576", "--changes", "65536"];
    let mut cluster = Cluster::start_with(&flags, |_, _, _| {});
    cluster.wait_until_caught_up();
    cluster.servers[0].kill();
    let others = &cluster.addresses()[1..];
    let (mut client, value) = (RetryingClient::new(others, 0), "v".repeat(VALUE / 2));
    let mut put = |key: &str| drop(client.ok(&format!("PUT /v1/kv/{key}"), &value));
    (0..20).for_each(|key| put(&key.to_string()));
    let has_holes = |&at: &_| {
        ask(at, "POST", "/v1/log/compactions", &[], br#"{"kind":"major"}"#);
        let log = json(&get(at, "/v1/log"));
        log["segments"].as_array().unwrap().iter().skip(2).any(|it| it["generation"] != 1)
    };
    wait_for("logs with holes", || {
        put("hot");
        others.iter().all(has_holes).then_some(())
    });
    cluster.servers[0].link(Link::Narrow(4_000_000));
    cluster.servers[0].start();
    let member = &cluster.servers[0];
    // The writes take half of what the link carries, however busy the machine is.
    let (mut written, mut was_kept) = (member.proxy.bytes(), false);
    wait_for("a member that has caught up", || {
        while written + (VALUE as u64) < member.proxy.bytes() {
            put("hot");
            written += VALUE as u64;
        }
        was_kept |= others.iter().any(|&at| get(at, "/v1/log").text().contains("needed by a"));
        let applied = |at| peek(at, "/v1/server")?["applied_index"].as_u64();
        (applied(member.http)? >= applied(others[0])?).then_some(())
    });
    let output = member.process().wait_for_output("a peer's snapshot");
    let installs = output.matches("a peer's snapshot").count();
    assert!(was_kept && (1..=output.matches("leads term").count()).contains(&installs), "{output}");
}

#[test]
fn member_catches_up_by_a_snapshot() {
    let _turn = turn();
    let mut cluster = Cluster::start_with(&["--changes", "65536"], |_, _, _| {});
    cluster.wait_until_caught_up();
    cluster.servers[0].kill();
    let others = &cluster.addresses()[1..];
    let mut client = RetryingClient::new(others, 0);
    wait_for("a log that has lost the first entries", || {
        for key in ["a", "b"].repeat(10) {
            client.ok(&format!("PUT /v1/kv/{key}"), &key.repeat(VALUE));
        }
        let is_compacted = |&at: &_| {
            ask(at, "POST", "/v1/snapshots", &[], b"");
            ask(at, "POST", "/v1/log/compactions", &[], br#"{"kind":"major"}"#);
            json(&get(at, "/v1/log/entries?from=1&limit=1"))["entries"][0]["index"].as_u64()
                > Some(10)
        };
        others.iter().all(is_compacted).then_some(())
    });
    cluster.servers[0].link(NARROW);
    cluster.servers[0].start();
    cluster.wait_until_caught_up();
    let member = &cluster.servers[0];
    member.process().wait_for_output("a peer's snapshot");
    assert!(get(member.http, "/v1/kv/a?consistency=sequential").text() == "a".repeat(VALUE));
}
