//! `/openapi.json`: the machine-readable description of the API.
//!
//! It is made from the table of routes, and its schemas are derived from the JSON types. Tests
//! compare it with what the server does.

mod errors;
mod parameters;
mod shapes;

use crate::middleware::observe::{TRACE, takes_trace};
use crate::table::{Route, Shape, Table};
use copycat_protocol::Code;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// Returns the document as it is sent: for a server with keys and locks, or for one with another
/// state machine. `path` is that of the public URL, or empty.
pub(crate) fn text(has_keys: bool, path: &str) -> String {
    static KEYS: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document(true)));
    static MACHINE: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document(false)));
    let text = if has_keys { &KEYS } else { &MACHINE };
    let url = if path.is_empty() { "/" } else { path };
    text.replacen(SERVER, url, 1)
}

/// The placeholder for the URL of the server, which is relative to that of the document.
const SERVER: &str = "{server}";

const ABOUT: &str = "You can send any request to any server. A request that changes the state is \
                     called a command. Each command gets an index in the replicated log, which \
                     corresponds to a revision in etcd. A key's version is the index of its last \
                     change, and is never reused.\n\n\
                     A key has 1 to 4096 bytes, and a lock's name 1 to 255. In JSON, keys, lock \
                     names and values are text, or base64 if marked so: `\"encoding\": \"base64\"` \
                     marks a value, and `key_encoding` a key. Where an operation lists \
                     `application/octet-stream`, a value may have any media type.\n\n\
                     Write durations as `1500ms`, `30s` or `5m`. An operation that takes JSON \
                     ignores the `Content-Type`. Unknown or duplicate fields and query parameters \
                     are refused, as are a body, a precondition or a `Copycat-` header that the \
                     operation does not list. Only `Copycat-Index` on a command and \
                     `Idempotency-Key` on a read are always fine. The \
                     server echoes a `Request-Id` header, and answers HEAD like GET, without the \
                     body.\n\n\
                     To retry a command safely, send it again with the same `Idempotency-Key`, or \
                     with the same session and `Copycat-Sequence`. It is applied once, and the \
                     retry gets the original response, unless that names a lock or a session that \
                     has been lost since. The response to a session's command has \
                     `Copycat-Event-Index`, the index of the last event that the session got \
                     before it.\n\n\
                     Sessions and idempotency keys belong to a token, or to the issuer and `sub` \
                     of a JWT. A response names that owner in `Copycat-Token-Id`. Send that header \
                     when you retry with a new secret or JWT: the request gets 401 if it would \
                     have another owner.\n\n\
                     If a parameter or `Accept` can select other response types, the OpenAPI \
                     document lists them in `x-alternatives`. A browser's `EventSource` stops \
                     reconnecting after an error status. A request for an event stream with \
                     `Last-Event-ID` or `Cache-Control: no-cache` therefore gets 200 and `event: \
                     error` instead of 429, 503 or 504. Every message of a stream has an `id`, and \
                     that of an error repeats your position.";

const ABOUT_MACHINE: &str = "This server runs a custom state machine. Its commands and queries are \
                             the JSON that serde produces for their Rust types. You can send any \
                             request to any server.\n\n\
                             Write durations as `1500ms`, `30s` or `5m`. An operation that takes \
                             JSON ignores the `Content-Type`. Unknown or duplicate fields and \
                             query parameters are refused. The server echoes a `Request-Id` \
                             header, and answers HEAD like GET, without the body.\n\n\
                             To retry a command safely, send it again with the same \
                             `Idempotency-Key`, or with the same session and `Copycat-Sequence`. \
                             It is applied once, and the retry gets the original response.";

fn document(has_keys: bool) -> Value {
    let table = Table::new(has_keys);
    let mut paths = Map::new();
    for operation in table.routes() {
        let path = paths.entry(operation.path).or_insert_with(|| json!({}));
        path[operation.method.as_str().to_ascii_lowercase()] = described(operation);
    }
    let tags: BTreeSet<_> = table.routes().iter().map(|one| tag(one.path)).collect();
    let tags: Vec<_> = tags.iter().map(|name| json!({ "name": name })).collect();
    let mut schemas = Map::new();
    let paths = Value::Object(paths);
    refer(&paths, &shapes::all(&table, has_keys), &mut schemas);
    schemas.sort_keys();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Copycat",
            "description": if has_keys { ABOUT } else { ABOUT_MACHINE },
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": SERVER }],
        "tags": tags,
        "paths": paths,
        // The empty alternative is for a cluster whose tokens are off.
        "security": [{ "token": [] }, {}],
        "components": {
            "schemas": schemas,
            "headers": parameters::answer_headers(),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

/// Adds the schemas that a value refers to, directly or through other schemas.
fn refer(from: &Value, all: &Value, found: &mut Map<String, Value>) {
    match from {
        Value::Object(map) => {
            let reference = map.get("$ref").and_then(Value::as_str);
            let name =
                reference.and_then(|reference| reference.strip_prefix("#/components/schemas/"));
            if let Some(name) = name.filter(|name| !found.contains_key(*name)) {
                found.insert(name.into(), all[name].clone());
                refer(&all[name], all, found);
            }
            map.values().for_each(|value| refer(value, all, found));
        }
        Value::Array(list) => list.iter().for_each(|value| refer(value, all, found)),
        _ => {}
    }
}

/// Returns the group of an operation in generated clients and pages: the first segment of its path.
fn tag(path: &'static str) -> &'static str {
    match path.split('/').nth(2).filter(|_| path.starts_with("/v1/")) {
        Some("kv" | "changes" | "import") => "keys",
        Some("transactions" | "commands" | "queries" | "acknowledgements") => "commands",
        Some("deleted" | "diff" | "undo" | "undoable" | "compact") => "history",
        Some(name) => name,
        None => "pages",
    }
}

/// Returns true if the operation takes `trace`, which no route has in its list.
fn is_traced(operation: &Route) -> bool {
    operation.path.parse().is_ok_and(|uri| takes_trace(&operation.method, &uri))
}

fn described(operation: &Route) -> Value {
    let id = operation.id;
    let mut parameters: Vec<Value> =
        operation.query.iter().map(|name| parameters::query(name, id)).collect();
    if is_traced(operation) {
        parameters.push(parameters::query(TRACE, id));
    }
    parameters.extend(operation.headers.iter().map(|name| parameters::header(name, operation)));
    let segments = operation.path.split('/').rev();
    for name in segments.filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}')) {
        parameters.insert(0, parameters::path(name));
    }
    let mut described = json!({ "operationId": id, "summary": operation.summary,
        "description": operation.description });
    described["tags"] = json!([tag(operation.path)]);
    if !parameters.is_empty() {
        described["parameters"] = parameters.into();
    }
    if let Some((media, Shape { schema, .. })) = &operation.body {
        described["requestBody"] =
            json!({ "required": !operation.bare, "content": { *media: { "schema": schema } } });
    }
    described["responses"] = answers(operation);
    described
}

fn answers(operation: &Route) -> Value {
    let mut answers = BTreeMap::new();
    let is_api = operation.path.starts_with("/v1");
    for (status, description, content) in &operation.answers {
        let mut types =
            content.iter().map(|(media, it)| (media.to_string(), json!({ "schema": it.schema })));
        let headers = parameters::headers_of(*status, operation.stamped, is_api);
        let mut answer = json!({ "description": description, "headers": headers });
        if let Some((media, first)) = types.next() {
            answer["content"] = json!({ media: first });
        }
        // Generators make one function of an operation, and would type it as a union with text.
        if content.len() > 1 {
            answer["x-alternatives"] = Value::Object(types.collect());
        }
        answers.insert(*status, answer);
    }
    let mut codes: BTreeMap<u16, Vec<Code>> = BTreeMap::new();
    for code in operation.codes.iter().copied().flatten() {
        let of_status = codes.entry(code.status()).or_default();
        if !of_status.contains(code) {
            of_status.push(*code);
        }
    }
    answers.extend(codes.iter().map(|(status, codes)| (*status, errors::answer(*status, codes))));
    answers
        .into_iter()
        .map(|(status, answer)| (status.to_string(), answer))
        .collect::<Map<_, _>>()
        .into()
}
