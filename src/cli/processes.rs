//! All processes that a process has started, and the means to end them.
//!
//! On Linux, a process that calls `adopt_orphans` becomes the parent of every process below it
//! that loses its own parent. Everything that it ever started stays below it until it is reaped,
//! whatever sessions and groups were created. On other systems, only a process group can be found
//! again.

use crate::cli::platform;
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, kill_process_group, wait,
};
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

/// The first and the longest pause between two attempts to kill what is left.
const LOOKS: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));

/// A process below another.
struct Descendant {
    pid: Pid,
    group: i32,
}

/// Returns all processes below one, or none if the system does not list them.
fn below(root: Pid) -> Vec<Descendant> {
    let mut children: BTreeMap<i32, Vec<(i32, i32)>> = BTreeMap::new();
    for [pid, parent, group] in platform::processes() {
        children.entry(parent).or_default().push((pid, group));
    }
    let mut found = Vec::new();
    let mut next = vec![root.as_raw_nonzero().get()];
    while let Some(parent) = next.pop() {
        // Removed, so that no process is followed twice even if the processes changed while they
        // were listed.
        for (pid, group) in children.remove(&parent).into_iter().flatten() {
            found.extend(Pid::from_raw(pid).map(|pid| Descendant { pid, group }));
            next.push(pid);
        }
    }
    found
}

/// Sends a signal to this group and to all other processes below this one.
pub(super) fn signal_all(group: Option<Pid>, signal: Signal) {
    let number = group.map(|group| group.as_raw_nonzero().get());
    // Processes that have ended in the meantime need no signal.
    if let Some(group) = group {
        let _ = kill_process_group(group, signal);
    }
    for process in below(getpid()).into_iter().filter(|process| Some(process.group) != number) {
        let _ = kill_process(process.pid, signal);
    }
}

/// Kills a child that has not been reaped, and the processes below it.
pub(super) fn kill_tree(child: Pid) {
    let descendants = below(child).into_iter().map(|process| process.pid);
    for pid in std::iter::once(child).chain(descendants) {
        let _ = kill_process(pid, Signal::KILL);
    }
}

/// Reaps the children that have ended. Returns whether none are left, as far as this is known.
pub(super) fn reap(mut ended: impl FnMut(Pid, WaitStatus)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) => ended(pid, status),
            Ok(None) => return false,
            Err(Errno::INTR) => {}
            Err(_) => return true,
        }
    }
}

/// Kills all processes below this one, and this group. Returns when none of them is left.
pub(super) fn kill_all(group: Option<Pid>) {
    let mut pause = LOOKS.0;
    while !reap(|_, _| {}) {
        signal_all(group, Signal::KILL);
        thread::sleep(pause);
        pause = (pause * 2).min(LOOKS.1);
    }
}
