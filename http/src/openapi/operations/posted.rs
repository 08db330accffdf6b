//! The operations that take JSON by POST: transactions, commands and queries.

use super::super::errors::{
    BACKEND, CONDITIONAL, FENCED, HELD, JSON_BODY, LEVELLED, MISSING, NO_LOCK, NUMBERED, NUMBERS,
    OPERATIONS, PAST, READ, TIMED,
};
use super::{COMMAND, JSON, OF_COMMAND, OF_READ, ONCE, Operation, shape};
use crate::routes::{acknowledgements, cluster, commands, machine, queries};
use serde_json::{Value, json};

fn one_or_several(name: &str, least: u64) -> Value {
    let several =
        json!({ "type": "array", "items": shape(name), "minItems": least, "maxItems": 1000 });
    json!({ "oneOf": [shape(name), several] })
}

pub(super) fn acknowledge() -> Operation {
    Operation::new("post", acknowledgements::PATH, "acknowledge", "Frees saved responses")
        .about(
            "A writer sends its last numbered `Idempotency-Key` when it becomes idle or exits, \
             with the token of its writes. Retries up to that number then get 409 \
             `sequence_acknowledged`. Keys that are unknown or have no number are ignored.",
        )
        .takes(cluster::CHANGE, ONCE)
        .body(JSON, shape("Acknowledgement"))
        .answers(200, "The responses are freed.", vec![(JSON, shape("AcknowledgementResult"))])
        .fails(&[BACKEND, TIMED, JSON_BODY, LEVELLED])
}

pub(super) fn all() -> Vec<Operation> {
    vec![
        Operation::new("post", crate::routes::import::PATH, "import_key", "Puts one large value")
            .about(
                "`copycat import` uses this for values above 1 MiB, which the etcd API and native \
                 clients can store. The limit is the cluster's largest entry, unless the server's \
                 `--value-bytes` or `--json-bytes` is lowered. `ephemeral` and `return` are \
                 refused.",
            )
            .takes(cluster::CHANGE, COMMAND)
            .body(JSON, shape("PutCommand"))
            .answers(200, "The key was written.", vec![(JSON, shape("Written"))])
            .stamped(OF_COMMAND)
            .fails(&[BACKEND, TIMED, NUMBERED, JSON_BODY, OPERATIONS, CONDITIONAL]),
        Operation::new(
            "post",
            "/v1/transactions",
            "transact",
            "Runs a transaction",
        )
        .about(
            "It runs `then` if the condition holds and `else` if not, atomically at one index. A \
             later operation sees what the earlier ones did. At most 128 operations, as many parts \
             of the condition, and 4 MiB of values read, or 64 KiB with an `Idempotency-Key`, \
             whose answer is kept. The size of the values is known only when the transaction runs, \
             so that 413 has `Copycat-Index`, and uses up the number of the command. If an \
             addition is not possible (422) or the session of an ephemeral key is not open (410), \
             no operation is carried out.",
        )
        .takes(commands::TRANSACTION, COMMAND)
        .body(JSON, shape("Transaction"))
        .fails(&[CONDITIONAL])
        .answers(200, "One of the lists was carried out.", vec![(JSON, shape("TransactionAnswer"))])
        .stamped(OF_COMMAND)
        .fails(&[BACKEND, TIMED, NUMBERED, NUMBERS, FENCED, JSON_BODY, OPERATIONS]),
        Operation::new(
            "post",
            "/v1/commands",
            "command",
            "Carries out a command, or several as a batch",
        )
        .about(
            "A batch is applied in order at one index; a condition that fails stops its own \
                 command only, and stands in the answer as `{\"error\": …}`. Alone, it is a 412. \
                 An error in the form of one command names its position, and nothing is applied. \
                 The limits of a batch's `delete_prefix` add up to at most 10,000, and its \
                 transactions and the commands with `return` share the 4 MiB of values read, or 64 \
                 KiB with an `Idempotency-Key`. \
                 A batch is one command of one session, with one number: all of its objects name \
                 the same session or none, and only the first may have a `sequence`. Its `lock` \
                 and `token` hold for each of its commands; where they stop all of them, it is a \
                 412. A `lock` that is sent alone may wait, as `PUT /v1/locks/{name}` does; one \
                 that is not granted is a 409.\n\nA server that runs another state machine takes \
                 that machine's commands here, one at a time, as `{\"command\": …, \"session\", \
                 \"sequence\"}`, and answers `{\"index\", \"output\"}`; it has no keys, \
                 transactions, watches and locks: 404 `no_such_endpoint`.",
        )
        .takes(commands::PARAMS, COMMAND)
        .body(JSON, one_or_several("CommandRequest", 1))
        .answers(
            200,
            "What it answers; for several, a list.",
            vec![(JSON, one_or_several("CommandAnswer", 1))],
        )
        .stamped(OF_COMMAND)
        .fails(&[
            BACKEND,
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
        ]),
        Operation::new("post", queries::PATH, "query", "Answers a query")
            .about(
                "It changes nothing, and may be repeated as a GET may. A server that runs another \
                 state machine takes that machine's queries here, and answers `{\"index\", \
                 \"output\"}`.",
            )
            .takes(queries::PARAMS, &["Copycat-Index"])
            .body(JSON, shape("QueryRequest"))
            .answers(200, "The answer.", vec![(JSON, shape("QueryAnswer"))])
            .stamped(OF_READ)
            .fails(&[BACKEND, TIMED, READ, JSON_BODY, PAST]),
    ]
}

/// Returns the operations of a state machine that this crate does not know.
pub(super) fn of_machine() -> Vec<Operation> {
    vec![
        Operation::new("post", "/v1/commands", "command", "Carries out a command")
            .takes(machine::COMMAND, COMMAND)
            .body(JSON, shape("MachineCommand"))
            .answers(200, "What it answers.", vec![(JSON, shape("MachineAnswer"))])
            .stamped(OF_COMMAND)
            .fails(&[BACKEND, TIMED, NUMBERED, JSON_BODY]),
        Operation::new("post", queries::PATH, "query", "Answers a query")
            .about("It changes nothing, and may be repeated as a GET may.")
            .takes(machine::QUERY, &["Copycat-Index"])
            .body(JSON, shape("MachineQuery"))
            .answers(200, "The answer.", vec![(JSON, shape("MachineAnswer"))])
            .stamped(OF_READ)
            .fails(&[BACKEND, TIMED, READ, JSON_BODY]),
    ]
}
