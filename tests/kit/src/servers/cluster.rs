//! A cluster with fixed members, and a link in front of each that can be cut.

use super::calls::wait_until_caught_up;
use super::{Directory, Process, binary, bootstrap, local, peek, server_arguments, wait_for};
use crate::ports::free_ports;
use crate::proxy::{Link, Proxy};
use crate::tls::{Expected, Tls};
use rustix::process::Signal;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

pub struct Server {
    pub id: u64,
    pub data: PathBuf,
    pub http: SocketAddr,
    /// The program of its next start.
    pub program: String,
    /// A proxy in front of the peer port. Cutting it stops the messages to this server.
    pub proxy: Proxy,
    arguments: Vec<String>,
    log: PathBuf,
    process: Option<Process>,
    _tls: Option<[Expected; 2]>,
}

impl Server {
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("it runs")
    }

    pub fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// Returns the address of the etcd port.
    pub fn etcd(&self) -> SocketAddr {
        let mut rest = self.arguments().iter().skip_while(|word| *word != "--etcd");
        rest.nth(1).expect("--etcd").parse().unwrap()
    }

    pub fn start(&mut self) {
        assert!(self.process.is_none(), "server {} runs already", self.id);
        self.process = Some(Process::start_as(&[&self.program], self.log.clone(), &self.arguments));
    }

    pub fn kill(&mut self) {
        self.process.take().expect("it runs").kill();
    }

    pub fn stop(&mut self) -> ExitStatus {
        self.process.take().expect("it runs").stop(Signal::TERM)
    }

    pub fn link(&self, link: Link) {
        self.proxy.set(link);
    }

    pub fn has_ended(&mut self) -> bool {
        self.process.as_mut().expect("it runs").has_ended().is_some()
    }

    /// Deletes the output of all processes so far.
    pub fn clear_output(&self) {
        let _ = fs::remove_file(&self.log);
    }

    /// Panics if the process has ended.
    pub fn assert_running(&mut self) {
        self.process.as_mut().expect("it runs").assert_running();
    }

    pub fn is_ready(&mut self) -> bool {
        self.process.as_mut().expect("it runs").is_ready(self.http)
    }
}

/// A cluster, of three servers by default. If a test fails, the ends of their logs are printed.
pub struct Cluster {
    pub servers: Vec<Server>,
    // Last, so that the servers have ended when the directory is removed.
    _directory: Directory,
}

impl Cluster {
    /// Starts three servers and waits until all are ready.
    pub fn start() -> Self {
        Self::start_on(|_, _, _| {})
    }

    /// Starts three servers on data directories that `prepare` makes. It gets a server's id, the
    /// path of its directory, and the list of all servers.
    pub fn start_on(prepare: impl Fn(u64, &Path, &str)) -> Self {
        Self::start_with(&[], prepare)
    }

    /// Like [`Self::start_on`], with more arguments.
    pub fn start_with(more: &[&str], prepare: impl Fn(u64, &Path, &str)) -> Self {
        Self::start_some(3, more, prepare)
    }

    /// Like [`Self::start_with`], with `count` servers.
    pub fn start_some(count: u16, more: &[&str], prepare: impl Fn(u64, &Path, &str)) -> Self {
        Self::start_as(binary(), count, more, prepare)
    }

    /// Like [`Self::start_some`], with another build of the program.
    pub fn start_as(
        program: &str,
        count: u16,
        more: &[&str],
        prepare: impl Fn(u64, &Path, &str),
    ) -> Self {
        Self::start_for(None, program, count, more, prepare)
    }

    /// Like [`Self::start_as`], for clients that speak TLS with these certificates. In `more`,
    /// `{id}` stands for a server's id, and the word `{free}` for an unused address.
    pub fn start_for(
        tls: Option<&Tls>,
        program: &str,
        count: u16,
        more: &[&str],
        prepare: impl Fn(u64, &Path, &str),
    ) -> Self {
        let directory = Directory::new();
        let first = free_ports(3 * count);
        let listed = |i: u16| local(first + 2 * count + i);
        let bootstrap = bootstrap((0..count).map(listed));
        let servers = (0..count).map(|i| {
            let (http, peer) = (local(first + i), local(first + count + i));
            let id = u64::from(i) + 1;
            let data = directory.join(&format!("server-{id}"));
            prepare(id, &data, &bootstrap);
            let mut arguments = server_arguments(id, &data, http, peer, &bootstrap);
            arguments.extend(more.iter().map(|&word| match word {
                "{free}" => local(free_ports(1)).to_string(),
                _ => word.replace("{id}", &id.to_string()),
            }));
            let log = directory.join(&format!("server-{id}.log"));
            let proxy = Proxy::start(listed(i), peer).unwrap();
            Server {
                id,
                data,
                http,
                program: program.to_string(),
                proxy,
                arguments,
                log,
                process: None,
                _tls: tls.map(|tls| [http, peer].map(|at| tls.expect_at(at))),
            }
        });
        let mut cluster = Self { servers: servers.collect(), _directory: directory };
        cluster.servers.iter_mut().for_each(Server::start);
        cluster.wait_until_ready();
        cluster
    }

    pub fn wait_until_ready(&mut self) {
        wait_for("all servers to be ready", || {
            self.servers.iter_mut().all(Server::is_ready).then_some(())
        });
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(|s| s.http).collect()
    }

    /// Returns the position of the leader that a majority knows.
    pub fn leader(&self) -> usize {
        wait_for("a leader", || {
            let running = self.servers.iter().filter(|s| s.is_running());
            let named: Vec<u64> =
                running.filter_map(|s| peek(s.http, "/v1/cluster")?["leader"].as_u64()).collect();
            let leader = *named.iter().find(|&l| named.iter().filter(|&n| n == l).count() >= 2)?;
            self.servers.iter().position(|s| s.id == leader && s.is_running())
        })
    }

    /// Returns the position of a leader that at least one server knows now.
    pub fn some_leader(&self) -> Option<usize> {
        let leader =
            self.servers.iter().find_map(|s| peek(s.http, "/v1/cluster")?["leader"].as_u64())?;
        self.servers.iter().position(|s| s.id == leader)
    }

    pub fn applied(&self, at: usize) -> Option<u64> {
        peek(self.servers[at].http, "/v1/server")?["applied_index"].as_u64()
    }

    /// Waits until every server has applied everything that the leader has committed so far.
    pub fn wait_until_caught_up(&self) {
        wait_until_caught_up(self.servers[self.leader()].http, &self.addresses());
    }
}
