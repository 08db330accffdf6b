//! The routes on the history of keys.

use super::Needs;
use super::errors::{
    BY_PATH, CONDITIONAL, JSON_BODY, LEVELLED, MISSING, NODE, NUMBERED, PAST, READ, TIMED,
};
use super::shapes::any_of;
use super::{COMMAND, JSON, OF_READ, ONCE, Route, shape};
use crate::json;
use crate::routes::cluster;
use crate::routes::history::reads;
use crate::routes::history::writes;
use axum::http::Method;

pub(super) fn all() -> Vec<Route> {
    let read = |path, id, summary, query| {
        Route::new(Method::GET, path, id, summary)
            .takes(query, &["Copycat-Index"])
            .stamped(OF_READ)
            .fails(&[NODE, TIMED, READ, LEVELLED])
    };
    let write = |path, id, summary| {
        Route::new(Method::POST, path, id, summary).fails(&[NODE, TIMED, JSON_BODY, LEVELLED])
    };
    let any = any_of([
        shape::<json::past::HistoryExtent>(),
        shape::<json::past::VersionPage<'_>>(),
        shape::<json::past::IndexAtTime>(),
    ]);
    vec![
        read("/v1/history", "describe_history", "The extent of the history", reads::HISTORY)
            .to(reads::history, Needs::Token)
            .about(
                "With `time` or `age`, it returns the index whose state was current then. With \
                 `key`, it answers like `/v1/history/{key}`. With `prefix`, it lists the changes \
                 of all keys under it, the newest first. Only the extent needs `cluster:read`.",
            )
            .answers(200, "The extent, the versions or the index.", vec![(JSON, any)])
            .fails(&[PAST]),
        read("/v1/history/{key}", "list_versions", "The versions of a key", reads::OF_KEY)
            .to(reads::of_key, Needs::Token)
            .about(
                "They end with the version that the key had at the oldest readable index, and up \
                 to ten before it. Each of those can be read with `at` and its own index.",
            )
            .answers(
                200,
                "The versions, perhaps none.",
                vec![(JSON, shape::<json::past::VersionPage<'_>>())],
            )
            .fails(&[BY_PATH]),
        read("/v1/deleted", "list_deleted", "Removed keys that are still absent", reads::DELETED)
            .to(reads::deleted, Needs::Token)
            .answers(200, "The removals.", vec![(JSON, shape::<json::past::VersionPage<'_>>())]),
        read("/v1/diff", "diff", "Compares the keys at two indexes", reads::DIFF)
            .to(reads::diff, Needs::Token)
            .answers(200, "The differences.", vec![(JSON, shape::<json::past::DiffPage<'_>>())])
            .fails(&[PAST]),
        read("/v1/undoable", "check_undoable", "Whether a delete could be undone", reads::UNDOABLE)
            .to(reads::undoable, Needs::Token)
            .about(
                "Ask before you delete a range. With `limit`, the answer assumes steps of 10,000 \
                 keys. Later \
                 writes push any delete out of the history in the end.",
            )
            .answers(200, "The forecast.", vec![(JSON, shape::<json::undo::Undoable>())]),
        write("/v1/undo", "undo", "Reverts changes by one new, atomic write")
            .to(writes::undo, Needs::Token)
            .about(
                "With `index` or `indexes`, it reverts those writes. The status is 412 if one of \
                 their keys has changed since, and 404 for an index that changed nothing. With \
                 `to`, it returns a range to its state at that index, and overwrites later \
                 changes. A restored key gets its whole TTL again. The caller needs the right to \
                 write the keys, or with `to` the whole range.",
            )
            .takes(cluster::CHANGE, COMMAND)
            .body(JSON, shape::<json::undo::UndoRequest>())
            .answers(200, "The effect.", vec![(JSON, shape::<json::undo::UndoResult>())])
            .stamped(&["Copycat-Event-Index", "Copycat-Consistency"])
            .fails(&[PAST, NUMBERED, MISSING, CONDITIONAL]),
        write("/v1/compact", "compact_history", "Forgets the states before an index")
            .to(writes::compact, Needs::Admin)
            .about(
                "It applies to all keys, or to one. Within seconds, the servers erase the values.",
            )
            .takes(cluster::CHANGE, ONCE)
            .body(JSON, shape::<json::undo::CompactRequest>())
            .answers(
                200,
                "The earlier states can no longer be read.",
                vec![(JSON, shape::<json::undo::CompactResult>())],
            ),
    ]
}
