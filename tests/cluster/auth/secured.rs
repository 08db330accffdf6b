//! Tokens together with TLS.

use super::Caller;
use crate::certs::Certs;
use crate::harness::{Cluster, copycat, turn};
use copycat::client::blocking::wait;
use copycat::{Client, Consistency, Keys, Tls, TlsFiles};

fn start(certs: &Certs) -> (Cluster, Caller) {
    let cluster = certs.cluster(&[]);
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
        "put table/env/name value",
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
