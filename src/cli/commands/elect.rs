//! `copycat elect`

use super::lock::{Exit, Task, Terms, WaitLimit, Work, host};
use crate::cli::{Failure, duration};
use clap::Args;
use copycat_protocol::locks::LOCK_VALUE_BYTES;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

#[derive(Args)]
#[command(
    after_help = "An election is a lock with a value: whoever has it leads, and the others wait \
                  in the order in which they came. Any client can see who leads, and wait for \
                  the next one: curl http://HOST:PORT/v1/locks/NAME.\n\nCMD runs as under \
                  copycat lock, whose help says how it is ended, what its environment has, and \
                  what the exit codes mean. When CMD ends, another one leads: to campaign again, \
                  run this again.\n\n\
                  Examples:\n  copycat elect mail -- ./mail-server\n  copycat elect mail --value \
                  10.0.0.7:25 -- ./mail-server"
)]
pub(in crate::cli) struct Elect {
    /// Name of the election, which is that of its lock
    name: OsString,
    /// Value that others see while this one leads, such as its address: at most 4096 bytes; by
    /// default, the name of this machine
    #[arg(long)]
    value: Option<OsString>,
    /// Wait at most this long to lead; without it, as long as it takes
    #[arg(long, value_parser = duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    work: Work,
}

impl Elect {
    pub(in crate::cli) fn run(self) -> Result<Exit, Failure> {
        let value = self.value.map_or_else(|| host().into_bytes(), OsString::into_vec);
        if value == b"-" {
            let text = "--value cannot read standard input, which belongs to CMD: give the value";
            return Err(Failure::with_code(text, 2));
        }
        if value.len() > LOCK_VALUE_BYTES {
            let text = format!("a value has at most {LOCK_VALUE_BYTES} bytes; nothing was sent");
            return Err(Failure::with_code(text, 2));
        }
        let wait_limit = self.wait.map_or(WaitLimit::Forever, |wait| WaitLimit::of(Some(wait)));
        let terms = Terms { what: "elect", shared: false, permits: None, value: Some(value) };
        Task { name: self.name, terms, wait_limit, work: self.work }.run()
    }
}
