//! `copycat guarded`, with which the supervisor of `copycat lock` runs its command. It has the
//! command killed if the supervisor dies, because nobody else would end it then. Only a process
//! itself can request this, so an intermediate step is needed.

use crate::cli::{Failure, platform};
use clap::Args;
use rustix::process::{Pid, getppid};
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Runs a command that ends when its parent does.
#[derive(Args)]
pub(in crate::cli) struct Guarded {
    #[arg(long)]
    parent: i32,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Returns what to start so that `command` runs guarded, if the system supports that.
///
/// It must be started by the main thread: the system watches for the end of the thread that started
/// it.
pub(in crate::cli) fn command(command: &[OsString]) -> Command {
    if platform::TRACKS_ORPHANS
        && let Ok(mut guarded) = platform::own_program()
    {
        guarded.args(["guarded", "--parent", &std::process::id().to_string(), "--"]);
        guarded.args(command);
        return guarded;
    }
    let mut bare = Command::new(command.first().cloned().unwrap_or_default());
    bare.args(command.get(1..).unwrap_or_default());
    bare
}

/// Returns the failure for a command that cannot be run, with the exit codes of a shell: 127 if
/// there is no such command, else 126.
pub(in crate::cli) fn cannot_run(command: &[OsString], e: &io::Error) -> Failure {
    let name = command.first().map(|name| name.display().to_string()).unwrap_or_default();
    Failure::with_code(
        format!("{name}: {e}"),
        if e.kind() == ErrorKind::NotFound { 127 } else { 126 },
    )
}

impl Guarded {
    /// Replaces this process with the command. Returns only if the command cannot be run.
    pub(in crate::cli) fn run(self) -> Failure {
        if let Err(e) = platform::die_with_parent() {
            let text = format!("cannot watch for the end of the parent process: {e}");
            return Failure::with_code(text, 126);
        }
        if getppid() != Pid::from_raw(self.parent) {
            return Failure::with_code("its parent has gone", 126);
        }
        let mut command = Command::new(self.command.first().cloned().unwrap_or_default());
        let e = command.args(self.command.get(1..).unwrap_or_default()).exec();
        cannot_run(&self.command, &e)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_run_has_the_exit_codes_of_a_shell() {
        assert_eq!(cannot_run(&["x".into()], &ErrorKind::NotFound.into()).code, 127);
        assert_eq!(cannot_run(&["x".into()], &ErrorKind::PermissionDenied.into()).code, 126);
    }
}
