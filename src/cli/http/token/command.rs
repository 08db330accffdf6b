//! One run of the command of `--token-command`.
//!
//! It stays in this process's group, so that it can ask on the terminal and gets Ctrl-C. Errors
//! quote neither the command nor its output, since both may hold a secret.

use crate::cli::config::tokens;
use crate::cli::output::out;
use crate::cli::processes::kill_tree;
use copycat_protocol::access::BEARER_BYTES;
use rustix::process::Pid;
use std::io::{self, ErrorKind, PipeReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// The time limit of a run.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The same at a terminal, where a person may have to log in.
const INTERACTIVE_TIMEOUT: Duration = Duration::from_mins(5);
/// The interval at which the command is checked.
const POLL: Duration = Duration::from_millis(5);
const OUTPUT_BYTES: usize = 2 * BEARER_BYTES;

const NO_TOKEN: &str = "it must print one token or JWT, and nothing else";

/// Runs the command with a shell. Returns the token that it prints.
pub(super) fn run(command: &str) -> Result<String, String> {
    let timeout = if out::is_in_foreground() { INTERACTIVE_TIMEOUT } else { TIMEOUT };
    run_within(command, timeout).map_err(|why| format!("--token-command failed: {why}"))
}

fn run_within(command: &str, timeout: Duration) -> io::Result<String> {
    let (reader, writer) = io::pipe()?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        // A command that calls `copycat` would otherwise run itself without end.
        .env_remove("COPYCAT_TOKEN_COMMAND")
        .stdin(Stdio::null())
        .stdout(writer)
        .spawn()?;
    let (status, output) = collect(&mut child, &reader, timeout).inspect_err(|_| {
        // `copycat lock` may have reaped it, and then its number may be another process's.
        if matches!(child.try_wait(), Ok(None)) {
            kill_tree(Pid::from_child(&child));
            let _ = child.wait();
        }
    })?;
    if !status.success() {
        return Err(io::Error::other(format!("it ended with {status}")));
    }
    match tokens::secret(&String::from_utf8_lossy(&output)) {
        Ok(token) if token.is_empty() => Err(io::Error::other("it printed nothing")),
        Ok(token) => Ok(token),
        Err(_) => Err(io::Error::other(NO_TOKEN)),
    }
}

/// Reads the output until the command ends. A browser that it has opened may keep the pipe open.
fn collect(
    child: &mut Child,
    reader: &PipeReader,
    timeout: Duration,
) -> io::Result<(ExitStatus, Vec<u8>)> {
    let deadline = Instant::now() + timeout;
    let mut output = Vec::new();
    loop {
        let status = child.try_wait()?;
        match reader.take(OUTPUT_BYTES as u64).read_to_end(&mut output) {
            Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(e),
            _ if output.len() >= OUTPUT_BYTES => return Err(io::Error::other(NO_TOKEN)),
            _ => {}
        }
        if let Some(status) = status {
            return Ok((status, output));
        }
        if Instant::now() >= deadline {
            return Err(io::Error::other(format!("it did not end in {} s", timeout.as_secs())));
        }
        thread::sleep(POLL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_must_be_one_token_and_errors_do_not_quote_it() {
        for fine in ["echo ct_1", r"printf ' ct_1\r\n\n'", r#"echo '"ct_1"'"#, "cat; echo ct_1"] {
            assert_eq!(run(fine).as_deref(), Ok("ct_1"), "{fine}");
        }
        for (command, cause) in [
            ("true", "printed nothing"),
            ("echo ct_1; exit 3", "exit status: 3"),
            ("echo ct_1; kill -9 $$", "signal: 9"),
            ("echo Welcome; echo ct_1", NO_TOKEN),
            (r"printf 'ct_1\377'", NO_TOKEN),
            ("while :; do echo ct_1; done", NO_TOKEN),
        ] {
            let error = run(command).expect_err(command);
            assert!(error.contains(cause) && !error.contains("ct_1"), "{command}: {error}");
        }
    }

    #[test]
    fn process_that_stays_behind_does_not_delay_the_token() {
        let token = run_within("sleep 20 2>&- & echo $!", TIMEOUT).expect("a number");
        let sleeper = Pid::from_raw(token.parse().expect("a number")).expect("a process");
        rustix::process::kill_process(sleeper, rustix::process::Signal::KILL).expect("it runs");
    }

    #[test]
    fn slow_command_is_killed_with_its_children() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let command = format!("(sleep 3; echo late >'{}') | cat", file.path().display());
        let error = run_within(&command, Duration::from_secs(1)).expect_err("a timeout");
        assert_eq!(error.to_string(), "it did not end in 1 s");
        thread::sleep(Duration::from_secs(3));
        assert_eq!(std::fs::read_to_string(file).expect("a file"), "");
    }
}
