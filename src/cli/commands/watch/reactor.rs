//! The effects of a watch: its file and its command.
//!
//! They run on the main thread, so the process does not end halfway through one, and a retry does
//! not wait for the cluster. The file never changes while the command runs.

use crate::cli::commands::lock::{Invocation, run_supervised};
use crate::cli::commands::template::Rendered;
use crate::cli::output::out;
use crate::cli::{Endpoints, Failure};
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The first and the longest pause before a failed command runs again.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The multiple of `--settle` after which changes that go on have their effects all the same.
const SETTLES: u32 = 4;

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

/// The time of a next attempt, which recedes with each failure.
#[derive(Clone, Copy)]
struct Due {
    at: Instant,
    pause: Duration,
}

impl Due {
    fn at(at: Instant) -> Self {
        Self { at, pause: PAUSES.0 }
    }

    fn again(self) -> Self {
        Self { at: Instant::now() + self.pause, pause: (self.pause * 2).min(PAUSES.1) }
    }

    fn has_come(self) -> bool {
        self.at <= Instant::now()
    }
}

/// An update that waits for the keys to settle, or for another check.
struct Waiting {
    update: Update,
    due: Due,
    /// The time from which further changes no longer delay it.
    latest: Instant,
}

pub(super) struct Reactor {
    /// Without a file, a rendered text goes to standard output.
    pub(super) file: Option<Rendered>,
    pub(super) check: Option<OsString>,
    pub(super) command: Option<OsString>,
    pub(super) timeout: Option<Duration>,
    pub(super) settle: Duration,
    /// True if the watch is to end by itself, so that a signal is no success.
    pub(super) has_goal: bool,
    pub(super) cluster: Endpoints,
}

impl Reactor {
    pub(super) fn run(&self, inbox: &Inbox) -> Result<(), Failure> {
        let mut index = 0;
        let mut waiting = None::<Waiting>;
        let mut reload = None::<Due>;
        let mut is_owed = self.file.as_ref().is_some_and(Rendered::awaits_reload);
        let mut printed = None;
        let mut is_first = true;
        loop {
            let next = waiting.iter().map(|it| it.due).chain(reload).map(|it| it.at).min();
            let wait = next.map_or(PAUSES.1, |at| at.saturating_duration_since(Instant::now()));
            let News { update, end, signal } = inbox.take(wait);
            if let Some(signal) = signal {
                return self.interrupted(signal);
            }
            if let Some(update) = update {
                // A program may wait for the first text of its file.
                let is_urgent = std::mem::take(&mut is_first) && update.text.is_some();
                let now = Instant::now();
                let settle = self.settle * u32::from(!is_urgent);
                let latest = waiting.map_or(now + settle * SETTLES, |it| it.latest);
                waiting = Some(Waiting { update, due: Due::at(latest.min(now + settle)), latest });
            }
            if let Some(it) = waiting.take_if(|it| it.due.has_come() || end.is_some()) {
                match self.publish(&it.update, &mut printed, inbox)? {
                    Some(has_changed) => {
                        index = it.update.index;
                        if std::mem::take(&mut is_owed) || has_changed {
                            reload = Some(Due::at(Instant::now()));
                        }
                    }
                    None => {
                        let latest = Instant::now() + self.settle * SETTLES;
                        waiting = Some(Waiting { due: it.due.again(), latest, ..it });
                    }
                }
            }
            if let Some(due) = reload.take_if(|due| due.has_come()) {
                reload = (!self.reload(index, inbox)).then(|| due.again());
            }
            if let Some(signal) = inbox.news().signal {
                return self.interrupted(signal);
            }
            if let Some(result) = end {
                let failed = waiting.map(|_| "--check").or(reload.map(|_| "--exec"));
                let failed =
                    failed.map(|it| Failure::new(format!("the last run of {it} has failed")));
                return result.and(failed.map_or(Ok(()), Err));
            }
        }
    }

    /// Writes the text of an update. Returns whether it is a change, or `None` if its check fails.
    fn publish(
        &self,
        Update { index, text }: &Update,
        printed: &mut Option<String>,
        inbox: &Inbox,
    ) -> Result<Option<bool>, Failure> {
        let draft = match (&self.file, text) {
            (_, None) => return Ok(Some(true)),
            (Some(file), Some(text)) => file.draft(text)?,
            (None, text) if text == printed => None,
            (None, Some(text)) => {
                return out::raw(printed.insert(text.clone()).as_bytes()).map(|()| Some(true));
            }
        };
        let Some(draft) = draft else { return Ok(Some(false)) };
        if let Some(check) = &self.check
            && !self.execute(check, "--check", *index, Some(&draft.path), inbox)
        {
            return Ok(None);
        }
        draft.publish().map(|()| Some(true))
    }

    /// Runs the command of `--exec`, if there is one. Returns false if it fails.
    fn reload(&self, index: u64, inbox: &Inbox) -> bool {
        let is_done = self.command.iter().all(|it| self.execute(it, "--exec", index, None, inbox));
        self.file.iter().filter(|_| is_done).for_each(Rendered::reloaded);
        is_done
    }

    fn interrupted(&self, signal: i32) -> Result<(), Failure> {
        let code = u8::try_from(128 + signal).unwrap_or(1);
        if self.has_goal { Err(Failure::with_code("", code)) } else { Ok(()) }
    }

    /// Runs the command of a flag once. Returns false and warns if it fails.
    fn execute(
        &self,
        command: &OsStr,
        flag: &str,
        index: u64,
        draft: Option<&Path>,
        inbox: &Inbox,
    ) -> bool {
        let mut variables = vec![("COPYCAT_WATCH_INDEX", index.to_string().into())];
        variables.extend(draft.map(|path| ("COPYCAT_DRAFT", path.into())));
        let invocation = Invocation {
            command: &["sh".into(), "-c".into(), command.into()],
            cluster: Some(&self.cluster),
            variables: &variables,
        };
        let begun = Instant::now();
        let mut was_stopped = false;
        let code = run_supervised(&invocation, || {
            let is_late = self.timeout.is_some_and(|timeout| begun.elapsed() >= timeout);
            was_stopped = is_late || inbox.news().signal.is_some();
            was_stopped
        });
        let why = match code {
            Ok(0) if !was_stopped => return true,
            _ if inbox.news().signal.is_some() => return false,
            Err(failure) => failure.text,
            Ok(_) if was_stopped => "it did not end within --exec-timeout".into(),
            Ok(code) => format!("exit status: {code}"),
        };
        let effect = if draft.is_some() { "; the file stays as it is" } else { "" };
        out::note(format_args!("warning: the command of {flag} failed ({why}){effect}"));
        false
    }
}
