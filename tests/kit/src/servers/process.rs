//! Programs that run, and what they print.

use super::{Directory, PATIENCE, executor_threads, is_ready, wait_for};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use rustix::pty;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{env, thread};

/// Returns the program under test: `COPYCAT_TEST_PROGRAM`, or the one that Cargo built with them.
pub fn binary() -> &'static str {
    static PATH: OnceLock<String> = OnceLock::new();
    PATH.get_or_init(|| {
        let given = env::var("COPYCAT_TEST_PROGRAM").or_else(|_| env::var("CARGO_BIN_EXE_copycat"));
        given.expect("run this with `cargo test`, or set COPYCAT_TEST_PROGRAM")
    })
}

fn appending(log: &Path) -> File {
    File::options().create(true).append(true).open(log).unwrap()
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
        Self::start_as(&[wrapper, &[binary()]].concat(), log, arguments)
    }

    pub fn start_as(command: &[&str], log: PathBuf, arguments: &[String]) -> Self {
        Self::spawn(command, appending(&log).into(), log, arguments)
    }

    /// Starts the program with a terminal as its standard output, which is copied into the log.
    pub fn start_at_terminal(log: PathBuf, arguments: &[String]) -> Self {
        let master = pty::openpt(pty::OpenptFlags::RDWR | pty::OpenptFlags::NOCTTY).unwrap();
        pty::grantpt(&master).and_then(|()| pty::unlockpt(&master)).unwrap();
        let name = pty::ptsname(&master, Vec::new()).unwrap();
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let terminal = rustix::fs::open(name, flags, Mode::empty()).unwrap();
        let mut output = appending(&log);
        thread::spawn(move || std::io::copy(&mut File::from(master), &mut output));
        Self::spawn(&[binary()], terminal.into(), log, arguments)
    }

    fn spawn(command: &[&str], stdout: Stdio, log: PathBuf, arguments: &[String]) -> Self {
        let child = Command::new(command[0])
            .args(&command[1..])
            .args(arguments)
            .envs(executor_threads())
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(appending(&log))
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

    /// Panics if the process has ended.
    pub fn assert_running(&mut self) {
        if let Some(status) = self.has_ended() {
            panic!("{} ended, {status}: {}", self.log.display(), self.output());
        }
    }

    /// Returns whether this server is ready. Panics if it has ended.
    pub fn is_ready(&mut self, http: SocketAddr) -> bool {
        self.assert_running();
        is_ready(http)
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
            executor_threads().inspect(|(name, count)| println!("(with {name}={count})"));
            lines[lines.len().saturating_sub(30)..].iter().for_each(|line| println!("{line}"));
        }
    }
}

/// The exit status and output of a program that has ended.
pub struct Printed {
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

/// Runs `copycat` until it ends. Kills it after [`PATIENCE`]: by then it had no error to report.
pub fn copycat<S: AsRef<str>>(arguments: &[S]) -> Printed {
    let directory = Directory::new();
    let (out, err) = (directory.join("out"), directory.join("err"));
    let mut child = Command::new(binary())
        .env("XDG_CACHE_HOME", "/dev/null")
        .envs(executor_threads())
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
    Printed { status, out: text(out), err: text(err) }
}
