//! The etcd port itself: its addresses, TLS, tokens, audit records and limits.

use super::client::{Grpc, Status, Stream};
use super::{FLAGS, is_installed, start};
use crate::certs::Certs;
use crate::harness::{
    Cluster, Directory, PATIENCE, Process, Server, ask, binary, copycat, free_ports, get, json,
    local, server_arguments, turn, wait_for,
};
use crate::program::{Program, text};
use crate::retrying_client::{STEADY, set_election_timeout};
use copycat_etcd::messages::{
    HealthCheckResponse, MoveLeaderRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    TxnRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use copycat_testkit::http::{Answer, Client};
use copycat_testkit::metrics::{Format, parse, value};
use copycat_tls::rustls::{ClientConfig, ClientConnection};
use copycat_tls::{Tls, TlsFiles};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

const INVALID_ARGUMENT: i32 = 3;
const PERMISSION_DENIED: i32 = 7;
const RESOURCE_EXHAUSTED: i32 = 8;
const UNAVAILABLE: i32 = 14;
const UNAUTHENTICATED: i32 = 16;
/// A put of the key `app/` as JSON.
const PUT: &[u8] = br#"{"key":"YXBwLw=="}"#;

fn put_value(client: &Grpc, key: &str, value: Vec<u8>) -> Result<(), Status> {
    client.call("KV/Put", &PutRequest { key: key.into(), value, ..Default::default() })
}

/// Returns the code of a put.
fn put(client: &Grpc, key: &str) -> i32 {
    put_value(client, key, b"private".into()).map_or_else(|status| status.code, |()| 0)
}

pub(super) fn everything() -> RangeRequest {
    RangeRequest { key: vec![0], range_end: vec![0], ..Default::default() }
}

fn ask_to_watch(client: &Grpc, key: &str) -> Stream {
    let create_request = Some(WatchCreateRequest { key: key.into(), ..Default::default() });
    let stream = client.stream("Watch/Watch");
    stream.send(&WatchRequest { create_request, ..Default::default() });
    stream
}

fn watch(client: &Grpc, key: &str) -> Stream {
    let mut stream = ask_to_watch(client, key);
    let first: WatchResponse = stream.recv().unwrap();
    assert!(first.created && !first.canceled, "{first:?}");
    stream
}

fn post_put(at: SocketAddr, headers: &[(&str, &str)]) -> Answer {
    ask(at, "POST", "/v3/kv/put", headers, PUT)
}

/// Sends bytes, and returns all that arrive until the server closes the connection.
fn exchange(at: SocketAddr, request: &str) -> String {
    let (mut socket, mut response) = (TcpStream::connect(at).unwrap(), String::new());
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.write_all(request.as_bytes()).unwrap();
    socket.read_to_string(&mut response).unwrap();
    response
}

pub(super) fn await_metric(
    server: &Server,
    name: &str,
    labels: &[(&str, &str)],
    fits: impl Fn(f64) -> bool,
) {
    wait_for(name, || {
        let all = parse(&get(server.http, "/metrics").text(), Format::Prometheus).unwrap();
        value(&all, name, labels).filter(|&found| fits(found))
    });
}

/// Returns the first client URL of each listed member.
fn client_urls(at: SocketAddr) -> Value {
    let list = json(&ask(at, "POST", "/v3/cluster/member/list", &[], b"{}"));
    list["members"].as_array().into_iter().flatten().map(|it| it["clientURLs"][0].clone()).collect()
}

/// The first administrator of a cluster.
struct Admin(SocketAddr, String);

impl Admin {
    /// Turns tokens on, and creates the role `app`, which may write below `app/`.
    fn new(at: SocketAddr) -> Self {
        let first = json(&ask(at, "POST", "/v1/auth", &[], br#"{"enabled":true}"#));
        let admin = Self(at, format!("Bearer {}", first["token"].as_str().unwrap()));
        admin.send("PUT", "roles/app", r#"{"rules":[{"prefix":"app/","keys":"write"}]}"#);
        admin
    }

    fn send(&self, method: &str, path: &str, body: &str) -> Value {
        let (path, headers) = (format!("/v1/auth/{path}"), [("Authorization", &*self.1)]);
        let answer = ask(self.0, method, &path, &headers, body.as_bytes());
        assert!(answer.status < 300, "{path}: {}", answer.text());
        json(&answer)
    }

    /// Creates a token of the role `app`. Returns its secret and its path.
    fn token(&self, name: &str, rate: Option<u32>) -> (String, String) {
        let new = json!({ "name": name, "roles": ["app"], "requests_per_second": rate });
        let made = self.send("POST", "tokens", &new.to_string());
        (made["token"].as_str().unwrap().into(), format!("tokens/{}", made["id"]))
    }
}

#[test]
fn unsafe_or_unusable_addresses_are_refused_before_the_start() {
    let (directory, port) = (Directory::new(), free_ports(3));
    let (data, http, peer) = (directory.join("data"), local(port), local(port + 1));
    let open = format!("--etcd 0.0.0.0:{}", port + 2);
    for (flags, hint) in [
        (format!("{open} --insecure-http"), "--insecure-etcd"),
        (format!("{open} --insecure"), "--advertise-etcd"),
        (format!("--etcd {http}"), "a port of its own"),
        (format!("--etcd http://{http}"), "HOST:PORT"),
        ("--etcd localhost".into(), "HOST:PORT"),
        ("--advertise-etcd kv.test:1".into(), "--etcd"),
    ] {
        let mut line = server_arguments(1, &data, http, peer, &format!("1={peer}"));
        line.extend(flags.split(' ').map(String::from));
        let said = copycat(&line);
        assert!(said.status.code() == Some(2) && said.err.contains(hint), "{flags}: {}", said.err);
    }
    let builder = copycat::Server::builder(1).storage(copycat::Storage::Mapped(data.clone()));
    let refused = builder.etcd_address("0.0.0.0:0").bootstrap([(1, peer.to_string())]).unwrap_err();
    assert!(refused.to_string().contains("reachable from other machines"), "{refused}");
    assert!(!data.exists());
}

#[test]
fn dev_serves_at_consecutive_ports_which_all_members_learn() {
    let (_turn, directory, http, first) = (turn(), Directory::new(), free_ports(3), free_ports(3));
    let (data, at) = (directory.join("data").display().to_string(), local(http).to_string());
    let line = ["dev", "--data", &data, "--http", &at, "--etcd", &first.to_string()];
    let dev = Process::start(directory.join("log"), &line.map(String::from));
    wait_for("the greeting", || dev.output().contains("etcdctl --endpoints").then_some(()));
    set_election_timeout(&[http, http + 1, http + 2].map(local), STEADY);
    let all = [first, first + 1, first + 2].map(local);
    let urls = json!(all.map(|at| format!("http://{at}")));
    wait_for("all URLs", || all.iter().all(|&at| client_urls(at) == urls).then_some(()));
    assert_eq!(json(&get(local(http + 1), "/v1/server"))["etcd"], urls[1]);
    let client = Grpc::connect(all[2]).unwrap();
    wait_for("a put", || (put(&client, "k") == 0).then_some(()));
    let mut stream = watch(&client, "quiet");

    Admin::new(local(http));
    assert_eq!(client_urls(all[0]), json!([urls[0]]), "a stranger learns of no other member");
    assert_eq!(stream.recv::<()>().unwrap_err().code, INVALID_ARGUMENT, "it has no token");
    assert!(dev.stop(Signal::INT).success());
}

#[test]
fn pages_of_other_sites_are_refused_and_grpc_may_name_any_authority() {
    let (_turn, cluster) = (turn(), start(1, &["--advertise-etcd", "kv.test:2379"]));
    let at = cluster.servers[0].etcd();
    for header in [("Origin", "http://other.test"), ("Sec-Fetch-Site", "cross-site")] {
        assert_eq!(post_put(at, &[header, ("Content-Type", "text/plain")]).status, 403);
    }
    for (host, status) in [("other.test:2379", "403"), ("kv.test:2379", "200")] {
        let request = format!("GET /version HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        assert_eq!(&exchange(at, &request)[9..12], status, "{host}");
    }
    let socket = async_std::net::TcpStream::from(TcpStream::connect(at).unwrap());
    let client = Grpc::over(socket, "http://other.test".into()).unwrap();
    assert_eq!(put(&client.with("origin", "http://other.test"), "k"), PERMISSION_DENIED);
    assert_eq!(client.call::<RangeResponse>("KV/Range", &everything()).unwrap().count, 0);
    assert_eq!(client_urls(at), json!(["http://kv.test:2379"]));
}

/// Returns an HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len().try_into().unwrap(), kind, flags, 0, 0, 0, stream], payload].concat()
}

#[test]
fn endpoint_list_is_accepted_as_the_authority_however_its_bytes_arrive() {
    const DATA: u8 = 0;
    const RESET: u8 = 3;
    let (_turn, cluster) = (turn(), start(1, &[]));
    // Two literals in HPACK, and `#i=/` in its Huffman code. Each enters the dynamic table.
    let fields: [&[u8]; 3] = [
        b"\x41\x14#initially=[a:1;b:2]",
        b"\x40\x0a:authority\x07a:1,b:2",
        b"\x41\x84\xff\xa3\x40\xc7",
    ];
    for (field, piece) in fields.into_iter().flat_map(|field| [(field, 1), (field, 1000)]) {
        let mut socket = TcpStream::connect(cluster.servers[0].etcd()).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).and(socket.set_nodelay(true)).unwrap();
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        socket.write_all(&frame(4, 0, 0, b"")).unwrap();
        for (stream, authority) in [(1, field), (3, b"\xbe"), (5, field)] {
            let path = b"\x83\x86\x04\x14/etcdserverpb.KV/Put";
            let headers = [path, authority, b"\x0f\x10\x10application/grpc"].concat();
            let put = frame(DATA, 1, stream, b"\0\0\0\0\x03\x0a\x01k");
            for bytes in [frame(1, 4, stream, &headers), put].concat().chunks(piece) {
                socket.write_all(bytes).unwrap();
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
            let mut head = [0; 9];
            while (head[3], head[8]) != (DATA, stream) {
                socket.read_exact(&mut head).unwrap();
                socket.read_exact(&mut vec![0; head[2].into()]).unwrap();
                assert_ne!((head[3], head[8]), (RESET, stream), "{}", field.escape_ascii());
            }
        }
    }
}

#[test]
fn tokens_are_required_limited_revoked_and_audited() {
    let (_turn, directory) = (turn(), Directory::new());
    let log = directory.join("audit");
    let cluster = start(1, &["--audit", log.to_str().unwrap(), "--connections-per-token", "8"]);
    let (at, admin) = (cluster.servers[0].etcd(), Admin::new(cluster.servers[0].http));
    let (nobody, (secret, path)) = (Grpc::connect(at).unwrap(), admin.token("web", None));
    assert_eq!(put(&nobody, "app/a"), INVALID_ARGUMENT);
    assert_eq!(put(&nobody.with("token", "wrong"), "app/a"), UNAUTHENTICATED);
    assert_eq!(post_put(at, &[]).status, 400);
    assert_eq!(["/health", "/version"].map(|path| get(at, path).status), [200; 2]);
    let health = nobody.call::<HealthCheckResponse>("/grpc.health.v1.Health/Check", &());
    assert_eq!(health.unwrap().status, 1);
    if is_installed("etcdctl") {
        let [right, wrong] = [&secret, "wrong"].map(|password| {
            let patience = "--dial-timeout 20s --command-timeout 20s";
            let line = format!("--endpoints {at} {patience} --user u:{password} put app/c v");
            Program::start("etcdctl", &line.split(' ').collect::<Vec<_>>(), &[]).said()
        });
        assert_eq!(right.out, "OK\n", "{}", right.err);
        assert!(wrong.err.contains("invalid user ID or password"), "{}", wrong.err);
    }
    for name in ["token", "authorization"] {
        for given in [&secret, &format!("Bearer {secret}")] {
            assert_eq!(put(&nobody.with(name, given), "app/a"), 0);
            assert_eq!(post_put(at, &[(name, given)]).status, 200);
        }
    }
    assert_eq!(put(&nobody, "app/a"), INVALID_ARGUMENT, "the connection keeps no rights");
    let web = nobody.with("token", &secret);
    assert_eq!(put(&web, "other"), PERMISSION_DENIED);
    assert_eq!(web.call::<()>("KV/Range", &everything()).unwrap_err().code, PERMISSION_DENIED);

    let slow = nobody.with("token", &admin.token("slow", Some(1)).0);
    wait_for("the rate limit", || (put(&slow, "app/b") == RESOURCE_EXHAUSTED).then_some(()));
    let many = admin.token("many", None).0;
    let clients = [(); 9].map(|()| Grpc::connect(at).unwrap().with("token", &many));
    let codes = clients.each_ref().map(|client| put(client, "app/b"));
    assert_eq!(codes[7..], [0, RESOURCE_EXHAUSTED]);

    let streams = [web.stream("Lease/LeaseKeepAlive"), watch(&web, "app/a")];
    admin.send("DELETE", &path, "");
    assert_eq!(streams.map(|mut it| it.recv::<()>().unwrap_err().code), [UNAUTHENTICATED; 2]);
    for expected in [
        json!({ "operation": "etcd Put", "principal": null, "code": "unauthenticated" }),
        json!({ "principal": "web", "key": "app/a", "outcome": "applied", "address": "127.0.0.1" }),
        json!({ "principal": "web", "key": "other", "code": "forbidden" }),
        json!({ "operation": "etcd Range", "principal": "web", "code": "forbidden" }),
        json!({ "principal": "slow", "code": "too_many_requests" }),
    ] {
        let fits = |line: &Value| expected.as_object().unwrap().iter().all(|(k, v)| line[k] == *v);
        let find = || text(&log).lines().flat_map(serde_json::from_str).find(fits);
        wait_for(&expected.to_string(), find);
    }
    assert!(!text(&log).contains("private") && !text(&log).contains(&secret));
}

#[test]
fn certificate_acts_only_as_the_token_that_is_named_for_it() {
    let (_turn, certs) = (turn(), Certs::new());
    let flags = [FLAGS[0], FLAGS[1], "--tls", &certs.path("")];
    let cluster = Cluster::start_for(Some(&certs.anonymous()), binary(), 1, &flags, |_, _, _| {});
    let at = cluster.servers[0].etcd();
    assert!(post_put(at, &[]).text().contains("this port speaks TLS"));
    let [kube, namesake] = ["kube", "admin"].map(|name| {
        certs.run("client", &[name]);
        let own = ["crt", "key"].map(|kind| certs.join(&format!("clients/{name}/client.{kind}")));
        let tls =
            Tls::client(TlsFiles { ca: certs.join("ca.crt"), own: Some(own.into()) }).unwrap();
        let socket = async_std::net::TcpStream::from(TcpStream::connect(at).unwrap());
        let secured = async_std::task::block_on(tls.connect(&at.to_string(), socket)).unwrap();
        Grpc::over(secured, format!("https://{at}")).unwrap()
    });
    assert_eq!(put(&kube, "other"), 0, "tokens are off");
    let admin = Admin::new(cluster.servers[0].http);
    assert_eq!([&kube, &namesake].map(|client| put(client, "app/a")), [INVALID_ARGUMENT; 2]);
    let (_, path) = admin.token("cert@kube", None);
    assert_eq!(["app/a", "other"].map(|key| put(&kube, key)), [0, PERMISSION_DENIED]);
    assert_eq!(put(&kube.with("token", "wrong"), "app/a"), UNAUTHENTICATED);
    let mut gateway = Client::new(at, PATIENCE).with_tls(certs.showing("clients/kube/client.crt"));
    assert_eq!(gateway.request("POST", "/v3/kv/put", &[], PUT).unwrap().status, 200);
    let mut stream = watch(&kube, "app/a");
    admin.send("DELETE", &path, "");
    assert_eq!(stream.recv::<()>().unwrap_err().code, UNAUTHENTICATED);
    assert_eq!(put(&kube, "app/a"), INVALID_ARGUMENT);

    let trusting = Tls::client(TlsFiles::ca(certs.join("ca.crt"))).unwrap();
    let shown = |protocol: &str| {
        let mut config = ClientConfig::clone(&trusting.client_config());
        config.alpn_protocols = vec![protocol.into()];
        let mut tls = ClientConnection::new(config.into(), at.ip().into()).unwrap();
        tls.complete_io(&mut TcpStream::connect(at).unwrap()).unwrap();
        assert_eq!(tls.alpn_protocol(), Some(protocol.as_bytes()));
        tls.peer_certificates().unwrap()[0].to_vec()
    };
    let old = shown("http/1.1");
    certs.run("renew", &[]);
    cluster.servers[0].process().signal(Signal::HUP);
    wait_for("the new certificate", || (shown("h2") != old).then_some(()));
}

#[test]
fn excess_is_refused_while_an_idle_watch_lasts_until_the_server_stops() {
    let _turn = turn();
    let limits = "--connections-per-address 8 --header-timeout 3s --body-timeout 3s";
    let mut cluster = start(1, &limits.split(' ').collect::<Vec<_>>());
    let (server, at) = (&cluster.servers[0], cluster.servers[0].etcd());
    let clients = [(); 8].map(|()| Grpc::connect(at).unwrap());
    let mut idle = watch(&clients[0], "k");
    wait_for("the refusal of a connection", || {
        let refused = put_value(&Grpc::connect(at).ok()?, "k", Vec::new()).unwrap_err();
        refused.message.contains("--connections-per-address").then_some(())
    });
    let client = clients.into_iter().nth(1).unwrap();
    await_metric(server, "copycat_connections", &[("port", "etcd")], |open| open == 2.0);

    let mut silent = client.stream("KV/Range");
    std::thread::scope(|scope| {
        for unfinished in ["PRI * HTTP/2.0\r\n", "POST /v3/kv/put HTTP/1.1\r\n"] {
            scope.spawn(move || assert_eq!(exchange(at, unfinished), ""));
        }
    });
    let silent = silent.recv_within::<()>(PATIENCE / 2).unwrap();
    assert_eq!(silent.unwrap_err().message, "etcdserver: request timed out");
    let long = "x".repeat(17 * 1024);
    assert!(post_put(at, &[("long", &long)]).text().contains("header block"));
    assert_eq!(put(&Grpc::connect(at).unwrap().with("long", &long), "k"), Status::LOST);

    let streams: Vec<_> = (0..2048).map(|_| client.stream("Lease/LeaseKeepAlive")).collect();
    await_metric(server, "copycat_etcd_streams", &[], |open| open == 2049.0);
    assert_eq!(ask_to_watch(&client, "k").recv::<()>().unwrap_err().code, RESOURCE_EXHAUSTED);
    assert_eq!(put(&client, "k"), 0);
    drop(streams);
    await_metric(server, "copycat_etcd_streams", &[], |open| open == 1.0);
    drop(watch(&client, "k"));
    for (method, code) in [("Put", "OK"), ("Watch", "ResourceExhausted"), ("Watch", "Canceled")] {
        let labels = [("method", method), ("code", code)];
        await_metric(server, "copycat_etcd_requests_total", &labels, |calls| calls == 1.0);
    }
    assert_eq!(idle.recv::<WatchResponse>().unwrap().events.len(), 1);
    assert!(cluster.servers[0].stop().success());
    assert_eq!(idle.recv::<()>().unwrap_err().code, UNAVAILABLE);
}

#[test]
fn writes_show_in_the_log() {
    let (_turn, cluster) = (turn(), start(1, &[]));
    let (http, client) =
        (cluster.servers[0].http, Grpc::connect(cluster.servers[0].etcd()).unwrap());
    assert_eq!(["k", "other"].map(|key| put(&client, key)), [0; 2]);
    let found = json(&get(http, "/v1/log/entries?key=k"));
    let shown = json!({ "name": "etcd_put", "arguments": { "key": "k", "value": "private" } });
    assert_eq!(found["entries"][0]["command"], shown);
}

#[test]
fn only_an_administrator_moves_the_leader() {
    let (_turn, cluster) = (turn(), start(3, &[]));
    let old = cluster.leader();
    let (leader, new) = (&cluster.servers[old], (old + 1) % 3);
    let (admin, client) = (Admin::new(leader.http), Grpc::connect(leader.etcd()).unwrap());
    let request = MoveLeaderRequest { target_id: cluster.servers[new].id };
    let by = |token| client.with("token", token).call::<()>("Maintenance/MoveLeader", &request);
    let (other, _) = admin.token("web", None);
    assert_eq!(by(&other).unwrap_err().code, PERMISSION_DENIED);
    by(&admin.1).unwrap();
    admin.send("POST", "tokens", r#"{"name":"later","roles":["app"]}"#);
    let seen = ask(leader.http, "GET", "/v1/server", &[("Authorization", &admin.1)], b"");
    assert_eq!(json(&seen)["leader"], request.target_id);
}

#[test]
fn full_quota_refuses_puts_and_raises_the_alarm_until_keys_are_deleted() {
    let (_turn, cluster) = (turn(), start(1, &[]));
    let (http, at) = (cluster.servers[0].http, cluster.servers[0].etcd());
    let client = Grpc::connect(at).unwrap();
    let alarm = || json(&ask(at, "POST", "/v3/maintenance/alarm", &[], b"{}"))["alarms"].take();
    assert_eq!(ask(http, "PUT", "/v1/quotas", &[], br#"{"bytes":2048}"#).status, 200);
    put_value(&client, "a", vec![0; 1800]).unwrap();
    put_value(&client, "large", vec![0; 1000]).unwrap_err();
    assert_eq!(alarm(), Value::Null, "small puts still fit");
    put_value(&client, "a", vec![0; 2044]).unwrap();
    let refused = put_value(&client, "tiny", Vec::new()).unwrap_err();
    assert_eq!(refused.message, "etcdserver: mvcc: database space exceeded");
    assert_eq!((&alarm()[0]["alarm"], get(at, "/health").status), (&json!("NOSPACE"), 503));
    client.call::<()>("KV/DeleteRange", &everything()).unwrap();
    assert_eq!((alarm(), put(&client, "b")), (Value::Null, 0));
}

#[test]
fn oversized_and_deep_requests_and_those_beyond_the_budget_are_refused() {
    let (_turn, cluster) = (turn(), start(1, &["--bytes-in", "8388608"]));
    let (server, at) = (&cluster.servers[0], cluster.servers[0].etcd());
    let client = Grpc::connect(at).unwrap();
    let refusal = |bytes| put_value(&client, "k", vec![0; bytes]).unwrap_err().message;
    assert_eq!(refusal(1537 * 1024), "etcdserver: request is too large");
    assert!(refusal(3 << 20).contains("larger than max"));
    let nest = |inner, _| {
        let success = vec![RequestOp { request_txn: Some(inner), ..Default::default() }];
        TxnRequest { success, ..Default::default() }
    };
    let nested = |depth| client.call::<()>("KV/Txn", &(0..depth).fold(TxnRequest::default(), nest));
    assert_eq!((nested(40), nested(200).unwrap_err().code), (Ok(()), INVALID_ARGUMENT));
    for rest in
        [r#"[{"request_txn":{"success":"#.repeat(9999), "[".repeat(9999), " ".repeat(4 << 20)]
    {
        let body = format!(r#"{{"success":{rest}}}"#);
        assert_eq!(ask(at, "POST", "/v3/kv/txn", &[], body.as_bytes()).status, 400);
    }

    let unfinished = [(); 4].map(|()| client.stream("KV/Put"));
    for stream in &unfinished {
        stream.send_raw([vec![0, 0, 0x20, 0, 0], vec![0; 2_000_000]].concat());
    }
    let labels = [("port", "etcd"), ("direction", "in")];
    await_metric(server, "copycat_budget_bytes", &labels, |held| held >= 8e6);
    assert_eq!((&*refusal(1 << 20), put(&client, "small")), ("etcdserver: too many requests", 0));
    drop(unfinished);
    await_metric(server, "copycat_budget_bytes", &labels, |held| held == 0.0);
}

#[test]
fn stream_with_too_many_watches_is_refused_further_ones() {
    let (_turn, cluster) = (turn(), start(1, &[]));
    let mut stream = watch(&Grpc::connect(cluster.servers[0].etcd()).unwrap(), "k");
    let create_request = Some(WatchCreateRequest { key: "k".into(), ..Default::default() });
    let (request, most) = (WatchRequest { create_request, ..Default::default() }, 16 * 1024);
    (0..most).for_each(|_| stream.send(&request));
    for open in 1..=most {
        assert_eq!(stream.recv::<WatchResponse>().unwrap().canceled, open == most);
    }
    drop(stream);
    await_metric(&cluster.servers[0], "copycat_etcd_watches", &[], |open| open == 0.0);
}
