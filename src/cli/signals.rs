//! Handling of signals such as Ctrl-C and SIGTERM.

use super::output::out;
use super::{Failure, platform, systemd};
use copycat_server::Stopper;
use signal_hook::consts::{SIGALRM, SIGCONT, SIGTSTP, SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2};
pub(super) use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH};
use signal_hook::flag::register_conditional_shutdown;
use signal_hook::iterator::Signals;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The hangups that arrive while servers start, which may take minutes.
pub(super) struct Hangups {
    signals: Signals,
    belongs_to_terminal: bool,
    is_starting: Arc<AtomicBool>,
}

impl Hangups {
    /// Keeps hangups from ending the process, until [`serve`] handles them.
    pub(super) fn defer() -> Result<Self, Failure> {
        let belongs_to_terminal = out::is_on_terminal() && !platform::ignores(SIGHUP);
        let is_starting = Arc::new(AtomicBool::new(true));
        // The first process of a container gets only the signals that it handles.
        for signal in [SIGINT, SIGTERM].into_iter().filter(|_| std::process::id() == 1) {
            register_conditional_shutdown(signal, 128 + signal, is_starting.clone())
                .map_err(Failure::new)?;
        }
        Ok(Self {
            signals: Signals::new([SIGHUP]).map_err(Failure::new)?,
            belongs_to_terminal,
            is_starting,
        })
    }
}

/// Stops the servers in an orderly way at the first SIGINT or SIGTERM, and ends the process at the
/// second. At a SIGHUP, calls `reload`, or stops the servers if the terminal that they were started
/// in has gone.
pub(super) fn serve(
    hangups: Hangups,
    stoppers: Vec<Stopper>,
    mut reload: impl FnMut() + Send + 'static,
) -> Result<(), Failure> {
    let Hangups { mut signals, belongs_to_terminal, is_starting } = hangups;
    signals.add_signal(SIGINT).and(signals.add_signal(SIGTERM)).map_err(Failure::new)?;
    is_starting.store(false, Ordering::SeqCst);
    std::thread::spawn(move || {
        let mut is_stopping = false;
        for signal in signals.forever() {
            let was_closed = belongs_to_terminal && !out::is_on_terminal();
            if signal == SIGHUP && !was_closed {
                reload();
                continue;
            }
            // The shell and the system both send a hangup.
            if is_stopping && signal != SIGHUP {
                std::process::exit(130);
            }
            is_stopping = true;
            systemd::stopping();
            stoppers.iter().for_each(Stopper::stop);
        }
    });
    Ok(())
}

/// Calls `handle` for each of these signals, from a thread of its own.
pub(super) fn on_each(
    which: &[i32],
    mut handle: impl FnMut(i32) + Send + 'static,
) -> Result<(), Failure> {
    let mut signals = Signals::new(which).map_err(Failure::new)?;
    std::thread::spawn(move || signals.forever().for_each(&mut handle));
    Ok(())
}

/// Returns the signals that a wrapper takes on behalf of its command. Those of job control belong
/// to a terminal, if there is one.
pub(super) fn for_a_command() -> Vec<i32> {
    let mut all = vec![SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH];
    if std::fs::File::open("/dev/tty").is_err() {
        all.extend([SIGTSTP, SIGCONT, SIGTTIN, SIGTTOU]);
    }
    heeded(&all)
}

/// Returns those of the signals that this process does not ignore, as it does SIGHUP under `nohup`.
/// A child inherits an ignored signal only if its parent installs no handler for it.
pub(super) fn heeded(which: &[i32]) -> Vec<i32> {
    which.iter().copied().filter(|&signal| !platform::ignores(signal)).collect()
}
