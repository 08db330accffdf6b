//! File descriptors. Clients may use those that the log, the peers and snapshots do not need.

use rustix::process::{Resource, getrlimit};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use tracing::{info, warn};

/// The maximum number of descriptors that are kept from clients, which is also at most a quarter of
/// the process's limit. Each segment of the log is an open file.
const RESERVE: u64 = 4096;

/// The share of the process's descriptors that clients may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Descriptors {
    clients: u64,
}

impl Descriptors {
    /// Returns the share under the current limits of the process.
    pub(crate) fn of_process() -> Self {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Self { clients: limit - RESERVE.min(limit / 4) }
    }

    /// Returns the first descriptor that no client may use.
    pub(crate) fn clients(self) -> u64 {
        self.clients
    }

    /// Returns whether another client may get a descriptor. The lowest free one shows how many are
    /// in use, for any purpose.
    pub(crate) fn has_capacity(self) -> bool {
        match io::stderr().as_fd().try_clone_to_owned() {
            Ok(next) => u64::try_from(next.as_raw_fd()).is_ok_and(|next| next < self.clients),
            Err(e) => !is_scarce(&e),
        }
    }
}

/// Returns the size of the log that this process can keep open and mapped, if it has a limit.
pub(crate) fn most_log_bytes(segment_size: u32) -> Option<u64> {
    // The other half of each is for connections, and for the heap and the snapshots.
    let files = getrlimit(Resource::Nofile).current.map(|files| files / 2);
    let open = files.map(|files| files.saturating_mul(segment_size.into()));
    open.into_iter().chain(getrlimit(Resource::As).current.map(|bytes| bytes / 2)).min()
}

/// Returns whether the process or the system has run out of descriptors.
fn is_scarce(error: &io::Error) -> bool {
    error
        .raw_os_error()
        .map(rustix::io::Errno::from_raw_os_error)
        .is_some_and(|errno| matches!(errno, rustix::io::Errno::MFILE | rustix::io::Errno::NFILE))
}

/// A log of failures to accept connections. It reports once when they begin, and once when they
/// end.
#[derive(Debug, Default)]
pub(crate) struct Accepting {
    failing: bool,
}

impl Accepting {
    pub(crate) fn failed(&mut self, at: &str, error: &io::Error) {
        if !self.failing {
            let hint =
                if is_scarce(error) { "; raise the limit of open files (ulimit -n)" } else { "" };
            warn!("cannot accept connections at {at}: {error}{hint}; trying again");
            self.failing = true;
        }
    }

    pub(crate) fn went_well(&mut self, at: &str) {
        if self.failing {
            info!("connections are accepted again at {at}");
            self.failing = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_have_capacity_until_the_reserve_begins() {
        assert!(Descriptors::of_process().has_capacity());
        assert!(!Descriptors { clients: 3 }.has_capacity());
        assert!(
            is_scarce(&rustix::io::Errno::MFILE.into())
                && !is_scarce(&rustix::io::Errno::BADF.into())
        );
    }
}
