//! The routes that take JSON by POST: transactions, commands and queries.

use super::Needs;
use super::Shape;
use super::errors::{
    CONDITIONAL, FENCED, HELD, JSON_BODY, LEVELLED, MISSING, NO_LOCK, NODE, NUMBERED, NUMBERS,
    OPERATIONS, PAST, READ, TIMED,
};
use super::{COMMAND, JSON, OF_COMMAND, OF_READ, ONCE, Route, shape};
use crate::json;
use crate::routes::import;
use crate::routes::{acknowledgements, cluster, commands, custom_machine, queries};
use axum::http::Method;
use serde_json::json;

fn one_or_several(one: Shape) -> Shape {
    let several = json!({ "type": "array", "items": one.schema, "minItems": 1, "maxItems": 1000 });
    Shape { schema: json!({ "oneOf": [one.schema, several] }), ..one }
}

pub(super) fn acknowledge() -> Route {
    Route::new(Method::POST, acknowledgements::PATH, "acknowledge", "Frees saved responses")
        .to(acknowledgements::acknowledge, Needs::Token)
        .about(
            "A writer sends its last numbered `Idempotency-Key` when it becomes idle or exits, \
             with the token of its writes. Retries up to that number then get 409 \
             `sequence_acknowledged`. Keys that are unknown or have no number are ignored.",
        )
        .takes(cluster::CHANGE, ONCE)
        .body(JSON, shape::<json::acknowledgements::Acknowledgement>())
        .answers(
            200,
            "The responses are freed.",
            vec![(JSON, shape::<json::acknowledgements::AcknowledgementResult>())],
        )
        .fails(&[NODE, TIMED, JSON_BODY, LEVELLED])
}

pub(super) fn all() -> Vec<Route> {
    vec![import_key(), transact(), command(), query()]
}

fn import_key() -> Route {
    Route::new(Method::POST, import::PATH, "import_key", "Puts one large value")
        .to(import::import, Needs::Token)
        .about(
            "`copycat import` uses this for values above 1 MiB, which the etcd API and native \
             clients can store. The limit is the cluster's largest entry, unless the server's \
             `--value-bytes` or `--json-bytes` is lowered. `ephemeral` and `return` are refused.",
        )
        .takes(cluster::CHANGE, COMMAND)
        .body(JSON, shape::<json::PutCommand>())
        .answers(200, "The key was written.", vec![(JSON, shape::<json::Written<'_>>())])
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED, JSON_BODY, OPERATIONS, CONDITIONAL])
}

fn transact() -> Route {
    Route::new(Method::POST, "/v1/transactions", "transact", "Runs a transaction")
        .to(commands::transactions, Needs::Token)
        .about(
            "It runs `then` if the condition holds and `else` if not, atomically at one index. A \
             later operation sees what the earlier ones did. If an addition is not possible (422), \
             or the session of an ephemeral key has ended (410), no operation applies.\n\nA \
             transaction may have 128 operations, and as many parts in its condition. It may read \
             4 MiB of values, or 64 KiB with an `Idempotency-Key`, because that response is saved. \
             The size of the values is known only when the transaction runs, so such a 413 has \
             `Copycat-Index`, and uses up the command's sequence number.",
        )
        .takes(commands::TRANSACTION, COMMAND)
        .body(JSON, shape::<json::Transaction>())
        .fails(&[CONDITIONAL])
        .answers(
            200,
            "Either `then` or `else` was run.",
            vec![(JSON, shape::<json::TransactionAnswer<'_>>())],
        )
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED, NUMBERS, FENCED, JSON_BODY, OPERATIONS])
}

fn command() -> Route {
    Route::new(
        Method::POST,
        "/v1/commands",
        "command",
        "Carries out a command, or several as a batch",
    )
    .to(commands::commands, Needs::Token)
    .about(
        "A batch is applied in order, at one index. A failed condition stops only its own command, \
         whose result is then `{\"error\": …}`. A command that is sent alone gets 412 instead. If \
         a command is malformed, the error names its position, and nothing is applied.\n\nThe \
         limits of a batch's `delete_prefix` add up to at most 10,000. Its transactions and its \
         commands with `return` may together read 4 MiB of values, or 64 KiB with an \
         `Idempotency-Key`.\n\nA batch counts as one command of one session. So all of its objects \
         name the same session or none, and only the first may have a `sequence`. Its `lock` and \
         `token` guard each of its commands, and the status is 412 if they stop all of them. A \
         `lock` command that is sent alone may wait, like `PUT /v1/locks/{name}`, and gets 409 if \
         the lock is not granted.\n\nA server with a custom state machine takes that machine's \
         commands here, one at a time, as `{\"command\": …, \"session\", \"sequence\"}`, and \
         answers `{\"index\", \"output\"}`. Its routes for keys, transactions, watches and locks \
         answer 404 `no_such_endpoint`.",
    )
    .takes(commands::PARAMS, COMMAND)
    .body(JSON, one_or_several(shape::<json::CommandRequest>()))
    .answers(
        200,
        "The result, or for a batch a list of results.",
        vec![(JSON, one_or_several(shape::<json::CommandAnswer<'_>>()))],
    )
    .stamped(&["Copycat-Consistency", "Copycat-Event-Index"])
    .fails(&[
        NODE,
        TIMED,
        NUMBERED,
        FENCED,
        JSON_BODY,
        OPERATIONS,
        CONDITIONAL,
        HELD,
        NO_LOCK,
        MISSING,
        NUMBERS,
    ])
}

fn query() -> Route {
    Route::new(Method::POST, queries::PATH, "query", "Answers a query")
        .to(queries::queries, Needs::Token)
        .about(
            "It changes nothing, and may be repeated as a GET may. A server that runs another \
             state machine takes that machine's queries here, and answers `{\"index\", \
             \"output\"}`.",
        )
        .takes(queries::PARAMS, &["Copycat-Index"])
        .body(JSON, shape::<json::QueryRequest>())
        .answers(200, "The answer.", vec![(JSON, shape::<json::QueryAnswer<'_>>())])
        .stamped(OF_READ)
        .fails(&[NODE, TIMED, READ, JSON_BODY, PAST])
}

/// Returns the operations of a state machine that this crate does not know.
pub(super) fn of_machine() -> Vec<Route> {
    vec![
        Route::new(Method::POST, "/v1/commands", "command", "Carries out a command")
            .to(commands::commands, Needs::Token)
            .takes(custom_machine::COMMAND, COMMAND)
            .body(JSON, shape::<json::MachineCommand>())
            .answers(200, "What it answers.", vec![(JSON, shape::<json::MachineAnswer<'_>>())])
            .stamped(OF_COMMAND)
            .fails(&[NODE, TIMED, NUMBERED, JSON_BODY]),
        Route::new(Method::POST, queries::PATH, "query", "Answers a query")
            .to(queries::queries, Needs::Token)
            .about("It changes nothing, and may be repeated as a GET may.")
            .takes(custom_machine::QUERY, &["Copycat-Index"])
            .body(JSON, shape::<json::MachineQuery>())
            .answers(200, "The answer.", vec![(JSON, shape::<json::MachineAnswer<'_>>())])
            .stamped(OF_READ)
            .fails(&[NODE, TIMED, READ, JSON_BODY]),
    ]
}
