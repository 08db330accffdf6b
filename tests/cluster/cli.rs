//! The command line against a running cluster.

use crate::harness::{Cluster, Printed, ask, beside, binary, copycat, get, json, peek, wait_for};
use crate::program::Program;
use rustix::process::Signal;

#[test]
fn put_get_delete_list_and_status() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    let endpoints: Vec<String> =
        cluster.servers.iter().map(|s| format!("http://{}", s.http)).collect();
    let run = |endpoint: &str, arguments: &[&str]| -> Printed {
        copycat(&arguments.iter().copied().chain(["--endpoint", endpoint]).collect::<Vec<_>>())
    };
    let fine = |endpoint: &str, arguments: &[&str]| -> String {
        let said = run(endpoint, arguments);
        assert!(said.status.success(), "{arguments:?}: {}{}", said.out, said.err);
        said.out
    };
    let put = fine(&endpoints[0], &["put", "cli/a", "hello"]);
    let version: u64 =
        put.trim().rsplit(' ').next().and_then(|v| v.parse().ok()).expect("a version");
    assert_eq!(fine(&endpoints[1], &["get", "cli/a"]).trim_end(), "hello");
    fine(&endpoints[2], &["put", "cli/a", "again", "--if-match", &version.to_string()]);
    fine(&endpoints[0], &["put", "cli/b/../c ä", "odd"]);
    assert_eq!(fine(&endpoints[1], &["get", "cli/b/../c ä"]).trim_end(), "odd");
    assert_eq!(
        fine(&endpoints[2], &["list", "cli/"]).lines().collect::<Vec<_>>(),
        ["cli/a", "cli/b/../c ä"]
    );
    let meta = fine(&endpoints[2], &["get", "cli/a", "--output", "json"]);
    let meta: serde_json::Value = serde_json::from_str(&meta).expect("JSON");
    assert_eq!(meta["value"], "again");

    // Exit codes report the result.
    let late = run(&endpoints[0], &["put", "cli/a", "late", "--if-match", &version.to_string()]);
    assert_eq!(late.status.code(), Some(4), "{}", late.err);
    let exists = run(&endpoints[0], &["put", "cli/a", "late", "--if-absent"]);
    assert_eq!(exists.status.code(), Some(4), "{}", exists.err);
    let missing = run(&endpoints[0], &["get", "cli/none"]);
    assert_eq!(missing.status.code(), Some(3), "{}", missing.err);
    assert_eq!(missing.err.lines().count(), 1, "{}", missing.err);
    fine(&endpoints[1], &["delete", "cli/a"]);
    assert_eq!(run(&endpoints[1], &["get", "cli/a"]).status.code(), Some(3));

    let status = fine(&endpoints[0], &["cluster", "status"]);
    for server in &cluster.servers {
        assert!(status.contains(&server.http.to_string()), "{status}");
    }
    // Every server shows the leader's view and its age.
    let leading = cluster.servers[cluster.leader()].id;
    for endpoint in &endpoints {
        let text = fine(endpoint, &["cluster", "status"]);
        assert!(
            text.contains(&format!(
                "as server {leading}, which leads, sees it: a majority had answered"
            )),
            "{text}"
        );
        let status = fine(endpoint, &["cluster", "status", "--output", "json"]);
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        assert_eq!(
            (&status["seen_by"], &status["leader_view"]),
            (&leading.into(), &true.into()),
            "{status}"
        );
        assert!(status["majority_heard_ms"].is_u64(), "{status}");
        let members = status["members"].as_array().expect("members");
        assert!(
            members.len() == 3 && members.iter().all(|m| m["match_index"].is_u64()),
            "{status}"
        );
    }
    let nobody = run(&endpoints[0], &["cluster", "transfer", "9"]);
    assert_eq!(nobody.status.code(), Some(3), "{}", nobody.err);
    assert!(nobody.err.contains("404 member_not_found"), "{}", nobody.err);
    assert_eq!(
        ask(cluster.servers[0].http, "POST", "/v1/cluster/leader", &[], br#"{"member":9}"#).status,
        404
    );

    // If one of several endpoints is down, the next is asked.
    let leader = cluster.leader();
    let down = (leader + 1) % 3;
    cluster.servers[down].kill();
    let both = format!("{},{}", endpoints[down], endpoints[leader]);
    assert_eq!(fine(&both, &["get", "cli/b/../c ä"]).trim_end(), "odd");
    let nobody = run(&endpoints[down], &["get", "cli/a"]);
    assert_eq!((nobody.status.code(), nobody.err.lines().count()), (Some(1), 1), "{}", nobody.err);
    // Without a leader, no server is shown as available, since nobody knows.
    let other = (leader + 2) % 3;
    cluster.servers[leader].kill();
    wait_for("the leader to be missed", || {
        peek(cluster.servers[other].http, "/v1/cluster")?["leader"].is_null().then_some(())
    });
    let alone = run(&endpoints[other], &["cluster", "status"]);
    assert_eq!(alone.status.code(), Some(1), "{}", alone.err);
    assert!(
        !alone.out.contains("available") && alone.out.contains("2 of the 3 voters must run"),
        "{}",
        alone.out
    );
    let alone = run(&endpoints[other], &["cluster", "status", "--output", "json"]);
    let told: serde_json::Value = serde_json::from_str(&alone.out).expect("JSON");
    assert_eq!((alone.status.code(), &told["members"][0]["status"]), (Some(1), &"unknown".into()));
}

/// A small load: every row has requests and no errors, and the keys are deleted afterwards.
#[test]
fn bench_reports_rates_and_deletes_its_keys() {
    let _turn = beside();
    let mut cluster = Cluster::start();
    cluster.wait_until_ready();
    let endpoints: Vec<String> =
        cluster.addresses().iter().map(|a| format!("http://{a}")).collect();
    let endpoints = endpoints.join(",");
    let arguments =
        ["bench", "--duration", "200ms", "--clients", "2", "--keys", "50", "--value-size", "10"];
    let rest = ["--output", "json", "--endpoint", &endpoints];
    let said = copycat(&[arguments.as_slice(), &rest].concat());
    assert!(said.status.success(), "{}{}", said.out, said.err);
    let told: serde_json::Value = serde_json::from_str(&said.out).unwrap();
    let is_slow =
        ["first", "debug", "quick"].iter().any(|it| binary().ends_with(&format!("/{it}/copycat")));
    for output in [said.err.clone(), cluster.servers[0].process().output()] {
        assert_eq!(output.contains("not fully optimised"), is_slow, "{output}");
    }
    let rows = told["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 5, "one for each operation");
    for row in rows {
        assert!(row["requests"].as_u64().unwrap() > 0 && row["errors"] == 0, "{row}");
        assert!(row["p50_ms"].as_f64().unwrap() <= row["p99_ms"].as_f64().unwrap(), "{row}");
    }
    // Followers may not have applied the last keys when the writes are answered.
    let at_once = ["bench", "--operations", "sequential", "--clients", "6", "--keys", "8"];
    let said = copycat(&[at_once.as_slice(), &["--duration", "200ms"], &rest].concat());
    assert!(said.status.success(), "{}{}", said.out, said.err);
    let at = cluster.servers[0].http;
    let has_keys = || json(&get(at, "/v1/kv?prefix=copycat-bench/"))["items"][0].is_object();
    assert!(!has_keys());
    let endless =
        ["bench", "--keys", "1", "--clients", "1", "--operations", "get", "--duration", "1h"];
    let running = Program::start(binary(), &[endless.as_slice(), &rest].concat(), &[]);
    wait_for("its key", || has_keys().then_some(()));
    running.signal(Signal::TERM);
    assert_eq!((running.said().status.code(), has_keys()), (Some(143), false));
    ask(at, "PUT", "/v1/kv/apple", &[], b"mine");
    let said = copycat(&[arguments.as_slice(), &["--prefix", "app"], &rest].concat());
    assert_eq!((said.status.code(), get(at, "/v1/kv/apple").status), (Some(2), 200));
    let nobody = copycat(&["bench", "--duration", "200ms", "--endpoint", "http://127.0.0.1:1"]);
    assert!(
        !nobody.status.success()
            && nobody.err.contains("error: ")
            && nobody.err.lines().count() == 1,
        "{}",
        nobody.err
    );
}

#[test]
fn script_runs_neither_quoted_lines_nor_those_after_an_interrupt() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let at = cluster.servers[0].http;
    // The job interrupts the shell, which has taken the place of `sh`.
    let script = "put a 1\nput b 'x\ndelete a\n'\nlock l -- sh -c 'kill -INT $$'\ndelete a";
    let line = format!(
        "exec env --default-signal {binary} shell --endpoint {at} <<E\n{script}\nE",
        binary = binary()
    );
    assert!(!Program::start("sh", &["-c", &line], &[]).said().status.success());
    assert_eq!(["/v1/kv/a", "/v1/kv/b"].map(|key| get(at, key).text()), ["1", "x\ndelete a\n"]);
}
