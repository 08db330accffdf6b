//! A real etcd on loopback.

use crate::harness::{Directory, local, peek, wait_for};
use copycat_testkit::ports::free_ports;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

/// It ends when this is dropped.
pub struct Etcd {
    child: Child,
    pub address: SocketAddr,
    _directory: Directory,
}

impl Etcd {
    /// Starts the program, and waits until it serves. `prepare` gets the flags for a restore.
    pub fn start(program: &str, prepare: impl FnOnce(&[String])) -> Self {
        let (directory, port) = (Directory::new(), free_ports(2));
        let [client, peer] = [port, port + 1].map(|port| format!("http://{}", local(port)));
        let member = [
            format!("--data-dir={}", directory.join("etcd").display()),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
        ];
        prepare(&member);
        let child = Command::new(program)
            .args(member)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--unsafe-no-fsync"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let etcd = Self { child, address: local(port), _directory: directory };
        wait_for("etcd", || peek(etcd.address, "/health").filter(|it| it["health"] == "true"));
        etcd
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
