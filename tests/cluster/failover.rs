//! Servers that are killed and restarted.

use crate::harness::put;
use crate::harness::{Cluster, Server, alone, get, json, long, peek, turn, wait_for};
use crate::load::{Load, assert_kept};
use crate::retrying_client::set_election_timeout;
use copycat_testkit::Rng;
use copycat_testkit::proxy::Link;
use rustix::process::Signal;
use std::thread;
use std::time::{Duration, Instant};

/// Kills the leader under load again and again (`kill -9`). Writes continue, and no acknowledged
/// write is lost.
#[test]
fn writes_go_on_when_the_leader_is_killed() {
    let _turn = turn();
    let kills = if long() { 20 } else { 4 };
    let mut rng = Rng::new(1);
    let mut cluster = Cluster::start();
    let load = Load::start("failover", 6, &cluster.addresses());
    for _ in 0..kills {
        let ready = Instant::now();
        wait_for("writes before the kill", || load.first_since(ready));
        thread::sleep(Duration::from_millis(rng.range(300, 700)));
        let leader = cluster.leader();
        let before = load.count();
        assert!(before > 0, "no load");
        cluster.servers[leader].kill();
        let dead = Instant::now();
        wait_for("the next acknowledged write", || load.first_since(dead));
        cluster.servers[leader].start();
        cluster.wait_until_ready();
    }
    let acknowledged = load.finish();
    cluster.wait_until_caught_up();
    for server in &cluster.servers {
        assert_kept(server.http, "failover/", &acknowledged);
    }
}

/// A relay resets all connections to a leader that holds a lease. The others elect a successor
/// early, but not before the lease has ended. The pause only keeps its heartbeats from them.
#[test]
fn forged_resets_cause_an_early_election_and_no_stale_read() {
    let _turn = turn();
    let cluster = Cluster::start();
    let timeouts = ["16s", "24s", "12s", "20s"];
    for timeout in timeouts.into_iter().take(if long() { 4 } else { 1 }) {
        set_election_timeout(&cluster.addresses(), timeout);
        let leader = cluster.leader();
        let (old, other) = (&cluster.servers[leader], cluster.servers[(leader + 1) % 3].http);
        let read = || get(old.http, "/v1/kv/k?consistency=lease&timeout=300ms");
        put(old.http, "k", "old");
        get(old.http, "/v1/kv/k");
        wait_for("a lease", || (read().header("copycat-consistency")? == "lease").then_some(()));

        old.process().signal(Signal::STOP);
        old.link(Link::Cut);
        let successor = || peek(other, "/v1/server")?["leader"].as_u64().filter(|&it| it != old.id);
        wait_for("a successor", successor);
        put(other, "k", "new");
        old.process().signal(Signal::CONT);
        let answer = read();
        assert_eq!(answer.status, 504, "{}", answer.text());
        let role = json(&get(old.http, "/v1/server"))["role"].take();
        assert_eq!(role, "leader", "the election has waited for the whole timeout");

        old.link(Link::Open);
        wait_for("the new value", || (read().text() == "new").then_some(()));
    }
}

/// Kills all three servers at once under load (`kill -9`) and restarts them. No acknowledged write
/// is lost.
#[test]
fn nothing_is_lost_when_all_are_killed_at_once() {
    let _turn = turn();
    let rounds = if long() { 10 } else { 3 };
    let mut rng = Rng::new(2);
    let mut cluster = Cluster::start();
    let mut acknowledged = Vec::new();
    for round in 0..rounds {
        let load = Load::start(&format!("all/{round}"), 6, &cluster.addresses());
        wait_for("some writes", || (load.count() >= 50).then_some(()));
        thread::sleep(Duration::from_millis(rng.below(300)));
        // Pause all servers first, so that they die at the same moment.
        for server in &cluster.servers {
            server.process().signal(Signal::STOP);
        }
        cluster.servers.iter_mut().for_each(Server::kill);
        acknowledged.extend(load.finish());
        cluster.servers.iter_mut().for_each(Server::start);
        cluster.wait_until_ready();
        for server in &cluster.servers {
            assert_kept(server.http, "all/", &acknowledged);
        }
    }
    println!("{rounds} rounds, {} writes acknowledged, none lost", acknowledged.len());
}

/// A server that was down catches up, and serves reads from its own state.
#[test]
fn a_restarted_server_catches_up() {
    let _turn = alone();
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let away = (leader + 1) % 3;
    cluster.servers[away].kill();
    let others: Vec<_> = (0..3).filter(|&i| i != away).map(|i| cluster.servers[i].http).collect();
    let load = Load::start("catch-up", 4, &others);
    wait_for("writes", || (load.count() >= 300).then_some(()));
    let acknowledged = load.finish();
    cluster.servers[away].start();
    cluster.wait_until_ready();
    cluster.wait_until_caught_up();
    // A sequential read is answered from this server's own state, not from the leader's.
    let last = acknowledged.iter().max_by_key(|a| a.version).expect("writes");
    let path = format!("/v1/kv/{}?consistency=sequential&index={}", last.key, last.version);
    let answer = get(cluster.servers[away].http, &path);
    assert_eq!((answer.status, answer.text()), (200, last.value.clone()));
    assert_kept(cluster.servers[away].http, "catch-up/", &acknowledged);
    assert_eq!(cluster.leader(), leader, "a server that comes back must not unseat the leader");
}
