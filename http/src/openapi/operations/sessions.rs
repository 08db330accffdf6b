//! The operations of `/v1/sessions`.

use super::super::errors::{
    BACKEND, JSON_BODY, KEYED, LEVELLED, NUMBERED, POLLED, READ, SESSION, TIMED,
};
use super::{COMMAND, JSON, OF_COMMAND, OF_READ, Operation, STREAM, shape, text};
use crate::routes::{events, sessions, watches};

const ONE: &str = "/v1/sessions/{session}";

pub(super) fn all() -> Vec<Operation> {
    let mut all = lives();
    all.extend(told());
    all
}

fn lives() -> Vec<Operation> {
    const PATH: &str = "/v1/sessions";
    vec![
        Operation::new("post", PATH, "register", "Begins a session")
            .about(
                "It expires if it sends neither a keep-alive nor a poll for `timeout`. When it \
                 ends, its locks are released, and its ephemeral keys deleted. With `lock_delay`, \
                 an expired session's locks stay unavailable until the delay ends. A retry with \
                 the same `Idempotency-Key` renews the session, or gets 410 if it has ended.",
            )
            .takes(sessions::COMMAND, &["Idempotency-Key"])
            .maybe(JSON, shape("NewSession"))
            .answers(201, "It has begun; `Location` is its own.", vec![(JSON, shape("Begun"))])
            .stamped(&["Location"])
            .fails(&[BACKEND, TIMED, KEYED, LEVELLED, JSON_BODY, SESSION]),
        Operation::new("get", PATH, "list_sessions", "Lists sessions in the order of their ids")
            .about("A long list is read in steps, so it may show changes after its `index`.")
            .takes(sessions::LIST, &["Copycat-Index"])
            .answers(200, "The list or a page.", vec![(JSON, shape("Sessions"))])
            .stamped(&["Copycat-Consistency", "Link"])
            .fails(&[BACKEND, TIMED, READ]),
        Operation::new("get", ONE, "get_session", "Shows a session, and what it holds")
            .takes(sessions::READ, &["Copycat-Index"])
            .answers(200, "The session.", vec![(JSON, shape("Session"))])
            .stamped(OF_READ)
            .fails(&[BACKEND, TIMED, READ, SESSION]),
        Operation::new("delete", ONE, "unregister", "Ends a session")
            .about(
                "Its locks are released, and its ephemeral keys deleted. 410 with the reason \
                 `closed` means that it has ended, perhaps by this request: a leader may have \
                 ended it and failed before it answered.",
            )
            .takes(sessions::COMMAND, &["Copycat-Session"])
            .answers(200, "It has ended.", vec![(JSON, shape("Ended"))])
            .stamped(OF_COMMAND)
            .fails(&[BACKEND, TIMED, SESSION]),
        Operation::new(
            "post",
            "/v1/sessions/{session}/keep-alive",
            "keep_alive",
            "Keeps a session alive",
        )
        .about(
            "It also acknowledges the responses and events that the client has seen, so that the \
             cluster can drop them.",
        )
        .takes(sessions::COMMAND, &["Copycat-Session"])
        .maybe(JSON, shape("Acknowledged"))
        .answers(200, "It lives.", vec![(JSON, shape("Alive"))])
        .stamped(OF_COMMAND)
        .fails(&[BACKEND, TIMED, SESSION, JSON_BODY]),
    ]
}

fn told() -> Vec<Operation> {
    vec![
        Operation::new(
            "post",
            "/v1/sessions/{session}/watches",
            "watch",
            "Adds a watch to a session",
        )
        .about(
            "The watch covers a key or a prefix. The session gets an event for each change after \
             the response's index. Events of puts lack the value, even with `values`, once all \
             events of one index have more than 64 MiB: read the key then. A session has at most \
             1,000 watches: a further one is a 429 with `Copycat-Index`, which uses up the number \
             of the command. When the session's queue is full, one `resync` per watch replaces the \
             events of its watches; those of locks stay.",
        )
        .takes(watches::PARAMS, COMMAND)
        .body(JSON, shape("Watch"))
        .answers(200, "The session has had this watch already.", vec![(JSON, shape("Watching"))])
        .answers(201, "It is told from now on.", vec![(JSON, shape("Watching"))])
        .stamped(&["Copycat-Event-Index", "Location"])
        .fails(&[BACKEND, TIMED, NUMBERED, JSON_BODY]),
        Operation::new(
            "delete",
            "/v1/sessions/{session}/watches/{watch}",
            "unwatch",
            "Removes a watch",
        )
        .about("It is no error that the watch does not exist.")
        .takes(watches::PARAMS, COMMAND)
        .answers(200, "It is told no more.", vec![(JSON, shape("Unwatched"))])
        .stamped(OF_COMMAND)
        .fails(&[BACKEND, TIMED, NUMBERED]),
        Operation::new(
            "get",
            "/v1/sessions/{session}/events",
            "poll_events",
            "Polls a session's events",
        )
        .about(
            "The request waits until there are events after the index `after`, or until `wait` \
             ends. It returns one batch for each index, up to about 1 MiB, and says `more` if \
             others are queued. Poll again with its `event_index` as `after`. It reads this \
             server's state, which may lag: to get the events of a write, give a `wait`. A poll \
             keeps the session alive once, when it arrives, and is held for at most half of the \
             session's timeout; the newest one ends the others. If that keep-alive fails, so does \
             a poll without events: try another server. With `Accept: text/event-stream`, \
             Server-Sent Events: each batch is one message with `event: events` and its index as \
             `id`; `Last-Event-ID` resumes, and acknowledges, as `after` does; the larger one \
             counts. With a stream, send keep-alives to acknowledge its events and to keep the \
             session alive. There is a comment every 2 seconds while nothing happens. The stream \
             ends instead if no leader answers within `timeout`: connect to another server. An \
             error is the last message, `event: session_expired`, `superseded`, `events_gap` or \
             `error`, with a problem. A poll by a browser that does not say for which page it \
             asks, as over plain HTTP, needs one of the headers `Copycat-Client`, \
             `Copycat-Session` and `Authorization: Bearer …`: 403 `foreign_origin` without.",
        )
        .takes(events::PARAMS, &["Copycat-Session", "Copycat-Client", "Last-Event-ID"])
        .answers(200, "The batches, perhaps none.", vec![(JSON, shape("Events")), (STREAM, text())])
        .stamped(&["Copycat-Consistency", "Copycat-Event-Index", "Copycat-Wait"])
        .fails(&[BACKEND, TIMED, POLLED]),
    ]
}
