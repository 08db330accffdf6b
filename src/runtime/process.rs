//! Figures that the system has about this process, as Linux tells them in `/proc`.

use crate::{clock, platform};
use rustix::process::{Resource, getrlimit};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

/// Figures that the system has about a process. `None` if it does not report them.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// CPU time of all threads.
    pub cpu: Option<Duration>,
    /// Start time.
    pub started: Option<SystemTime>,
    /// Resident and virtual memory in bytes.
    pub memory: Option<[u64; 2]>,
    /// Number of threads.
    pub threads: Option<u64>,
    /// Numbers of open file descriptors, and of those that it may have.
    pub descriptors: Option<[u64; 2]>,
}

/// The start time is calculated once, because it would differ a little each time.
static STARTED: OnceLock<SystemTime> = OnceLock::new();

/// Returns the figures of a line of `/proc/PID/stat`, with `tick` ticks a second and pages of
/// `page` bytes. The start time is that since the system's start.
fn parse(stat: &str, tick: u64, page: u64) -> Option<(Process, Duration)> {
    // The name of the process may contain anything, and ends with the last parenthesis.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let field = |at: usize| fields.get(at)?.parse::<u64>().ok();
    let ticks = |ticks: u64| Duration::from_millis(ticks.saturating_mul(1000) / tick.max(1));
    let process = Process {
        cpu: Some(ticks(field(11)? + field(12)?)),
        threads: field(17),
        memory: Some([field(21)?.saturating_mul(page), field(20)?]),
        ..Process::default()
    };
    Some((process, ticks(field(19)?)))
}

/// Returns the figures of this process.
#[must_use]
pub fn process() -> Process {
    let tick = rustix::param::clock_ticks_per_second();
    let page = rustix::param::page_size();
    let stat = platform::process_stat();
    let Some((process, started)) = parse(&stat, tick, page as u64) else {
        return Process::default();
    };
    let age = clock::monotonic().saturating_sub(started);
    let started =
        STARTED.get_or_init(|| SystemTime::now().checked_sub(age).unwrap_or(SystemTime::now()));
    let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let descriptors = platform::descriptors().map(|open| [open, most]);
    Process { started: Some(*started), descriptors, ..process }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_the_process_does_not_matter() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 9 0 0 0 150 50 0 0 20 0 12 0 3000 81920 5 0 0";
        let (process, started) = parse(stat, 100, 4096).expect("it is complete");
        assert_eq!((process.cpu, process.threads), (Some(Duration::from_secs(2)), Some(12)));
        assert_eq!((process.memory, started), (Some([20_480, 81_920]), Duration::from_secs(30)));
        assert!(parse("7 (a) S 1", 100, 4096).is_none() && parse("", 100, 4096).is_none());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_has_figures() {
        let process = process();
        let [resident, virtual_] = process.memory.expect("memory");
        assert!(resident > 0 && virtual_ >= resident, "{process:?}");
        let age = process.started.expect("a start").elapsed().expect("in the past");
        assert!(age < Duration::from_secs(24 * 3600), "{age:?}");
        assert!(process.descriptors.is_some_and(|[open, most]| (3..=most).contains(&open)));
    }
}
