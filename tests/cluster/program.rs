//! A running program whose output can be read meanwhile.

use crate::harness::{Directory, Printed, executor_threads, get, json, wait_for};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

/// A program that leads a process group. The whole group is killed when this is dropped.
pub struct Program {
    child: Child,
    files: Directory,
}

impl Program {
    pub fn start<S: AsRef<str>>(
        program: &str,
        arguments: &[S],
        environment: &[(&str, &str)],
    ) -> Self {
        let files = Directory::new();
        let child = Command::new(program)
            // Ports are reused, so no test may find the working endpoint of another.
            .env("XDG_CACHE_HOME", "/dev/null")
            .args(arguments.iter().map(AsRef::as_ref))
            .envs(executor_threads())
            .envs(environment.iter().copied())
            // Files that it leaves behind when it is killed are deleted with the others.
            .env("TMPDIR", files.join(""))
            .stdin(Stdio::null())
            .stdout(File::create(files.join("out")).unwrap())
            .stderr(File::create(files.join("err")).unwrap())
            .process_group(0)
            .spawn()
            .unwrap_or_else(|e| panic!("{program}: {e}"));
        Self { child, files }
    }

    pub fn out(&self) -> String {
        text(&self.files.join("out"))
    }

    pub fn err(&self) -> String {
        text(&self.files.join("err"))
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    pub fn has_ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits until the program has ended. Returns its status and output.
    pub fn said(mut self) -> Printed {
        let status = wait_for("a program to end", || self.has_ended());
        Printed { status, out: self.out(), err: self.err() }
    }

    /// Kills this process alone (`kill -9`), and waits until it has ended.
    pub fn kill(mut self) {
        self.signal(Signal::KILL);
        self.child.wait().unwrap();
    }

    /// Kills the process and everything that it started (`kill -9`).
    pub fn kill_all(&mut self) {
        let _ = kill_process_group(self.pid(), Signal::KILL);
        let _ = self.child.wait();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("--- a program said\n{}{}", self.out(), self.err());
        }
        self.kill_all();
    }
}

/// Returns the content of a file, or nothing if it does not exist.
pub fn text(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns the open sessions, as a server lists them.
pub fn sessions(server: SocketAddr) -> Vec<Value> {
    json(&get(server, "/v1/sessions"))["sessions"].as_array().expect("sessions").clone()
}

/// A command for `sh -c` that detects concurrent runs of itself. It writes its lock token to
/// `tokens`, and creates `overlap` if another one runs. `DIR` is the directory.
pub const ALONE: &str = r#"mkdir "$DIR/busy" || : >"$DIR/overlap"
    echo "$COPYCAT_LOCK_TOKEN" >>"$DIR/tokens"
    sleep 0.5
    rmdir "$DIR/busy""#;

/// Asserts that `count` such commands ran one after the other in this directory, with rising
/// tokens.
pub fn assert_alone(directory: &Directory, count: usize) {
    assert!(!directory.join("overlap").exists(), "two ran at the same time");
    let tokens: Vec<u64> =
        text(&directory.join("tokens")).lines().map(|t| t.parse().expect("a token")).collect();
    assert_eq!(tokens.len(), count, "{tokens:?}");
    assert!(tokens.windows(2).all(|pair| pair[0] < pair[1]), "tokens rise: {tokens:?}");
}
