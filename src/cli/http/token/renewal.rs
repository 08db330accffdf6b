//! The token of `--token-command`, and the times at which the command runs again.
//!
//! All threads share one run. It happens on a thread of its own, so that a slow command delays no
//! request while the last JWT is valid.

use super::command;
use crate::cli::output::out;
use copycat_client::jwt;
use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

/// The first and the longest pause between runs whose tokens no server accepts.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(4));

pub(super) struct Renewal {
    command: String,
    state: Mutex<State>,
    run_ended: Condvar,
}

struct State {
    /// The output of the last run that succeeded.
    token: String,
    /// The time from which a request starts the next run.
    due: Option<SystemTime>,
    /// The time before which a refusal starts no run.
    not_before: Instant,
    /// The pause after the next run.
    pause: Duration,
    is_running: bool,
    /// True if the last run has failed, which was reported.
    has_failed: bool,
}

fn next_due(token: &str) -> Option<SystemTime> {
    let now = SystemTime::now();
    now.checked_add(jwt::renewal_delay(token, now)?)
}

impl Renewal {
    /// Returns the renewal of a command. The first call runs the command.
    pub(super) fn of(command: &str) -> Result<Arc<Self>, String> {
        type Renewals = BTreeMap<String, Result<Arc<Renewal>, String>>;
        static ALL: Mutex<Renewals> = Mutex::new(BTreeMap::new());
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(command.into()).or_insert_with(|| Self::start(command)).clone()
    }

    fn start(command: &str) -> Result<Arc<Self>, String> {
        let token = command::run(command)?;
        let state = State {
            due: next_due(&token),
            token,
            not_before: Instant::now(),
            pause: PAUSES.0,
            is_running: false,
            has_failed: false,
        };
        let state = Mutex::new(state);
        Ok(Arc::new(Self { command: command.into(), state, run_ended: Condvar::new() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the newest token. Starts a run if one is due, and waits for it only if the last JWT
    /// has expired.
    pub(super) fn latest(self: &Arc<Self>) -> String {
        let mut state = self.state();
        let now = SystemTime::now();
        if state.due.is_some_and(|due| due <= now) {
            self.begin_run(&mut state);
            if jwt::expiry(&state.token).is_some_and(|end| end <= now) {
                state = self.await_run(state);
            }
        }
        state.token.clone()
    }

    /// Runs the command after a refusal, unless the token is replaced already or it is too early.
    pub(super) fn refused(self: &Arc<Self>, token: &str) {
        let mut state = self.state();
        if state.token == token {
            if state.not_before <= Instant::now() {
                self.begin_run(&mut state);
            }
            drop(self.await_run(state));
        }
    }

    /// Ends the pauses if a server has accepted the newest token.
    pub(super) fn accepted(&self, token: &str) {
        let mut state = self.state();
        if state.token == token {
            state.not_before = Instant::now();
            state.pause = PAUSES.0;
        }
    }

    fn begin_run(self: &Arc<Self>, state: &mut State) {
        if !state.is_running {
            let renewal = Arc::clone(self);
            // If there is no thread to be had, a later request tries again.
            state.is_running = thread::Builder::new().spawn(move || renewal.run()).is_ok();
        }
    }

    fn await_run<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let waited = self.run_ended.wait_while(state, |state| state.is_running);
        waited.unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let result = command::run(&self.command);
        let is_reported = self.state().has_failed;
        if !is_reported && let Err(why) = &result {
            out::note(format_args!("warning: {why}"));
        }
        let mut state = self.state();
        state.has_failed = result.is_err();
        if let Ok(token) = result {
            state.token = token;
        }
        state.due = next_due(&state.token);
        state.not_before = Instant::now() + state.pause;
        state.pause = (state.pause * 2).min(PAUSES.1);
        state.is_running = false;
        self.run_ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::NamedTempFile;

    /// Returns a renewal whose tokens are the numbers of its runs. Each run ends with `then`.
    fn counting(then: &str) -> (Arc<Renewal>, NamedTempFile) {
        let file = NamedTempFile::new().expect("a file");
        let command = format!("f='{}'; echo >>$f; grep -c '' $f; {then}", file.path().display());
        (Renewal::start(&command).expect("a token"), file)
    }

    #[test]
    fn threads_that_are_refused_share_one_run() {
        let (renewal, _file) = counting("sleep 0.2");
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    renewal.refused("1");
                    assert_eq!(renewal.latest(), "2");
                });
            }
        });
    }

    #[test]
    fn refusals_in_a_row_cause_a_pause_until_a_token_is_accepted() {
        let (renewal, _file) = counting("");
        renewal.state().pause = Duration::from_secs(3600);
        for _ in 0..10 {
            renewal.refused(&renewal.latest());
        }
        assert_eq!(renewal.latest(), "2");
        renewal.accepted("2");
        renewal.refused("2");
        assert_eq!(renewal.latest(), "3");
    }

    #[test]
    fn run_that_is_due_delays_no_request_and_may_fail() {
        let (renewal, _file) = counting("[ $(grep -c '' $f) != 2 ]");
        for (during, after) in [("1", "1"), ("1", "3")] {
            renewal.state().due = Some(SystemTime::UNIX_EPOCH);
            assert_eq!(renewal.latest(), during);
            assert_eq!(renewal.await_run(renewal.state()).token, after);
        }
    }
}
