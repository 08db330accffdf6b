//! Measurements of real servers, and the leader's view from any of them.

use crate::harness::{Cluster, ask, get, json, turn, wait_for};
use copycat_testkit::metrics::{Family, Format, parse, value};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::SocketAddr;

pub fn scrape(server: SocketAddr) -> Vec<Family> {
    let text = get(server, "/metrics").text();
    parse(&text, Format::Prometheus).unwrap_or_else(|e| panic!("{e}: {text}"))
}

fn view(server: SocketAddr) -> Option<Value> {
    let answer = get(server, "/v1/cluster/view?all");
    (answer.status == 200).then(|| json(&answer))
}

#[test]
fn measurements_and_view_show_a_dead_follower() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let (follower, dead) = ((leader + 1) % 3, (leader + 2) % 3);
    let http = |at: usize| cluster.servers[at].http;
    let (leading, asked, lost) = (http(leader), http(follower), cluster.servers[dead].id);
    for n in 0..20 {
        let put = ask(asked, "PUT", &format!("/v1/kv/m/{n}?trace"), &[], b"value");
        assert_eq!(put.status, 201);
        let times = put.header("server-timing").unwrap().to_string();
        assert!(times.starts_with("recv;dur=") && times.contains("forward;dur="), "{times}");
    }
    // The leader's own commands have all stages, and the followers' times if they are asked for.
    let put = ask(leading, "PUT", "/v1/kv/m/0?trace", &[], b"other");
    let times = put.header("server-timing").unwrap().to_string();
    for stage in ["append;", "replicate;", "apply;", "flush-"] {
        assert!(times.contains(stage), "{stage}: {times}");
    }

    // All servers have the same metrics and the same state, and one of them leads.
    let names = |families: &[Family]| -> BTreeSet<String> {
        // Those that only a leader has, or that depend on what was asked.
        let some =
            |name: &&String| !["lag", "_request", "_refused"].iter().any(|it| name.contains(it));
        families.iter().map(|family| &family.name).filter(some).cloned().collect()
    };
    let all = wait_for("all servers to have all keys and connections", || {
        let all: Vec<_> = cluster.addresses().into_iter().map(scrape).collect();
        let is_settled = all.iter().all(|found| {
            value(found, "copycat_keys", &[]) == Some(20.0)
                && names(found).contains("copycat_peer_round_trip_seconds")
        });
        is_settled.then_some(all)
    });
    assert!(all.iter().all(|found| names(found) == names(&all[0])));
    assert!(names(&all[0]).contains("copycat_snapshot_seconds"), "before any snapshot");
    let leaders = all.iter().filter_map(|found| value(found, "copycat_raft_is_leader", &[]));
    assert!((leaders.sum::<f64>() - 1.0).abs() < 0.1);
    for name in ["copycat_flush_seconds_count", "copycat_flush_entries_total"] {
        assert!(value(&all[dead], name, &[]) > Some(0.0), "{name}");
    }
    let lost_id = lost.to_string();
    let peer = [("peer", lost_id.as_str())];
    assert!(value(&all[leader], "copycat_peer_lag_entries", &peer).is_some());

    // A follower shows what only the leader knows.
    let seen = wait_for("the leader's view", || view(asked));
    assert_eq!(seen["leader"], cluster.servers[leader].id);
    let members = seen["members"].as_array().unwrap();
    assert!(members.iter().all(|member| member["match_index"].is_u64()), "{seen}");
    let servers = seen["servers"].as_array().unwrap();
    assert!(servers.len() == 3 && servers.iter().all(|one| one["server"]["id"] == one["id"]));

    cluster.servers[dead].kill();
    for n in 0..20 {
        assert_eq!(ask(leading, "PUT", &format!("/v1/kv/m/{n}"), &[], b"again").status, 200);
    }
    wait_for("the dead server to be missed", || {
        let found = scrape(leading);
        let lag = value(&found, "copycat_peer_lag_entries", &peer)?;
        let trip = value(&found, "copycat_peer_round_trip_seconds", &peer);
        (lag >= 20.0 && trip.is_none()).then_some(())
    });
    let seen = wait_for("the leader's view", || view(asked));
    let missing = seen["servers"].as_array().unwrap().iter().find(|one| one["id"] == lost).unwrap();
    assert!(missing["server"].is_null() && missing["error"].is_string(), "{missing}");

    // Without a leader, nobody knows.
    cluster.servers[leader].kill();
    let problem = wait_for("the leader to be missed", || {
        let answer = get(asked, "/v1/cluster/view");
        (answer.status == 503).then(|| json(&answer))
    });
    assert_eq!(problem["code"], "no_leader");
    let slow = json(&get(asked, "/v1/server/slow"));
    assert_eq!(slow["requests"][0]["code"], "no_leader", "{slow}");
}
