//! The routes of `/v1/sessions`.

use super::Needs;
use super::errors::{JSON_BODY, KEYED, LEVELLED, NODE, NUMBERED, POLLED, READ, SESSION, TIMED};
use super::{COMMAND, JSON, OF_COMMAND, OF_READ, Route, STREAM, shape, text};
use crate::json;
use crate::routes::{session_events, sessions, watches};
use axum::http::Method;

const ONE: &str = "/v1/sessions/{session}";

pub(super) fn all() -> Vec<Route> {
    const PATH: &str = "/v1/sessions";
    vec![
        Route::new(Method::POST, PATH, "register", "Begins a session")
            .to(sessions::register, Needs::Token)
            .about(
                "It expires if it sends neither a keep-alive nor a poll for `timeout`. When it \
                 ends, its locks are released, and its ephemeral keys deleted. With `lock_delay`, \
                 an expired session's locks stay unavailable until the delay ends. A retry with \
                 the same `Idempotency-Key` renews the session, or gets 410 if it has ended.",
            )
            .takes(sessions::COMMAND, &["Idempotency-Key"])
            .maybe(JSON, shape::<json::NewSession>())
            .answers(
                201,
                "The session was opened, and `Location` has its path.",
                vec![(JSON, shape::<json::Begun>())],
            )
            .stamped(&["Copycat-Event-Index", "Location"])
            .fails(&[NODE, TIMED, KEYED, LEVELLED, JSON_BODY, SESSION]),
        Route::new(Method::GET, PATH, "list_sessions", "Lists sessions in the order of their ids")
            .to(sessions::list, Needs::Token)
            .about("A long list is read in steps, so it may show changes after its `index`.")
            .takes(sessions::LIST, &["Copycat-Index"])
            .answers(200, "The list or a page.", vec![(JSON, shape::<json::Sessions<'_>>())])
            .stamped(&["Copycat-Consistency", "Link"])
            .fails(&[NODE, TIMED, READ]),
        Route::new(Method::GET, ONE, "get_session", "Shows a session, and what it holds")
            .to(sessions::one, Needs::Token)
            .takes(sessions::READ, &["Copycat-Index"])
            .answers(200, "The session.", vec![(JSON, shape::<json::Session<'_>>())])
            .stamped(OF_READ)
            .fails(&[NODE, TIMED, READ, SESSION]),
        Route::new(Method::DELETE, ONE, "unregister", "Ends a session")
            .to(sessions::unregister, Needs::Token)
            .about(
                "Its locks are released, and its ephemeral keys deleted. 410 with the reason \
                 `closed` means that it has ended, perhaps by this request: a leader may have \
                 ended it and failed before it answered.",
            )
            .takes(sessions::COMMAND, &["Copycat-Session"])
            .answers(200, "It has ended.", vec![(JSON, shape::<json::Ended>())])
            .stamped(OF_COMMAND)
            .fails(&[NODE, TIMED, SESSION]),
        Route::new(
            Method::POST,
            "/v1/sessions/{session}/keep-alive",
            "keep_alive",
            "Keeps a session alive",
        )
        .to(sessions::keep_alive, Needs::Token)
        .about(
            "It also acknowledges the responses and events that the client has seen, so that the \
             cluster can drop them.",
        )
        .takes(sessions::COMMAND, &["Copycat-Session"])
        .maybe(JSON, shape::<json::Acknowledged>())
        .answers(200, "The session was renewed.", vec![(JSON, shape::<json::Alive>())])
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, SESSION, JSON_BODY]),
    ]
}

pub(super) fn watches() -> Vec<Route> {
    vec![
        Route::new(
            Method::POST,
            "/v1/sessions/{session}/watches",
            "watch",
            "Adds a watch to a session",
        )
        .to(watches::watch, Needs::Token)
        .about(
            "The watch covers a key or a prefix. The session gets an event for each change after \
             the response's index. Events of puts lack the value, even with `values`, once all \
             events of one index have more than 64 MiB: read the key then. A session has at most \
             1,000 watches: a further one is a 429 with `Copycat-Index`, which uses up the number \
             of the command. When the session's queue is full, one `resync` per watch replaces the \
             events of its watches; those of locks stay.",
        )
        .takes(watches::PARAMS, COMMAND)
        .body(JSON, shape::<json::Watch>())
        .answers(
            200,
            "The session has had this watch already.",
            vec![(JSON, shape::<json::Watching>())],
        )
        .answers(201, "The watch was added.", vec![(JSON, shape::<json::Watching>())])
        .stamped(&["Copycat-Event-Index", "Location"])
        .fails(&[NODE, TIMED, NUMBERED, JSON_BODY]),
        Route::new(
            Method::DELETE,
            "/v1/sessions/{session}/watches/{watch}",
            "unwatch",
            "Removes a watch",
        )
        .to(watches::unwatch, Needs::Token)
        .about("It is no error that the watch does not exist.")
        .takes(watches::PARAMS, COMMAND)
        .answers(200, "The watch is gone.", vec![(JSON, shape::<json::Unwatched>())])
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED]),
    ]
}

pub(super) fn events() -> Vec<Route> {
    vec![
        Route::new(
            Method::GET,
            "/v1/sessions/{session}/events",
            "poll_events",
            "Polls a session's events",
        )
        .to(session_events::events, Needs::Token)
        .about(
            "The request waits until there are events after the index `after`, or until `wait` \
             ends. It returns one batch for each index, up to about 1 MiB, and says `more` if \
             others are queued. Poll again with its `event_index` as `after`. It reads this \
             server's state, which may lag, so give a `wait` to get the events of a write.\n\nA \
             poll keeps the session alive once, when it arrives, and is held for at most half of \
             the session's timeout. If that keep-alive fails, so does a poll without events: try \
             another server. A session has one poll at a time, and a new one ends the other with \
             409 `superseded`. A delayed poll can also displace the current one. Then poll again, \
             since no event is lost.\n\nWith `Accept: text/event-stream`, the response is a stream \
             of Server-Sent Events. Each batch is one message with `event: events` and its index \
             as `id`. `Last-Event-ID` resumes and acknowledges like `after`, and the larger of the \
             two counts. Send keep-alives beside a stream, to acknowledge its events and to keep \
             the session alive. While nothing happens, a comment comes every 2 seconds. The stream \
             ends if no leader answers within `timeout`: connect to another server. An error ends \
             it with `event: session_expired`, `superseded`, `events_gap` or `error`, whose data \
             is a problem.\n\nOver plain HTTP, a browser does not say which page sends a poll. \
             Such a poll gets 403 `foreign_origin`, unless it has one of the headers \
             `Copycat-Client`, `Copycat-Session` and `Authorization: Bearer …`.",
        )
        .takes(session_events::PARAMS, &["Copycat-Session", "Copycat-Client", "Last-Event-ID"])
        .answers(
            200,
            "The batches, perhaps none.",
            vec![(JSON, shape::<json::Events<'_>>()), (STREAM, text())],
        )
        .stamped(&["Copycat-Consistency", "Copycat-Event-Index", "Copycat-Wait"])
        .fails(&[NODE, TIMED, POLLED]),
    ]
}
