//! Backups of a running cluster, and new clusters restored from them.

use crate::harness::{Cluster, Directory, Server, ask, beside, copycat, get, json, wait_for};
use crate::retrying_client::RetryingClient;
use serde_json::{Value, json as value};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

fn put(server: SocketAddr, key: &str, bytes: &[u8]) -> u64 {
    let answer = ask(server, "PUT", &format!("/v1/kv/{key}"), &[], bytes);
    assert!(matches!(answer.status, 200 | 201), "{}", answer.text());
    json(&answer)["version"].as_u64().unwrap()
}

fn register(server: SocketAddr) -> u64 {
    let body = value!({ "timeout": "5m", "name": "backup" }).to_string();
    let answer = ask(server, "POST", "/v1/sessions", &[], body.as_bytes());
    assert_eq!(answer.status, 201, "{}", answer.text());
    json(&answer)["session"].as_u64().unwrap()
}

fn lock(server: SocketAddr, name: &str, session: u64) -> u64 {
    let answer = ask(server, "PUT", &format!("/v1/locks/{name}?session={session}"), &[], b"");
    assert!(matches!(answer.status, 200 | 201), "{}", answer.text());
    json(&answer)["token"].as_u64().unwrap()
}

/// Returns all keys with their values and versions.
fn keys(server: SocketAddr) -> Vec<Value> {
    let answer = get(server, "/v1/kv?limit=1000");
    assert_eq!(answer.status, 200, "{}", answer.text());
    let page = json(&answer);
    assert_eq!(page["next"], Value::Null, "one page has all");
    page["items"].as_array().unwrap().clone()
}

fn at(server: SocketAddr) -> String {
    format!("http://{server}")
}

fn run(arguments: &[&str]) -> Value {
    let said = copycat(&[arguments, &["--output", "json"]].concat());
    assert!(said.status.success(), "{arguments:?}: {}", said.err);
    serde_json::from_str(&said.out).unwrap()
}

pub(crate) fn restore(
    file: &str,
    data: &Path,
    id: u64,
    bootstrap: &str,
) -> crate::harness::Printed {
    let (data, id) = (data.display().to_string(), id.to_string());
    copycat(&["snapshot", "restore", file, "--data", &data, "--id", &id, "--bootstrap", bootstrap])
}

/// Writes keys of all sizes, overwrites and deletes some of them, and adds a key and a lock of a
/// session. Returns the session and the lock's token.
fn fill(servers: &[SocketAddr]) -> (u64, u64) {
    for n in 0..300_usize {
        let length = [0, 10, 63, 64, 65, 300, 5000][n % 7];
        put(
            servers[n % servers.len()],
            &format!("key-{n:03}"),
            &vec![u8::try_from(n % 251).unwrap(); length],
        );
    }
    for n in (0..300).step_by(3) {
        put(servers[0], &format!("key-{n:03}"), format!("again {n} {}", "x".repeat(n)).as_bytes());
    }
    for n in (0..300).step_by(10) {
        assert_eq!(ask(servers[1], "DELETE", &format!("/v1/kv/key-{n:03}"), &[], b"").status, 200);
    }
    let session = register(servers[1]);
    assert_eq!(
        ask(servers[0], "PUT", &format!("/v1/kv/mine?session={session}&ephemeral"), &[], b"x")
            .status,
        201
    );
    (session, lock(servers[2], "job", session))
}

/// Sends a command with a sequence number. Repeats get the same reply.
fn numbered(server: SocketAddr, session: u64) -> u64 {
    let session = session.to_string();
    let headers = [("Copycat-Session", session.as_str()), ("Copycat-Sequence", "1")];
    let answer = ask(server, "PUT", "/v1/kv/numbered", &headers, b"once");
    assert!(matches!(answer.status, 200 | 201), "{}", answer.text());
    json(&answer)["version"].as_u64().unwrap()
}

#[test]
fn restored_cluster_continues_above_the_backup() {
    let _turn = beside();
    let directory = Directory::new();
    let file = directory.join("copycat.backup").display().to_string();
    let mut old = Cluster::start();
    let servers = old.addresses();
    let (session, token) = fill(&servers);
    let version = numbered(servers[0], session);
    old.wait_until_caught_up();
    let server = at(servers[(old.leader() + 1) % 3]);
    let taken = run(&["snapshot", "take", "--endpoint", &server]);
    assert!(
        taken["index"].as_u64().unwrap() >= version && taken["references"].as_u64().unwrap() > 100,
        "{taken}"
    );
    let compacted = run(&["log", "compact", "--kind", "major", "--endpoint", &server]);
    assert_eq!(compacted["kind"], "major", "{compacted}");
    let before = keys(servers[0]);
    let saved = run(&["snapshot", "save", "--latest", &file, "--endpoint", &server]);
    assert_eq!(saved["index"], taken["index"], "{saved}");
    // The snapshot also refers to the entries of the history, which a backup leaves out.
    let (entries, references) = (saved["entries"].as_u64(), taken["references"].as_u64());
    assert!(Some(100) < entries && entries < references, "{saved}");
    assert_eq!((&saved["keys"], &saved["sessions"]), (&before.len().into(), &1.into()), "{saved}");
    let again = copycat(&["snapshot", "save", &file, "--endpoint", &server]);
    assert!(!again.status.success() && again.err.contains("--force"), "{}", again.err);
    put(servers[0], "just-in-time", b"x");
    let mut before = keys(servers[0]);
    before.retain(|item| item["key"] != "mine");
    run(&["snapshot", "save", &file, "--force", "--endpoint", &server]);
    assert!(!directory.join("copycat.backup.part").exists());
    // Later writes are not part of the backup.
    let index = (0..20).map(|n| lock(servers[0], &format!("late-{n}"), session)).max().unwrap();
    put(servers[0], "late", b"x");
    let old_cluster = json(&get(servers[0], "/v1/cluster"))["cluster_id"].clone();
    old.servers[1..].iter_mut().for_each(Server::kill);
    let alone = copycat(&["snapshot", "save", &file, "--force", "--endpoint", &at(servers[0])]);
    assert!(!alone.status.success() && alone.err.contains("may lack writes"), "{}", alone.err);
    drop(old);

    let mut new = Cluster::start_on(|id, data, bootstrap| {
        let said = restore(&file, data, id, bootstrap);
        assert!(said.status.success(), "{}", said.err);
        let said = restore(&file, data, id, bootstrap);
        assert!(!said.status.success() && said.err.contains("not empty"), "{}", said.err);
    });
    let servers = new.addresses();
    for &server in &servers {
        assert_eq!(keys(server), before);
    }
    let cluster = wait_for("the new cluster's id", || {
        json(&get(servers[0], "/v1/cluster"))["cluster_id"].as_str().map(String::from)
    });
    assert_ne!(old_cluster, cluster);
    assert_eq!(get(servers[1], "/v1/locks/job").status, 404);
    assert_eq!(get(servers[2], &format!("/v1/sessions/{session}/events")).status, 410);
    assert!(put(servers[1], "new", b"x") > index);
    assert!(put(servers[1], "key-001", b"x") > index);
    let other = register(servers[0]);
    let next = lock(servers[2], "other", other);
    assert!(other > index && next > token && next > index, "session {other}, token {next}");
    let (mut from, mut pages) = (Some(next), 0);
    while let Some(at) = from {
        from =
            json(&get(servers[0], &format!("/v1/log/entries?key=none&from={at}")))["next"].as_u64();
        pages += 1;
        assert!(pages < 5, "a search of the log passes the skipped indexes at once");
    }
    // All data survives a kill of all servers, and `copycat check` finds no damage.
    let before = keys(servers[0]);
    new.servers.iter_mut().for_each(Server::kill);
    new.servers.iter_mut().for_each(Server::start);
    new.wait_until_ready();
    assert_eq!(keys(servers[1]), before);
    for server in &mut new.servers {
        assert!(server.stop().success());
        let said = copycat(&["check", &server.data.display().to_string()]);
        assert!(said.status.success(), "{}{}", said.out, said.err);
    }
}

#[test]
fn every_restore_is_a_new_history_even_if_its_last_server_comes_late() {
    let _turn = beside();
    let directory = Directory::new();
    let file = directory.join("backup").display().to_string();
    let mut cluster = Cluster::start_with(&["--idempotency-window", "1h"], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let (session, saved) = (c.session(), c.index("PUT /v1/kv/k", &"x".repeat(100)));
    let window = c.ok("GET /v1/cluster/settings", "")["idempotency_window"].clone();
    run(&["snapshot", "save", &file, "--endpoint", &at(cluster.servers[0].http)]);
    cluster = Cluster::start_with(&["--session-events", "20000"], |id, data, list| {
        assert!(restore(&file, data, id, list).status.success());
    });
    let undone = RetryingClient::new(&cluster.addresses(), 0).index("PUT /v1/kv/k", "undone");
    cluster.servers.iter_mut().for_each(Server::kill);
    for server in &cluster.servers {
        let list = server.arguments().iter().find(|word| word.starts_with("1=")).unwrap();
        fs::remove_dir_all(&server.data).unwrap();
        assert!(restore(&file, &server.data, server.id, list).status.success());
    }
    // The third server has the highest index, and is not there for the election.
    cluster.servers[..2].iter_mut().for_each(Server::start);
    let mut c = RetryingClient::new(&cluster.addresses()[..2], 0);
    let new = c.index("PUT /v1/kv/new", "new");
    assert!(new > undone);
    cluster.servers[2].start();
    cluster.wait_until_ready();
    let settings = c.ok("GET /v1/cluster/settings", "");
    assert_eq!(settings["idempotency_window"], window);
    assert_eq!(settings["session_events"], 20000, "a flag takes precedence");
    assert_eq!(c.send(&format!("POST /v1/sessions/{session}/keep-alive"), &[], "").status, 410);
    for server in cluster.addresses() {
        let mut c = RetryingClient::new(&[server], 0);
        let own = format!("consistency=sequential&index={new}");
        assert_eq!(c.ask(&format!("GET /v1/kv/new?{own}"), "").text(), "new");
        assert_eq!(c.ask(&format!("GET /v1/kv/k?wait=1ms&after={saved}"), "").status, 304);
        for (after, read) in [(undone, ""), (undone, &own), (2 * new, ""), (2 * new, &own)] {
            let paths = ["kv/k?", "kv/none?", "locks/l?", "kv?prefix=k&", "changes?"];
            for (path, expected) in paths.into_iter().zip([200, 404, 404, 200, 410]) {
                let request = format!("GET /v1/{path}wait=1s&after={after}&{read}");
                let mut status = || c.ask(request.trim_end_matches('&'), "").status;
                if read.is_empty() || after == undone {
                    assert_eq!(status(), expected, "{request}");
                } else {
                    // A sequential wait trusts a future position while no leader answers.
                    wait_for(&request, || (status() == expected).then_some(()));
                }
            }
        }
    }
    let (third, path) = (cluster.servers[2].http, format!("/v1/changes?after={new}&wait=15s"));
    let watch = std::thread::spawn(move || json(&get(third, &path)));
    std::thread::sleep(std::time::Duration::from_millis(300));
    c.ok("PUT /v1/kv/watched", "");
    assert_eq!(watch.join().unwrap()["changes"][0]["key"], "watched");
    cluster.servers[0].kill();
    c.ok("PUT /v1/kv/third-counts", "");
}

#[test]
fn a_damaged_backup_is_refused_with_its_place() {
    let _turn = beside();
    let directory = Directory::new();
    let file = directory.join("copycat.backup");
    let cluster = Cluster::start();
    let servers = cluster.addresses();
    let server = at(servers[0]);
    let none = get(servers[0], "/v1/snapshots/latest?stored");
    assert_eq!(
        (none.status, &json(&none)["code"]),
        (404, &"no_such_endpoint".into()),
        "{}",
        none.text()
    );
    let name = file.display().to_string();
    let said = copycat(&["snapshot", "save", "--latest", &name, "--endpoint", &server]);
    assert!(!said.status.success() && said.err.contains("no snapshot"), "{}", said.err);
    put(servers[0], "big", &[7; 100_000]);
    cluster.wait_until_caught_up();
    run(&["snapshot", "take", "--endpoint", &server]);
    run(&["snapshot", "save", &name, "--endpoint", &server]);
    let good = fs::read(&file).unwrap();
    let list = "1=127.0.0.1:1";
    let data = directory.join("data");
    for place in [0, 20, 70, good.len() / 2, good.len() - 1] {
        let mut bad = good.clone();
        bad[place] ^= 4;
        fs::write(&file, &bad).unwrap();
        let said = restore(&name, &data, 1, list);
        assert!(
            !said.status.success() && said.err.contains("damaged at byte"),
            "{place}: {}",
            said.err
        );
        assert!(!data.exists(), "nothing is written");
    }
    fs::write(&file, &good[..good.len() - 32]).unwrap();
    let said = restore(&name, &data, 1, list);
    let cut = format!("damaged at byte {}: it ends too early", good.len() - 32);
    assert!(!said.status.success() && said.err.contains(&cut), "{}", said.err);
}

#[test]
fn server_reports_what_pins_the_log() {
    let _turn = beside();
    let cluster = Cluster::start();
    let server = cluster.servers[0].http;
    put(server, "key", &[7; 1000]);
    cluster.wait_until_caught_up();
    let view = json(&get(server, "/v1/server"));
    assert_eq!(view["snapshot"], Value::Null);
    let body = br#"{"kind":"major"}"#;
    let nothing = ask(server, "POST", "/v1/log/compactions", &[], body);
    assert_eq!(
        (nothing.status, &json(&nothing)["compacted"]),
        (200, &value!(false)),
        "{}",
        nothing.text()
    );
    let taken = ask(server, "POST", "/v1/snapshots", &[], b"");
    assert_eq!(taken.status, 201, "{}", taken.text());
    let index = &json(&taken)["index"];
    let again = ask(server, "POST", "/v1/snapshots", &[], b"");
    assert!(matches!(again.status, 200 | 201), "{}", again.text());
    let view = crate::harness::wait_for("the view", || {
        let view = json(&get(server, "/v1/server"));
        (view["snapshot"]["index"].as_u64() >= index.as_u64()).then_some(view)
    });
    assert!(
        view["snapshot"]["bytes"].as_u64() > Some(96) && view["global_index"].is_u64(),
        "{view}"
    );
    let log = json(&get(server, "/v1/log"));
    let segment = &log["segments"][0];
    assert_eq!(
        (&segment["pinned_by"], &segment["generation"], &segment["holes"]),
        (&value!("active"), &value!(1), &value!(0))
    );
}

#[test]
fn snapshot_of_a_follower_has_the_last_acknowledged_write() {
    let _turn = beside();
    let cluster = Cluster::start();
    let follower = &cluster.servers[(cluster.leader() + 1) % 3];
    for _ in 0..5 {
        let version = put(follower.http, "last", b"1");
        let taken = json(&ask(follower.http, "POST", "/v1/snapshots", &[], b""));
        if taken["index"].as_u64() < Some(version) {
            follower.process().wait_for_output("may lack the latest writes");
        }
    }
}
