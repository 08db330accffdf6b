//! All kinds of clients over TLS, and the errors of those that are set up wrongly.

use super::{insist, single};
use crate::certs::Certs;
use crate::frames::port;
use crate::harness::{
    Directory, PATIENCE, Process, ask, binary, copycat, free_ports, is_ready, local,
    server_arguments, turn, wait_for,
};
use crate::program::Program;
use copycat::TlsFiles;
use copycat::client::blocking::wait;
use copycat::client::{ConnectionStrategy, Consistency, Keys};
use copycat::store::Store;
use copycat_testkit::http::Client;
use copycat_tls::issue::Holder;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

pub(super) fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(String::from).collect()
}

/// Repeats a command until it succeeds. Returns its output.
fn done(line: &str) -> String {
    wait_for(line, || {
        let said = copycat(&words(line));
        print!("{}", said.err);
        said.status.success().then_some(said.out)
    })
}

/// Repeats a command that must fail until it does for this reason, and not for a timeout.
fn fails(line: &str, code: i32, why: &str) {
    wait_for(why, || {
        let said = copycat(&words(line));
        print!("{}", said.err);
        assert!(!said.status.success(), "{line}");
        (said.status.code() == Some(code) && said.err.contains(why)).then_some(())
    });
}

#[test]
fn commands_native_clients_and_new_members_use_tls() {
    let (_turn, certs) = (turn(), Certs::new());
    let cluster = certs.cluster(&[]);
    let (at, peer, ca) = (cluster.servers[0].http, port(&cluster.servers[0]), certs.path("ca.crt"));
    let target = format!("--endpoint {at} --ca {ca}");
    done(&format!("put a 1 {target}"));
    let by_name = format!("--endpoint https://localhost:{} --tls {}", at.port(), certs.path(""));
    assert_eq!(done(&format!("get a {by_name}")).trim(), "1");
    done(&format!("lock l {target} -- true"));
    done(&format!("bench --duration 50ms --clients 2 --operations get --keys 1 {target}"));
    done(&format!("doctor {target}"));
    wait_for("the shell", || {
        let line = format!("echo get a | {binary} shell {target}", binary = binary());
        (Program::start("sh", &["-c", &line], &[]).said().out.trim() == "1").then_some(())
    });
    let page = ask(at, "GET", "/", &[("Accept", "text/html")], b"");
    assert!(!page.header("content-security-policy").unwrap().contains("http://"));

    let long = vec![b'x'; 1 << 20];
    let tls = copycat::Tls::client(TlsFiles::ca(&ca)).unwrap();
    let client = copycat::Client::builder([peer.to_string()]).tls(tls);
    let keys = Keys::new(wait(client.connect()).unwrap());
    wait(keys.put("long", long.clone())).unwrap();
    wait(keys.get("long", Consistency::Linearizable)).unwrap();

    certs.run("server", &["--id", "4", "--host", "127.0.0.1"]);
    let (directory, first) = (Directory::new(), free_ports(2));
    let (data, own) = (directory.join("data").display().to_string(), certs.path("servers/4"));
    let (http, new) = (local(first), local(first + 1));
    let line = format!("server --id 4 --data {data} --http {http} --peer {new} --join {peer}");
    let _fourth = Process::start(directory.join("log"), &words(&format!("{line} --tls {own}")));
    let _expected = certs.anonymous().expect_at(http);
    assert!(insist(http, "GET", "/v1/kv/long", b"") == long);
}

#[test]
fn clients_refuse_false_servers_and_are_told_what_they_lack() {
    let (_turn, certs, other) = (turn(), Certs::new(), Certs::new());
    certs.run("client", &["alice"]);
    certs.run("server", &["--host", "127.0.0.1"]);
    let more = ["--tls", &certs.path("servers/127.0.0.1"), "--tls-require-client"];
    let cluster = single(&certs.showing("clients/alice/client.crt"), &more);
    let (at, alice) = (cluster.servers[0].http, certs.path("clients/alice"));
    let put = format!("put a 1 --endpoint {at}");
    done(&format!("{put} --tls {alice}"));
    fails(&put, 1, "this port speaks TLS: use https://");
    fails(&format!("{put} --ca {}", certs.path("ca.crt")), 1, "requires a client certificate");
    fails(&format!("{put} --tls {alice} --ca {}", other.path("ca.crt")), 1, "not trusted here");
    let by_name = format!("put a 1 --endpoint localhost:{} --tls {alice}", at.port());
    fails(&by_name, 1, "not valid for name");

    let peer = port(&cluster.servers[0]).port();
    for (host, files, why) in [
        ("127.0.0.1", None, "it requires TLS"),
        ("127.0.0.1", Some(TlsFiles::client(other.path(""))), "not trusted here"),
        ("127.0.0.1", Some(TlsFiles::client(certs.path(""))), "requires a client certificate"),
        ("localhost", Some(TlsFiles::client(&alice)), "not valid for name"),
    ] {
        wait_for(why, || {
            let mut client = copycat::Client::<Store>::builder([format!("{host}:{peer}")]);
            if let Some(files) = files.clone() {
                client = client.tls(copycat::Tls::client(files).unwrap());
            }
            let connected = wait(client.connection_strategy(ConnectionStrategy::Once).connect());
            connected.map(drop).expect_err(why).to_string().contains(why).then_some(())
        });
    }
}

#[test]
fn server_refuses_to_start_with_open_ports_or_unusable_certificates() {
    let (_turn, certs, other) = (turn(), Certs::new(), Certs::new());
    for key in ["ca.key", "server.key"] {
        assert_eq!(fs::metadata(certs.join(key)).unwrap().permissions().mode() & 0o77, 0);
    }
    fails(&format!("cert init {} --host a", certs.path("")), 1, "exists already");
    certs.run("server", &["--id", "2", "--host", "127.0.0.1"]);
    certs.run("server", &["--host", "10.9.9.9"]);
    let yesterday = SystemTime::now() - Duration::from_secs(86_400);
    certs.issue(&Holder::server(Some(1), &[]), yesterday, "ended");
    let (first, file) = (free_ports(3), certs.path("copycat.toml"));
    let (http, peer) = (local(first), local(first + 1));
    let (data, here, there) = (certs.path("data"), certs.path(""), other.path(""));
    let server = format!("id = 1\ndata = '{data}'\nhttp = '{http}'\npeer = '{peer}'");
    for (settings, why) in [
        (format!("tls = '{here}servers/2'"), "not a certificate of server 1"),
        (format!("tls = '{here}servers/10.9.9.9'"), "not a certificate of server 1"),
        (format!("tls = '{here}ended'"), "it has expired"),
        (format!("tls = '{here}none'"), "no such file"),
        (format!("tls = '{here}'\ntls-key = '{there}server.key'"), "not the key of"),
        (format!("tls = '{here}'\ntls-ca = '{there}ca.crt'"), "not issued by any CA in"),
        (format!("tls-ca = '{here}ca.crt'"), "TLS needs --tls DIR"),
        ("tls-require-client = true".into(), "TLS needs --tls DIR"),
    ] {
        fs::write(&file, format!("{server}\nbootstrap = '1={peer}'\n{settings}")).unwrap();
        fails(&format!("config check {file}"), 2, why);
        fails(&format!("server --config {file}"), 2, why);
    }

    let public = format!("client = '0.0.0.0:{}'\ntls = '{here}'", first + 2);
    let exposed = format!("{server}\nbootstrap = '1={peer}'\n{public}");
    for guard in ["auth", "tls-require-client", "insecure-clients"] {
        fs::write(&file, format!("{exposed}\n{guard} = true")).unwrap();
        done(&format!("config check {file}"));
    }
    fs::write(&file, exposed).unwrap();
    fails(&format!("config check {file}"), 2, "TLS alone lets every client in");

    let open = |n| ([0, 0, 0, 0], first + n).into();
    let line = server_arguments(1, data.as_ref(), open(0), open(1), &format!("1={peer}")).join(" ");
    let line = format!("{line} --advertise-http {http} --client {}", open(2));
    let all = "--insecure-http --insecure-peers --insecure-clients";
    for missing in all.split(' ') {
        fails(&format!("{line} {}", all.replace(missing, "")), 2, &format!("pass {missing}"));
    }
    let server = Process::start(certs.join("log"), &words(&format!("{line} {all}")));
    wait_for("the server", || is_ready(http).then_some(()));
    wait_for("a warning", || server.output().find("there is no TLS: "));
    assert!(server.output().lines().next().unwrap().ends_with("durability always"));
    assert_eq!(server.output().matches("there is no TLS: ").count(), 1);
    fails(&format!("get a --endpoint {http} --tls {here}"), 1, "does not speak TLS");
}

#[test]
fn handshake_may_take_longer_than_a_header_block() {
    let (_turn, certs) = (turn(), Certs::new());
    let (client, more) = (certs.anonymous(), ["--tls", &certs.path("")]);
    let cluster = single(&client, &more);
    let at = cluster.servers[0].http;
    let mut socket = std::net::TcpStream::connect(at).unwrap();
    std::thread::sleep(Duration::from_secs(7));
    let mut state = client.begin(at).unwrap();
    state.complete_io(&mut socket).unwrap();
    assert!(!state.is_handshaking());
}

#[test]
fn connection_over_the_limit_is_answered_within_tls() {
    let (_turn, certs) = (turn(), Certs::new());
    let more = ["--tls", &certs.path(""), "--connections-per-address", "2"];
    let cluster = single(&certs.anonymous(), &more);
    let mut open = Vec::new();
    wait_for("a refusal", || {
        let mut client = Client::new(cluster.servers[0].http, PATIENCE);
        let status = client.request("GET", "/livez", &[], b"").ok()?.status;
        open.push(client);
        (status == 429).then_some(())
    });
}
