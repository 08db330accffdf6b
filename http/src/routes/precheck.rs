//! `?precheck`: of the workers that want the same job, only the first at each server reaches the
//! log. The others wait for its result, and then find the job taken. The log still decides who gets
//! it, so a stale check costs no more than another look at the queue.

use super::App;
use crate::problem::Problem;
use async_lock::MutexGuard;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::{Answer, Command, Query};
use copycat_protocol::{Code, ranges::Scan, store::Predicate};
use copycat_protocol::{Consistency, Read};
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

/// The time after which a request goes on unchecked.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of conditions that are checked.
const CONDITIONS: usize = 4;

/// Holds up rivals until it is dropped.
#[derive(Default)]
pub(super) struct Turn<'a>(Option<MutexGuard<'a, u64>>);

impl Turn<'_> {
    /// Lets the next rival check the state at an index or later.
    pub(super) fn end(self, index: u64) {
        if let Some(mut least) = self.0 {
            *least = index;
        }
    }
}

/// Returns the keys that a transaction needs to exist or to be missing, each as a range.
pub(super) fn needs_of(command: &Command) -> Vec<(KeyRange, bool)> {
    let all = match command {
        Command::Transaction { condition: Predicate::All(all), .. } => all.as_slice(),
        Command::Transaction { condition, .. } => std::slice::from_ref(condition),
        _ => &[],
    };
    let need = |it: &Predicate| {
        let Predicate::Exists { key, exists } = it else { return None };
        Some((KeyRange::of_key(key.clone()), *exists))
    };
    all.iter().filter_map(need).take(CONDITIONS).collect()
}

/// Waits for earlier rivals, and then checks whether each range has a key or not, as it should.
pub(super) async fn check(app: &App, needs: Vec<(KeyRange, bool)>) -> Result<Turn<'_>, Problem> {
    let Some((first, _)) = needs.first() else { return Ok(Turn::default()) };
    let mut hasher = DefaultHasher::new();
    hasher.write(&first.prefix);
    hasher.write(&first.start);
    let turn = &app.turns[usize::from(hasher.finish().to_le_bytes()[0])];
    let checked = async {
        let least = turn.lock().await;
        let read =
            Read { consistency: Consistency::Sequential, index: *least, timeout: CHECK_TIMEOUT };
        for (range, exists) in needs {
            let scan = Scan {
                range,
                from: None,
                descending: false,
                limit: 1,
                max_bytes: 0,
                separator: None,
                values: false,
            };
            // The command itself reports any error.
            if let Ok(reply) = app.keys()?.query(Query::Scan(scan), read).await
                && matches!(reply.output, Answer::Page { items, .. } if items.is_empty() == exists)
            {
                let detail = "the precheck has failed; nothing was logged";
                return Err(Problem::new(Code::VersionMismatch, detail));
            }
        }
        Ok(Turn(Some(least)))
    };
    Box::pin(copycat_runtime::timeout(CHECK_TIMEOUT, checked)).await.unwrap_or(Ok(Turn::default()))
}
