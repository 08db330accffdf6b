//! Recovery from directories that are damaged.

use crate::disks::{files, put, recover};
use crate::full::SMALL;
use crate::harness::{
    Cluster, Directory, Process, ask, copycat, free_ports, get, is_ready, json, local,
    server_arguments, turn, wait_for,
};
use crate::values::{damage, value};
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

/// Stops servers whose snapshots have large values 0 to 9 and small ones 10 to 19. The log has 20
/// after that, which replaces 0, and 21.
fn stopped(servers: u16) -> Cluster {
    let mut cluster = Cluster::start_some(servers, &SMALL, |_, _, _| {});
    let http = cluster.servers[0].http;
    let catch_up = |cluster: &Cluster| (servers > 1).then(|| cluster.wait_until_caught_up());
    (0..10).for_each(|n| put(http, &format!("k{n}"), value(n, 500_000).as_bytes()));
    (10..20).for_each(|n| put(http, &format!("k{n}"), value(n, 500).as_bytes()));
    catch_up(&cluster);
    for at in cluster.addresses() {
        assert!(ask(at, "POST", "/v1/snapshots", &[], b"").status < 300);
    }
    put(http, "k0", value(20, 500).as_bytes());
    put(http, "k21", value(21, 500).as_bytes());
    // A wrong value would be the result if this counted from an unknown one.
    assert_eq!(ask(http, "POST", "/v1/kv/k11?add=1", &[], b"").status / 100, 4);
    catch_up(&cluster);
    cluster.servers.iter_mut().for_each(crate::harness::Server::kill);
    cluster
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// A cluster that `recover` has made.
struct New {
    http: SocketAddr,
    told: Value,
    _process: Process,
    _directory: Directory,
}

impl New {
    fn of(arguments: &[&str]) -> Self {
        let (directory, first) = (Directory::new(), free_ports(2));
        let (to, http, peer) = (directory.join("new"), local(first), local(first + 1));
        let list = format!("1={peer}");
        let told = recover(&[arguments, &["--to", text(&to), "--bootstrap", &list]].concat());
        let arguments = server_arguments(1, &to, http, peer, &list);
        let mut process = Process::start(directory.join("log"), &arguments);
        wait_for("the new cluster", || {
            assert!(process.has_ended().is_none(), "{}", process.output());
            is_ready(http).then_some(())
        });
        Self { http, told, _process: process, _directory: directory }
    }

    fn assert_all_but(&self, dropped: &[usize]) {
        for n in (0..20).chain([21]) {
            let found = get(self.http, &format!("/v1/kv/k{n}"));
            let expected = match n {
                0 => value(20, 500),
                1..10 => value(n, 500_000),
                _ => value(n, 500),
            };
            let is_right =
                if dropped.contains(&n) { found.status == 404 } else { found.text() == expected };
            assert!(is_right, "k{n}: {} {}", found.status, self.told);
        }
        let saved = copycat(&["snapshot", "save", "-", "--endpoint", &self.http.to_string()]);
        assert!(saved.status.success(), "{}", saved.err);
    }
}

fn dropped(told: &Value) -> Vec<&str> {
    told["dropped"].as_array().unwrap().iter().map(|it| it["key"].as_str().unwrap()).collect()
}

#[test]
fn salvage_drops_and_lists_only_the_damaged_keys() {
    let _turn = turn();
    let (cluster, directory) = (stopped(1), Directory::new());
    let (server, to) = (&cluster.servers[0], directory.join("new"));
    // Value 0 is replaced, and so costs nothing.
    [0, 3, 11].into_iter().for_each(|number| damage(server, number));
    let (data, before) = (text(&server.data), files(&server.data));
    let refused = copycat(&["recover", data, "--to", text(&to), "--bootstrap", "1=127.0.0.1:1"]);
    assert!(refused.err.contains("\"k11\" and of 1 more"), "{}", refused.err);
    assert!(refused.err.contains("--salvage") && !to.exists(), "{}", refused.err);
    let listed = copycat(&["recover", data, "--salvage"]).out;
    assert!(listed.contains("dropped: k11\ndropped: k3\nKeys dropped: 2. All"), "{listed}");
    let new = New::of(&[data, "--salvage"]);
    assert_eq!((dropped(&new.told), &new.told["hidden"]), (vec!["k11", "k3"], &json!([])));
    new.assert_all_but(&[3, 11]);
    assert!(files(&server.data) == before, "the source is not changed");
    // After the snapshot, nothing proves which key an entry had. Its old value must not be back.
    damage(server, 20);
    let new = New::of(&[data, "--salvage"]);
    assert_eq!(dropped(&new.told), ["k0", "k11", "k3"]);
    assert!(new.told["hidden"].to_string().contains("has entry "), "{}", new.told);
    new.assert_all_but(&[0, 3, 11]);
}

#[test]
fn recovery_takes_each_entry_from_a_directory_that_has_it() {
    let _turn = turn();
    let cluster = stopped(3);
    let [one, two, _] = &cluster.servers[..] else { unreachable!() };
    [3, 11, 20].into_iter().for_each(|number| damage(one, number));
    [4, 12, 21].into_iter().for_each(|number| damage(two, number));
    for server in [one, two] {
        let mut snapshot = fs::read(server.data.join("snapshot")).unwrap();
        let middle = snapshot.len() / 2;
        snapshot[middle] ^= 4;
        fs::write(server.data.join("snapshot"), snapshot).unwrap();
    }
    New::of(&[text(&one.data), text(&two.data)]).assert_all_but(&[]);
}

#[test]
fn restored_directory_is_recovered_whole() {
    let _turn = turn();
    let (cluster, directory) = (stopped(1), Directory::new());
    let between = directory.join("between");
    let to = ["--to", text(&between), "--bootstrap", "1=127.0.0.1:1"];
    recover(&[&[text(&cluster.servers[0].data)], &to[..]].concat());
    New::of(&[text(&between)]).assert_all_but(&[]);
}

#[test]
fn salvage_without_a_snapshot_says_so_and_stays_closed() {
    let _turn = turn();
    let mut cluster = Cluster::start_some(1, &SMALL, |_, _, _| {});
    let http = cluster.servers[0].http;
    let enabled = copycat(&["auth", "enable", "--output", "json", "--endpoint", &http.to_string()]);
    let old = serde_json::from_str::<Value>(&enabled.out).unwrap()["token"].take();
    let call = |http, token: &Value, line: &str, body: &str| {
        let (method, path) = line.split_once(' ').unwrap();
        let bearer = format!("Bearer {}", token.as_str().unwrap());
        ask(http, method, path, &[("Authorization", &bearer)], body.as_bytes())
    };
    for n in 0..30 {
        assert!(call(http, &old, &format!("PUT /v1/kv/k{n}"), &value(n, 400_000)).status < 300);
    }
    let index = json(&call(http, &old, "DELETE /v1/kv?prefix=k1", ""))["index"].to_string();
    let token = old.as_str().unwrap();
    let line = ["compact", &index, "--token", token, "--endpoint", &http.to_string()];
    assert!(copycat(&line).status.success());
    cluster.servers[0].kill();
    let data = &cluster.servers[0].data;
    fs::remove_file(data.join("snapshot")).unwrap();
    let new = New::of(&[text(data), "--salvage"]);
    assert!(new.told["hidden"].to_string().contains("has entries 1 to "), "{}", new.told);
    assert_eq!(get(new.http, "/v1/kv/k5").status, 401);
    assert!(call(new.http, &new.told["token"], "GET /v1/kv/k5", "").text() == value(5, 400_000));
}
