//! Descriptions and schemas of parameters and headers.

use serde_json::{Map, Value, json};

fn text() -> Value {
    json!({ "type": "string" })
}

fn number() -> Value {
    json!({ "type": "integer", "format": "uint64", "minimum": 0 })
}

/// Returns the schema of numbers that start at 1: those of sessions and their commands.
fn from_one() -> Value {
    json!({ "type": "integer", "format": "uint64", "minimum": 1 })
}

fn between(least: u64, most: u64) -> Value {
    json!({ "type": "integer", "minimum": least, "maximum": most })
}

fn etags() -> Value {
    json!({ "type": "string", "pattern": r#"^(\*|(W/)?"[^"]*"( *, *(W/)?"[^"]*")*)$"#,
        "examples": ["\"17\""] })
}

fn flag() -> Value {
    json!({ "type": "string", "enum": ["true", "false", ""] })
}

fn duration() -> Value {
    json!({ "type": "string", "pattern": "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$",
        "examples": ["1500ms", "30s", "1.5s", "1m30s"] })
}

/// The description and the schema of a parameter.
type Meaning = (&'static str, Value);

/// Returns a query parameter of the operation with this id.
pub(super) fn query(name: &str, operation: &str) -> Value {
    let (description, schema) = of_past(name, operation)
        .or_else(|| of_keys(name, operation))
        .or_else(|| of_pages(name, operation))
        .or_else(|| of_waits(name, operation))
        .or_else(|| of_commands(name, operation))
        .unwrap_or_else(|| of_all(name));
    let required = matches!(
        (operation, name),
        ("put_named_key", "key")
            | ("diff", "from")
            | ("verify", "token")
            | ("remove_member", "configuration")
    );
    json!({ "name": name, "in": "query", "required": required, "description": description,
        "schema": schema })
}

pub(super) const AT: &str = "The index of the state to read, with current rights; `now` pins a \
                             list to the index of its first page. Cursors carry it. Conditions \
                             apply to the version then, and `wait` is refused with an index.";

fn of_past(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("at", _) => (AT, json!({ "type": "string", "pattern": "^([0-9]+|now)$" })),
        ("time", _) => ("A time in RFC 3339.", json!({ "type": "string", "format": "date-time" })),
        ("age", _) => ("A time, as the duration since then.", duration()),
        ("from", "diff") => ("The index of the first state.", number()),
        ("to", _) => ("The index of the second state; the current one if left out.", number()),
        _ => return None,
    })
}

fn of_keys(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("bytes", "remove_quota") => ("The limit on the bytes of all keys.", flag()),
        ("prefix", "remove_quota") => ("Both limits of this prefix.", text()),
        ("sessions", "remove_quota") => ("The default limit on sessions per token.", flag()),
        ("token", "remove_quota") => ("The limit of the token with this name.", text()),
        ("key", "poll_changes" | "diff") => (
            "Only this key; not together with `prefix`, `start` or `end`.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("key", "list_entries") => (
            "Only entries that ask to change this key, from `from` downwards, or from the last.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("preview", _) => (
            "As `meta`, with the first 128 bytes of the value, `size` and `expires_at_ms`; not \
             together with `wait`.",
            flag(),
        ),
        ("key", _) => (
            "The key, for clients that would fold it in a path.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("meta", _) => {
            ("JSON with everything about the key, instead of its value's bytes.", flag())
        }
        ("prefix", "delete_keys") => (
            "Which keys to delete; empty or left out, and without `start` and `end`, it needs \
             `all`.",
            text(),
        ),
        ("prefix", "create_key") => {
            ("Where to create the key.", json!({ "type": "string", "maxLength": 4069 }))
        }
        ("start", _) => (
            "Only this key and those after it.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("end", _) => (
            "Only keys before this one.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("order", _) => {
            ("`desc`: the last key first.", json!({ "type": "string", "enum": ["asc", "desc"] }))
        }
        ("count", _) => ("Only the number of keys.", flag()),
        ("return", "delete_keys") => ("The answer has the deleted keys with their values.", flag()),
        ("return", _) => ("The answer has the key as it was before.", flag()),
        ("add", _) => (
            "The whole number to add; it may be negative.",
            json!({ "type": "string", "pattern": "^[+-]?[0-9]+$" }),
        ),
        ("touch", _) => ("The key lives for `ttl` from now on.", flag()),
        ("ttl", "change_key") => (
            "With `touch`, how long the key lives from now on, at least 1ms. With `add`, how long \
             it lives if this creates it.",
            duration(),
        ),
        ("prefix", _) => {
            ("Only keys that begin so.", json!({ "type": "string", "maxLength": 4096 }))
        }
        ("max_bytes", _) => (
            "And, from the second item on, at most this many bytes of keys and values in a page; 1 \
             MiB if left out. It may have a unit: `64KiB`.",
            json!({ "type": ["integer", "string"], "minimum": 1, "maximum": 1_048_576 }),
        ),
        ("separator", _) => (
            "Keys that hold this behind the prefix are folded into one item, `{\"prefix\": …}`, \
             which ends with it.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("values", _) => {
            ("`none`: items without their values.", json!({ "type": "string", "enum": ["none"] }))
        }
        ("all", "get_view") => ("Also what each member says about itself.", flag()),
        ("all", "get_slow") => {
            ("Also those of the other members, up to 16 a second of each.", flag())
        }
        ("refused", _) => ("Instead, the requests that were answered with 401 or 403.", flag()),
        ("all", _) => ("Every key is meant.", flag()),
        ("ttl", _) => (
            "How long the key lives if it is not put again, at least 1ms; for ever if left out.",
            duration(),
        ),
        ("ephemeral", _) => {
            ("The key goes with the session that puts it; needs a session.", flag())
        }
        _ => return None,
    })
}

fn of_pages(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("limit", "delete_keys") => {
            ("At most this many keys; 10,000 if left out.", between(1, 10_000))
        }
        ("limit", "poll_changes") => (
            "The page ends with the index at which it has this many changes, 1,000 if left out, \
             or 1 MiB.",
            between(1, 1000),
        ),
        ("limit", "get_history" | "get_frames") => {
            ("At most this many points; 1,000 if left out.", between(1, 1000))
        }
        ("limit", "get_slow") => {
            ("At most this many requests; all that there are if left out.", between(1, 1000))
        }
        ("limit", "list_entries") => {
            ("At most this many entries; 100 if left out.", between(1, 1000))
        }
        ("limit", "list_keys") => (
            "At most this many items in a page; 100 if left out. A stream of lines reads pages of \
             this size.",
            between(1, 1000),
        ),
        ("limit", "acquire") => (
            "Makes the lock a semaphore with this many permits, which sessions share. It stays as \
             long as the lock is in use: 422 for another. Not together with `mode`.",
            between(1, 1_000_000),
        ),
        ("limit", _) => ("At most this many items in a page; 100 if left out.", between(1, 1000)),
        ("cursor", "list_keys") => {
            ("The `next` of the page before; the prefix must be the same.", text())
        }
        ("cursor", _) => ("The `next` of the page before.", text()),
        ("from", _) => ("The first index to show; the first there is if left out.", number()),
        _ => return None,
    })
}

fn of_waits(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("wait", "acquire") => (
            "How long to wait in the queue, at most 5m; only a try if left out. It keeps the \
             session alive once, and is cut to half of the session's timeout, and with an \
             `Idempotency-Key` to half of the time for which keys are kept.",
            duration(),
        ),
        ("wait", "poll_events" | "poll_feed" | "poll_changes") => (
            "How long to be held until there is something, at most 5m; not at all if left out. The \
             answer's `Copycat-Wait` tells a shorter wait that was used.",
            duration(),
        ),
        ("wait", "list_keys") => (
            "How long to be held until a key of the list changes after the index `after`, or, \
             without `after`, until the list has a key; at most 5m. A wait with `after` that \
             times out is a 304, with `Copycat-Index` to go on from.",
            duration(),
        ),
        ("after", "list_keys") => (
            "With `wait`: the `index` of the list, or the version of the key, that the caller has.",
            number(),
        ),
        ("after", "poll_changes") => {
            ("Only changes above this index; from now on if left out.", number())
        }
        ("wait", "get_lock") => (
            "How long to be held until the lock changes hands, or a holder its value, behind the \
             version that `If-None-Match` or `after` names, or, without either, until a session \
             holds it; at most 5m. The answer's `Copycat-Wait` tells a shorter wait that was used.",
            duration(),
        ),
        ("wait", _) => (
            "How long to be held until the key changes behind the version that `If-None-Match` or \
             `after` names, or, without either, until it exists; at most 5m. The answer's \
             `Copycat-Wait` tells a shorter wait that was used.",
            duration(),
        ),
        ("after", "poll_events") => (
            "Acknowledges everything through this index, and asks for what follows; if left out, \
             from the acknowledged index, acknowledging nothing.",
            number(),
        ),
        ("after", "poll_feed") => (
            "Asks for what follows this number; for all that is kept, from the oldest, if it is 0 \
             or left out.",
            number(),
        ),
        ("after", "get_history" | "get_frames") => {
            ("Only points behind this time; all that are kept if left out.", number())
        }
        ("after", "get_lock") => (
            "With `wait`: the version that the caller has seen, or the index at which nobody held \
             the lock.",
            number(),
        ),
        ("after", _) => (
            "With `wait`: the version, or the index of a deletion, that the caller has seen.",
            number(),
        ),
        _ => return None,
    })
}

fn of_commands(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("session", "acquire" | "release" | "set_lock_value" | "downgrade") => {
            ("Whose lock it is; needed, here or as the header `Copycat-Session`.", from_one())
        }
        ("session", _) => ("Whose command it is, as the header `Copycat-Session`.", from_one()),
        ("token", "release" | "set_lock_value" | "downgrade" | "revoke") => {
            ("Only if the lock is held with this token.", number())
        }
        ("token", "verify") => ("The token.", number()),
        ("token", _) => ("With `lock`: the token that must hold it.", number()),
        ("lock", _) => (
            "Carried out only while `token` holds the lock of this name.",
            json!({ "type": "string", "minLength": 1, "maxLength": 255 }),
        ),
        ("permits", _) => (
            "With `limit`: how many permits the session requests, at most all of them; one if left \
             out. Granted together, first come, first served, however many others want.",
            between(1, 1_000_000),
        ),
        ("mode", _) => (
            "How it is to be held: by one alone, which it is if left out, or together with others \
             that share it.",
            json!({ "type": "string", "enum": ["exclusive", "shared"] }),
        ),
        ("deadlock", _) => (
            "`refuse`: 409 instead of a wait after which sessions would wait for each other in a \
             circle. Without it, the session waits, and the lock shows the circle as `deadlock`. \
             A later grant can still close one, if a session waits for several locks at once.",
            json!({ "type": "string", "enum": ["refuse"] }),
        ),
        ("queue", _) => ("Stay in the queue, and be told by an event.", flag()),
        _ => return None,
    })
}

fn of_all(name: &str) -> Meaning {
    match name {
        "consistency" => (
            "How fresh the answer must be; linearizable if left out.",
            json!({ "type": "string", "enum": ["linearizable", "lease", "sequential"] }),
        ),
        "index" => ("The lowest index to answer from, for sequential reads.", number()),
        "timeout" => (
            "How long the request may take, besides a `wait`: 1ms to 60s; 10s if left out.",
            duration(),
        ),
        "verbose" => ("Every check by name.", flag()),
        "trace" => (
            "Adds each follower's times to `Server-Timing`, such as `append-2` and `flush-2`.",
            flag(),
        ),
        "configuration" => ("The `configuration_index` that this was decided on.", number()),
        "force" => ("Even if the voters that are left can form no majority.", flag()),
        _ => ("", text()),
    }
}

/// Returns a parameter in the path.
pub(super) fn path(name: &str) -> Value {
    let (description, schema) = match name {
        "key" => (
            "Any bytes, percent-encoded; a `/` may stand as it is. Never normalised.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        "name" => (
            "The lock: any bytes, percent-encoded, a `/` too. Never normalised.",
            json!({ "type": "string", "minLength": 1, "maxLength": 255 }),
        ),
        "session" => ("The session.", from_one()),
        "id" => ("The token's id.", number()),
        "role" => (
            "The role's name.",
            json!({ "type": "string", "pattern": "^[A-Za-z0-9][-_.@A-Za-z0-9]{0,63}$" }),
        ),
        "watch" => ("The watch.", number()),
        "member" => ("The member's number.", number()),
        _ => ("", text()),
    };
    json!({ "name": name, "in": "path", "required": true, "description": description,
        "schema": schema })
}

pub(super) fn header(name: &str, operation: &str) -> Value {
    let (description, schema) = match name {
        "If-Match" => (
            "Only if the key has one of these versions, as `\"17\"`; `*`: only if it exists.",
            etags(),
        ),
        "If-None-Match" if matches!(operation, "get_key" | "list_keys") => (
            "The versions that the caller has, as `\"17\"`: 304 if the key has one of them.",
            etags(),
        ),
        "If-None-Match" if operation == "get_lock" => {
            ("With `wait`: the version that the caller has seen, as `\"17\"`.", etags())
        }
        "If-None-Match" => {
            ("`*`: only if the key does not exist.", json!({ "type": "string", "enum": ["*"] }))
        }
        "Copycat-Index" => {
            ("As the parameter `index`: an answer's header of this name, sent back.", number())
        }
        "Copycat-Session" => (
            "The session whose request it is; where it is named otherwise, too, the same one.",
            from_one(),
        ),
        "Copycat-Sequence" => (
            "The command's number in its session: 1, 2, 3 and so on. One that comes too early is \
             held for a while. A number is used up by an answer with `Copycat-Index`, an error \
             too, whatever its status; an error without it and with the outcome `not_applied` \
             leaves it for the next command.",
            from_one(),
        ),
        "Idempotency-Key" => (
            "A name by which a repeat of this very request is known for 10 minutes (the leader's \
             `--idempotency-window`); not together with a number. Begin it with the name of your \
             program and a colon: when the table of keys fills, the name that fills it gets 503 \
             before the others.",
            json!({ "type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[!-~]*$" }),
        ),
        "Copycat-Client" => ("Any text: a program asks, and no page of another site.", text()),
        "Last-Event-ID" => ("Of a stream: as `after`; the larger one counts.", number()),
        _ => ("", text()),
    };
    json!({ "name": name, "in": "header", "required": false, "description": description,
        "schema": schema })
}

/// Returns the response headers that operations refer to.
pub(super) fn answer_headers() -> Value {
    json!({
        "Copycat-Index": { "description": "The index of the command, or the applied index that a \
                                           query saw.", "schema": number() },
        "Copycat-Term": { "description": "The term.", "schema": number() },
        "Copycat-Served-By": { "description": "The server that answered.", "schema": number() },
        "Copycat-Consistency": { "description": "How a read was really served.", "schema": text() },
        "Copycat-Event-Index": {
            "description": "Of a session's command: the index of the session's last event before \
                            it.", "schema": number(),
        },
        "Location": { "description": "The path of what was made.", "schema": text() },
        "Copycat-Wait": { "description": "The wait that was used, if shorter than asked.",
        "schema": duration() },
        "Request-Id": { "description": "The request's own, that of its `traceparent`, or one that \
                                        was made for it.", "schema": text() },
        "Server-Timing": {
            "description": "The times of the request's stages in milliseconds, as far as it had \
                            them: `recv` until its body had arrived, `forward` on the way to the \
                            leader and back, `append` until the entry was in the leader's log, \
                            `flush` until the leader and `replicate` until a majority had it \
                            durably, `apply` until it was applied.",
            "schema": text(),
        },
        "ETag": {
            "description": "The version of the key or of the lock, in quotes.",
            "schema": text(),
        },
        "Link": { "description": "The next page, as `rel=\"next\"`.", "schema": text() },
        "Retry-After": { "description": "Seconds to wait before the next try.",
        "schema": number() },
    })
}

/// Returns the headers of a successful response: `stamped` and those of every response. All of the
/// API name an index and a term.
pub(super) fn headers_of(status: u16, stamped: &[&str], is_api: bool) -> Value {
    let mut names = vec!["Request-Id", "Copycat-Served-By", "Server-Timing"];
    if is_api {
        names.extend(["Copycat-Index", "Copycat-Term"]);
    }
    names.extend(stamped.iter().filter(|name| match **name {
        "Link" => status != 304,
        // Only a created resource has a location.
        "Location" => status == 201,
        _ => true,
    }));
    let one =
        |name: &str| (name.to_string(), json!({ "$ref": format!("#/components/headers/{name}") }));
    names.into_iter().map(one).collect::<Map<_, _>>().into()
}
