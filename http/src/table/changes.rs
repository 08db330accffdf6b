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
            "It returns the changes of a key, a prefix or a range after the index `after`, in \
             order. Pass the response's `index` as the next `after`, at any server. The changes of \
             one index are never split, and a `touch` is not reported.\n\nThe changes come from \
             the history, but a connected stream that keeps up does not need it. The status is 410 \
             if a change may have been missed: the history no longer reaches back to `after`, the \
             cluster has not reached `after` or was restored since, or one index has more than 16 \
             MiB of changes. Then list the keys again, and continue from the `index` of the \
             list.\n\nWith `Accept: text/event-stream`, the response is a stream of Server-Sent \
             Events. Each page is one `event: changes` with its `index` as the `id`, so \
             `Last-Event-ID` resumes the stream. While nothing changes, an empty page comes every \
             15 seconds. An error ends the stream with `event: changes_trimmed` or `event: error`, \
             whose data is a problem.",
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
