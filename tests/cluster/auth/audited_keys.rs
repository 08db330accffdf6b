//! The audit lines that list keys: those that were read, and those of imports and undos.

use super::audit::line;
use super::{Caller, below, closed, native};
use crate::etcd::client::Grpc;
use crate::harness::{ChangingCluster, Cluster, Directory, beside, copycat, wait_for};
use crate::program::text;
use async_std::task::block_on;
use copycat::Consistency;
use copycat::store::{Command, KeyRange};
use copycat_etcd::messages::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use copycat_protocol::store::history::{self, Scope, Undo};
use serde_json::{Value, json};
use std::path::PathBuf;

/// More keys than one line or one page of a list has.
const MANY: usize = 5000;

/// A server that audits the reads under `s/`.
struct Audited {
    cluster: Cluster,
    admin: Caller,
    file: PathBuf,
    _directory: Directory,
}

impl Audited {
    fn start() -> Self {
        let directory = Directory::new();
        let file = directory.join("audit");
        let flags = ["--etcd", "{free}", "--audit", file.to_str().unwrap(), "--audit-reads", "s/"];
        let (cluster, admin) = closed(1, &flags);
        Self { cluster, admin, file, _directory: directory }
    }

    fn etcd(&self, caller: &Caller) -> Grpc {
        Grpc::connect(self.cluster.servers[0].etcd()).unwrap().with("token", &caller.secret)
    }

    /// Returns the names in a field of all lines so far that have some other fields.
    fn names(&self, field: &str, fields: &Value) -> Vec<String> {
        let marker = self.admin.done("PUT /v1/kv/marker v")["index"].take();
        line(&self.file, &json!({ "key": "marker", "index": marker }));
        let fits = |line: &Value| fields.as_object().unwrap().iter().all(|(k, v)| line[k] == *v);
        let text = text(&self.file);
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap()).filter(fits);
        let names = lines.flat_map(|mut line| match line[field].take() {
            Value::Array(names) => names,
            name => vec![name],
        });
        names.filter_map(|name| name.as_str().map(String::from)).collect()
    }

    fn reads(&self, principal: &str) -> Vec<String> {
        self.names("read", &json!({ "operation": "read", "principal": principal }))
    }

    /// Imports [`MANY`] keys, and returns them and the index.
    fn import_many(&self) -> (Vec<String>, Value) {
        let body = String::from_iter((0..MANY).map(|n| format!("k{n:05}=v\n")));
        let mut done = self.admin.done(&format!("PUT /v1/kv?prefix=s/many/&format=env {body}"));
        (Vec::from_iter((0..MANY).map(|n| format!("s/many/k{n:05}"))), done["index"].take())
    }
}

/// Requests that return the value of `{dir}k`. That was put at the index `{at}`.
const HTTP_READS: &str = r#"GET /v1/kv/{dir}k
GET /v1/kv?key={dir}k&consistency=sequential
GET /v1/kv/{dir}k?meta
GET /v1/kv/{dir}k?preview
GET /v1/kv/{dir}k?at={at}
GET /v1/kv/{dir}k?wait=10s&after={before}
GET /v1/kv?prefix={dir}
GET /v1/kv?prefix={dir}&order=desc
GET /v1/kv?prefix={dir}&at={at}
GET /v1/kv?prefix={dir}&wait=10s
GET /v1/kv?prefix={dir}&format=yaml
GET /v1/kv?prefix={dir}&format=json&wait=10s
GET /v1/history/{dir}k
GET /v1/history?prefix={dir}&author=admin
GET /v1/diff?prefix={dir}&from={before}
GET /v1/changes?prefix={dir}&after={before}
POST /v1/queries {"query":{"get":{"key":"{dir}k"}}}
POST /v1/queries {"query":{"list":{"prefix":"{dir}"}}}
POST /v1/transactions {"then":[{"get":{"key":"{dir}k"}}]}
POST /v1/transactions {"then":[{"list":{"prefix":"{dir}"}}]}
POST /v1/transactions {"then":[{"add":{"key":"{dir}k","by":0}}]}
POST /v1/commands [{"command":{"delete":{"key":"{dir}k","return":true}}}]
POST /v1/kv/{dir}k?add=0
PUT /v1/kv/{dir}k?return 1
PUT /v1/kv?prefix={dir}&format=env&dry_run k=1
DELETE /v1/kv/{dir}k?return
DELETE /v1/kv?prefix={dir}&limit=1&return"#;

/// A value that is also a counter.
const VALUE: &str = "7031975246813579";

#[test]
fn every_route_and_port_logs_the_values_that_it_hands_out() {
    let _turn = beside();
    let server = Audited::start();
    let admin = &server.admin;
    let user = admin.grant("user", &below("", "write"));
    let put = |key: &str, value: &str| {
        admin.done(&format!("PUT /v1/kv/{key} {value}"))["index"].as_u64().unwrap()
    };
    // Each way reads a key of its own.
    let mut expected = Vec::new();
    let mut check = |port: &str, read: &dyn Fn(&str, u64)| {
        let key = format!("s/{}/k", expected.len());
        read(&key, put(&key, VALUE));
        let fields = json!({ "operation": "read", "read": key, "port": port, "token_id": user.id });
        assert_eq!(line(&server.file, &fields)["address"], "127.0.0.1");
        expected.push(key);
    };
    let has_value = |request: &str| {
        let answer = user.send(request).text();
        assert!(answer.contains(VALUE), "{request}: {answer}");
    };

    for request in HTTP_READS.lines() {
        check("http", &|key, at| {
            let request = request.replace("{dir}", key.strip_suffix('k').unwrap());
            let request = request.replace("{at}", &at.to_string());
            has_value(&request.replace("{before}", &(at - 1).to_string()));
        });
    }
    for query in ["", "?meta"] {
        check("http", &|key, _| {
            put(key, &VALUE.repeat(20_000));
            has_value(&format!("GET /v1/kv/{key}{query}"));
        });
    }
    check("http", &|key, _| {
        admin.done(&format!("DELETE /v1/kv/{key}"));
        has_value(&format!("GET /v1/deleted?prefix={key}"));
    });
    check("http", &|key, _| {
        let session = user.session();
        let watch = json!({ "key": key, "values": true });
        user.done(&format!("POST /v1/sessions/{session}/watches {watch}"));
        put(key, VALUE);
        has_value(&format!("GET /v1/sessions/{session}/events?wait=10s"));
    });
    check("http", &|key, _| {
        let at = user.at.to_string();
        let said =
            copycat(&["export", "-", "--prefix", key, "--endpoint", &at, "--token", &user.secret]);
        assert!(said.out.contains(VALUE), "{}", said.err);
    });

    let etcd = server.etcd(&user);
    for is_range in [false, true] {
        check("etcd", &|key, _| {
            let range_end = if is_range { key.replace('k', "l") } else { String::new() };
            let range =
                RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
            etcd.call::<()>("KV/Range", &range).unwrap();
        });
    }
    check("etcd", &|key, _| {
        let put = PutRequest { key: key.into(), prev_kv: true, ..Default::default() };
        etcd.call::<()>("KV/Put", &put).unwrap();
    });
    check("etcd", &|key, _| {
        let delete = DeleteRangeRequest { key: key.into(), prev_kv: true, ..Default::default() };
        let success = vec![RequestOp { request_delete_range: Some(delete), ..Default::default() }];
        etcd.call::<()>("KV/Txn", &TxnRequest { success, ..Default::default() }).unwrap();
    });
    for is_live in [false, true] {
        check("etcd", &|key, at| {
            let start_revision = if is_live { 0 } else { at.cast_signed() };
            let create =
                WatchCreateRequest { key: key.into(), start_revision, ..Default::default() };
            let mut stream = etcd.stream("Watch/Watch");
            stream.send(&WatchRequest { create_request: Some(create), ..Default::default() });
            assert!(stream.recv::<WatchResponse>().unwrap().created);
            if is_live {
                put(key, VALUE);
            }
            stream.recv::<WatchResponse>().unwrap();
        });
    }

    let keys = native::connect(&server.cluster, &user).unwrap();
    for consistency in [Consistency::Linearizable, Consistency::Sequential] {
        check("native", &|key, _| drop(block_on(keys.get(key, consistency)).unwrap()));
    }
    check("native", &|key, at| {
        block_on(keys.get_at(key, at, Consistency::Linearizable)).unwrap();
    });
    check("native", &|key, _| drop(block_on(keys.list(key).into_future()).unwrap()));
    check("native", &|key, _| drop(block_on(keys.take(key)).unwrap()));
    check("native", &|key, _| _ = block_on(keys.add(key, 0).into_future()).unwrap());
    check("native", &|key, _| {
        let mut watch = block_on(keys.watch(key)).unwrap();
        put(key, VALUE);
        block_on(watch.next()).unwrap().unwrap();
    });

    assert_eq!(server.reads("user"), expected);
    assert!(server.reads("admin").is_empty() && !text(&server.file).contains(VALUE));
    for path in ["/v1/log/entries", "/v1/snapshots/latest"] {
        admin.send(&format!("GET {path}"));
        line(&server.file, &json!({ "operation": format!("GET {path}"), "principal": "admin" }));
    }
}

#[test]
fn repeats_names_and_other_prefixes_get_no_line_and_long_lists_are_whole() {
    let _turn = beside();
    let server = Audited::start();
    let admin = &server.admin;
    let [first, second] = ["first", "second"].map(|name| admin.grant(name, &below("", "read")));
    let (many, imported) = server.import_many();
    admin.done("PUT /v1/kv/public v");
    for request in [
        "GET /v1/kv/public",
        "GET /v1/kv/s/missing",
        "GET /v1/kv?values=none",
        "GET /v1/kv?prefix=s/&count",
        "GET /v1/history/s/many/k00000?values=none",
    ] {
        first.send(request);
    }
    assert!(server.reads("first").is_empty());

    let everything = RangeRequest { key: vec![0], range_end: vec![0], ..Default::default() };
    for _ in 0..2 {
        first.done("GET /v1/kv");
        server.etcd(&second).call::<()>("KV/Range", &everything).unwrap();
    }
    second.send("GET /v1/kv/s/many/k00000");
    assert!(server.reads("first") == many && server.reads("second") == many);
    assert!(server.names("key", &json!({ "index": imported })) == many);
}

#[test]
fn imports_and_undos_name_exactly_the_keys_that_they_changed() {
    let _turn = beside();
    let server = Audited::start();
    let admin = &server.admin;
    let changed = |request: &str| {
        let index = admin.done(request)["index"].take();
        let mut keys = server.names("key", &json!({ "index": index, "principal": "admin" }));
        keys.sort();
        (keys.join(" "), index)
    };
    let import = |more: &str| changed(&format!("PUT /v1/kv?prefix=app/&format=env{more}"));
    assert_eq!(import(" a=1\nb=1\nc=1").0, "app/a app/b app/c");
    assert_eq!(import(" a=1").0, "");
    let (keys, deployed) = import("&prune a=1\nb=2");
    assert_eq!(keys, "app/b app/c");
    let (keys, undone) = changed(&format!(r#"POST /v1/undo {{"index":{deployed}}}"#));
    assert_eq!(keys, "app/b app/c");

    let client = native::connect(&server.cluster, admin).unwrap();
    let undo = Undo { range: KeyRange::default(), scope: Scope::Index(undone.as_u64().unwrap()) };
    block_on(client.client().submit(Command::History(history::Command::Undo(undo)))).unwrap();
    let redone = line(&server.file, &json!({ "operation": "undo", "port": "native" }));
    assert_eq!(redone["key"], json!(["app/b", "app/c"]));

    let at = admin.at.to_string();
    let settings = ["cluster", "settings", "--history-bytes", "0", "--endpoint", &at];
    assert!(copycat(&[&settings[..], &["--token", &admin.secret]].concat()).status.success());
    assert_eq!(import("&prune b=2\nd=1").0, "app/a app/d");
}

#[test]
fn doctor_fails_while_servers_audit_other_prefixes() {
    let _turn = beside();
    let directory = Directory::new();
    let file = directory.join("audit");
    let flags = ["--audit", file.to_str().unwrap(), "--audit-reads", "s/"];
    let mut cluster = ChangingCluster::start(3, &flags);
    let at = cluster.http(1).to_string();
    let doctor = || copycat(&["doctor", "--endpoint", &at]);
    let agreed = r#"audit changes, and reads under ["s/"]"#;
    wait_for("agreement", || doctor().out.contains(agreed).then_some(()));
    cluster.stop(3);
    cluster.run(3, &["--bootstrap", &cluster.bootstrap(3), "--audit-reads", "t/"]);
    let differs = r#"server 3 audits changes, and reads under ["s/", "t/"]"#;
    let said = wait_for("a fault", || Some(doctor()).filter(|said| said.out.contains(differs)));
    assert_eq!(said.status.code(), Some(1));
}
