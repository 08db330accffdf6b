//! The routes of `/v1/locks`.

use super::Needs;
use super::errors::{BY_PATH, FENCED, HELD, NO_LOCK, NODE, NUMBERED, RAW_BODY, READ, TIMED};
use super::{ANY, COMMAND, JSON, OF_COMMAND, OF_READ, Route, bytes, shape};
use crate::json;
use crate::routes::{acquire, locks};
use axum::http::Method;

pub(super) fn all() -> Vec<Route> {
    const PATH: &str = "/v1/locks/{name}";
    vec![
        Route::new(
            Method::GET,
            "/v1/locks",
            "list_locks",
            "Lists locks in the order of their names",
        )
        .to(locks::list, Needs::Token)
        .about(
            "A lock exists only while somebody holds it or waits for it. A long list is read \
                 in steps, so it may show changes after its `index`.",
        )
        .takes(locks::LIST, &["Copycat-Index"])
        .answers(200, "The list or a page.", vec![(JSON, shape::<json::Locks<'_>>())])
        .stamped(&["Copycat-Consistency", "Link"])
        .fails(&[NODE, TIMED, READ]),
        Route::new(Method::GET, PATH, "get_lock", "Shows who has a lock, and who waits for it")
            .to(locks::one, Needs::Token)
            .about(
                "With `wait`, the request waits until the holders or their values change. That \
                 tells observers of an election who leads, without a session. 404 means that \
                 nobody has the lock, with `Copycat-Index` to go on from as `after`; 304 is the \
                 end of the wait. After the restart of a server, an answer may come although \
                 nothing has changed. Changes of the queue alone end no wait, and leave the `ETag` \
                 as it is.",
            )
            .takes(locks::READ, &["If-None-Match", "Copycat-Index"])
            .answers(200, "The lock.", vec![(JSON, shape::<json::Lock<'_>>())])
            .answers(304, "The wait is over, and nothing has changed.", vec![])
            .stamped(&["Copycat-Consistency", "ETag", "Copycat-Wait"])
            .fails(&[NODE, TIMED, READ, NO_LOCK, BY_PATH]),
        Route::new(Method::PUT, PATH, "acquire", "Asks for a lock")
            .to(acquire::acquire, Needs::Token)
            .about(
                "With `ttl`, the request opens a session for this lock, and returns it as \
                 `session`. That session's keep-alive renews the lock. The session ends when the \
                 lock is released or revoked, or the wait fails. Send such a request with an \
                 `Idempotency-Key`: without one, a lost response leaves the lock held for the \
                 TTL.\n\nEach grant has a fencing token that is higher than any before, over all \
                 locks. A write that names the lock and the token applies only while that token \
                 holds the lock. The body, of at most 4 KiB, is the lock's value while the session \
                 holds it, such as a leader's address. Its `Content-Type` is kept, and a further \
                 request can replace it.\n\nWaiters get the lock in the order in which they asked. \
                 A session that asks again gets the same fencing token, or keeps its place in the \
                 queue. It leaves the queue when its wait ends or its connection closes, or when \
                 its server stops, restarts or becomes unavailable. With `queue`, it stays, and \
                 gets the event `lock_acquired` at its turn. The sole holder of a shared lock can \
                 upgrade it to an exclusive one, with a new token, ahead of all waiters.\n\nA \
                 request with a sequence number or an idempotency key keeps its place until its \
                 wait ends, even without its connection, and a retry tells how the wait ended. A \
                 retry gets 409 if the lock has been lost since. With `ttl`, it also renews the \
                 session.\n\nEach request of a session has its own mode, value and deadline, and \
                 the session keeps its place while any of them waits. Every grant from the queue \
                 sends `lock_acquired`. The exception is a `wait` without `queue`, in a session \
                 that has no watches, and either 256 unacknowledged events or a half full queue of \
                 them.",
            )
            .takes(acquire::PARAMS, COMMAND)
            .maybe(ANY, bytes())
            .answers(200, "The session has the lock.", vec![(JSON, shape::<json::Held<'_>>())])
            .answers(
                202,
                "The session stays in the queue.",
                vec![(JSON, shape::<json::Queued<'_>>())],
            )
            .stamped(&["Copycat-Consistency", "Copycat-Event-Index", "Copycat-Wait"])
            .fails(&[NODE, TIMED, NUMBERED, HELD, BY_PATH, RAW_BODY]),
        Route::new(
            Method::PUT,
            "/v1/locks/{name}/value",
            "set_lock_value",
            "Changes the value of a lock that the session holds",
        )
        .to(locks::set_value, Needs::Token)
        .about("The body is the value, at most 4 KiB, with its `Content-Type`.")
        .takes(locks::VALUE, COMMAND)
        .body(ANY, bytes())
        .answers(200, "The lock has this value.", vec![(JSON, shape::<json::Held<'_>>())])
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED, FENCED, NO_LOCK, BY_PATH, RAW_BODY]),
        Route::new(Method::POST, "/v1/locks/{name}/downgrade", "downgrade", "Shares a held lock")
            .to(locks::downgrade, Needs::Token)
            .about(
                "The session that holds the lock alone shares it from now on, with those at the \
                 front of the queue that want to share it. Nobody has it alone in between. The \
                 session gets a new token, and the old one is void. Nothing changes for a session \
                 that shares the lock already.",
            )
            .takes(locks::RELEASE, COMMAND)
            .answers(200, "The session shares the lock.", vec![(JSON, shape::<json::Held<'_>>())])
            .stamped(OF_COMMAND)
            .fails(&[NODE, TIMED, NUMBERED, FENCED, NO_LOCK, BY_PATH]),
        Route::new(Method::DELETE, PATH, "release", "Releases a lock, or leaves its queue")
            .to(locks::release, Needs::Token)
            .takes(locks::RELEASE, COMMAND)
            .answers(200, "It is done.", vec![(JSON, shape::<json::Released>())])
            .stamped(OF_COMMAND)
            .fails(&[NODE, TIMED, NUMBERED, FENCED, NO_LOCK, BY_PATH]),
        Route::new(
            Method::GET,
            "/v1/locks/{name}/verify",
            "verify",
            "Whether a token holds a lock",
        )
        .to(locks::verify, Needs::Token)
        .takes(locks::VERIFY, &["Copycat-Index"])
        .answers(200, "It does.", vec![(JSON, shape::<json::Held<'_>>())])
        .stamped(OF_READ)
        .fails(&[NODE, TIMED, READ, FENCED, BY_PATH]),
        Route::new(
            Method::DELETE,
            "/v1/locks/{name}/holders/{session}",
            "revoke",
            "Takes a lock away from a holder",
        )
        .to(locks::revoke, Needs::Token)
        .about(
            "The holder is told by an event, `lock_lost`, and its token is void. A session that \
             was opened for this lock, with `ttl`, ends with the reason `revoked`: its other locks \
             are released, and its ephemeral keys deleted. Any other session lives on. For a \
             session that has expired, its lock delay ends.",
        )
        .takes(locks::REVOKE, COMMAND)
        .answers(200, "It is done.", vec![(JSON, shape::<json::Revoked>())])
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED, FENCED, NO_LOCK, BY_PATH]),
        Route::new(
            Method::DELETE,
            "/v1/locks/{name}/waiters/{session}",
            "dismiss",
            "Removes a waiter from a lock's queue",
        )
        .to(locks::dismiss, Needs::Token)
        .about(
            "The session that waited is told by an event, `lock_lost` without a token. Its waiting \
             requests fail with `waiter_removed`. So do its later ones with both `queue` and \
             `wait`, until it releases the lock or asks for it in another way. A session that was \
             opened for this lock ends, and any other lives on.",
        )
        .takes(locks::DISMISS, COMMAND)
        .answers(200, "It is done.", vec![(JSON, shape::<json::Dismissed>())])
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED, NO_LOCK, BY_PATH]),
    ]
}
