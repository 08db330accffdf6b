//! Tokens together with TLS: the clients, and the cost of both.

use super::Caller;
use crate::certs::Certs;
use crate::harness::{Cluster, alone, copycat, long, turn};
use copycat::client::blocking::wait;
use copycat::{Client, Consistency, Keys, Tls, TlsFiles};
use serde_json::Value;

fn start(certs: &Certs) -> (Cluster, Caller) {
    let cluster = Cluster::start_tls(certs, &[]);
    let anybody = Caller::anonymous(cluster.servers[0].http);
    (cluster, anybody.created(r#"POST /v1/auth {"enabled":true}"#))
}

fn run(line: &str) -> String {
    let said = copycat(&line.split_whitespace().collect::<Vec<_>>());
    assert!(said.status.success(), "{line}: {}{}", said.out, said.err);
    said.out
}

#[test]
fn command_line_and_native_client_use_certificates_and_a_token() {
    let (_turn, certs) = (turn(), Certs::new());
    let (cluster, admin) = start(&certs);
    let ca = certs.path("ca.crt");
    let peer = crate::frames::port(&cluster.servers[1]).to_string();
    let client = Client::builder([peer]).tls(Tls::client(TlsFiles::ca(&ca)).unwrap());
    let keys = Keys::new(wait(client.token(&admin.secret).connect()).unwrap());
    let (mut watch, lock) = (wait(keys.watch("k")).unwrap(), wait(keys.lock("l")).unwrap());
    for line in [
        &format!("put k v --lock l --token {}", lock.token()),
        "get k",
        "list",
        "add n 1",
        "delete n",
        "put table/key value",
        "txn tests/cluster/commands.json",
        "session list",
        "status",
        "snapshot take",
        &format!("snapshot save {}", certs.path("backup")),
        &format!("export {}", certs.path("export")),
        "bench --duration 50ms --clients 1 --keys 1",
    ] {
        run(&format!("{line} --endpoint {} --ca {ca} --token {}", admin.at, admin.secret));
    }
    wait(watch.next()).unwrap().unwrap();
    wait(keys.put("k", "w").guarded_by(&lock)).unwrap();
    assert_eq!(wait(keys.get("k", Consistency::Sequential)).unwrap().unwrap().value, b"w");
    let without = copycat(&["get", "k", "--endpoint", &admin.at.to_string(), "--ca", &ca]);
    assert!(without.err.contains("COPYCAT_TOKEN"), "{}", without.err);
}

#[test]
#[ignore = "a measurement for a quiet machine: make long-cluster"]
fn certificates_and_tokens_cost_little() {
    let (_turn, certs) = (alone(), Certs::new());
    let (plain, (secured, admin)) = (Cluster::start(), start(&certs));
    let user = admin.grant("user", &super::below("", "write"));
    let flags = format!("--ca {} --token {}", certs.path("ca.crt"), user.secret);
    let medians = ["put", "sequential"].map(|operation| {
        let rate = |cluster: &Cluster, flags: &str| {
            let view = admin.at(cluster.servers[0].http).done("GET /v1/cluster");
            let at = cluster.servers.iter().find(|it| view["leader"] == it.id).unwrap().http;
            let line = format!(
                "bench --duration 1s --clients 64 --keys 1000 --output json --endpoint {at}"
            );
            let out = run(&format!("{line} {flags} --operations {operation}"));
            serde_json::from_str::<Value>(&out).unwrap()["rows"][0]["per_second"]
                .as_f64()
                .expect(&out)
        };
        // Single rounds differ by a third, so the median needs many of them.
        let mut ratios = [(); 15].map(|()| rate(&secured, &flags) / rate(&plain, ""));
        ratios.sort_by(f64::total_cmp);
        println!("{operation}, with TLS and a token against without: {ratios:.2?}");
        ratios[ratios.len() / 2]
    });
    assert!(!long() || medians.iter().all(|&ratio| ratio >= 0.8), "{medians:.2?}");
}
