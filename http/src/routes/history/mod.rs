//! The history of keys: past reads, versions, differences and undo.
//!
//! `reads` has the queries, and `writes` has undo and compaction. `old_versions` plans an undo of
//! changes that have left the history. The store decides all outcomes.

mod old_versions;
pub(crate) mod reads;
pub(crate) mod writes;

use super::App;
use crate::problem::Problem;
use crate::problem::with_key;
use copycat_protocol::Code;
use copycat_protocol::store;
use copycat_protocol::store::history::{Answer, Error, Query, Summary};
use copycat_protocol::{Consistency, Read, Reply};
use std::time::Duration;

/// The time after which an answer does without its figures of the history.
const BRIEF: Duration = Duration::from_millis(300);

/// Creates the error of an operation on the history. `field` has the highest index that it names.
fn problem(error: Error, field: &str) -> Problem {
    match error {
        Error::Trimmed { oldest } => {
            let detail = format!("the history only reaches back to the state at index {oldest}");
            Problem::new(Code::ChangesTrimmed, detail).with(|it| it.oldest = Some(oldest))
        }
        Error::Future { latest } => {
            let detail = format!("this index is in the future; the latest is {latest}");
            Problem::bad_request(field, detail).with(|it| it.latest = Some(latest))
        }
        // Only replays of old entries have these.
        Error::NotFinalized | Error::NotAtomic { .. } => Problem::internal(),
        Error::Exceeded(exceeded) => Problem::of_quota(&exceeded),
        Error::NothingToUndo => {
            Problem::new(Code::KeyNotFound, "nothing to undo: this index changed no such key")
        }
        Error::Conflict { key, index } => {
            let name = String::from_utf8_lossy(&key);
            let detail =
                format!("{name:?} has changed since, at index {index}; nothing was undone");
            with_key(Problem::new(Code::VersionMismatch, detail), &key)
                .with(|it| it.index = Some(index))
        }
    }
}

/// Answers a query of the history. `field` has the highest index that it names.
async fn ask(
    app: &App,
    query: Query,
    mut read: Read,
    field: &str,
) -> Result<Reply<Answer>, Problem> {
    loop {
        let reply = app.keys()?.query(store::Query::History(query.clone()), read).await;
        let reply = reply.map_err(Problem::of_query)?;
        let (store::Answer::History(answer), from) = reply.split() else {
            return Err(Problem::internal());
        };
        match answer {
            // Only the leader knows that the cluster has not reached an index.
            Err(Error::Future { .. }) if read.consistency == Consistency::Sequential => {
                read.consistency = Consistency::Linearizable;
            }
            Err(Error::Trimmed { oldest })
                if app.token.as_ref().is_some_and(|it| it.tokens().contains(&oldest)) =>
            {
                return Err(problem(Error::Trimmed { oldest }, field).about(format!(
                    "a token that only reads a key gets none of its values that were gone when the \
                     token was created, at index {oldest}"
                )));
            }
            Err(error) => return Err(problem(error, field)),
            Ok(answer) => return Ok(from.with(answer)),
        }
    }
}

/// Answers a query of keys from the state at an index, or else from the current one.
pub(super) async fn query(
    app: &App,
    query: store::Query,
    at: Option<u64>,
    read: Read,
) -> Result<Reply<store::Answer>, Problem> {
    let Some(index) = at.map(|it| app.node.index_of(it)) else {
        return app.keys()?.query(query, read).await.map_err(Problem::of_query);
    };
    // Boxed, so that current reads do not carry its state.
    match Box::pin(ask(app, Query::Past(index, query.into()), read, "at")).await?.split() {
        (Answer::Past(answer), from) => Ok(Reply { index, ..from.with(*answer) }),
        _ => Err(Problem::internal()),
    }
}

/// Returns the extent of the history at or after an index, if this server soon knows of one.
pub(super) async fn summary(app: &App, index: u64) -> Option<Summary> {
    let read = Read { consistency: Consistency::Sequential, index, timeout: BRIEF };
    match ask(app, Query::Summary, read, "index").await.ok()?.output {
        Answer::Summary(summary) => Some(summary),
        _ => None,
    }
}
