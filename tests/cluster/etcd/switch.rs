//! Moving from a real etcd with a snapshot, and back.

use super::client::Grpc;
use super::protection::everything;
use super::real::Etcd;
use super::{FLAGS, is_installed, start};
use crate::harness::{
    Cluster, Directory, Printed, ask, binary, copycat, get, json, turn, wait_for,
};
use crate::program::Program;
use copycat_etcd::messages::*;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

/// Returns the suffixes of etcd's programs: none, and that of 3.5 if it is installed too.
fn releases() -> Vec<&'static str> {
    let usual = (is_installed("etcd") && is_installed("etcdctl")).then_some("");
    usual.into_iter().chain(Command::new("etcdutl-3.5").output().ok().map(|_| "-3.5")).collect()
}

fn etcdctl(at: SocketAddr, line: &str) -> Printed {
    let line = format!("--endpoints {at} --dial-timeout 20s --command-timeout 20s {line}");
    Program::start("etcdctl", &line.split(' ').collect::<Vec<_>>(), &[]).said()
}

#[track_caller]
fn done(said: Printed) -> String {
    assert!(said.status.success(), "{}{}", said.out, said.err);
    said.out + &said.err
}

fn save(at: SocketAddr, file: &Path) {
    done(etcdctl(at, &format!("snapshot save {}", file.display())));
}

fn restore(file: &Path, (id, data, members): (u64, &Path, &str), more: &[&str]) -> Printed {
    let (file, data, id) = (file.to_str().unwrap(), data.to_str().unwrap(), id.to_string());
    let line = ["snapshot", "restore", file, "--data", data, "--id", &id, "--bootstrap", members];
    copycat(&[&line, more].concat())
}

fn copycat_from(file: &Path, count: u16) -> Cluster {
    Cluster::start_some(count, &FLAGS, |id, data, all| {
        done(restore(file, (id, data, all), &[]));
    })
}

fn etcd_from(release: &str, file: &Path) -> Etcd {
    Etcd::start(&format!("etcd{release}"), |member| {
        let tool = if release.is_empty() { "etcdctl" } else { "etcdutl-3.5" };
        // `status` runs bbolt's own check of the tree.
        for (verb, flags) in [("status", &[][..]), ("restore", member)] {
            let line = ["snapshot", verb, file.to_str().unwrap()].map(String::from);
            done(Program::start(tool, &[&line, flags].concat(), &[]).said());
        }
    })
}

/// Retries through a stall of the machine, and returns the revision.
fn put(client: &Grpc, key: &[u8], bytes: usize, lease: i64) -> i64 {
    let value = key.iter().copied().cycle().take(bytes).collect();
    let request = PutRequest { key: key.into(), value, lease, ..Default::default() };
    wait_for("a put", || client.call::<PutResponse>("KV/Put", &request).ok())
        .header
        .unwrap()
        .revision
}

fn grant(client: &Grpc, id: i64, ttl: i64) -> i64 {
    client
        .call::<LeaseGrantResponse>("Lease/LeaseGrant", &LeaseGrantRequest { id, ttl })
        .unwrap()
        .id
}

/// Returns all keys with all leases and their TTLs, and the revision.
fn contents(at: SocketAddr) -> ((Vec<KeyValue>, Vec<[i64; 2]>), i64) {
    let client = Grpc::connect(at).unwrap();
    let RangeResponse { kvs, header, .. } = client.call("KV/Range", &everything()).unwrap();
    let LeaseLeasesResponse { leases, .. } = client.call("Lease/LeaseLeases", &()).unwrap();
    let ttl = |it| client.call::<LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", it).unwrap();
    let mut leases: Vec<_> = leases.iter().map(|it| [it.id, ttl(it).granted_ttl]).collect();
    leases.sort_unstable();
    ((kvs, leases), header.unwrap().revision)
}

fn fill(at: SocketAddr) {
    let client = Grpc::connect(at).unwrap();
    let leases = [0, grant(&client, 0, 3600), 0, grant(&client, 7, 900), 0];
    grant(&client, 8, 1000);
    for n in 0..900 {
        put(&client, format!("k/{}", n % 701).as_bytes(), n * 37 % 9000, leases[n % 5]);
    }
    put(&client, b"\0\xff large", 1_500_000, 0);
    put(&client, &[b'x'; 5000], 1, 0);
    done(etcdctl(at, "del --prefix k/1"));
    put(&client, b"k/1", 0, 0);
    // The last revision has no live key.
    done(etcdctl(at, "del --prefix x"));
}

#[test]
fn keys_revisions_and_leases_move_from_etcd_and_back() {
    let (_turn, files) = (turn(), Directory::new());
    let file = files.join("snapshot.db");
    for release in releases() {
        let old = Etcd::start(&format!("etcd{release}"), |_| {});
        fill(old.address);
        let (expected, revision) = contents(old.address);
        for (step, count) in
            [("version", 3), (&*format!("compact --physical {revision}"), 1), ("defrag", 1)]
        {
            done(etcdctl(old.address, step));
            save(old.address, &file);
            let verified = done(copycat(&["snapshot", "verify", file.to_str().unwrap()]));
            let counts = format!("revision {revision}; keys: {}, leases: 3", expected.0.len());
            assert!(verified.contains(&counts), "{step}: {verified}");

            let cluster = copycat_from(&file, count);
            for server in &cluster.servers {
                assert!(contents(server.etcd()).0 == expected, "{release} {step}");
            }
            let at = cluster.servers[0].etcd();
            let watched = etcdctl(at, &format!("watch --prefix k/ --rev {}", revision + 1));
            assert!(watched.err.contains("has been compacted"), "{}", watched.err);
            assert!(put(&Grpc::connect(at).unwrap(), b"k/2", 5, 7) > revision);
            done(etcdctl(at, "del k/3"));

            save(at, &file);
            let status = done(etcdctl(at, &format!("snapshot status {}", file.display())));
            assert!(status.contains(&format!(", {}, ", contents(at).1)), "{status}");
            let back = etcd_from(release, &file);
            assert!(contents(back.address) == contents(at), "{release} {step}");
            for at in [at, back.address] {
                done(etcdctl(at, "lease revoke 7"));
            }
            let (left, last) = contents(back.address);
            assert!(left == contents(at).0 && left.0.iter().all(|it| it.lease != 7));
            // This rebalances the tree that Copycat has written.
            done(etcdctl(back.address, &format!("compact --physical {last}")));
            assert!(contents(back.address).0 == left);
        }
    }
}

#[test]
fn keys_with_a_session_or_a_ttl_leave_with_leases_that_expire_after_a_move() {
    let (_turn, files) = (turn(), Directory::new());
    let Some(release) = releases().pop() else { return };
    let (cluster, file) = (start(1, &[]), files.join("snapshot.db"));
    let (http, at) = (cluster.servers[0].http, cluster.servers[0].etcd());
    let session = json(&ask(http, "POST", "/v1/sessions", &[], br#"{"timeout":"8s"}"#));
    let path = format!("/v1/kv/k?ephemeral&session={}", session["session"]);
    assert_eq!(ask(http, "PUT", &path, &[], b"v").status, 201);
    assert_eq!(ask(http, "PUT", "/v1/kv/ttl?ttl=1h", &[], b"v").status, 201);
    save(at, &file);
    let etcd = etcd_from(release, &file);
    let ((keys, leases), _) = contents(etcd.address);
    assert_eq!(leases, [[keys[1].lease, 3616], [keys[0].lease, 8]]);
    let moved = copycat_from(&file, 1);
    let status = || get(moved.servers[0].http, "/v1/kv/k").status;
    assert_eq!(status(), 200);
    wait_for("the lease to expire", || (status() == 404).then_some(()));
}

#[test]
fn data_that_does_not_fit_is_refused_before_anything_is_written() {
    let (_turn, files) = (turn(), Directory::new());
    let Some(release) = releases().pop() else { return };
    let (old, file) = (Etcd::start(&format!("etcd{release}"), |_| {}), files.join("snapshot.db"));
    let refused = |flags: &[&str], reason: &str| {
        save(old.address, &file);
        let said = restore(&file, (1, &files.join("data"), "1=127.0.0.1:1"), flags);
        assert!(said.status.code() == Some(1) && said.err.contains(reason), "{}", said.err);
        assert!(!files.join("data").exists());
        let verified = copycat(&[&["snapshot", "verify", file.to_str().unwrap()], flags].concat());
        assert!(verified.err.contains(reason), "{}", verified.out);
    };
    save(old.address, &file);
    for line in [["import", "--from-etcd"].as_slice(), &["export", "-", "--from-backup"]] {
        let said = copycat(&[line, &[file.to_str().unwrap()]].concat());
        assert!(said.err.contains("use `copycat snapshot restore`"), "{}", said.err);
    }
    let client = Grpc::connect(old.address).unwrap();
    (0..13).for_each(|n| _ = put(&client, &[0x1b, b'a' + n], 1_400_000, 0));
    // Large values take no memory, but long keys do.
    save(old.address, &file);
    let small = ["--available-memory", "16MiB"];
    done(restore(&file, (1, &files.join("fits"), "1=127.0.0.1:1"), &small));
    (0..520).for_each(|n| _ = put(&client, format!("{n:04096}").as_bytes(), 0, 0));
    refused(&small, "the memory quota is 4194304");
    refused(&["--largest-entry", "1MiB"], r#"the key "\x1ba" has 14000"#);
    put(&client, &[b'x'; 4097], 0, 0);
    refused(&[], "xxx\" has a name of 4097 bytes, and the limit is 4096");
}

#[test]
fn cluster_from_an_etcd_with_users_is_closed_and_gets_their_rights_back() {
    let (_turn, files) = (turn(), Directory::new());
    let Some(release) = releases().pop() else { return };
    let (old, file) = (Etcd::start(&format!("etcd{release}"), |_| {}), files.join("snapshot.db"));
    let steps = "put app/k v; role add root; user add root:pw; user grant-role root root; role add \
                 app; role grant-permission app read app/ --prefix; user add *.web:pw; user \
                 grant-role *.web app; auth enable";
    steps.split("; ").for_each(|step| drop(done(etcdctl(old.address, step))));
    let save_as = |at, password: &str| {
        etcdctl(at, &format!("--user root:{password} snapshot save {}", file.display()))
    };
    done(save_as(old.address, "pw"));
    let advice = done(restore(&file, (1, &files.join("data"), "1=127.0.0.1:1"), &[]));

    let (admin, _) = copycat_protocol::access::secret::generate().unwrap();
    std::fs::write(files.join("token"), &admin).unwrap();
    let supplied = format!("--admin-token-file={}", files.join("token").display());
    let cluster = Cluster::start_some(3, &[&FLAGS[..], &[&supplied]].concat(), |id, data, all| {
        done(restore(&file, (id, data, all), &[]));
    });
    cluster.addresses().into_iter().for_each(|at| assert_eq!(get(at, "/v1/kv/app/k").status, 401));
    let (endpoint, at) = (format!("http://{}", cluster.servers[0].http), cluster.servers[0].etcd());
    let lines: Vec<&str> = advice.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let program = binary();
    let script = format!(
        "copycat() {{ {program} \"$@\" --endpoint {endpoint} --token {admin}; }}\n{}\n\
         copycat auth role put job --cluster backup; copycat auth token create job --role job",
        lines.join("\n")
    );
    let printed = done(Program::start("sh", &["-ec", &script], &[]).said());
    let tokens: Vec<&str> = printed.lines().filter(|line| line.starts_with("ct_")).collect();
    let [web, root, job] = tokens[..] else { panic!("{advice}\n{printed}") };
    assert!(advice.contains("'cert@*.web'"), "{advice}");
    let may = |token, line| etcdctl(at, &format!("--user a:{token} {line}")).status.success();
    assert_eq!([web, root, job].map(|it| may(it, "get app/k")), [true, true, false]);
    assert_eq!([web, root, job].map(|it| may(it, "put app/k w")), [false, true, false]);
    assert_eq!([web, root, job].map(|it| save_as(at, it).status.success()), [false, true, true]);
}

#[test]
fn watch_gets_the_last_delete_after_a_move_back() {
    use super::services::{Watches, below, clear};
    let (_turn, files) = (turn(), Directory::new());
    let Some(release) = releases().pop() else { return };
    let (cluster, file) = (start(1, &[]), files.join("snapshot.db"));
    let client = Grpc::connect(cluster.servers[0].etcd()).unwrap();
    put(&client, b"a/gone", 1, 0);
    clear(&client, "a");
    save(cluster.servers[0].etcd(), &file);
    let etcd = etcd_from(release, &file);
    let (client, (_, start_revision)) =
        (Grpc::connect(etcd.address).unwrap(), contents(etcd.address));
    let mut watches = Watches::open(&client);
    watches.create(WatchCreateRequest { start_revision, ..below("a") });
    assert_eq!(watches.next().events[0].kv.as_ref().unwrap().key, b"a/gone");
}
