//! Earlier releases: directories that version 0.1.0 wrote, and a cluster that is upgraded and
//! downgraded while it serves. `tests/upgrade/README.md` describes both.

#[path = "../upgrade/fixture.rs"]
mod fixture;
#[path = "../upgrade/formats.rs"]
mod formats;
#[path = "../upgrade/history.rs"]
mod history;

use crate::chaos::watched;
use crate::full::SMALL;
use crate::full_rounds::leave_behind;
use crate::harness::{
    Cluster, Server, alone, ask, beside, binary, copycat, get, json, peek, wait_for,
};
use crate::load::{Load, assert_kept, read_all};
use crate::sessions::{Caller, Ends, contend, count_up};
use crate::upkeep::thin_out;
use copycat_engine::{LEVEL, OLDEST_LEVEL};
use serde_json::json as value;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/upgrade/0.1.0.tar.gz");
/// A command that version 0.1.0 does not know.
const NEW: &str = "/v1/kv/counter?add=1";
/// The feature level of the commit in `tests/upgrade/previous`.
const PREVIOUS_LEVEL: u32 = 8;
/// Without a new level, there is nothing to lower or finalize, and the way back stays open.
const ADDS_LEVEL: bool = LEVEL != PREVIOUS_LEVEL;

fn unpack(id: u64, data: &Path, _: &str) {
    let mut tar = Command::new("tar");
    tar.args(["-xzf", ARCHIVE, "-C"]).arg(data.parent().unwrap()).arg(format!("server-{id}"));
    assert!(tar.status().unwrap().success());
    let checked = copycat(&["check", data.to_str().unwrap()]);
    assert!(checked.status.success(), "{}{}", checked.out, checked.err);
}

/// Checks the state that `tests/upgrade/record` has left, below the snapshot and above it.
fn assert_recorded(http: SocketAddr) {
    let session = json(&get(http, "/v1/sessions"))["sessions"][0]["session"].as_u64().unwrap();
    for (part, number) in [("below", "1"), ("above", "2")] {
        assert_eq!(get(http, &format!("/v1/kv/{part}/small")).text(), part);
        assert_eq!(get(http, &format!("/v1/kv/{part}/large")).text(), format!("{part:>1000}"));
        assert_eq!(get(http, &format!("/v1/kv/{part}/deleted")).status, 404);
        assert_eq!(
            json(&get(http, &format!("/v1/locks/{part}")))["holders"][0]["session"],
            session
        );
        let path = format!("/v1/kv/{part}/once?session={session}&ephemeral");
        let repeat = ask(http, "PUT", &path, &[("Copycat-Sequence", number)], b"1");
        assert_eq!(repeat.status, 201, "a repeat gets the first answer: {}", repeat.text());
        let events = get(http, &format!("/v1/sessions/{session}/events")).text();
        assert!(events.contains(&format!("{part}/small")), "{events}");
    }
}

fn wait_for_level(cluster: &Cluster, level: u32) {
    for http in cluster.addresses() {
        let has = || peek(http, "/v1/cluster/level").filter(|found| found["level"] == level);
        wait_for("the feature level", has);
    }
}

#[test]
fn directories_of_version_0_1_0_serve() {
    let _turn = beside();
    let mut cluster = Cluster::start_on(unpack);
    cluster.addresses().into_iter().for_each(assert_recorded);
    wait_for_level(&cluster, LEVEL);
    assert_eq!(json(&ask(cluster.servers[0].http, "POST", NEW, &[], b""))["value"], 1);
    for server in &mut cluster.servers {
        assert_eq!(ask(server.http, "POST", "/v1/snapshots", &[], b"").status / 100, 2);
        server.kill();
        server.start();
    }
    cluster.wait_until_ready();
    cluster.addresses().into_iter().for_each(assert_recorded);
}

/// Makes a server the leader.
fn lead(cluster: &Cluster, at: usize) {
    let (http, body) = (cluster.servers[at].http, value!({ "member": at + 1 }).to_string());
    wait_for("a transfer", || {
        ask(http, "POST", "/v1/cluster/leader", &[], body.as_bytes());
        (cluster.leader() == at).then_some(())
    });
}

/// Lets a server of one release send its snapshot to one of the other, and then lose its leadership
/// by a crash.
fn mix(cluster: &mut Cluster, leader: usize, follower: usize) {
    lead(cluster, leader);
    for server in cluster.servers.iter().filter(|server| server.program == binary()) {
        let mut caller = Caller::new(&[server.http], 1);
        for path in ["/v1/locks", "/v1/sessions", "/v1/kv?prefix=none", "/v1/cluster"] {
            let answer = caller.until_sure("GET", path, &[], b"");
            assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        }
        let status = copycat(&["status", "--endpoint", &format!("http://{}", server.http)]);
        assert!(status.status.success(), "{}{}", status.out, status.err);
    }
    // A leader keeps its log for a member that has just installed an earlier snapshot.
    cluster.wait_until_caught_up();
    wait_for("a snapshot to be installed", || {
        leave_behind(cluster, follower);
        cluster.wait_until_caught_up();
        let feed = peek(cluster.servers[follower].http, "/v1/cluster/events?after=0")?;
        feed["events"].as_array()?.iter().any(|event| event["type"] == "install").then_some(())
    });
    cluster.wait_until_ready();
    cluster.servers[leader].kill();
    cluster.leader();
    cluster.servers[leader].start();
    cluster.wait_until_ready();
}

/// Restarts the servers with a program, one at a time.
fn roll(cluster: &mut Cluster, program: &str) {
    for at in 0..3 {
        assert!(cluster.servers[at].stop().success());
        cluster.servers[at].program = program.to_string();
        cluster.servers[at].start();
        cluster.wait_until_ready();
        if at < 2 {
            mix(cluster, at, 2);
            mix(cluster, 2, at);
        }
    }
}

fn set_level(cluster: &Cluster, level: u32) -> u16 {
    let body = value!({ "level": level }).to_string();
    let mut caller = Caller::new(&cluster.addresses(), 1);
    caller.until_sure("PUT", "/v1/cluster/level", &[], body.as_bytes()).status
}

fn previous_release() -> String {
    std::env::var("COPYCAT_PREVIOUS").expect("the path of the previous release")
}

/// Prepares an upgraded cluster for the way back.
fn lower_level(cluster: &Cluster) {
    if ADDS_LEVEL {
        assert_eq!(set_level(cluster, PREVIOUS_LEVEL), 200);
    }
    wait_for_level(cluster, PREVIOUS_LEVEL);
}

fn raise_level(cluster: &Cluster) {
    wait_for("the level to be raised", || (set_level(cluster, LEVEL) == 200).then_some(()));
    wait_for_level(cluster, LEVEL);
}

fn finalize(cluster: &Cluster) {
    let endpoint = cluster.servers[0].http.to_string();
    let finalize = || copycat(&["cluster", "level", "--finalize", "--endpoint", &endpoint]);
    wait_for("the level to be finalized", || finalize().status.success().then_some(()));
    if ADDS_LEVEL {
        wait_for("the level to be used", || {
            let feed = peek(cluster.servers[0].http, "/v1/cluster/events?after=0")?;
            feed.to_string().contains(&format!("level {LEVEL} is finalized")).then_some(())
        });
    }
    assert_eq!(set_level(cluster, LEVEL - 1), 409, "a finalized level cannot be lowered");
}

fn up_down_and_up(cluster: &mut Cluster, previous: &str) {
    wait_for_level(cluster, PREVIOUS_LEVEL);
    // Each release reads the commands by which the other has freed these batches.
    thin_out(&cluster.addresses(), 10);
    roll(cluster, binary());
    wait_for_level(cluster, LEVEL);
    // Neither the load nor this upkeep uses a new level.
    thin_out(&cluster.addresses(), 10);
    lower_level(cluster);
    roll(cluster, previous);
    roll(cluster, binary());
    raise_level(cluster);
    finalize(cluster);
}

/// Makes changes to a cluster while clients use it, and checks what the clients saw.
fn under_load(cluster: &mut Cluster, change: impl FnOnce(&mut Cluster)) {
    let (servers, stop, grants) = (cluster.addresses(), AtomicBool::new(false), AtomicU64::new(0));
    let load = Load::start("plain", 1, &servers);
    let (history, (commands, repeats)) = thread::scope(|scope| {
        let stopped = Ends(&stop);
        let counter = scope.spawn(|| count_up(&servers, 0, &stop));
        scope.spawn(|| contend(&servers, 0, &stop, &grants));
        scope.spawn(|| contend(&servers, 1, &stop, &grants));
        let history = watched(&servers, &servers, || change(cluster));
        drop(stopped);
        (history, counter.join().unwrap())
    });
    let acknowledged = load.finish();
    servers.iter().for_each(|&server| assert_kept(server, "plain", &acknowledged));
    assert_eq!(read_all(servers[0], "count/").len() as u64, commands);
    let stats = history.check().unwrap_or_else(|violation| panic!("NOT LINEARIZABLE: {violation}"));
    let (kept, grants) = (acknowledged.len(), grants.into_inner());
    println!(
        "{kept} writes kept, {commands} numbered, {repeats} repeats, {grants} grants, {stats:?}"
    );
    assert!(kept > 100 && commands > 100 && repeats > 0 && grants > 10, "too little happened");
}

#[test]
#[ignore = "it needs a build of the previous release: make upgrade"]
fn cluster_is_upgraded_and_downgraded_under_load() {
    let _turn = alone();
    let previous = previous_release();
    let mut cluster = Cluster::start_as(&previous, 3, &SMALL, |_, _, _| {});
    under_load(&mut cluster, |cluster| up_down_and_up(cluster, &previous));

    cluster.wait_until_caught_up();
    let server = &mut cluster.servers[0];
    assert!(server.stop().success());
    server.program = previous;
    server.start();
    if ADDS_LEVEL {
        // The previous release must not misread what it does not know.
        wait_for("the previous release to end", || server.has_ended().then_some(()));
        assert!(server.process().output().contains("a later release has written it"));
        server.kill();
        server.program = binary().to_string();
        server.start();
    }
    cluster.wait_until_ready();
}

#[test]
#[ignore = "it needs a build of the previous release: make upgrade"]
fn member_that_missed_the_rollback_follows_the_previous_release() {
    let _turn = beside();
    let previous = previous_release();
    let mut cluster =
        Cluster::start_with(&["--hold-level", &PREVIOUS_LEVEL.to_string()], |_, _, _| {});
    raise_level(&cluster);
    assert!(cluster.servers[2].stop().success());
    if ADDS_LEVEL {
        assert_eq!(set_level(&cluster, PREVIOUS_LEVEL), 200);
    }
    for server in &mut cluster.servers[..2] {
        assert!(server.stop().success());
        server.program.clone_from(&previous);
    }
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    wait_for_level(&cluster, PREVIOUS_LEVEL);
}

/// Checks that a server of this build refuses to run beside the others, and changes no file.
fn assert_refused_alone(server: &mut Server) {
    let files = |data: &Path| {
        let paths = std::fs::read_dir(data).unwrap().map(|it| it.unwrap().path());
        std::collections::BTreeMap::from_iter(paths.map(|it| (it.clone(), std::fs::read(it).ok())))
    };
    let before = files(&server.data);
    server.start();
    wait_for("the server to end", || server.has_ended().then_some(()));
    assert!(server.process().output().contains("level --finalize"));
    assert!(files(&server.data) == before, "its directory has changed");
}

/// If this build no longer runs that level, the servers are upgraded only all at once.
#[test]
#[ignore = "it needs a build of the previous release: make upgrade"]
fn cluster_at_the_oldest_level_of_the_previous_release_is_upgraded() {
    let _turn = beside();
    let held = PREVIOUS_LEVEL - 1;
    let flags = ["--hold-level", &held.to_string()];
    let mut cluster = Cluster::start_as(&previous_release(), 3, &flags, |_, _, _| {});
    let mut c = crate::retrying_client::RetryingClient::new(&cluster.addresses(), 0);
    let [first, _] = ["1", "2"].map(|value| c.index("PUT /v1/kv/k", value));
    cluster.wait_until_caught_up();

    let server = &mut cluster.servers[0];
    assert!(server.stop().success());
    server.program = binary().to_string();
    if held < OLDEST_LEVEL {
        assert_refused_alone(server);
    } else {
        server.start();
        cluster.wait_until_ready();
    }

    for server in &mut cluster.servers {
        server.kill();
        server.program = binary().to_string();
    }
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    assert_eq!(c.ok("GET /v1/cluster/level", "")["used"], OLDEST_LEVEL);
    assert_eq!(c.ask(&format!("GET /v1/kv/k?at={first}"), "").text(), "1");
}

#[test]
#[ignore = "it needs a build of the previous release: make upgrade"]
fn leader_of_the_previous_release_is_sent_no_issuer_with_options() {
    let _turn = beside();
    let mut cluster = Cluster::start_as(&previous_release(), 3, &[], |_, _, _| {});
    let at = (wait_for("a leader", || cluster.some_leader()) + 1) % 3;
    let enabled = ask(cluster.servers[at].http, "POST", "/v1/auth", &[], br#"{"enabled":true}"#);
    let bearer = format!("Bearer {}", json(&enabled)["token"].as_str().unwrap());
    let follower = &mut cluster.servers[at];
    assert!(follower.stop().success());
    follower.program = binary().to_string();
    follower.start();
    let at = follower.http;
    cluster.wait_until_ready();

    let issuer = br#"{"url":"http://127.0.0.1:1","audience":"a","name_claim":"email"}"#;
    let refused = ask(at, "PUT", "/v1/auth/issuers/id", &[("Authorization", &bearer)], issuer);
    assert_eq!(json(&refused)["code"], "level_too_low", "{}", refused.text());
}
