//! etcd's own command line, against three servers.

use super::{is_installed, start};
use crate::harness::{Server, ask, beside, get, turn, wait_for};
use crate::program::Program;
use rustix::process::Signal;
use serde_json::Value;

/// Starts etcdctl with arguments and redirections in the shell's syntax.
pub(super) fn spawn(servers: &[Server], line: &str) -> Program {
    let endpoints: Vec<_> = servers.iter().map(|server| server.etcd().to_string()).collect();
    let environment = [
        ("ETCDCTL_ENDPOINTS", &*endpoints.join(",")),
        ("ETCDCTL_DIAL_TIMEOUT", "20s"),
        ("ETCDCTL_COMMAND_TIMEOUT", "20s"),
    ];
    Program::start("sh", &["-c", &format!("exec etcdctl {line}")], &environment)
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
pub(super) fn run(servers: &[Server], line: &str) -> String {
    let said = spawn(servers, line).said();
    assert!(said.status.success(), "{line}: {}{}", said.out, said.err);
    one_line(&said.out)
}

#[track_caller]
pub(super) fn refused(servers: &[Server], line: &str, reason: &str) {
    let said = spawn(servers, line).said();
    assert!(!said.status.success() && said.err.contains(reason), "{line}: {}", said.err);
}

fn revision(servers: &[Server], line: &str) -> u64 {
    let answer: Value = serde_json::from_str(&run(servers, &format!("-w json {line}"))).unwrap();
    answer["header"]["revision"].as_u64().unwrap()
}

pub(super) fn await_output(program: &Program, text: &str) {
    wait_for(text, || program.out().contains(text).then_some(()));
}

#[test]
fn etcdctl_shares_keys_and_history_with_the_http_api() {
    if !is_installed("etcdctl") {
        return;
    }
    let (_turn, cluster) = (turn(), start(3, &[]));
    let (all, http) = (&cluster.servers, cluster.servers[0].http);
    let first = revision(all, "put app/colour red");
    let read = get(http, "/v1/kv/app/colour");
    assert_eq!((&*read.text(), read.header("etag")), ("red", Some(&*format!("\"{first}\""))));
    assert_eq!(ask(http, "PUT", "/v1/kv/app/size", &[], b"9").status, 201);

    let swap =
        format!("txn <<END\nmod(\"app/colour\") = \"{first}\"\n\nput app/colour blue\n\n\nEND");
    assert_eq!(run(all, &swap), "SUCCESS OK");
    assert_eq!(run(all, &swap), "FAILURE");
    assert_eq!(run(all, "get --prefix app/ --order DESCEND"), "app/size 9 app/colour blue");
    let past = format!("get --prefix app/ --rev {first}");
    assert_eq!(run(all, &past), "app/colour red");
    run(all, &format!("compact {}", revision(all, "del app/size")));
    refused(all, &past, "required revision has been compacted");

    let granted = run(all, "lease grant 600");
    let lease = granted.split(' ').nth(1).unwrap();
    run(all, &format!("put app/owner me --lease {lease}"));
    assert!(run(all, &format!("lease timetolive --keys {lease}")).contains("[app/owner]"));
    run(all, &format!("lease revoke {lease}"));
    assert_eq!(get(http, "/v1/kv/app/owner").status, 404);
    refused(all, &format!("lease revoke {lease}"), "requested lease not found");

    let holder = spawn(all, "lock job");
    await_output(&holder, "job/");
    let waiter = spawn(all, "lock job echo mine");
    wait_for("a waiter", || {
        (run(all, "get --prefix job/").matches("job/").count() == 2).then_some(())
    });
    assert_eq!(waiter.out(), "");
    holder.signal(Signal::TERM);
    assert_eq!(waiter.said().out, "mine\n");

    wait_for("all etcd addresses in the member list", || {
        let members = run(all, "member list");
        all.iter().all(|server| members.contains(&server.etcd().to_string())).then_some(())
    });
    run(all, "endpoint health --cluster");
    refused(all, "user list", "copycat auth");
}

#[test]
fn an_etcdctl_watch_sees_each_change_once_while_servers_are_killed() {
    if !is_installed("etcdctl") {
        return;
    }
    // etcdctl gives up its watch if it reconnects to a server that knows no leader.
    let (_turn, mut cluster) = (beside(), start(3, &[]));
    let first = revision(&cluster.servers, "put k start");
    let watch = spawn(&cluster.servers, &format!("watch k --rev {first}"));
    await_output(&watch, "start");
    for at in 0..3 {
        cluster.servers[at].kill();
        let (http, value) = (cluster.servers[cluster.leader()].http, format!("v{at}"));
        wait_for("a put", || {
            let once = [("Idempotency-Key", &*value)];
            (ask(http, "PUT", "/v1/kv/k", &once, value.as_bytes()).status == 200).then_some(())
        });
        await_output(&watch, &value);
        cluster.servers[at].start();
        cluster.wait_until_ready();
    }
    assert_eq!(one_line(&watch.out()), "PUT k start PUT k v0 PUT k v1 PUT k v2");
}
