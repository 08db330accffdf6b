//! The HTTP API of a custom state machine.

use super::tally::Tally;
use super::{PATIENCE, turn, until};
use copycat::{Bincode, Codec, Json, LocalNetwork, Server, Storage};
use copycat_testkit::http::{Answer, Client};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

fn body(answer: &Answer) -> Value {
    serde_json::from_slice(&answer.body).unwrap_or_else(|e| panic!("{e}: {}", answer.text()))
}

#[test]
fn wildcard_address_is_not_advertised() {
    let _turn = turn();
    let server = Server::<Tally>::builder(1).storage(Storage::Memory).insecure();
    let server = server.transport(LocalNetwork::new().host("a")).http_address("0.0.0.0:0");
    let server = server.bootstrap([(1, "a:1")]).unwrap();
    let port = server.http().unwrap().port();
    let mut client = Client::new(([127, 0, 0, 1], port).into(), PATIENCE);
    until("its address", || {
        client
            .request("GET", "/v1/cluster", &[], b"")
            .unwrap()
            .text()
            .contains(&format!("a:{port}"))
            .then_some(())
    });
    server.shutdown().unwrap();
}

fn serves<C: Codec>() {
    let server = Server::<Tally<C>>::builder(1)
        .storage(Storage::Memory)
        .segment_size(1 << 20)
        .largest_entry((1 << 20) - 4096);
    let server = server
        .transport(LocalNetwork::new().host("a"))
        .http_address("127.0.0.1:0")
        .bootstrap([(1, "a")]);
    let server = server.unwrap();
    let mut client = Client::new(server.http().unwrap(), Duration::from_secs(30));
    let mut send = |method: &str, path: &str, said: Value| {
        let said = if said.is_null() { Vec::new() } else { said.to_string().into_bytes() };
        client.request(method, path, &[], &said).unwrap()
    };
    let begun = body(&send("POST", "/v1/sessions", json!({"timeout": "20s", "name": "teller"})));
    let session = begun["session"].as_u64().unwrap_or_else(|| panic!("{begun}"));

    let add = |n: u64, sequence: u64| {
        json!({"command": {"Add": n}, "session": session,
        "sequence": sequence})
    };
    let first = body(&send("POST", "/v1/commands", add(5, 1)));
    assert_eq!(first["output"], 5, "{first}");
    assert_eq!(body(&send("POST", "/v1/commands", add(5, 1))), first, "a repeat is known");
    assert_eq!(body(&send("POST", "/v1/commands", add(6, 2)))["output"], 11);
    let found = send("POST", "/v1/queries", json!({"query": null, "consistency": "linearizable"}));
    assert_eq!(
        (found.header("copycat-consistency"), &body(&found)["output"]),
        (Some("linearizable"), &json!(11))
    );

    let path = "/v1/queries?consistency=sequential";
    let found = send("POST", path, json!({"query": null}));
    assert_eq!(found.header("copycat-consistency"), Some("sequential"));
    assert_eq!(send("POST", path, json!({"query": null, "consistency": "lease"})).status, 400);

    let page = body(&send("GET", &format!("/v1/sessions/{session}/events?wait=10s"), Value::Null));
    let events: Vec<&Value> = page["batches"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|b| b["events"].as_array().unwrap())
        .collect();
    assert_eq!(
        events,
        [&json!({"type": "machine", "event": 5}), &json!({"type": "machine", "event": 11})]
    );
    let view = body(&send("GET", &format!("/v1/sessions/{session}"), Value::Null));
    assert_eq!((&view["name"], &view["sequence"]), (&json!("teller"), &json!(2)));

    let entries = body(&send("GET", "/v1/log/entries?from=1&limit=100", Value::Null));
    let entries = entries["entries"].as_array().unwrap().clone();
    let commands: Vec<&Value> =
        entries.iter().map(|e| &e["command"]).filter(|c| !c.is_null()).collect();
    assert_eq!(commands, [&json!({"Add": 5}), &json!({"Add": 6})]);
    // The size of the entry is that of its codec's encoding.
    let bytes =
        entries.iter().find(|e| e["command"] == json!({"Add": 5})).unwrap()["bytes"].as_u64();
    assert_eq!(bytes, Some(C::encode(&super::tally::Command::Add(5)).len() as u64));

    let wrong = send("POST", "/v1/commands", json!({"command": {"Subtract": 5}}));
    assert_eq!(
        (wrong.status, &body(&wrong)["field"]),
        (400, &json!("command")),
        "{}",
        wrong.text()
    );
    assert!(wrong.text().contains("Subtract"), "{}", wrong.text());
    assert_eq!(send("GET", "/v1/kv/a", Value::Null).status, 404);
    assert_eq!(send("POST", "/v1/snapshots", Value::Null).status, 201);
    assert_eq!(body(&send("GET", "/v1/cluster", Value::Null))["leader"], 1);
    let backup = send("GET", "/v1/snapshots/latest", Value::Null);
    assert!(backup.status == 200 && !backup.body.is_empty());
    server.shutdown().unwrap();
}

#[test]
fn any_machine_is_served_in_json_whatever_its_codec() {
    let _turn = turn();
    serves::<Bincode>();
    serves::<Json>();
}

/// A client that waits for cluster events is not woken by a topic that a machine touches, whatever
/// its name.
#[test]
fn machine_topics_do_not_wake_the_cluster_event_feed() {
    let _turn = turn();
    let server = Server::<Tally>::builder(1)
        .storage(Storage::Memory)
        .transport(LocalNetwork::new().host("a"));
    let server = server.http_address("127.0.0.1:0").bootstrap([(1, "a")]).unwrap();
    let http = server.http().unwrap();
    let ask = |method: &str, path: &str, said: &[u8]| {
        Client::new(http, PATIENCE)
            .request(method, path, &[], said)
            .unwrap_or_else(|e| panic!("{path}: {e}"))
    };
    let news = |answer: &Answer| body(answer)["events"].as_array().cloned().unwrap_or_default();
    let add = || assert_eq!(ask("POST", "/v1/commands", br#"{"command":{"Add":1}}"#).status, 200);
    add();
    let wait = Duration::from_secs(2);
    // Events of the start may still arrive.
    until("a quiet moment", || {
        let last = news(&ask("GET", "/v1/cluster/events", b"")).pop()?["id"].as_u64()?;
        let begun = Instant::now();
        let held = std::thread::scope(|scope| {
            let path = format!("/v1/cluster/events?after={last}&wait=2s");
            let held = scope.spawn(move || ask("GET", &path, b""));
            std::thread::sleep(wait / 4);
            add();
            held.join().unwrap()
        });
        let quiet = news(&held).is_empty();
        assert!(!quiet || begun.elapsed() >= wait, "woken for nothing after {:?}", begun.elapsed());
        quiet.then_some(())
    });
    server.shutdown().unwrap();
}

/// Returns the status of a request with this `Host` header.
fn status_by(server: SocketAddr, host: &str) -> u16 {
    let mut stream = TcpStream::connect(server).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let request = format!("GET /v1/cluster HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok())
        .unwrap_or_else(|| panic!("{answer:?}"))
}

#[test]
fn server_accepts_the_advertised_host_names_of_all_members() {
    let _turn = turn();
    let (network, members) = (LocalNetwork::new(), [(1, "one"), (2, "two")]);
    let servers = members.map(|(id, name)| {
        let server = Server::<Tally<Bincode>>::builder(id)
            .storage(Storage::Memory)
            .transport(network.host(name));
        let server =
            server.http_address("127.0.0.1:0").advertise_http(format!("n{id}.test:870{id}"));
        server.bootstrap(members).unwrap()
    });
    let first = servers[0].http().unwrap();
    assert_eq!(status_by(first, "n1.test:8701"), 200);
    assert_eq!(status_by(first, &format!("n1.test:{}", first.port())), 200, "where it listens");
    until("the other's name is known", || (status_by(first, "n2.test:8702") == 200).then_some(()));
    for foreign in
        ["n1.test:80", "n1.test", "n2.test:8701", "n3.test:8703", "n1.test.evil.example:8701"]
    {
        assert_eq!(status_by(first, foreign), 403, "{foreign}");
    }
    servers.into_iter().for_each(|server| server.shutdown().unwrap());
}

#[test]
fn default_history_fits_into_a_storage_in_memory() {
    let _turn = turn();
    let server = Server::<copycat::store::Store>::builder(1).storage(Storage::Memory);
    let server = server.transport(LocalNetwork::new().host("a")).http_address("127.0.0.1:0");
    let server = server.keys_and_locks().bootstrap([(1, "a")]).unwrap();
    let mut client = Client::new(server.http().unwrap(), PATIENCE);
    for _ in 0..10 {
        assert!(client.request("PUT", "/v1/kv/k", &[], b"v").unwrap().status < 300);
    }
    assert_eq!(body(&client.request("GET", "/v1/history", &[], b"").unwrap())["budget"], 64 << 20);
    server.shutdown().unwrap();
}
