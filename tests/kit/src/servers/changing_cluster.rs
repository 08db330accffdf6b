//! A cluster of real servers whose members come and go.

use super::calls::{get, json, peek, wait_until_caught_up};
use super::{Directory, Printed, Process, bootstrap, copycat, local, server_line, wait_for};
use crate::ports::free_ports;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Servers by id. Their ports are derived from it.
pub struct ChangingCluster {
    directory: Directory,
    data_in: Option<PathBuf>,
    first: u16,
    pub running: BTreeMap<u64, Process>,
    /// The number of times that each server's disk was wiped. Each time it gets a new directory.
    wiped: BTreeMap<u64, u32>,
    /// The peer addresses that are not derived from the id.
    pub moved: BTreeMap<u64, SocketAddr>,
    /// The flags of every start.
    pub extra: Vec<String>,
}

impl ChangingCluster {
    /// Starts `voters` servers together. The `extra` arguments also apply to servers that join
    /// later.
    pub fn start(voters: u64, extra: &[&str]) -> Self {
        Self::start_at(None, voters, extra)
    }

    /// Like [`Self::start`], with the data in this directory.
    pub fn start_in(data: &Path, voters: u64, extra: &[&str]) -> Self {
        Self::start_at(Some(data.to_owned()), voters, extra)
    }

    fn start_at(data_in: Option<PathBuf>, voters: u64, extra: &[&str]) -> Self {
        let extra = extra.iter().map(ToString::to_string).collect();
        let (directory, first) = (Directory::new(), free_ports(40));
        let mut cluster = Self {
            directory,
            data_in,
            first,
            running: BTreeMap::new(),
            wiped: BTreeMap::new(),
            moved: BTreeMap::new(),
            extra,
        };
        let list = cluster.bootstrap(voters);
        for id in 1..=voters {
            cluster.run(id, &["--bootstrap", &list]);
        }
        for id in 1..=voters {
            cluster.wait_until_ready(id);
        }
        cluster
    }

    pub fn http(&self, id: u64) -> SocketAddr {
        local(self.first + u16::try_from(id).unwrap())
    }

    pub fn peer(&self, id: u64) -> SocketAddr {
        self.moved.get(&id).copied().unwrap_or(local(self.first + 20 + u16::try_from(id).unwrap()))
    }

    pub fn data(&self, id: u64) -> String {
        let name = format!("server-{id}-{}", self.wiped.get(&id).unwrap_or(&0));
        self.data_in
            .as_ref()
            .map_or_else(|| self.directory.join(&name), |d| d.join(&name))
            .display()
            .to_string()
    }

    pub fn bootstrap(&self, voters: u64) -> String {
        bootstrap((1..=voters).map(|id| self.peer(id)))
    }

    /// Returns the success and the output of a server that has ended by itself, or `None` if it
    /// runs.
    pub fn has_ended(&mut self, id: u64) -> Option<(bool, String)> {
        let process = self.running.get_mut(&id).expect("it was started");
        let status = process.has_ended()?;
        let process = self.running.remove(&id)?;
        Some((status.success(), process.output()))
    }

    pub fn run(&mut self, id: u64, how: &[&str]) {
        let ports = [self.http(id), self.peer(id)];
        let mut arguments = server_line(id, self.data(id).as_ref(), ports, how);
        arguments.extend(self.extra.iter().cloned());
        let log = self.directory.join(&format!("server-{id}.log"));
        self.running.insert(id, Process::start(log, &arguments));
    }

    /// Starts a server that joins through these servers. It keeps its directory.
    pub fn join(&mut self, id: u64, through: &[u64], member_type: &str) {
        let through: Vec<String> = through.iter().map(|&id| self.peer(id).to_string()).collect();
        self.run(id, &["--join", &through.join(","), "--type", member_type]);
    }

    /// Gives the server an empty directory for its next start.
    pub fn wipe(&mut self, id: u64) {
        *self.wiped.entry(id).or_default() += 1;
    }

    pub fn wait_until_ready(&mut self, id: u64) {
        let (http, process) = (self.http(id), self.running.get_mut(&id).expect("it runs"));
        wait_for("a server to be ready", || process.is_ready(http).then_some(()));
    }

    pub fn signal(&self, id: u64, signal: Signal) {
        self.running[&id].signal(signal);
    }

    pub fn kill(&mut self, id: u64) {
        self.running.remove(&id).expect("it runs").kill();
    }

    pub fn stop(&mut self, id: u64) {
        let status = self.running.remove(&id).expect("it runs").stop(Signal::TERM);
        assert!(status.success(), "{status}");
    }

    /// Waits until a removed server has ended by itself. Returns its success and output.
    pub fn ended(&mut self, id: u64) -> (bool, String) {
        wait_for("a removed server to end", || self.has_ended(id))
    }

    pub fn cluster(&self, at: u64) -> Value {
        json(&get(self.http(at), "/v1/cluster"))
    }

    /// Returns the state of a member as one server reports it, in the form `type status`.
    pub fn member(&self, at: u64, id: u64) -> Option<String> {
        let cluster = peek(self.http(at), "/v1/cluster")?;
        let member = cluster["members"].as_array()?.iter().find(|m| m["id"] == id)?.clone();
        Some(format!("{} {}", member["type"].as_str()?, member["status"].as_str()?))
    }

    pub fn wait_for_member(&self, at: u64, id: u64, state: Option<&str>) {
        wait_for(&format!("server {at} to say that {id} is {state:?}"), || {
            (self.member(at, id).as_deref() == state).then_some(())
        });
    }

    pub fn leader(&self) -> u64 {
        wait_for("a leader", || {
            self.running.keys().find_map(|&id| {
                let server = peek(self.http(id), "/v1/server")?;
                (server["role"] == "leader").then_some(id)
            })
        })
    }

    /// Runs `copycat cluster …` against this server.
    pub fn cli(&self, at: u64, words: &[&str]) -> Printed {
        let endpoint = format!("http://{}", self.http(at));
        let mut arguments = vec!["cluster"];
        arguments.extend(words);
        arguments.extend(["--endpoint", &endpoint]);
        copycat(&arguments)
    }

    pub fn change(&self, at: u64, words: &[&str]) -> String {
        let said = self.cli(at, words);
        assert!(said.status.success(), "{words:?}: {} {}", said.out, said.err);
        said.out
    }

    /// Waits until this server has applied everything that the leader had committed.
    pub fn wait_until_caught_up(&self, id: u64) {
        wait_until_caught_up(self.http(self.leader()), &[self.http(id)]);
    }
}
