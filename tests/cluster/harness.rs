//! Real servers: processes, ports, directories, and a link in front of each that can be cut.

use copycat_testkit::http::{Answer, Client};
pub use copycat_testkit::ports::free_ports;
use copycat_testkit::proxy::{Link, Proxy};
use copycat_testkit::tls::{Expected, Tls};
pub use copycat_testkit::turn::{alone, beside, turn};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The program under test. `COPYCAT_TEST_PROGRAM` names another one when the tests are compiled.
pub const BINARY: &str = match option_env!("COPYCAT_TEST_PROGRAM") {
    Some(program) => program,
    None => env!("CARGO_BIN_EXE_copycat"),
};
/// Time limit for anything that should be immediate, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Returns true if the long versions of the tests are requested.
pub fn long() -> bool {
    std::env::var_os("COPYCAT_TEST_LONG").is_some_and(|v| !v.is_empty() && v != "0")
}

/// Waits until `done` returns a value. Panics after [`PATIENCE`].
pub fn wait_for<T>(what: &str, mut done: impl FnMut() -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        if let Some(found) = done() {
            return found;
        }
        assert!(begin.elapsed() < PATIENCE, "waited {PATIENCE:?} in vain for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// A directory for one test. It is removed at the end, unless the test failed.
pub struct Directory(PathBuf);

impl Directory {
    pub fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name =
            format!("copycat-test-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let path = std::env::temp_dir().join(name);
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("kept for a look: {}", self.0.display());
        } else {
            let _ = fs::remove_dir_all(&self.0);
        }
    }
}

pub fn local(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// A running program whose output goes to a file. It is killed when dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub fn start(log: PathBuf, arguments: &[String]) -> Self {
        Self::start_within(&[], log, arguments)
    }

    /// Starts the program through a wrapper command that replaces itself with it.
    pub fn start_within(wrapper: &[&str], log: PathBuf, arguments: &[String]) -> Self {
        Self::start_as(&[wrapper, &[BINARY]].concat(), log, arguments)
    }

    fn start_as(command: &[&str], log: PathBuf, arguments: &[String]) -> Self {
        let output = File::options().create(true).append(true).open(&log).unwrap();
        let child = Command::new(command[0])
            .args(&command[1..])
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap();
        Self { child, log }
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Sends a signal. Returns from [`Signal::STOP`] when no thread of the process runs any more:
    /// on a busy machine, some do for a while.
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
        if signal == Signal::STOP {
            let changes = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(self.pid()), changes).unwrap();
        }
    }

    pub fn has_ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Kills the process (`kill -9`) and waits until it has ended.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends a signal that stops the process, and waits until it has ended.
    pub fn stop(mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        wait_for("the process to stop", || self.has_ended())
    }

    /// Returns whether Linux shows a thread that is busy with queued lines of output.
    fn is_writing(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()));
        threads.into_iter().flatten().flatten().any(|thread| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            // A thread has the program's name until it first runs.
            let is_main = thread.file_name() == *self.child.id().to_string();
            let busy = ["(copycat-output) R", "(copycat-output) D", "(copycat) R"];
            !is_main && busy.iter().any(|state| stat.contains(state))
        })
    }

    /// Returns the output, after a short wait for the lines that a server has queued. The latest
    /// may still be missing, so a test that expects a line uses [`Self::wait_for_output`].
    pub fn output(&self) -> String {
        for _ in (0..1000).take_while(|_| self.is_writing()) {
            thread::sleep(Duration::from_millis(1));
        }
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Returns the output as soon as it contains `text`.
    pub fn wait_for_output(&self, text: &str) -> String {
        wait_for(text, || Some(self.output()).filter(|output| output.contains(text)))
    }

    /// Returns the CPU time used in seconds, and the memory in bytes.
    pub fn usage(&self) -> (f64, u64) {
        let directory = Path::new("/proc").join(self.child.id().to_string());
        let stat = fs::read_to_string(directory.join("stat")).unwrap();
        // The process name may contain anything, and ends with the last parenthesis. The state
        // follows.
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
        let ticks: u64 = fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap();
        let pages: u64 = fields[21].parse().unwrap();
        let page = rustix::param::page_size() as u64;
        (ticks as f64 / rustix::param::clock_ticks_per_second() as f64, pages * page)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let output = self.output();
            let lines: Vec<&str> = output.lines().collect();
            println!("--- the end of {}", self.log.display());
            lines[lines.len().saturating_sub(30)..].iter().for_each(|line| println!("{line}"));
        }
    }
}

/// The exit status and output of a program that has ended.
pub struct Said {
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

/// Runs `copycat` until it ends. Kills it after [`PATIENCE`]: by then it had no error to report.
pub fn copycat<S: AsRef<str>>(arguments: &[S]) -> Said {
    let directory = Directory::new();
    let (out, err) = (directory.join("out"), directory.join("err"));
    let mut child = Command::new(BINARY)
        .env("XDG_CACHE_HOME", "/dev/null")
        .args(arguments.iter().map(AsRef::as_ref))
        .stdin(Stdio::null())
        .stdout(File::create(&out).unwrap())
        .stderr(File::create(&err).unwrap())
        .spawn()
        .unwrap();
    let begin = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break status;
        }
        if begin.elapsed() > PATIENCE {
            let _ = child.kill();
            break child.wait().unwrap();
        }
        thread::sleep(Duration::from_millis(10));
    };
    let text = |path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    Said { status, out: text(out), err: text(err) }
}

/// Sends one request on a new connection.
pub fn ask(
    server: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Answer {
    let mut client = Client::new(server, PATIENCE);
    client
        .request(method, path, headers, body)
        .unwrap_or_else(|e| panic!("{method} {path} at {server}: {e}"))
}

pub fn get(server: SocketAddr, path: &str) -> Answer {
    ask(server, "GET", path, &[], b"")
}

pub fn json(answer: &Answer) -> Value {
    serde_json::from_slice(&answer.body)
        .unwrap_or_else(|e| panic!("no JSON ({e}): {} {:?}", answer.status, answer.text()))
}

/// Returns the JSON of a page, or `None` if the server does not answer at once.
pub fn peek(server: SocketAddr, path: &str) -> Option<Value> {
    let answer =
        Client::new(server, Duration::from_millis(500)).request("GET", path, &[], b"").ok()?;
    if answer.status == 200 { serde_json::from_slice(&answer.body).ok() } else { None }
}

/// Returns whether the server says at once that it is ready.
pub fn is_ready(server: SocketAddr) -> bool {
    let mut client = Client::new(server, Duration::from_millis(500));
    client.request("GET", "/readyz", &[], b"").is_ok_and(|answer| answer.status == 200)
}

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
        let process = self.process.as_mut().expect("it runs");
        if let Some(status) = process.has_ended() {
            panic!("server {} ended, {status}: {}", self.id, process.output());
        }
    }

    pub fn is_ready(&mut self) -> bool {
        self.assert_running();
        is_ready(self.http)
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
        Self::start_as(BINARY, count, more, prepare)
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
        let bootstrap =
            (0..count).map(|i| format!("{}={}", i + 1, listed(i))).collect::<Vec<_>>().join(",");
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
        let leader = self.leader();
        let target = wait_for("the leader's commit index", || {
            peek(self.servers[leader].http, "/v1/server")?["commit_index"].as_u64()
        });
        for at in 0..self.servers.len() {
            wait_for("a server to catch up", || {
                self.applied(at).filter(|&applied| applied >= target)
            });
        }
    }
}

pub fn server_arguments(
    id: u64,
    data: &Path,
    http: SocketAddr,
    peer: SocketAddr,
    bootstrap: &str,
) -> Vec<String> {
    let data = data.display().to_string();
    let id = id.to_string();
    let (http, peer) = (http.to_string(), peer.to_string());
    let arguments = [
        "server",
        "--id",
        &id,
        "--data",
        &data,
        "--http",
        &http,
        "--peer",
        &peer,
        "--bootstrap",
        bootstrap,
    ];
    let mut arguments = arguments.map(String::from).to_vec();
    // The address where the others reach the server, if that is a proxy.
    let own = bootstrap
        .split(',')
        .filter_map(|item| item.split_once('='))
        .find(|(listed, _)| *listed == id);
    if let Some((_, listed)) = own.filter(|(_, listed)| *listed != peer) {
        arguments.extend(["--advertise-peer", listed].map(String::from));
    }
    arguments
}
