//! Elections as their observers see them, from any server, and the delay after a leader that has
//! expired.

use crate::harness::{Cluster, Directory, ask, binary, get, json, turn, wait_for};
use crate::program::Program;
use serde_json::json as value;
use std::net::SocketAddr;
use std::thread;

/// Starts a candidate. Once it leads, it goes on until there is a file `end` in the directory.
fn candidate(server: SocketAddr, value: &str, directory: &Directory) -> Program {
    let endpoint = format!("http://{server}");
    let job = "while [ ! -e \"$DIR/end\" ]; do sleep 0.02; done";
    let line = ["elect", "mail", "--value", value, "--endpoint", &endpoint, "--", "sh", "-c", job];
    Program::start(binary(), &line, &[("DIR", &directory.join("").display().to_string())])
}

#[test]
fn observers_learn_who_leads() {
    let _turn = turn();
    let cluster = Cluster::start();
    let [a, b, c] = [0, 1, 2].map(|at| cluster.servers[at].http);
    let observe = |server: SocketAddr, tag: String| {
        let path = "/v1/locks/mail?wait=60s";
        thread::spawn(move || ask(server, "GET", path, &[("If-None-Match", &tag)], b""))
    };
    let first = observe(b, "\"\"".into());
    let [one, two] = [Directory::new(), Directory::new()];
    let leader = candidate(a, "one", &one);
    let found = first.join().unwrap();
    let holder = &json(&found)["holders"][0];
    assert_eq!((found.status, &holder["value"]), (200, &value!("one")), "{}", found.text());
    assert!(holder["name"].as_str().is_some_and(|name| name.starts_with("copycat elect")));

    let next = candidate(b, "two", &two);
    wait_for("the other to wait", || {
        let lock = json(&get(c, "/v1/locks/mail"));
        (lock["queue"].as_array()?.len() == 1).then_some(())
    });
    let tag = found.header("etag").expect("a tag");
    let second = observe(c, tag.into());
    std::fs::write(one.join("end"), "").unwrap();
    let found = second.join().unwrap();
    assert_eq!(json(&found)["holders"][0]["value"], "two", "{}", found.text());
    assert!(leader.said().status.success());

    let last = observe(a, found.header("etag").expect("a tag").into());
    std::fs::write(two.join("end"), "").unwrap();
    let gone = last.join().unwrap();
    assert_eq!(gone.status, 404, "{}", gone.text());
    assert!(next.said().status.success());
}

#[test]
fn lock_of_an_expired_session_is_kept_for_its_delay() {
    let _turn = turn();
    let cluster = Cluster::start();
    let [a, b] = [0, 1].map(|at| cluster.servers[at].http);
    let register = |body: &[u8]| {
        json(&ask(a, "POST", "/v1/sessions", &[], body))["session"].as_u64().expect("a session")
    };
    let dies = register(br#"{"timeout":"1s","lock_delay":"1h"}"#);
    let waits = register(br#"{"timeout":"1m"}"#);
    let put = |session: u64| ask(b, "PUT", &format!("/v1/locks/l?session={session}"), &[], b"");
    assert_eq!(put(dies).status, 200);
    wait_for("the session to expire", || {
        let lock = json(&get(b, "/v1/locks/l"));
        (lock["holders"] == value!([])).then_some(())
    });
    let refused = put(waits);
    assert_eq!(json(&refused)["delays"][0]["session"], dies, "{}", refused.text());
    let revoked = ask(a, "DELETE", &format!("/v1/locks/l/holders/{dies}"), &[], b"");
    assert_eq!(revoked.status, 200, "{}", revoked.text());
    assert_eq!(put(waits).status, 200);
}
