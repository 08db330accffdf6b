//! Descriptions and schemas of parameters and headers.
//!
//! A row of the table of routes names its parameters, and this module supplies their text. The
//! handlers read them in `extract`.

mod documents;

use crate::table::Route;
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
        .or_else(|| of_lock_sessions(name, operation))
        .or_else(|| documents::parameter(name, operation))
        .or_else(|| of_keys(name, operation))
        .or_else(|| of_pages(name, operation))
        .or_else(|| of_waits(name, operation))
        .or_else(|| of_commands(name, operation))
        .unwrap_or_else(|| of_all(name));
    let required = matches!(
        (operation, name),
        ("diff", "from") | ("verify", "token") | ("remove_member", "configuration")
    );
    json!({ "name": name, "in": "query", "required": required, "description": description,
        "schema": schema })
}

/// Returns the parameters of requests that open a session, or choose that of a lock.
fn of_lock_sessions(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("ttl", "acquire") => (
            "Opens a session for this lock, with this timeout (1s to 24h). The timeout begins with \
             the grant. Cannot be combined with `session` or `queue`.",
            duration(),
        ),
        ("timeout", "register") => (
            "How long this request may take, from 1ms to 60s; the default is 10s. It needs the \
             session's `timeout` in the body, so that it cannot be mistaken for that.",
            duration(),
        ),
        ("lock_delay", _) => {
            ("With `ttl`: if the session expires, nobody gets the lock for this long.", duration())
        }
        ("session_name", _) => ("With `ttl`: a name for people, of at most 255 bytes.", text()),
        ("session", "acquire") => (
            "The session that requests the lock. Without `ttl`, it is required, either here or in \
             the header `Copycat-Session`.",
            from_one(),
        ),
        _ => return None,
    })
}

pub(super) const AT: &str = "Reads the state as it was at this index. Your current rights apply. \
                             With `now`, all pages of a list show the state of its first page, \
                             because the cursor carries that index. Conditions are checked against \
                             the past version. A read at a past index cannot also `wait`.";

fn of_past(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("at", _) => (AT, json!({ "type": "string", "pattern": "^([0-9]+|now)$" })),
        ("stored", _) => (
            "Returns this server's last snapshot, however old it is, or 404 if there is none. It \
             needs no leader.",
            flag(),
        ),
        ("timeout", "get_backup") => {
            ("How long the snapshot may take; at most, and by default, 15m.", duration())
        }
        ("time", _) => ("A time in RFC 3339.", json!({ "type": "string", "format": "date-time" })),
        ("age", _) => ("A past time, given as an age: `10m` means ten minutes ago.", duration()),
        ("author", _) => ("Only the changes by a token or a person with this name.", text()),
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
            "Like `meta`, but returns only the first 128 bytes of the value, and adds `size` and \
             `expires_at_ms`. Cannot be combined with `wait`.",
            flag(),
        ),
        ("key", _) => (
            "The key, as an alternative to the path. Use it if your HTTP client or a proxy would \
             normalise `..` or `//` in a path.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("meta", _) => {
            ("Returns the value and its metadata as JSON, instead of the raw value.", flag())
        }
        ("prefix", "delete_keys") => (
            "Deletes the keys with this prefix. If it is empty, or there is no prefix, `start` or \
             `end`, you must confirm with `all`.",
            text(),
        ),
        ("prefix", "create_key") => {
            ("Where to create the key.", json!({ "type": "string", "maxLength": 4069 }))
        }
        ("start", _) => (
            "The first key of the range (inclusive).",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("end", _) => (
            "The end of the range (exclusive).",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("order", _) => {
            ("`desc`: the last key first.", json!({ "type": "string", "enum": ["asc", "desc"] }))
        }
        ("count", _) => ("Only the number of keys.", flag()),
        ("return", "delete_keys") => ("Returns the deleted keys with their values.", flag()),
        ("return", _) => ("Returns the key as it was before this write.", flag()),
        ("add", _) => (
            "Adds this integer to the value, atomically. It may be negative.",
            json!({ "type": "string", "pattern": "^[+-]?[0-9]+$" }),
        ),
        ("touch", _) => ("Sets the key to expire `ttl` from now, and keeps its value.", flag()),
        ("ttl", "change_key") => (
            "With `touch`, how long the key lives from now on, at least 1ms. With `add`, how long \
             it lives if it is new, or has neither a TTL nor a session.",
            duration(),
        ),
        ("prefix", _) => (
            "Only keys with this prefix. There are no wildcards: write a final `*` as `%2A`.",
            json!({ "type": "string", "maxLength": 4096 }),
        ),
        ("max_bytes", _) => (
            "Returns one page with at most this many bytes of keys and values, such as `64KiB`. \
             The first item is returned even if it is larger. With `limit`, the default is 1 MiB.",
            json!({ "type": ["integer", "string"], "minimum": 1, "maximum": 1_048_576 }),
        ),
        ("separator", _) => (
            "Groups keys like directories. Keys that contain this separator after the prefix are \
             listed as one item, `{\"prefix\": …}`, which ends with the separator.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        ("values", _) => (
            "With `none`, the response omits the values.",
            json!({ "type": "string", "enum": ["none"] }),
        ),
        ("all", "get_view") => ("Also what each member says about itself.", flag()),
        ("all", "get_slow") => {
            ("Also those of the other members, up to 16 a second of each.", flag())
        }
        ("refused", _) => ("Instead, the requests that were answered with 401 or 403.", flag()),
        ("all", _) => ("Confirms that you mean all keys.", flag()),
        ("ttl", _) => (
            "The key expires after this duration (at least 1ms), unless it is put again or \
             touched. By default, it never expires.",
            duration(),
        ),
        ("ephemeral", _) => (
            "Deletes the key when the request's session ends, like a key with a lease in etcd. \
             Requires a session.",
            flag(),
        ),
        _ => return None,
    })
}

fn of_pages(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("limit", "delete_keys") => (
            "At most this many keys. Without it, all are deleted at once, or none if they are \
              more than a million. With `return`, it is 10,000 by default.",
            between(1, 10_000),
        ),
        ("limit", "check_undoable") => ("Only the first so many keys; all if left out.", number()),
        ("limit", "poll_changes") => (
            "Ends the page after this many changes (1,000 by default) or 1 MiB. Changes with the \
             same index stay together, so a page can be longer.",
            between(1, 1000),
        ),
        ("limit", "get_history" | "get_frames") => {
            ("At most this many points; 1,000 if left out.", between(1, 1000))
        }
        ("limit", "get_top" | "get_top_sizes") => {
            ("At most this many items in each list; 10 if left out.", between(1, 100))
        }
        ("limit", "get_slow") => {
            ("At most this many requests; all that there are if left out.", between(1, 1000))
        }
        ("limit", "list_entries") => {
            ("At most this many entries; 100 if left out.", between(1, 1000))
        }
        ("limit", "list_keys") => (
            "Returns one page of at most this many items, instead of all. A stream of lines always \
             has all items, and reads pages of this size.",
            between(1, 1000),
        ),
        ("limit", "acquire") => (
            "Makes the lock a semaphore with this many permits. While the lock is in use, a \
             request with a different limit gets 422. Cannot be combined with `mode`.",
            between(1, 1_000_000),
        ),
        ("limit", _) => {
            ("Returns one page of at most this many items, instead of all.", between(1, 1000))
        }
        ("cursor", "list_keys") => {
            ("To get the next page, pass the previous page's `next`, with the same prefix.", text())
        }
        ("cursor", _) => ("To get the next page, pass the previous page's `next`.", text()),
        ("from", _) => ("The first index to show; the first there is if left out.", number()),
        _ => return None,
    })
}

fn of_waits(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("wait", "acquire") => (
            "How long to wait for the lock, at most 5m. By default, the request does not wait. \
             Waiting counts as one keep-alive. The server shortens the wait to half of the \
             session's timeout and, with an `Idempotency-Key`, to half of the idempotency window.",
            duration(),
        ),
        ("wait", "poll_events" | "poll_feed" | "poll_changes") => (
            "If there is nothing to return yet, waits up to this long (at most 5m). By default, \
             the server answers at once. If it shortens the wait, it says so in `Copycat-Wait`. \
             An event stream takes no `wait`.",
            duration(),
        ),
        ("wait", "list_keys") => (
            "Waits up to this long (at most 5m) for a key of the list to change after the index \
             `after`. If none does, the response is 304, and its `Copycat-Index` is your next \
             `after`. Without `after`, waits until the list has a key.",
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
            "Waits up to this long (at most 5m) for the holders or their values to change after \
             the version in `If-None-Match` or `after`. Without either, waits until a session \
             holds the lock. If the server shortens the wait, it says so in `Copycat-Wait`.",
            duration(),
        ),
        ("wait", _) => (
            "Waits up to this long (at most 5m) for the key to change after the version in \
             `If-None-Match` or `after`. Without either, waits until the key exists. If the server \
             shortens the wait, it says so in `Copycat-Wait`.",
            duration(),
        ),
        ("after", "poll_events") => (
            "Acknowledges all events up to and including this index, and returns later ones. By \
             default, acknowledges nothing and returns the unacknowledged events.",
            number(),
        ),
        ("after", "poll_feed") => (
            "Returns the events after this number. With 0, the default, starts at the oldest event \
             that the server keeps.",
            number(),
        ),
        ("after", "get_history" | "get_frames") => (
            "For the time series of monitoring: only points after this time, in milliseconds since \
             1970. By default, starts at the oldest point that the server keeps.",
            number(),
        ),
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
        ("keep", _) => (
            "The key keeps its session and its TTL, which starts again. `ttl` replaces the TTL.",
            flag(),
        ),
        ("atomic", _) => (
            "Makes one transaction of an array of them, so that all their conditions must hold. \
             They may only put and delete single keys. The response is an array of one result.",
            flag(),
        ),
        ("precheck", _) => (
            "For workers that compete for one job. Fails with 412, without a log entry, if this \
             server sees that the range to delete is empty, or that an `exists` condition at the \
             top of the transaction fails; it must have one. That view may be stale. The check \
             ignores idempotency keys, so leave it out when you retry a request that may have been \
             applied.",
            flag(),
        ),
        ("session", "release" | "set_lock_value" | "downgrade") => (
            "The session that holds or requests the lock. Required, either here or in the header \
             `Copycat-Session`.",
            from_one(),
        ),
        ("session", _) => (
            "The id of the session that sends this command. An alternative to the header \
             `Copycat-Session`.",
            from_one(),
        ),
        ("token", "release" | "set_lock_value" | "downgrade" | "revoke") => {
            ("Only if the lock is held with this fencing token.", number())
        }
        ("token", "verify") => ("The fencing token to check.", number()),
        ("token", _) => ("The fencing token that you got when you acquired `lock`.", number()),
        ("lock", _) => (
            "Applies the write only if the lock with this name is still held with the fencing \
             token in `token`. Otherwise, the response is 412.",
            json!({ "type": "string", "minLength": 1, "maxLength": 255 }),
        ),
        ("permits", _) => (
            "How many of the semaphore's permits to acquire, from 1 (the default) to `limit`. They \
             are granted together, and in the order of the requests.",
            between(1, 1_000_000),
        ),
        ("mode", _) => (
            "An `exclusive` lock (the default) has one holder. A `shared` lock can have several.",
            json!({ "type": "string", "enum": ["exclusive", "shared"] }),
        ),
        ("deadlock", _) => (
            "With `refuse`, a request whose wait would cause a deadlock gets 409. By default, the \
             session waits, and the lock reports the cycle in `deadlock`. If a session waits for \
             several locks at once, a later grant can still cause a deadlock.",
            json!({ "type": "string", "enum": ["refuse"] }),
        ),
        ("queue", _) => (
            "Keeps the session in the lock's queue after the response. An event announces the \
             grant.",
            flag(),
        ),
        _ => return None,
    })
}

fn of_all(name: &str) -> Meaning {
    match name {
        "consistency" => (
            "`linearizable` (the default) sees every write acknowledged before the read. `lease` \
             saves a round trip by relying on clock rates. `sequential` reads this server's own \
             state: it needs no leader, but may be stale. After a restart, it needs a leader once. \
             `stale` works like `sequential`, but then reads what the server's disk has.",
            json!({ "type": "string", "enum": ["linearizable", "lease", "sequential", "stale"] }),
        ),
        "index" => (
            "Makes a sequential read see at least this index. Pass the `Copycat-Index` of your \
             last response to read your own writes at any server. To wait for changes since an \
             index, use `after`.",
            number(),
        ),
        "timeout" => (
            "How long the request may take, not counting `wait`. From 1ms to 60s; the default is \
             10s. Taking a snapshot and compacting the log allow up to 15m.",
            duration(),
        ),
        "verbose" => ("Every check by name.", flag()),
        "trace" => (
            "Adds each follower's times to `Server-Timing`, such as `append-2` and `flush-2`.",
            flag(),
        ),
        "configuration" => (
            "The `configuration_index` that you last read. The change is refused if the \
             configuration has changed since.",
            number(),
        ),
        "force" => ("Makes the change even if it leaves no reachable majority of voters.", flag()),
        _ => ("", text()),
    }
}

/// Returns a parameter in the path.
pub(super) fn path(name: &str) -> Value {
    let (description, schema) = match name {
        "key" => (
            "The key: any bytes, percent-encoded. A `/` needs no encoding. The server does not \
             normalise the path.",
            json!({ "type": "string", "minLength": 1, "maxLength": 4096 }),
        ),
        "name" => (
            "The lock's name: any bytes, percent-encoded. Write `/` as `%2F`. The server does not \
             normalise the path.",
            json!({ "type": "string", "minLength": 1, "maxLength": 255 }),
        ),
        "session" => ("The session's id.", from_one()),
        "id" => ("The token's id.", number()),
        "role" | "issuer" => (
            if name == "role" { "The role's name." } else { "The issuer's name." },
            json!({ "type": "string", "pattern": "^[A-Za-z0-9][-_.@A-Za-z0-9]{0,63}$" }),
        ),
        "watch" => ("The watch's id.", number()),
        "member" => ("The member's id.", number()),
        _ => ("", text()),
    };
    json!({ "name": name, "in": "path", "required": true, "description": description,
        "schema": schema })
}

pub(super) fn header(name: &str, of: &Route) -> Value {
    let operation = of.id;
    let (description, schema) = match name {
        "Idempotency-Key" if of.is_safe_to_retry() => (
            "Not needed, because a retry of this request does no harm. No response is saved.",
            text(),
        ),
        "If-Match" => (
            "Proceeds only if the key has one of these versions, each in quotes: `\"17\"`. With \
             `*`, the key only has to exist. Otherwise, the response is 412.",
            etags(),
        ),
        "If-None-Match" if matches!(operation, "get_key" | "list_keys") => (
            "The versions that the caller has, as `\"17\"`: 304 if the key has one of them.",
            etags(),
        ),
        "If-None-Match" if operation == "get_lock" => {
            ("With `wait`: the version that the caller has seen, as `\"17\"`.", etags())
        }
        "If-None-Match" => (
            "With `*`, proceeds only if the key does not exist. Otherwise, the response is 412.",
            json!({ "type": "string", "enum": ["*"] }),
        ),
        "Copycat-Index" => {
            ("An alternative to the parameter `index`. Copy it from your last response.", number())
        }
        "Copycat-Session" => (
            "The id of the session that sends this request. If the request also names a session \
             elsewhere, both must agree.",
            from_one(),
        ),
        "Copycat-Sequence" => (
            "Numbers a session's commands (1, 2, 3 and so on), so that each applies once and in \
             order. If the outcome is unknown, retry with the same number. A command that arrives \
             early waits briefly for its predecessors. Any response with `Copycat-Index`, even an \
             error, is final and uses up the number. After an error without that header and with \
             the outcome `not_applied`, give the number to your next command.",
            from_one(),
        ),
        "Idempotency-Key" => (
            "Makes the write safe to retry: the same request with the same key is applied once, \
             and gets the first response, for 10 minutes (`--idempotency-window`). It cannot be \
             combined with `Copycat-Sequence`. The cluster remembers a limited number of keys for \
             each caller. Without tokens, it tells callers apart by the text before the first \
             colon, so start the key with your program's name. A busy writer should send one write \
             at a time with `NAME:RANDOM;copycat-seq=N`, where N counts up from 1. Each \
             such write frees the response to the one before, whose late copies get \
             409 `sequence_acknowledged`.",
            json!({ "type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[!-~]*$" }),
        ),
        "Copycat-Client" => (
            "Any text. It shows that the request comes from a program, and not from a page of \
             another site.",
            text(),
        ),
        "Last-Event-ID" if operation == "get_dashboard" => {
            ("Sent by a browser that reconnects. It gets the whole state again.", number())
        }
        "Last-Event-ID" => (
            "Resumes after this id, like `after`. If you send both, the larger one applies.",
            number(),
        ),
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
        "Copycat-Term": { "description": "The Raft term.", "schema": number() },
        "Copycat-Served-By": { "description": "The server that answered.", "schema": number() },
        "Copycat-Consistency": { "description": "The consistency of the read.", "schema": text() },
        "Copycat-Event-Index": {
            "description": "For a session's command, the index of the last event that the session \
                            got before it.", "schema": number(),
        },
        "Copycat-Notes": {
            "description": "The kind of each note of `/readyz`, as a JSON list in their order, \
                            such as `[{\"unreached\":2},\"full_disk\"]`. A 503 has it too. It is \
                            absent if there are no notes.",
            "schema": text(),
        },
        "Location": { "description": "The path of the new resource.", "schema": text() },
        "Copycat-Wait": { "description": "The wait that was used, if shorter than asked.",
        "schema": duration() },
        "Request-Id": { "description": "The id from the request's `Request-Id` or `traceparent`, \
                                        or else a generated one.", "schema": text() },
        "Server-Timing": {
            "description": "How long each stage of the request took, in milliseconds. `recv` is \
                            receiving the body, `forward` the trip to the leader and back, \
                            `append` adding the entry to the leader's log, `flush` the leader's \
                            fsync, `replicate` making it durable on a majority, and `apply` \
                            applying it. Stages that did not occur are omitted.",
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
