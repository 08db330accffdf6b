//! The errors that each operation can return.

use copycat_protocol::Code;
use serde_json::{Value, json};

/// Returns the description of an error response with this status and these codes.
pub(super) fn answer(status: u16, codes: &[Code]) -> Value {
    let names: Vec<_> = codes.iter().map(|code| code.name()).collect();
    let meanings: Vec<_> =
        codes.iter().map(|code| format!("`{}`: {}", code.name(), code.meaning())).collect();
    let mut headers = json!({});
    if matches!(status, 429 | 503) {
        headers["Retry-After"] = json!({ "$ref": "#/components/headers/Retry-After" });
    }
    if codes.contains(&Code::VersionMismatch) {
        headers["ETag"] = json!({ "$ref": "#/components/headers/ETag" });
    }
    json!({
        "description": meanings.join(" "),
        "headers": headers,
        // With `allOf`, generators would make a class of each error of each operation.
        "content": { "application/problem+json": { "schema": {
            "$ref": "#/components/schemas/Problem",
            "properties": { "code": { "enum": names }, "status": { "const": status } },
        } } },
    })
}

/// Returns the schema of errors: RFC 9457, with additional fields for programs.
pub(super) fn schema() -> Value {
    let mut schema = json!({
        "type": "object",
        "description": "An error.",
        "required": ["type", "title", "status", "detail", "code", "retryable", "outcome"],
        "properties": {
            "type": { "type": "string", "description": "`urn:copycat:problem:` and the code." },
            "title": { "type": "string" },
            "status": { "type": "integer" },
            "detail": { "type": "string", "description": "What is wrong, for people." },
            "code": { "type": "string", "description": "What is wrong, for programs." },
            "retryable": {
                "type": "boolean",
                "description": "The very same request may be sent again without harm, and may then \
                                succeed.",
            },
            "outcome": {
                "type": "string",
                "enum": ["not_applied", "applied", "unknown"],
                "description": "What became of the command. That of a read is never `unknown`.",
            },
            "field": { "type": "string", "description": "Which field is wrong." },
            "line": { "type": "integer", "description": "Where in the JSON." },
            "column": { "type": "integer", "description": "Where in the line." },
            "version": { "type": ["integer", "null"], "description": "The version that the key \
                has." },
            "reason": {
                "type": "string",
                "enum": ["closed", "timeout", "queue_full", "unknown"],
                "description": "Why the session ended; `unknown`: long ago.",
            },
            "expected": { "type": "integer", "description": "The number of the session's next \
                command." },
            "acknowledged": {
                "type": "integer",
                "description": "Through which number answers, or through which index events, are \
                                acknowledged.",
            },
            "configuration": { "type": "integer", "description": "The index of the configuration \
                as it is now." },
            "resume": { "type": "integer", "description": "Behind which number to go on." },
            "oldest": { "type": "integer", "description": "Changes after this index are kept." },
            "holders": {
                "type": "array",
                "items": { "$ref": "#/components/schemas/Holder" },
                "description": "Who has the lock.",
            },
            "queue": {
                "type": "array",
                "items": { "$ref": "#/components/schemas/Waiter" },
                "description": "Who waits for it, first come first.",
            },
            "position": { "type": "integer", "description": "Which place in the queue would have \
                been, or was, its own." },
            "delays": {
                "type": "array",
                "items": { "$ref": "#/components/schemas/Delay" },
                "description": "What expired sessions had of the lock, and nobody gets yet.",
            },
            "limit": { "type": "integer", "description": "How many permits the lock has; 0: it is \
                no semaphore. With `quota`, the value of that quota." },
            "quota": { "type": "string", "description": "The quota that would be exceeded: \
                `bytes`, `memory`, `disk`, `prefix_bytes`, `prefix_keys` or `sessions`." },
            "limit_name": { "type": "string", "description": "The limit that was reached." },
            "used": { "type": "integer", "description": "The usage of that quota." },
            "prefix": { "type": "string", "description": "The prefix of that quota." },
            "prefix_encoding": { "type": "string", "description": "`base64`, unless it is text." },
            "checks": { "type": "object", "description": "What a server lacks to be ready." },
            "notes": {
                "type": "array",
                "items": { "type": "string" },
                "description": "Members that the server cannot reach, where, and why.",
            },
        },
    });
    for (name, kind, description) in [
        ("latest", "integer", "The latest index, if a later one was asked for."),
        ("key", "string", "The key whose value is lost, or whose change prevents an undo."),
        ("key_encoding", "string", "`base64`, unless it is text."),
        ("index", "integer", "The index of that change."),
    ] {
        schema["properties"][name] = json!({ "type": kind, "description": description });
    }
    schema
}
