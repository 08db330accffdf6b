//! The service manager that has started this server: readiness, status and watchdog of systemd
//! (`Type=notify`). Without a manager, nothing here has an effect.

use super::Failure;
use copycat::Role;
use copycat::Server;
use copycat_server::Probe;
use copycat_store::Store;
use sd_notify::{NotifyState, watchdog_enabled};
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::thread;
use std::time::{Duration, Instant};

/// The time for which a start waits until the server is ready. The first server of a new cluster
/// cannot be ready before others are started, which may happen only when this start has succeeded.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between two looks at whether the server is ready.
const LOOK: Duration = Duration::from_millis(50);

/// Tells the manager when the server is ready and what it does, and proves to the watchdog that it
/// responds.
pub(super) fn report_to_manager(server: &Server<Store>) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    server.on_state_change(|role, term| {
        let role = match role {
            Role::Leader => "leader",
            Role::Candidate => "looking for a leader",
            _ => "follower",
        };
        send(&[NotifyState::Status(&format!("{role} in term {term}"))]);
    });
    let probe = server.probe();
    thread::spawn(move || watch_over(&probe));
}

fn watch_over(probe: &Probe) {
    let begun = Instant::now();
    while !probe.is_ready() && begun.elapsed() < READY_TIMEOUT {
        thread::sleep(LOOK);
    }
    send(&[NotifyState::Ready]);
    let Some(limit) = watchdog_enabled() else { return };
    // Early enough for one that is late.
    let interval = limit / 3;
    while !probe.has_ended() {
        if probe.responds(interval) {
            send(&[NotifyState::Watchdog]);
        } else if !probe.has_ended() {
            tracing::warn!(
                "this server has not responded for {} ms: check its load",
                interval.as_millis()
            );
        }
        thread::sleep(interval);
    }
}

/// Tells the manager that a removed server has nothing to do. An end before the server is ready
/// would count as a failure whatever its exit code, and be followed by another start.
pub(super) fn finish(result: Result<(), Failure>) -> Result<(), Failure> {
    if let Err(Failure { text, code: 0 }) = &result {
        send(&[NotifyState::Ready, NotifyState::Status(text)]);
    }
    result
}

/// Tells the manager that this process is about to end.
pub(super) fn stopping() {
    send(&[NotifyState::Stopping]);
}

/// Returns the address of the manager. `@` stands for the abstract namespace, which the function
/// `sd_notify::notify` takes for a path.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_encoded_bytes().strip_prefix(b"@") {
        Some(name) => super::platform::abstract_socket(name),
        None => SocketAddr::from_pathname(name),
    }
}

fn notify(state: &[NotifyState<'_>]) -> io::Result<()> {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(()) };
    let message: String = state.iter().map(|line| line.to_string() + "\n").collect();
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address(&name)?).map(drop)
}

fn send(state: &[NotifyState<'_>]) {
    if let Err(e) = notify(state) {
        tracing::debug!("the service manager cannot be told: {e}");
    }
}
