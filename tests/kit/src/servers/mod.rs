//! Real servers, for tests and benchmarks. Every failure is a panic.
#![allow(clippy::unwrap_used, clippy::print_stdout, missing_docs)]

mod calls;
mod changing_cluster;
mod cluster;
mod launch;
mod process;
pub mod retrying_client;
mod threads;

pub use calls::{ask, get, is_ready, json, peek, put};
pub use changing_cluster::ChangingCluster;
pub use cluster::{Cluster, Server};
pub use launch::{bootstrap, server_arguments, server_line};
pub use process::{Printed, Process, binary, copycat};
pub use threads::executor_threads;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// Time limit for anything that should be immediate, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(30);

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
    #[allow(clippy::new_without_default)]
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
