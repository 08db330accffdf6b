//! `GET /v1/kv?count`: the number of keys in a range.

use super::{App, past};
use crate::extract::params::Params;
use crate::problem::Problem;
use copycat_protocol::Code;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::{Answer, Query};
use copycat_protocol::{Consistency, Read, Reply};

/// Parameters of a list that a count does not take.
const OF_LISTS: &[&str] = &["order", "limit", "max_bytes", "cursor", "separator", "values"];

/// Refuses parameters that have no effect on a count.
pub(super) fn check(params: &Params) -> Result<(), Problem> {
    match OF_LISTS.iter().find(|name| params.bytes(name).is_some()) {
        Some(name) => Err(Problem::bad_request(name, "cannot be combined with count")),
        None => Ok(()),
    }
}

/// Counts the keys in a range. Servers count a million keys at a time, so that they are not busy
/// for long. All parts are read from the state of the first. If the history lacks that, and the
/// caller named no index, no part is read from an older state than the one before it.
pub(super) async fn count(
    app: &App,
    range: KeyRange,
    at: Option<u64>,
    mut read: Read,
) -> Result<Reply<u64>, Problem> {
    app.note_range(&range);
    let (mut total, mut from, mut pinned) = (0, None, at);
    loop {
        let query = Query::Count { range: range.clone(), from };
        let (output, reply) = match past::query(app, query.clone(), pinned, read).await {
            Err(problem) if pinned != at && problem.code() == Code::ChangesTrimmed => {
                past::query(app, query, None, read).await?.split()
            }
            reply => reply?.split(),
        };
        let Answer::Count { count, next } = output else { return Err(Problem::internal()) };
        total += count;
        if next.is_none() {
            return Ok(reply.with(total));
        }
        (from, pinned) = (next, Some(reply.index));
        let (consistency, index) = (Consistency::Sequential, reply.index);
        read = Read { consistency, index, ..read };
    }
}
