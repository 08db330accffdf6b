//! Mistakes and tricks around the files of a CA, and tokens beside TLS.

use super::usage::words;
use crate::certs::Certs;
use crate::frames::port;
use crate::harness::{
    Cluster, Directory, Process, binary, copycat, free_ports, local, turn, wait_for,
};
use crate::program::Program;
use rustix::process::Signal;
use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};

/// Returns the error of a command that must fail.
fn refused(line: &str) -> String {
    let said = copycat(&words(line));
    assert!(!said.status.success(), "{line}");
    said.err
}

#[test]
fn renewal_gives_no_key_for_a_planted_certificate() {
    let [certs, other] = [Certs::new(), Certs::new()];
    certs.run("client", &["ann"]);
    let key = fs::read(certs.join("server.key")).unwrap();
    let planted = ["crt", "key"].map(|kind| certs.join(&format!("clients/ann/server.{kind}")));
    for (of_certificate, of_key) in [(&other, Some(&other)), (&certs, Some(&other)), (&certs, None)]
    {
        fs::copy(of_certificate.join("server.crt"), &planted[0]).unwrap();
        match of_key {
            Some(from) => drop(fs::copy(from.join("server.key"), &planted[1]).unwrap()),
            None => symlink(certs.join("server.key"), &planted[1]).unwrap(),
        }
        assert!(refused(&format!("cert renew {}", certs.path(""))).contains("not of this CA"));
        planted.iter().try_for_each(fs::remove_file).unwrap();
    }
    assert_eq!(fs::read(certs.join("server.key")).unwrap(), key);
    certs.run("renew", &[]);
    assert!(refused(&format!("cert rotate {} --finish", certs.path(""))).contains("no old CA"));
}

#[test]
fn renewal_that_cannot_write_a_certificate_can_be_repeated() {
    let certs = Certs::new();
    certs.run("client", &["ann"]);
    let obstacle = certs.join("clients/ann/client.crt.part");
    fs::create_dir(&obstacle).unwrap();
    assert!(refused(&format!("cert renew {}", certs.path(""))).contains("cannot write"));
    fs::remove_dir(obstacle).unwrap();
    certs.run("renew", &[]);
}

#[test]
fn renewed_key_keeps_its_owner_and_group() {
    let certs = Certs::new();
    let key = certs.join("server.key");
    // Only root can.
    let _ = chown(&key, Some(1234), Some(1234));
    fs::set_permissions(&key, Permissions::from_mode(0o644)).unwrap();
    let old = fs::metadata(&key).unwrap();
    certs.run("renew", &[]);
    let new = fs::metadata(&key).unwrap();
    assert_eq!((new.uid(), new.gid(), new.mode() & 0o777), (old.uid(), old.gid(), 0o640));
}

#[test]
fn token_is_neither_printed_nor_sent_in_clear_text() {
    let (certs, token) = (Certs::new(), format!("ct_{}", "a".repeat(64)));
    for command in ["get a", "bench"] {
        let line = format!("{command} --endpoint http://127.0.0.1:1 --token {token} --tls");
        assert!(refused(&format!("{line} {}", certs.path(""))).contains("clear text"));
    }
    let said = copycat(&["get", "a", "--token", &format!("Bearer {token}")]);
    assert!(said.err.contains("one word") && !said.err.contains("ct_a"), "{}", said.err);
}

#[test]
fn port_that_is_closed_by_name_stays_closed() {
    let directory = Directory::new();
    let file = directory.join("copycat.toml");
    let text = "id = 1\ndata = 'd'\nbootstrap = '1=10.0.0.1:9'\npeer = '10.0.0.1:9'\n\
         http = '10.0.0.1:8'\ninsecure = true";
    let line = format!("config check {}", file.display());
    fs::write(&file, text).unwrap();
    assert!(copycat(&words(&line)).status.success());
    fs::write(&file, format!("{text}\ninsecure-peers = false")).unwrap();
    assert!(refused(&line).contains("reachable from other machines"));
}

#[test]
fn end_of_a_certificate_is_announced_and_a_running_command_drops_a_withdrawn_ca() {
    let (_turn, certs, other) = (turn(), Certs::new(), Certs::new());
    certs.run("renew", &["--days", "3"]);
    certs.run("client", &["ann"]);
    let more = ["--tls", &certs.path("")];
    let cluster = Cluster::start_for(Some(&certs.anonymous()), binary(), 1, &more, |_, _, _| {});
    let (server, ca) = (&cluster.servers[0], certs.path("clients/ann/ca.crt"));
    let (target, notice) = (format!("--endpoint {} --ca {ca}", server.http), "ends within 3 days");
    server.process().signal(Signal::HUP);
    wait_for("a warning", || server.process().output().contains(notice).then_some(()));
    let doctor = words(&format!("doctor {target}"));
    wait_for("advice", || copycat(&doctor).out.contains(notice).then_some(()));

    let mut line = words(&format!("lock l --ttl 5s {target} -- sh -c"));
    line.push(format!("cp {} {ca}; sleep 600", other.path("ca.crt")));
    let mut holder = Program::start(binary(), &line, &[]);
    assert!(!wait_for("the loss of the lock", || holder.has_ended()).success());
}

#[test]
fn silent_strangers_do_not_keep_a_server_from_joining() {
    let (_turn, directory, first) = (turn(), Directory::new(), free_ports(2));
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let (server, data) = (&cluster.servers[0], directory.join("data").display().to_string());
    let (http, new, peer) = (local(first), local(first + 1), port(server));
    server.process().signal(Signal::STOP);
    let line = format!("server --id 2 --data {data} --http {http} --peer {new} --join {peer}");
    let joining = Process::start(directory.join("log"), &words(&line));
    let _silent: Vec<_> =
        (0..60).map(|_| wait_for("its port", || TcpStream::connect(new).ok())).collect();
    server.process().signal(Signal::CONT);
    wait_for("the join", || joining.output().contains("joined through").then_some(()));
}

#[test]
fn renewal_that_was_killed_between_its_renames_can_be_repeated() {
    let certs = Certs::new();
    certs.run("client", &["ann"]);
    let file = certs.join("clients/ann/client.crt");
    let (old, part) = (fs::read(&file).unwrap(), file.with_added_extension("part"));
    certs.run("renew", &[]);
    fs::rename(&file, &part).unwrap();
    fs::write(&file, &old).unwrap();
    certs.run("renew", &[]);
    assert!(fs::read(&file).unwrap() != old && !part.exists());
}
