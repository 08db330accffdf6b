//! Membership changes from the command line while the cluster serves: servers join, are promoted,
//! demoted, removed and replaced.

use crate::chaos::watched;
use crate::harness::{ChangingCluster, put};
use crate::harness::{PATIENCE, ask, get, json, long, peek, turn, wait_for};
use crate::load::{Load, assert_kept};
use serde_json::Value;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

#[test]
fn cluster_grows_to_five_and_shrinks_to_one_under_load() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(1, &[]);
    let addresses: Vec<SocketAddr> = (1..=5).map(|id| shape.http(id)).collect();
    let left = addresses[3..4].to_vec();
    let history = watched(&addresses, &left, || {
        for id in 2..=5 {
            shape.join(id, &[1, id - 1], "active");
            shape.wait_until_ready(id);
            for at in 1..=id {
                shape.wait_for_member(at, id, Some("active available"));
            }
        }
        // The first server is removed first, whichever leads. In the end, only the fourth remains.
        for (at, id) in [(2, 1), (3, 2), (4, 5)] {
            let said = shape.change(at, &["remove", &id.to_string()]);
            assert!(said.contains("before: ") && said.contains("after: "), "{said}");
            let (fine, output) = shape.ended(id);
            assert!(fine && output.contains("was removed from the cluster"), "{output}");
            shape.wait_for_member(at, id, None);
        }
        let said = shape.change(3, &["leave"]);
        assert!(said.contains("2 of 2 voters available, can lose 0"), "{said}");
        assert!(shape.ended(3).0);
        thread::sleep(Duration::from_millis(500));
    });
    let stats = history.check().unwrap_or_else(|violation| panic!("NOT LINEARIZABLE: {violation}"));
    println!("{stats:?}");
    assert!(stats.answered >= 300, "hardly anything was done: {stats:?}");
    let said = shape.cli(4, &["leave"]);
    assert!(!said.status.success() && said.err.contains("last voter"), "{}", said.err);
}

#[test]
fn a_dead_server_is_replaced_at_its_address_by_an_empty_directory() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    for n in 0..1000 {
        put(shape.http(1 + n % 3), &format!("k/{n}"), "v");
    }
    shape.kill(3);
    shape.wait_for_member(1, 3, Some("active unavailable"));
    // Its disk is gone. Under the old id it is a different server, which neither votes nor counts.
    shape.wipe(3);
    let list = shape.bootstrap(3);
    shape.run(3, &["--bootstrap", &list]);
    let (fine, output) = shape.ended(3);
    assert!(!fine && output.contains("another data directory"), "{output}");
    shape.wipe(3);
    shape.join(3, &[1, 2], "active");
    let (fine, output) = shape.ended(3);
    assert!(!fine && output.contains("cluster remove"), "{output}");
    // It must be removed before it can join again.
    shape.change(1, &["remove", "3"]);
    shape.join(3, &[1, 2], "active");
    shape.wait_until_ready(3);
    shape.wait_for_member(1, 3, Some("active available"));
    shape.wait_until_caught_up(3);
    let found = get(shape.http(3), "/v1/kv/k/999?consistency=sequential");
    assert_eq!(found.text(), "v");
    // Now it counts, so another server may fail.
    shape.kill(2);
    put(shape.http(3), "after", "v");
    // Its type, address and status survive a restart of all servers.
    for id in [1, 3] {
        shape.kill(id);
    }
    for id in [1, 2, 3] {
        shape.run(id, &["--bootstrap", &list]);
    }
    shape.wait_for_member(1, 3, Some("active available"));
    assert_eq!(get(shape.http(1), "/v1/kv/after").text(), "v");
}

#[test]
fn passive_members_answer_and_reserve_members_forward() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    for n in 0..1000 {
        put(shape.http(1), &format!("k/{n}"), "v");
    }
    shape.join(4, &[2], "passive");
    shape.join(5, &[3], "reserve");
    shape.wait_until_ready(4);
    shape.wait_until_ready(5);
    shape.wait_until_caught_up(4);
    let role = |id| json(&get(shape.http(id), "/v1/server"))["role"].as_str().unwrap().to_string();
    assert_eq!([role(4), role(5)], ["passive", "reserve"]);
    assert_eq!(json(&get(shape.http(5), "/v1/server"))["log"]["last_index"], 0);
    for id in [4, 5] {
        let http = shape.http(id);
        let index = put(http, &format!("through-{id}"), "v");
        let found = get(http, &format!("/v1/kv/through-{id}?consistency=sequential&index={index}"));
        let by = if id == 4 {
            found.header("copycat-served-by") == Some("4")
        } else {
            found.header("copycat-served-by") != Some("5")
        };
        assert!(found.text() == "v" && by, "{id}: {:?}", found.header("copycat-served-by"));
        assert_eq!(get(http, "/v1/kv/k/7").text(), "v", "linearizable");
        // A session at this server, with a watch, an event and a lock.
        let session =
            json(&ask(http, "POST", "/v1/sessions", &[], b"{\"timeout\":\"20s\"}"))["session"]
                .clone();
        let watch = format!("/v1/sessions/{session}/watches");
        assert_eq!(ask(http, "POST", &watch, &[], b"{\"prefix\":\"w/\"}").status, 201);
        let (other, key) = (shape.http(1), format!("w/{id}"));
        let writer = thread::spawn(move || {
            thread::sleep(Duration::from_millis(300));
            put(other, &key, "v")
        });
        let page = json(&get(http, &format!("/v1/sessions/{session}/events?wait=8s")));
        let index = writer.join().unwrap();
        assert_eq!(page["batches"][0]["index"], index, "{page}");
        assert_eq!(
            ask(http, "PUT", &format!("/v1/locks/l{id}?session={session}"), &[], b"").status,
            200
        );
        // A wait for a key.
        let key = format!("awaited-{id}");
        let path = format!("/v1/kv/{key}?wait=8s");
        let writer = thread::spawn(move || {
            thread::sleep(Duration::from_millis(300));
            put(other, &key, "here")
        });
        assert_eq!(get(http, &path).text(), "here");
        writer.join().unwrap();
    }
    let none = ask(shape.http(5), "POST", "/v1/snapshots", &[], b"");
    assert_eq!(
        (none.status, &json(&none)["code"]),
        (503, &"not_ready".into()),
        "it keeps no state"
    );
    // The server that feeds the passive member dies, and another one takes over.
    let leader = shape.leader();
    let others: Vec<u64> = (1..=3).filter(|&id| id != leader).collect();
    shape.kill(others[0]);
    let index = put(shape.http(leader), "later", "v");
    let found = get(shape.http(4), &format!("/v1/kv/later?consistency=sequential&index={index}"));
    assert_eq!((found.text().as_str(), found.header("copycat-served-by")), ("v", Some("4")));
    // A reserve member becomes active, and an active one becomes reserve.
    let said = shape.change(5, &["promote", "5"]);
    assert!(said.contains("server 5 is active"), "{said}");
    shape.wait_for_member(4, 5, Some("active available"));
    let said = shape.change(4, &["demote", &others[1].to_string(), "--to", "reserve"]);
    assert!(said.contains("is reserve"), "{said}");
    wait_for("its state to be gone", || {
        (peek(shape.http(others[1]), "/v1/server")?["log"]["last_index"] == 0).then_some(())
    });
    put(shape.http(others[1]), "last", "v");
    shape.wait_until_ready(others[1]);
    let said = shape.change(others[1], &["demote", &others[1].to_string()]);
    assert!(said.contains("is reserve"), "{said}");
}

#[test]
fn membership_changes_check_the_configuration_and_the_quorum() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let at = shape.http(1);
    let configuration = shape.cluster(1)["configuration_index"].clone();
    let turn_to = |id: u64, to: &str, configuration: &Value| {
        let body = format!("{{\"type\":\"{to}\",\"configuration\":{configuration}}}");
        ask(at, "POST", &format!("/v1/cluster/members/{id}"), &[], body.as_bytes())
    };
    let done = turn_to(2, "passive", &configuration);
    assert_eq!(done.status, 200, "{}", done.text());
    assert_eq!(json(&done)["members"][1]["type"], "passive");
    // Status changes do not affect the index that decisions are based on, but this change does.
    let stale = turn_to(2, "active", &configuration);
    let problem = json(&stale);
    assert_eq!(
        (stale.status, problem["code"].as_str()),
        (409, Some("configuration_conflict")),
        "{problem}"
    );
    assert_eq!(problem["outcome"], "not_applied");
    let current = problem["configuration"].clone();
    assert_eq!(json(&turn_to(9, "active", &current))["code"], "member_not_found");
    assert_eq!(turn_to(2, "active", &current).status, 200);
    shape.wait_for_member(1, 2, Some("active available"));
    shape.kill(3);
    shape.wait_for_member(1, 3, Some("active unavailable"));
    let current = shape.cluster(1)["configuration_index"].clone();
    let refused = json(&turn_to(2, "reserve", &current));
    assert_eq!(refused["code"], "configuration_conflict");
    assert!(refused["detail"].as_str().unwrap().contains("not a majority"), "{refused}");
    let said = shape.cli(1, &["remove", "2"]);
    assert!(!said.status.success() && said.err.contains("not a majority"), "{}", said.err);
    for (method, path, body, status) in [
        ("DELETE", "/v1/cluster/members/3", "", 400),
        ("POST", "/v1/cluster/members/x", "{\"type\":\"active\",\"configuration\":1}", 400),
        ("POST", "/v1/cluster/members/3", "{\"type\":\"king\",\"configuration\":1}", 400),
        ("POST", "/v1/cluster/members/3", "{\"type\":\"active\"}", 400),
        ("POST", "/v1/cluster/leader", "{\"member\":3}", 409),
        ("POST", "/v1/cluster/leader", "{\"member\":9}", 404),
    ] {
        let answer = ask(at, method, path, &[], body.as_bytes());
        assert_eq!(answer.status, status, "{method} {path} {body}: {}", answer.text());
    }
    shape.change(1, &["remove", "3"]);
    put(at, "goes-on", "v");
}

#[test]
fn removed_server_reports_its_removal() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let list = shape.bootstrap(3);
    // The server is removed while it is down.
    shape.stop(3);
    shape.change(1, &["remove", "3"]);
    shape.run(3, &["--bootstrap", &list]);
    // A service manager starts a server again that has failed.
    let (fine, output) = shape.ended(3);
    assert!(fine && output.contains("was removed from the cluster"), "{output}");
    // The leader removes itself. Its directory records this, so a restart is refused.
    let leader = shape.leader();
    let other = 3 - leader;
    shape.change(leader, &["leave"]);
    let (fine, output) = shape.ended(leader);
    assert!(fine && output.contains("was removed from the cluster"), "{output}");
    put(shape.http(other), "goes-on", "v");
    shape.run(leader, &["--bootstrap", &list]);
    let (fine, output) = shape.ended(leader);
    assert!(fine && output.contains("--join"), "{output}");
}

#[test]
fn a_leader_is_transferred_and_demotes_itself() {
    let _turn = turn();
    let shape = ChangingCluster::start(3, &[]);
    let leader = shape.leader();
    let next = leader % 3 + 1;
    let said = shape.change(next, &["transfer", &next.to_string()]);
    assert!(said.contains(&format!("server {next} leads")), "{said}");
    assert_eq!(shape.leader(), next);
    let said = shape.change(leader, &["demote", &next.to_string()]);
    assert!(said.contains("is passive"), "{said}");
    for at in 1..=3 {
        shape.wait_for_member(at, next, Some("passive available"));
    }
    wait_for("another leader", || (shape.leader() != next).then_some(()));
    put(shape.http(next), "goes-on", "v");
    // Every server has the change in its event feed, with the reason.
    for at in 1..=3 {
        let turned = |e: &&Value| {
            e["type"] == "type" && e["member"] == next && e["member_type"] == "passive"
        };
        // A follower shows the new type before it has heard of the commit.
        let event = wait_for("its demotion", || {
            let events = json(&get(shape.http(at), "/v1/cluster/events"));
            events["events"].as_array().unwrap().iter().find(turned).cloned()
        });
        assert!(event["reason"].as_str().unwrap().contains("by request"), "{event}");
    }
}

#[test]
fn servers_are_restarted_one_by_one_and_no_request_fails_for_good() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let list = shape.bootstrap(3);
    let addresses: Vec<SocketAddr> = (1..=3).map(|id| shape.http(id)).collect();
    let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let clients: Vec<_> = (0..4)
        .map(|c| {
            let (addresses, stop) = (addresses.clone(), std::sync::Arc::clone(&stop));
            thread::spawn(move || {
                let mut done = 0;
                while !stop.load(std::sync::atomic::Ordering::SeqCst) {
                    retried(&addresses, c, done);
                    done += 1;
                }
                done
            })
        })
        .collect();
    for round in 0..2 {
        for id in 1..=3 {
            shape.stop(id);
            shape.run(id, &["--bootstrap", &list]);
            shape.wait_until_ready(id);
            println!("round {round}: server {id} restarted");
        }
    }
    stop.store(true, std::sync::atomic::Ordering::SeqCst);
    let done: usize = clients.into_iter().map(|c| c.join().unwrap()).sum();
    assert!(done > 100, "{done}");
}

/// Puts a key with an idempotency key, and retries at any server until the put succeeds.
fn retried(addresses: &[SocketAddr], client: usize, number: usize) {
    let (path, key) = (format!("/v1/kv/r/{client}/{number}"), format!("{client}-{number}"));
    let headers = [("Idempotency-Key", key.as_str()), ("If-None-Match", "*")];
    let begin = Instant::now();
    for attempt in 0.. {
        let server = addresses[(client + attempt) % addresses.len()];
        let answer = copycat_testkit::http::Client::new(server, Duration::from_secs(3))
            .request("PUT", &path, &headers, b"v");
        match answer {
            Ok(answer) if answer.status == 201 => return,
            Ok(answer) => assert!(answer.status >= 500, "{} {}", answer.status, answer.text()),
            Err(_) => {}
        }
        assert!(begin.elapsed() < PATIENCE, "{path} was never answered");
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn dead_voter_is_replaced_automatically() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &["--auto-replace"]);
    for id in [4, 5] {
        shape.join(id, &[1], "passive");
    }
    // Add the reserve member when no other is missing. A member whose process is slow to start is
    // missing meanwhile.
    for id in [4, 5, 6] {
        if id == 6 {
            shape.join(6, &[1], "reserve");
        }
        shape.wait_until_ready(id);
        shape.wait_for_member(
            1,
            id,
            Some(if id == 6 { "reserve available" } else { "passive available" }),
        );
    }
    let addresses: Vec<SocketAddr> = (1..=6).map(|id| shape.http(id)).collect();
    let load = Load::start("auto", 2, &addresses);
    thread::sleep(Duration::from_millis(500));
    // Not the leader, because it performs the replacement.
    let leader = shape.leader();
    let dead = leader % 3 + 1;
    shape.kill(dead);
    let killed = Instant::now();
    // The leader waits out a restart.
    thread::sleep(Duration::from_secs(25));
    wait_for("a passive member to take the place", || {
        let at = shape.leader();
        let cluster = peek(shape.http(at), "/v1/cluster")?;
        let count = |state: &str| {
            let members = cluster["members"].as_array().expect("members").iter();
            members.filter(|m| m["type"] == state && m["status"] == "available").count()
        };
        (count("active") == 3 && count("passive") == 2).then_some(())
    });
    println!("replaced after {:?}", killed.elapsed());
    let at = shape.leader();
    shape.wait_for_member(at, dead, Some("reserve unavailable"));
    // Nothing else changes: the dead member is not promoted again.
    let index = shape.cluster(at)["configuration_index"].clone();
    thread::sleep(Duration::from_secs(if long() { 20 } else { 3 }));
    assert_eq!(shape.cluster(at)["configuration_index"], index);
    wait_for("some writes", || (load.count() > 100).then_some(()));
    let acknowledged = load.finish();
    let mut ended: Vec<Instant> = acknowledged.iter().map(|a| a.ended).collect();
    ended.sort();
    let outage = ended.windows(2).map(|w| w[1] - w[0]).max().unwrap_or_default();
    println!("puts: {} acknowledged, the longest pause between two {outage:?}", acknowledged.len());
    assert_kept(shape.http(at), "auto/", &acknowledged);
}

#[test]
fn initial_member_that_starts_late_follows_a_leader_that_joined() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(0, &[]);
    let list = shape.bootstrap(3);
    (1..=2).for_each(|id| shape.run(id, &["--bootstrap", &list]));
    (1..=2).for_each(|id| shape.wait_until_ready(id));
    shape.join(4, &[1, 2], "active");
    shape.wait_for_member(1, 4, Some("active available"));
    wait_for("server 4 to lead", || {
        shape.cli(1, &["transfer", "4"]).status.success().then_some(())
    });
    shape.run(3, &["--bootstrap", &list]);
    shape.wait_until_ready(3);
    shape.wait_for_member(3, 3, Some("active available"));
}

#[test]
fn small_passive_member_stops_no_write_and_is_reported() {
    use crate::harness::{Cluster, beside, copycat};
    use crate::values::heavy;
    let _turn = beside();
    // Server 1 has a quota of 4 MiB, and server 2 of 6.5 MiB.
    let cluster = Cluster::start_some(2, &["--available-memory", "{id}6MiB"], |_, _, _| {});
    let http = cluster.servers[1].http;
    let succeeds = |method, path: &str, body: &[u8]| {
        wait_for(path, || (ask(http, method, path, &[], body).status < 300).then_some(()));
    };
    wait_for("a passive member", || {
        let seen = &json(&ask(http, "GET", "/v1/cluster", &[], b""))["configuration_index"];
        let body = format!(r#"{{"type":"passive","configuration":{seen}}}"#);
        (ask(http, "POST", "/v1/cluster/members/1", &[], body.as_bytes()).status < 300)
            .then_some(())
    });
    (0..5).for_each(|key| succeeds("POST", "/v1/transactions", heavy(key).as_bytes()));
    wait_for("a finding", || {
        let said = copycat(&["doctor", "--endpoint", &http.to_string()]);
        said.out.contains("passive member at server 1: 5.1 MiB of 4.0 MiB").then_some(())
    });
}
