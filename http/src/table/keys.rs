//! The routes of `/v1/kv`.

use super::Needs;
use super::Shape;
use super::errors::{
    BY_PATH, CONDITIONAL, DOCUMENTS, FENCED, IMPORTS, MISSING, NO_BODY, NODE, NUMBERED, NUMBERS,
    PAST, RAW_BODY, READ, RETURNS, TIMED, TYPED,
};
use super::shapes::any_of;
use super::{ANY, JSON, LINES, OF_COMMAND, Route, TEXT, bytes, shape, text};
use crate::json;
use crate::routes::{kv, kv_post};
use axum::http::Method;
use serde_json::json;

const WRITE: &[&str] =
    &["If-Match", "If-None-Match", "Copycat-Session", "Copycat-Sequence", "Idempotency-Key"];

const PUT: &str = "The body is the value, at most 1 MiB, and its `Content-Type` is kept. The type \
                   that curl sends for forms counts as none. Without a type, a key that is a \
                   boolean or a number stays one, and another value is refused. Any other key \
                   becomes `text/plain; charset=utf-8` if the value is UTF-8, else \
                   `application/octet-stream`.";
const IMPORT: &str = "With `format`, it atomically gives each key of the body its value and media \
                      type, and no TTL. Keys that are so already are not written. The body may \
                      have 4 MiB, 100,000 keys and 64 levels of nesting. With `key`, the \
                      parameters and answers are those of `/v1/kv/{key}`.";
const CHANGE: &str = "With `add`, the value must be a decimal integer of 64 bits, and a missing \
                      key counts as 0. An existing key keeps its media type, TTL and session. With \
                      `touch`, the key gets a new TTL, and keeps its value and version.";
const CREATE: &str = "The key is the prefix and the index of this command in 20 digits, so that \
                      such keys are listed in the order of their creation. Behind imported items \
                      with higher numbers, the last of those and a dot come before the index. The \
                      body is the value, as of a PUT. `DELETE /v1/kv?prefix=…&limit=1&return` \
                      takes the oldest item, which is lost if its taker then dies. The recipe for \
                      a work queue keeps it. With `key`, the parameters and answers are those of \
                      `/v1/kv/{key}`.";
const GET: &str = "The response is the value with its media type, even if that is JSON. With \
                   `meta`, it is a JSON object with the value and its metadata.\n\nWith `wait`, \
                   the server holds the request until the key changes. If the key is deleted, the \
                   status is 404: pass that response's `Copycat-Index` as the next `after`. If the \
                   wait ends first, the status is 304, with the key's `ETag` if it exists. A wait \
                   that names no version ends with 404 if the key still does not exist.";

fn put(path: &'static str, id: &'static str, result: Shape) -> Route {
    let summary = if path.ends_with('}') {
        "Sets a key"
    } else {
        "Imports a document; with `key`, sets that one"
    };
    Route::new(Method::PUT, path, id, summary)
        .body(ANY, bytes())
        .answers(200, "The key was changed, or the import is done.", vec![(JSON, result)])
        .answers(201, "The key was created.", vec![(JSON, shape::<json::Written<'_>>())])
        .stamped(&["Copycat-Event-Index", "ETag", "Location"])
        .fails(&[NODE, TIMED, NUMBERED, FENCED, CONDITIONAL, RAW_BODY, RETURNS, TYPED])
}

/// Returns what the result of an addition or of a new lifetime can be.
fn changed() -> Shape {
    any_of([shape::<json::Added<'_>>(), shape::<json::Touched<'_>>()])
}

pub(super) fn one_key() -> Vec<Route> {
    const PATH: &str = "/v1/kv/{key}";
    vec![
        Route::new(Method::GET, PATH, "get_key", "Reads a key, or waits for a change of it")
            .to(kv::handle, Needs::Token)
            .about(GET)
            .takes(kv::READ, &["If-Match", "If-None-Match", "Copycat-Index"])
            .answers(
                200,
                "The value, or with `meta` its JSON.",
                vec![(ANY, bytes()), (JSON, shape::<json::Key<'_>>())],
            )
            .answers(304, "The caller has this version already.", vec![])
            .stamped(&["Copycat-Consistency", "ETag", "Copycat-Wait"])
            .fails(&[NODE, TIMED, READ, MISSING, CONDITIONAL, BY_PATH, PAST]),
        put(PATH, "put_key", shape::<json::Written<'_>>())
            .to(kv::handle, Needs::Token)
            .about(PUT)
            .takes(kv::PUT, WRITE)
            .fails(&[BY_PATH]),
        Route::new(Method::DELETE, PATH, "delete_key", "Deletes a key")
            .to(kv::handle, Needs::Token)
            .about("It is no error that the key does not exist.")
            .takes(kv::DELETE, WRITE)
            .answers(200, "The key is gone.", vec![(JSON, shape::<json::Deleted<'_>>())])
            .stamped(OF_COMMAND)
            .fails(&[NODE, TIMED, NUMBERED, FENCED, CONDITIONAL, BY_PATH, RETURNS]),
        Route::new(
            Method::POST,
            PATH,
            "change_key",
            "Adds to a number, or gives a key a new lifetime",
        )
        .to(kv::handle, Needs::Token)
        .about(CHANGE)
        .takes(kv_post::ONE, WRITE)
        .answers(200, "The key was changed.", vec![(JSON, changed())])
        .stamped(&["Copycat-Event-Index", "ETag"])
        .fails(&[NODE, TIMED, NUMBERED, FENCED, CONDITIONAL, BY_PATH])
        .fails(&[MISSING, NUMBERS, NO_BODY]),
    ]
}

pub(super) fn keys() -> Vec<Route> {
    const PATH: &str = "/v1/kv";
    let page = any_of([
        shape::<json::Page<'_>>(),
        shape::<json::Count>(),
        shape::<json::Key<'_>>(),
        json!({ "type": "object" }).into(),
    ]);
    vec![
        Route::new(
            Method::GET,
            PATH,
            "list_keys",
            "Lists keys in order; with `key`, reads that one",
        )
        .to(kv::handle, Needs::Token)
        .about(
            "Returns all keys of the range, from one state. A long list is streamed. If it \
                 fails midway, the connection closes before the JSON ends.\n\nWith `limit` or \
                 `max_bytes`, it returns one page. `next` is the cursor of the next page, and \
                 `Link` has its URL. Each page is one consistent read; with `at`, all are of one \
                 state.\n\nWith `Accept: application/x-ndjson`, it returns all items, one a line; \
                 the last line is `{\"end\": true, \"index\": N}`, or `{\"error\": …}` with a \
                 problem. The end has `\"partial\": true` if the caller may not read the whole \
                 range. A server keeps the state of 32 streamed lists, for 15 minutes each. \
                 Beyond that, and at a reserve or lagging member, a list reads the history and \
                 fails if that is trimmed.\n\nWith `count`, it returns only the number of keys, \
                 which above a million is of one state only while the history has it. With `key`, \
                 the parameters and answers are those of `/v1/kv/{key}`.\n\nWith `format`, it \
                 returns one document of up to 100,000 keys and 16 MiB, also with `at` or `wait`. \
                 As in an import, `app` means `app/`, and an empty prefix needs `all`.",
        )
        .takes(kv::READ_NAMED, &["If-Match", "If-None-Match", "Copycat-Index"])
        .answers(
            200,
            "The list or a page; with `key`, the value.",
            vec![
                (JSON, page),
                (LINES, text()),
                (copycat_document::YAML, text()),
                (TEXT, text()),
                (ANY, bytes()),
            ],
        )
        .answers(304, "The caller has this version already.", vec![])
        .stamped(&["Copycat-Consistency", "ETag", "Copycat-Wait", "Link"])
        .fails(&[NODE, TIMED, READ, MISSING, CONDITIONAL, PAST, DOCUMENTS]),
        put(
            PATH,
            "put_named_key",
            any_of([shape::<json::Written<'_>>(), shape::<json::documents::ImportResult<'_>>()]),
        )
        .to(kv::handle, Needs::Token)
        .about(IMPORT)
        .takes(kv::PUT_NAMED, WRITE)
        .fails(&[IMPORTS]),
        Route::new(
            Method::DELETE,
            PATH,
            "delete_keys",
            "Deletes keys by prefix or range; with `key`, that one",
        )
        .to(kv::handle, Needs::Token)
        .about(
            "The delete is atomic. If `more` is true, keys remain, so send the request again. With \
             `return`, it deletes no more than it can return: 4 MiB of keys and values, or 64 KiB \
             with an `Idempotency-Key`, because that response is saved. If the first key alone is \
             larger, it deletes and returns only that one.",
        )
        .takes(kv::DELETE_NAMED, WRITE)
        .answers(
            200,
            "The keys were deleted.",
            vec![(JSON, any_of([shape::<json::DeletedMany<'_>>(), shape::<json::Deleted<'_>>()]))],
        )
        .stamped(OF_COMMAND)
        .fails(&[NODE, TIMED, NUMBERED, FENCED, CONDITIONAL, RETURNS]),
        Route::new(Method::POST, PATH, "create_key", "Creates a sequential key under a prefix")
            .to(kv::handle, Needs::Token)
            .about(CREATE)
            .takes(kv_post::NAMED, WRITE)
            .maybe(ANY, bytes())
            .answers(200, "With `key`: it was changed.", vec![(JSON, changed())])
            .answers(201, "The key was created.", vec![(JSON, shape::<json::Written<'_>>())])
            .stamped(&["Copycat-Event-Index", "ETag", "Location"])
            .fails(&[NODE, TIMED, NUMBERED, FENCED, CONDITIONAL, RAW_BODY])
            .fails(&[MISSING, NUMBERS]),
    ]
}
