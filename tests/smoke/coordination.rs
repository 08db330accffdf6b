//! Locks, sessions and their events.

use copycat_testkit::cpu_share::turn;
use copycat_testkit::servers::retrying_client::RetryingClient;
use copycat_testkit::servers::{Cluster, json};

#[test]
fn lock_has_one_holder_through_a_failover_and_its_tokens_rise() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let first = client.ok("PUT /v1/locks/job?ttl=1h", "");

    let leader = cluster.leader();
    cluster.servers[leader].kill();
    let refused = client.ask("PUT /v1/locks/job?ttl=1h", "");
    assert_eq!(json(&refused)["code"], "lock_held");

    client.ok(&format!("DELETE /v1/locks/job?session={}", first["session"]), "");
    let second = client.ok("PUT /v1/locks/job?ttl=1h", "");
    assert!(second["token"].as_u64().unwrap() > first["token"].as_u64().unwrap());
}

#[test]
fn session_gets_the_events_of_its_watch_at_any_server() {
    let _turn = turn();
    let cluster = Cluster::start();
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let watcher = client.session();
    let watch = r#"{"prefix":"workers/","values":true}"#;
    client.ok(&format!("POST /v1/sessions/{watcher}/watches"), watch);
    let mut next_event = |after: u64| {
        let poll = format!("GET /v1/sessions/{watcher}/events?after={after}&wait=10s");
        client.roam();
        let answer = client.ok(&poll, "");
        (answer["batches"][0]["events"][0].clone(), answer["batches"][0]["index"].as_u64().unwrap())
    };

    let mut worker = RetryingClient::new(&cluster.addresses(), 0);
    let session = worker.session();
    worker.ok(&format!("PUT /v1/kv/workers/a?session={session}&ephemeral"), "up");
    let (event, index) = next_event(0);
    assert_eq!(event["type"], "put");
    assert_eq!(event["key"], "workers/a");
    assert_eq!(event["value"], "up");

    worker.send(&format!("DELETE /v1/sessions/{session}"), &[], "");
    let (event, _) = next_event(index);
    assert_eq!(event["type"], "delete");
    assert_eq!(event["key"], "workers/a");
}
