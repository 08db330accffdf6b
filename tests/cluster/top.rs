//! `copycat top`: the traffic of all ports and members, within the caller's rights.

use crate::commands::Alone;
use crate::harness::{Cluster, ask, beside, copycat, free_ports, get, local, put, turn, wait_for};
use copycat::client::{Client, blocking};
use serde_json::Value;

fn names(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect()
}

#[test]
fn requests_at_other_members_count() {
    let (_turn, mut cluster) = (turn(), Cluster::start());
    let [first, second, third] = cluster.addresses()[..] else { panic!("three servers") };
    put(first, "files/large/1", &"x".repeat(5000));
    let top =
        |more: &[&str]| copycat(&[&["top", "--endpoint", &first.to_string()], more].concat()).out;
    let json = || serde_json::from_str::<Value>(&top(&["--output", "json"])).unwrap();
    let found = wait_for("the busiest keys", || {
        (0..20).for_each(|_| _ = put(second, "app/counter", "1"));
        (0..5).for_each(|_| _ = get(third, "/v1/kv?key=app/%1b"));
        Some(json()).filter(|it| names(&it["keys"]).starts_with(&["app/counter", "app/\x1b"]))
    });
    let prefix = &found["prefixes"][0];
    assert!(prefix["name"] == "app/" && prefix["writes"].as_f64() > prefix["reads"].as_f64());
    assert_eq!(names(&found["addresses"]), ["127.0.0.1"]);
    assert_eq!(names(&found["largest"]), ["files/large/", "app/"]);
    let text = top(&[]);
    assert!(text.contains("LARGEST PREFIX") && !text.contains('\x1b'), "{text}");
    cluster.servers[2].kill();
    wait_for("the note", || top(&[]).contains("Server 3 is not counted").then_some(()));
}

#[test]
#[cfg(feature = "etcd")]
fn all_ports_count() {
    let (_turn, etcd) = (beside(), local(free_ports(1)));
    let server = Alone(Cluster::start_some(1, &["--etcd", &etcd.to_string()], |_, _, _| {}));
    let builder = Client::builder([crate::frames::port(&server.0.servers[0]).to_string()]);
    let native = blocking::Keys::new(blocking::connect(builder).unwrap());
    wait_for("a key of each port", || {
        ask(etcd, "POST", "/v3/kv/put", &[], br#"{"key":"ZXRjZA==","value":""}"#);
        native.call(|keys| keys.put("native", "x")).unwrap();
        server.post("POST", "/v1/transactions", r#"{"then":[{"delete":{"key":"http"}}]}"#);
        let top = server.parsed(&["top"]);
        ["etcd", "native", "http"].iter().all(|it| names(&top["keys"]).contains(it)).then_some(())
    });
}

#[test]
fn keys_without_the_right_to_them_are_hidden() {
    let (_turn, server) = (beside(), Alone::start());
    let admin = server.post("POST", "/v1/auth", r#"{"enabled":true}"#)["token"].take();
    let line = |words: &str, token: &Value| {
        server.parsed(&Vec::from_iter(words.split(' ').chain(["--token", token.as_str().unwrap()])))
    };
    line("auth role put open --keys open/=read --cluster read", &admin);
    let reader = line("auth token create reader --role open", &admin)["token"].take();
    let top = wait_for("the traffic", || {
        line("put secret/key x", &admin);
        line("put open/key x", &admin);
        line("list secret/", &admin);
        let bearer = format!("Bearer {}", admin.as_str().unwrap());
        let headers = [("Authorization", bearer.as_str())];
        ask(server.0.servers[0].http, "PUT", "/v1/locks/secret?ttl=1s", &headers, b"");
        let top = line("top", &reader);
        (names(&line("top", &admin)["keys"]).len() == 2).then_some(top)
    });
    assert_eq!(
        [&top["keys"], &top["prefixes"], &top["largest"]].map(names),
        [["open/key"], ["open/"], ["open/"]]
    );
    assert!(!top.to_string().contains("secret") && names(&top["tokens"]) == ["admin"], "{top}");
    assert_eq!(top["tokens"][0]["id"], line("auth whoami", &admin)["id"]);
    assert_eq!(names(&line("top", &admin)["locks"]), ["secret"]);
}

#[test]
fn keys_of_one_large_request_do_not_look_busy() {
    let (_turn, server) = (beside(), Alone::start());
    let deletes = Vec::from_iter((0..100).map(|n| format!(r#"{{"delete":{{"key":"once/{n}"}}}}"#)));
    let top = wait_for("the traffic", || {
        let http = server.0.servers[0].http;
        server.post("POST", "/v1/transactions", &format!(r#"{{"then":[{}]}}"#, deletes.join(",")));
        (0..8).for_each(|_| _ = put(http, "busy", "1"));
        Some(server.parsed(&["top"])).filter(|top| names(&top["keys"]).len() > 1)
    });
    assert_eq!([names(&top["keys"])[0], names(&top["prefixes"])[0]], ["busy", "once/"]);
}
