//! What a new user tries first.

use copycat_testkit::cpu_share::turn;
use copycat_testkit::ports::free_ports;
use copycat_testkit::servers::retrying_client::RetryingClient;
use copycat_testkit::servers::{Cluster, Directory, Process, ask, copycat, get, local, wait_for};
use rustix::process::Signal;

#[test]
fn dev_serves_a_put_at_every_server_and_the_dashboard() {
    let _turn = turn();
    let directory = Directory::new();
    let port = free_ports(3);
    let servers = [port, port + 1, port + 2].map(local);
    let data = directory.join("data").display().to_string();
    let arguments = ["dev", "--data", &data, "--http", &servers[0].to_string()].map(String::from);
    let mut dev = Process::start(directory.join("dev.log"), &arguments);
    wait_for("dev to be ready", || servers.iter().all(|&at| dev.is_ready(at)).then_some(()));

    assert_eq!(
        RetryingClient::new(&servers, 0).ok("PUT /v1/kv/greeting", "hello")["created"],
        true
    );
    for server in servers {
        assert_eq!(
            RetryingClient::new(&[server], 0).ask("GET /v1/kv/greeting", "").text(),
            "hello"
        );
    }

    let page = ask(servers[0], "GET", "/", &[("Accept", "text/html")], b"").text();
    let links = ["src=\"", "href=\""].into_iter().flat_map(|start| page.split(start).skip(1));
    let files: Vec<&str> = links.filter_map(|rest| rest.split('"').next()).collect();
    assert!(files.iter().any(|file| file.ends_with(".js")), "{page}");
    for file in files {
        assert_eq!(get(servers[0], &format!("/{file}")).status, 200, "{file}");
    }
    assert!(dev.stop(Signal::INT).success());
}

#[test]
fn command_line_puts_deletes_and_undoes() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let endpoint = format!("--endpoint={}", cluster.servers[0].http);
    let run = |words: &[&str]| copycat(&[words, &[&endpoint]].concat());

    assert!(run(&["put", "colour", "blue"]).status.success());
    let deleted = run(&["delete", "colour", "--output=json"]);
    let deleted: serde_json::Value = serde_json::from_str(&deleted.out).unwrap();
    assert!(!run(&["get", "colour"]).status.success());

    let undone = run(&["undo", &deleted["index"].to_string()]);
    assert!(undone.status.success(), "{}", undone.err);
    assert_eq!(run(&["get", "colour"]).out.trim_end(), "blue");
}
