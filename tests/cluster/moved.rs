//! Servers that come back at other addresses.

use crate::disks::{assert_many, put_many};
use crate::harness::{Directory, Process, beside, free_ports, is_ready, local, peek, wait_for};
use std::net::SocketAddr;
use std::time::Instant;

struct Member {
    http: SocketAddr,
    peer: String,
    process: Option<Process>,
}

impl Member {
    /// Returns a member that does not run yet, at new ports of a host.
    fn at(host: &str) -> Self {
        let port = free_ports(2);
        Self { http: local(port), peer: format!("{host}:{}", port + 1), process: None }
    }
}

/// Starts the members that do not run, with a list of the present addresses. Waits until all are
/// ready and show these addresses.
fn start(directory: &Directory, members: &mut [Member]) {
    let list: Vec<_> = (1..).zip(&*members).map(|(id, m)| format!("{id}={}", m.peer)).collect();
    for (id, member) in (1..).zip(&mut *members).filter(|(_, m)| m.process.is_none()) {
        let arguments = [
            "server".to_string(),
            format!("--id={id}"),
            format!("--data={}", directory.join(&format!("server-{id}")).display()),
            format!("--http={}", member.http),
            format!("--peer={}", member.peer),
            format!("--bootstrap={}", list.join(",")),
        ];
        member.process = Some(Process::start(directory.join(&format!("{id}.log")), &arguments));
    }
    for member in &*members {
        wait_for("a server to be ready and to show the new addresses", || {
            let view = peek(member.http, "/v1/cluster")?;
            let shows = members.iter().enumerate().all(|(at, member)| {
                let shown = &view["members"][at];
                shown["peer"] == member.peer
                    && shown["http"].as_str().is_some_and(|h| h.ends_with(&member.http.to_string()))
                    && shown["status"] == "available"
            });
            (shows && is_ready(member.http)).then_some(())
        });
    }
}

#[test]
fn one_two_and_all_servers_move_to_other_hosts_and_ports() {
    let _turn = beside();
    let directory = Directory::new();
    let mut members = ["127.0.0.1"; 3].map(Member::at);
    start(&directory, &mut members);
    // Only Linux has more than one loopback address without any setup.
    let other = if cfg!(target_os = "linux") { "127.0.0.2" } else { "127.0.0.1" };
    let mut keys = 0;
    for count in 1..=3 {
        for host in [other, "localhost"] {
            put_many(members[2].http, keys..keys + 5);
            keys += 5;
            members[..count].fill_with(|| Member::at(host));
            let begin = Instant::now();
            start(&directory, &mut members);
            println!("{count} of three moved to {host}: serving after {:?}", begin.elapsed());
            members.iter().for_each(|member| assert_many(member.http, 0..keys));
        }
    }
}
