//! etcd's metrics, and the listener that serves only them and the probes.

use super::FLAGS;
use super::client::Grpc;
use crate::certs::Certs;
use crate::harness::{
    Cluster, Directory, PATIENCE, Server, ask, binary, copycat, free_ports, get, json, local,
    server_arguments, turn, wait_for,
};
use copycat_etcd::messages::{PutRequest, StatusResponse};
use copycat_testkit::http::Client;
use copycat_testkit::metrics::{Family, Format, parse, value};
use std::net::{SocketAddr, TcpStream};

const METRICS: [&str; 2] = ["--etcd-metrics", "{free}"];
const PUT: &[u8] = br#"{"key":"YQ=="}"#;

fn monitoring(server: &Server) -> SocketAddr {
    let mut rest = server.arguments().iter().skip_while(|word| *word != METRICS[0]);
    rest.nth(1).unwrap().parse().unwrap()
}

/// Returns the metrics. Two gauges lose etcd's suffix `_total`, which the parser would refuse.
fn scrape(at: SocketAddr) -> Vec<Family> {
    let mut text = get(at, "/metrics").text();
    for name in ["etcd_server_proposals_committed", "etcd_server_proposals_applied"] {
        assert!(text.contains(&format!("# TYPE {name}_total gauge\n")), "{text}");
        text = text.replace(&format!("{name}_total"), name);
    }
    parse(&text, Format::Prometheus).unwrap_or_else(|e| panic!("{e}: {text}"))
}

fn await_value(at: SocketAddr, name: &str, labels: &[(&str, &str)], fits: impl Fn(f64) -> bool) {
    wait_for(name, || value(&scrape(at), name, labels).filter(|&found| fits(found)));
}

fn put(client: &Grpc, key: &str) -> bool {
    client.call::<()>("KV/Put", &PutRequest { key: key.into(), ..Default::default() }).is_ok()
}

#[test]
fn metrics_follow_the_calls_and_the_data_and_name_no_key() {
    let (_turn, cluster) = (turn(), super::start(1, &METRICS));
    let server = &cluster.servers[0];
    let client = Grpc::connect(server.etcd()).unwrap();
    assert!(put(&client, "private/1") && put(&client, "private/2") && !put(&client, ""));
    let before = scrape(server.etcd());
    assert_eq!(value(&before, "etcd_server_quota_backend_bytes", &[]), None);
    let said = copycat(&["quota", "set", "--bytes", "1", "--endpoint", &server.http.to_string()]);
    assert!(said.status.success(), "{}", said.err);
    assert!(!put(&client, "private/3"));
    let status: StatusResponse = client.call("Maintenance/Status", &()).unwrap();
    let puts =
        [("grpc_method", "Put"), ("grpc_service", "etcdserverpb.KV"), ("grpc_type", "unary")];
    for at in [server.etcd(), monitoring(server)] {
        for (code, count) in [("OK", 2.0), ("InvalidArgument", 1.0), ("ResourceExhausted", 1.0)] {
            let labels = [&puts[..], &[("grpc_code", code)]].concat();
            await_value(at, "grpc_server_handled_total", &labels, |it| it == count);
        }
        await_value(at, "grpc_server_handling_seconds_count", &puts, |it| it == 4.0);
        await_value(at, "etcd_server_version", &[("server_version", &status.version)], |it| {
            it == 1.0
        });
        for (name, expected) in [
            ("etcd_mvcc_db_total_size_in_bytes", status.db_size as f64),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", status.db_size_in_use as f64),
            ("etcd_server_quota_backend_bytes", 1.0),
            ("etcd_server_proposals_failed_total", 1.0),
        ] {
            await_value(at, name, &[], |it| it == expected);
        }
        for name in [
            "etcd_server_proposals_committed",
            "etcd_server_proposals_applied",
            "etcd_disk_wal_fsync_duration_seconds_count",
        ] {
            await_value(at, name, &[], |it| it > value(&before, name, &[]).unwrap());
        }
        assert!(!get(at, "/metrics").text().contains("private"));
    }
    let manual = include_str!("../../../docs/etcd.md");
    for Family { name, .. } in scrape(server.etcd()) {
        assert!(name.starts_with("process_") || manual.contains(&name), "{name} is not documented");
    }
}

#[test]
fn metrics_show_the_leader_and_answer_at_a_server_that_starts_without_one() {
    let (_turn, mut cluster) = (turn(), super::start(2, &METRICS));
    let leader = cluster.leader();
    for (place, server) in cluster.servers.iter().enumerate() {
        let (at, other) = (server.etcd(), cluster.servers[1 - place].id.to_string());
        await_value(at, "etcd_server_has_leader", &[], |it| it == 1.0);
        await_value(at, "etcd_server_is_leader", &[], |it| it == f64::from(place == leader));
        await_value(at, "etcd_server_leader_changes_seen_total", &[], |it| it >= 1.0);
        if place == leader {
            let trips = "etcd_network_peer_round_trip_time_seconds_count";
            await_value(at, trips, &[("To", &other)], |it| it >= 1.0);
        }
    }
    cluster.servers.iter_mut().for_each(Server::kill);
    let server = &mut cluster.servers[0];
    server.start();
    for at in [server.etcd(), monitoring(server)] {
        wait_for("the listener", || TcpStream::connect(at).ok());
        assert_eq!(value(&scrape(at), "etcd_server_has_leader", &[]), Some(0.0));
        assert_eq!(["/livez", "/readyz"].map(|path| get(at, path).status), [200, 503]);
    }
}

#[test]
fn probes_need_neither_a_certificate_nor_a_token() {
    let (_turn, certs) = (turn(), Certs::new());
    certs.run("client", &["kube"]);
    let (folder, tls) = (certs.path(""), certs.showing("clients/kube/client.crt"));
    let flags = [&FLAGS[..], &METRICS, &["--tls", &folder, "--tls-require-client"]].concat();
    let cluster = Cluster::start_for(Some(&tls), binary(), 1, &flags, |_, _, _| {});
    let server = &cluster.servers[0];
    let first = json(&ask(server.http, "POST", "/v1/auth", &[], br#"{"enabled":true}"#));
    assert!(first["token"].is_string(), "{first}");
    for path in ["/health", "/health?serializable=true", "/livez", "/readyz", "/metrics"] {
        assert_eq!(get(monitoring(server), path).status, 200, "{path}");
    }
    let status = |tls| {
        let mut client = Client::new(server.etcd(), PATIENCE).with_tls(tls);
        client.request("GET", "/metrics", &[], b"").ok().map(|answer| answer.status)
    };
    assert_eq!([tls, certs.anonymous()].map(status), [Some(200), None]);
}

#[test]
fn listener_serves_nothing_else_and_has_its_own_connections() {
    let flags = [METRICS, ["--connections-per-address", "8"]].concat();
    let (_turn, mut cluster) = (turn(), super::start(1, &flags));
    let server = &mut cluster.servers[0];
    let at = monitoring(server);
    for path in ["/v3/kv/put", "/v3/auth/status", "/v3/cluster/member/list", "/etcdserverpb.KV/Put"]
    {
        for kind in ["application/json", "application/grpc"] {
            assert_eq!(ask(at, "POST", path, &[("Content-Type", kind)], PUT).status, 404, "{path}");
        }
    }
    assert_eq!(["/version", "/v1/cluster", "/"].map(|path| get(at, path).status), [404; 3]);
    assert!(!Grpc::connect(at).is_ok_and(|client| put(&client, "a")));
    assert_eq!(get(server.http, "/v1/kv/a").status, 404);

    let mut held = Vec::new();
    let refusal = (0..64).find_map(|_| {
        let mut client = Client::new(at, PATIENCE);
        let status = client.request("GET", "/livez", &[], b"").unwrap().status;
        held.push(client);
        (status != 200).then_some(status)
    });
    assert_eq!(refusal, Some(503), "after {} connections", held.len());
    assert_eq!(ask(server.etcd(), "POST", "/v3/kv/put", &[], PUT).status, 200);
    assert!(server.stop().success());
}

#[test]
fn embedded_listener_may_leave_loopback_and_stops_with_its_server() {
    let (_turn, port) = (turn(), free_ports(2));
    let members = [(1, local(port + 1).to_string())];
    let builder = || {
        let builder = copycat::Server::builder(1).storage(copycat::Storage::Memory);
        builder.etcd_metrics_address(format!("0.0.0.0:{port}"))
    };
    let refused = builder().bootstrap(members.clone()).unwrap_err();
    assert!(refused.to_string().contains("`etcd_address`"), "{refused}");
    let server = builder().etcd_address("127.0.0.1:0").bootstrap(members).unwrap();
    await_value(local(port), "etcd_server_is_leader", &[], |it| it == 1.0);
    server.stopper().stop();
    server.wait().unwrap();
    wait_for("the port to close", || TcpStream::connect(local(port)).err());
}

#[test]
fn malformed_and_clashing_addresses_are_refused() {
    let (directory, port) = (Directory::new(), free_ports(3));
    let (data, [http, peer, etcd]) = (directory.join("data"), [0, 1, 2].map(|it| local(port + it)));
    let both = format!("--etcd {etcd} --etcd-metrics");
    for (flags, hint) in [
        (format!("{both} {etcd}"), "a port of its own"),
        (format!("{both} 0.0.0.0:{port}"), "a port of its own"),
        (format!("{both} http://{etcd}"), "HOST:PORT"),
        (format!("{both} localhost"), "HOST:PORT"),
        (format!("--etcd-metrics {etcd}"), "--etcd"),
    ] {
        let mut line = server_arguments(1, &data, http, peer, &format!("1={peer}"));
        line.extend(flags.split(' ').map(String::from));
        let said = copycat(&line);
        assert!(said.status.code() == Some(2) && said.err.contains(hint), "{flags}: {}", said.err);
    }
    assert!(!data.exists());
}
