//! The route of `/v1/changes`.

use super::Needs;
use super::errors::{NODE, READ, TIMED};
use super::{JSON, Route, STREAM, shape, text};
use crate::json;
use crate::routes::changes;
use crate::routes::changes::{PARAMS, PATH};
use axum::http::Method;
use copycat_protocol::Code;

pub(super) fn follow() -> Route {
    Route::new(Method::GET, PATH, "poll_changes", "Follows the changes of keys, without a session")
        .to(changes::changes, Needs::Token)
        .about(
            "Every change of a key, below a prefix or in a range after the index `after`, in \
             order. Go on with the answer's `index` as `after`, at any server. The changes of one \
             index are never split. A `touch` is no change.\n\nThey come from the history. \
             If it does not reach back to `after` and a change may have been missed, \
             the cluster has not reached `after` or was restored since, or a single index has more \
             than 16 MiB of changes, the answer is 410: list the keys again, and go on from the \
             `index` of the list. A connected stream that keeps up needs no history.\n\nWith \
             `Accept: text/event-stream`, Server-Sent Events: one `event: changes` per page, with \
             its `index` as the `id`; `Last-Event-ID` resumes. An empty page comes every 15 \
             seconds while nothing changes. An error is the last message, `event: changes_trimmed` \
             or `error`, with a problem.",
        )
        .takes(PARAMS, &["Copycat-Index", "Last-Event-ID"])
        .answers(
            200,
            "The changes, perhaps none.",
            vec![(JSON, shape::<json::ChangePage<'_>>()), (STREAM, text())],
        )
        .stamped(&["Copycat-Consistency", "Copycat-Wait"])
        .fails(&[NODE, TIMED, READ, &[Code::ChangesTrimmed]])
}
