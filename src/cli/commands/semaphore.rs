//! `copycat semaphore`

use super::lock::{Exit, Task, Terms, WaitLimit, Work};
use crate::cli::{Failure, duration};
use clap::Args;
use copycat_protocol::locks::LOCK_PERMITS;
use std::ffi::OsString;
use std::time::Duration;

#[derive(Args)]
#[command(
    after_help = "CMD runs as under copycat lock, whose help says how it is ended, what its \
                  environment has, and what the exit codes mean. Permits are given in the order of \
                  the requests, whatever their number. All must name the same limit as long as the \
                  semaphore is in use.\n\nExamples:\n  copycat semaphore downloads --limit 5 \
                  --wait 10m -- ./download.sh\n  copycat semaphore memory --limit 64 --permits 16 \
                  -- ./build.sh"
)]
pub(in crate::cli) struct Semaphore {
    /// Name of the semaphore, which is that of its lock
    name: OsString,
    /// Number of permits that the semaphore has
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=LOCK_PERMITS))]
    limit: u64,
    /// Number of permits to take, together
    #[arg(long, default_value = "1",
          value_parser = clap::value_parser!(u64).range(1..=LOCK_PERMITS))]
    permits: u64,
    /// Wait at most this long, behind earlier requests; without it, fail at once if the permits are
    /// not free
    #[arg(long, value_parser = duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    work: Work,
}

impl Semaphore {
    pub(in crate::cli) fn run(self) -> Result<Exit, Failure> {
        let limit = self.limit;
        let permits = self.permits;
        if permits > limit {
            let text = format!("--permits {permits}: the semaphore has only {limit}");
            return Err(Failure::with_code(text, 2));
        }
        let permits = Some((limit, permits));
        let wait_limit = WaitLimit::of(self.wait);
        let terms = Terms { what: "semaphore", shared: false, permits, value: None };
        Task { name: self.name, terms, wait_limit, work: self.work }.run()
    }
}
