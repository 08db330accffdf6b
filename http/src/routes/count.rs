//! `GET /v1/kv?count`: the number of keys in a range.

use super::{App, history};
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
    let mut total = 0;
    let mut from = None;
    let mut pinned = at;
    loop {
        let query = Query::Count { range: range.clone(), from };
        let (output, reply) = match history::query(app, query.clone(), pinned, read).await {
            Err(problem) if pinned != at && problem.code() == Code::ChangesTrimmed => {
                history::query(app, query, None, read).await?.split()
            }
            reply => reply?.split(),
        };
        let Answer::Count { count, next } = output else { return Err(Problem::internal()) };
        total += count;
        if next.is_none() {
            return Ok(reply.with(total));
        }
        from = next;
        pinned = Some(reply.index);
        let index = reply.index;
        read = Read { consistency: Consistency::Sequential, index, ..read };
    }
}
