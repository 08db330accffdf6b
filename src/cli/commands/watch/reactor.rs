//! The effects of a watch: its file and its command.
//!
//! They run on the main thread, so the process does not end halfway through one, and a retry does
//! not wait for the cluster. The file never changes while the command runs.

use crate::cli::commands::lock::{Invocation, run_supervised};
use crate::cli::commands::template::Rendered;
use crate::cli::output::out;
use crate::cli::{Endpoints, Failure};
use std::ffi::{OsStr, OsString};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The first and the longest pause before a failed command runs again.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The state of the keys at an index.
pub(super) struct Update {
    pub(super) index: u64,
    /// The rendered template, if there is one.
    pub(super) text: Option<String>,
}

#[derive(Default)]
struct News {
    update: Option<Update>,
    end: Option<Result<(), Failure>>,
    /// The signal that ends the watch.
    signal: Option<i32>,
}

/// The news for the main thread. An update replaces one that still waits.
#[derive(Default)]
pub(super) struct Inbox {
    news: Mutex<News>,
    arrived: Condvar,
}

impl Inbox {
    fn news(&self) -> MutexGuard<'_, News> {
        self.news.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn update(&self, update: Update) {
        self.news().update = Some(update);
        self.arrived.notify_one();
    }

    /// Ends the watch after the last update has had its effects.
    pub(super) fn end(&self, result: Result<(), Failure>) {
        self.news().end = Some(result);
        self.arrived.notify_one();
    }

    /// Stops the command and ends the watch.
    pub(super) fn interrupt(&self, signal: i32) {
        self.news().signal = Some(signal);
        self.arrived.notify_one();
    }

    fn take(&self, wait: Duration) -> News {
        let is_empty =
            |it: &mut News| it.update.is_none() && it.end.is_none() && it.signal.is_none();
        let waited = self.arrived.wait_timeout_while(self.news(), wait, is_empty);
        std::mem::take(&mut *waited.unwrap_or_else(PoisonError::into_inner).0)
    }
}

pub(super) struct Reactor {
    /// Without a file, a rendered text goes to standard output.
    pub(super) file: Option<Rendered>,
    pub(super) command: Option<OsString>,
    pub(super) timeout: Option<Duration>,
    /// True if the watch is to end by itself, so that a signal is no success.
    pub(super) has_goal: bool,
    pub(super) cluster: Endpoints,
}

impl Reactor {
    pub(super) fn run(&self, inbox: &Inbox) -> Result<(), Failure> {
        let (mut index, mut due, mut pause) = (0, None::<Instant>, PAUSES.0);
        let mut is_owed = self.file.as_ref().is_some_and(Rendered::awaits_reload);
        let mut printed = None;
        loop {
            let wait = due.map_or(PAUSES.1, |due| due.saturating_duration_since(Instant::now()));
            let News { update, end, signal } = inbox.take(wait);
            if let Some(signal) = signal {
                return self.interrupted(signal);
            }
            if let Some(update) = update {
                index = update.index;
                let has_changed = match (&self.file, update.text) {
                    (_, None) => true,
                    (Some(file), Some(text)) => file.write(&text)?,
                    (None, text) if text == printed => false,
                    (None, Some(text)) => {
                        out::raw(printed.insert(text).as_bytes()).map(|()| true)?
                    }
                };
                if std::mem::take(&mut is_owed) || has_changed {
                    (due, pause) = (Some(Instant::now()), PAUSES.0);
                }
            }
            if due.take_if(|due| *due <= Instant::now()).is_some()
                && let Some(command) = &self.command
                && let Err(why) = self.execute(command, index, inbox)
            {
                if let Some(signal) = inbox.news().signal {
                    return self.interrupted(signal);
                }
                out::note(format_args!("warning: the command of --exec failed ({why})"));
                (due, pause) = (Some(Instant::now() + pause), (pause * 2).min(PAUSES.1));
            }
            if let Some(result) = end {
                let failed = |_| Err(Failure::new("the last run of --exec has failed"));
                return result.and(due.map_or(Ok(()), failed));
            }
        }
    }

    fn interrupted(&self, signal: i32) -> Result<(), Failure> {
        let code = u8::try_from(128 + signal).unwrap_or(1);
        if self.has_goal { Err(Failure::with_code("", code)) } else { Ok(()) }
    }

    /// Runs the command once. Returns the reason if it fails.
    fn execute(&self, command: &OsStr, index: u64, inbox: &Inbox) -> Result<(), String> {
        let invocation = Invocation {
            command: &["sh".into(), "-c".into(), command.into()],
            cluster: &self.cluster,
            variables: &[("COPYCAT_WATCH_INDEX", index.to_string().into())],
        };
        let (begun, mut was_stopped) = (Instant::now(), false);
        let code = run_supervised(&invocation, || {
            let is_late = self.timeout.is_some_and(|timeout| begun.elapsed() >= timeout);
            was_stopped = is_late || inbox.news().signal.is_some();
            was_stopped
        });
        match code.map_err(|failure| failure.text)? {
            _ if was_stopped => Err("it did not end within --exec-timeout".into()),
            0 => {
                self.file.iter().for_each(Rendered::reloaded);
                Ok(())
            }
            code => Err(format!("exit status: {code}")),
        }
    }
}
