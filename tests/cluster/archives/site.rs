//! Servers with tokens and a backup target, which can all be lost and restored.

use super::kit::output;
use crate::harness::{Directory, Printed, Process, binary, free_ports, is_ready, local, wait_for};
use crate::program::Program;
use copycat_backup::archive::Piece;
use serde_json::Value;
use std::fs;

/// The secret of the first admin token.
pub const ADMIN: &str = "ct_5f0c9e1b7a3d48c2960eb4d17f83a25c6d09e7b1f43a8c52";

pub struct Site {
    pub files: Directory,
    pub target: String,
    /// Further flags and variables of the servers.
    pub flags: Vec<String>,
    pub variables: Vec<(String, String)>,
    pub servers: Vec<Process>,
    count: u16,
    port: u16,
}

impl Site {
    /// Prepares a cluster whose target is a directory.
    pub fn new(count: u16) -> Self {
        let files = Directory::new();
        fs::write(files.join("admin"), ADMIN).unwrap();
        let target = files.join("to").display().to_string();
        let flags = vec![format!("--admin-token-file={}", files.join("admin").display())];
        let (variables, servers, port) = (Vec::new(), Vec::new(), free_ports(2 * count));
        Self { files, target, flags, variables, servers, count, port }
    }

    /// Starts a cluster, and waits for its first backup.
    pub fn started(mut self) -> Self {
        self.start();
        wait_for("a backup", || self.backups()["last"].as_object().map(drop));
        self
    }

    pub fn path(&self, file: &str) -> String {
        self.files.join(file).display().to_string()
    }

    fn member(&self, id: u16) -> [String; 3] {
        let peer = |id| format!("{id}={}", local(self.port + self.count + id - 1));
        let all = Vec::from_iter((1..=self.count).map(peer)).join(",");
        let data = self.path(&format!("data/{id}"));
        [format!("--id={id}"), format!("--data={data}"), format!("--bootstrap={all}")]
    }

    pub fn spawn(&mut self) {
        let variables = Vec::from_iter(self.variables.iter().map(|it| [&*it.0, &it.1].join("=")));
        let wrapper = Vec::from_iter(["env"].into_iter().chain(variables.iter().map(|it| &**it)));
        for id in 1..=self.count {
            let mut line = vec![
                "server".into(),
                format!("--http={}", local(self.port + id - 1)),
                format!("--peer={}", local(self.port + self.count + id - 1)),
                format!("--backup-to={}", self.target),
            ];
            line.extend(self.member(id).into_iter().chain(self.flags.clone()));
            let log = self.files.join(&format!("{id}.log"));
            self.servers.push(Process::start_within(&wrapper, log, &line));
        }
    }

    pub fn start(&mut self) {
        self.spawn();
        let are_ready = || (0..self.count).all(|n| is_ready(local(self.port + n)));
        wait_for("the servers", || are_ready().then_some(()));
    }

    /// Runs a command line of words with a token.
    pub fn run_as(&self, token: &str, line: &str) -> Printed {
        let endpoint = format!("http://{}", local(self.port));
        let mut all = vec![("COPYCAT_ENDPOINT", &*endpoint), ("COPYCAT_TOKEN", token)];
        all.extend(self.variables.iter().map(|it| (&*it.0, &*it.1)));
        Program::start(binary(), &Vec::from_iter(line.split_whitespace()), &all).said()
    }

    pub fn run(&self, line: &str) -> Printed {
        self.run_as(ADMIN, line)
    }

    pub fn must(&self, line: &str) -> String {
        output(self.run(line))
    }

    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.must(&format!("{line} --output=json"))).unwrap()
    }

    pub fn accepts(&self, token: &str) -> bool {
        let said = self.run_as(token, "list");
        assert!(said.status.success() || said.err.contains("token"), "{}", said.err);
        said.status.success()
    }

    /// Sends a request such as `GET /v1/server` as the admin. Returns its status and its JSON.
    pub fn ask(&self, request: &str, headers: &[(&str, &str)]) -> (u16, Value) {
        let ((method, path), token) = (request.split_once(' ').unwrap(), format!("Bearer {ADMIN}"));
        let headers = [headers, &[("authorization", &token)]].concat();
        let answer = crate::harness::ask(local(self.port), method, path, &headers, &[]);
        (answer.status, crate::harness::json(&answer))
    }

    /// Returns the status of the backups.
    pub fn backups(&self) -> Value {
        self.ask("GET /v1/server", &[]).1["backup"].take()
    }

    /// Writes a key, and waits until the target has it. Returns the last file that this needs.
    pub fn save(&self, key: &str, value: &str, identity: &str) -> String {
        let version = self.json(&format!("put {key} {value}"))["version"].as_u64().unwrap();
        wait_for("a piece", || {
            let line = format!("snapshot verify {} {identity} --output=json", self.target);
            let state: Value = serde_json::from_str(&self.run(&line).out).ok()?;
            state["file"]
                .as_str()
                .filter(|_| state["index"].as_u64() >= Some(version))
                .map(Into::into)
        })
    }

    /// Returns the names of the files at the target.
    pub fn listing(&self) -> Vec<String> {
        let all = fs::read_dir(&self.target).unwrap();
        let mut all = Vec::from_iter(all.map(|it| it.unwrap().file_name().into_string().unwrap()));
        all.sort();
        all
    }

    /// Returns the time in the name of a piece, as `--at` takes it.
    pub fn time_of(piece: &str) -> String {
        let ms = Piece::parse(piece.rsplit('/').next().unwrap()).unwrap().end.time_ms;
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms);
        humantime::format_rfc3339_millis(time).to_string()
    }

    /// Kills all servers, and deletes their data.
    pub fn lose(&mut self) {
        self.servers.drain(..).for_each(Process::kill);
        let _ = fs::remove_dir_all(self.path("data"));
    }

    pub fn restore_one(&self, id: u16, how: &str) -> Printed {
        self.run(&format!("snapshot restore {how} {}", self.member(id).join(" ")))
    }

    /// Replaces the cluster by a restored one with another target. Returns what was printed.
    pub fn restore(&mut self, how: &str) -> Vec<String> {
        self.target += "+";
        self.restore_in_place(how)
    }

    /// Does the same with the same target.
    pub fn restore_in_place(&mut self, how: &str) -> Vec<String> {
        self.lose();
        let said = (1..=self.count).map(|id| output(self.restore_one(id, how))).collect();
        self.flags.clear();
        self.start();
        said
    }
}
