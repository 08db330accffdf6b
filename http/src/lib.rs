//! The HTTP/JSON API, version 1: routes, shapes, errors, and the server that speaks it.
//!
//! A request passes `serve` and the `middleware` to the handler that the `table` names. That is in
//! `routes`, and calls the server's [`Node`](copycat_server::Node).
//!
//! The crate holds no replicated state, and changes the cluster only through that node.
//!
//! Decisions where the API leaves a choice:
//!
//! - Key names in JSON are text if they are valid UTF-8. Other keys are base64, with
//!   `"key_encoding": "base64"` beside them.
//! - An unknown or repeated query parameter is a `bad_request`, so that typos do not pass silently.
//!   So is a `%` that is not followed by two hexadecimal digits.
//! - A plus sign is a space in a query string, as in forms, and a plus sign in a path.
//! - A list without `limit` and `max_bytes` is whole. So is one that is streamed line by line,
//!   where those two size the steps in which it is read.
//! - `wait` takes one version in `If-None-Match`, and no `If-Match`. ETags that this API did not
//!   issue name no version.
//! - In JSON, `"if": {"version": 0}` means that the key does not exist, as in a transaction;
//!   `{"versions": […]}` is a list of versions, as in `If-Match`.
//! - A batch costs a server no more than a single command. The limits of its deletions add up to at
//!   most the limit of one, and its transactions and `return`s share what one may read.
//! - `prefix`, `start` and `end` may be given together: a key must then satisfy all of them. An
//!   empty `start` or `end` is refused, as it may come from a variable that is not set.
//! - Numbers are compared with a number, `{"gt": 5}`, everything else with text, `{"gt": "b"}`.
//! - `retryable` means that the same request may be sent again without harm, and may then succeed.
//!   It is `false` if the outcome is `unknown`, unless a repeat is recognised by its sequence
//!   number or idempotency key, or the request is idempotent by itself: keep-alives, the end of a
//!   session, watches, and lock requests.
//! - Sessions, sequence numbers and idempotency keys belong to commands. A read refuses the first
//!   two. Keep-alives and the end of a session need neither number nor key, and refuse both. On a
//!   path that names a session, `Copycat-Session` must name the same one. Values given more than
//!   once, in parameters, headers or a body, must match.
//! - A batch is one command: its objects name one session or none, and the first carries the
//!   sequence number. `lock` and `token` of the request apply to each of its commands. If they stop
//!   all of them, the response is 412.
//! - A lock's name in JSON is text if it is valid UTF-8, else base64 with
//!   `"lock_encoding": "base64"` beside it.
//! - An empty body of a lock request is no value. To give a lock the empty value, set it, or use
//!   `/v1/commands`.
//! - Errors and answers of lock requests describe holders and waiters as of the answer: their
//!   names, permits and values. An answer that is kept for repeats lacks these, because its repeats
//!   must be equal even if the sessions have ended.
//! - A request whose repeats are recognised reports a grant or a new session only after a lease
//!   read has confirmed it, because its reply may be a saved one.
//! - The `ETag` of a lock is the index at which it last changed hands, or a holder its value. The
//!   queue may change without it, so a `GET` without `wait` always sends the lock.
//! - An event stream acknowledges the events up to the position where it starts, and no later ones:
//!   bytes that a connection accepted may not have arrived. `Last-Event-ID` and `after` may be
//!   given together, because a browser that reconnects sends both; the larger one counts.

mod app;
mod budget;
mod denial;
mod document_cache;
mod extract;
mod header_values;
mod json;
mod known_figures;
mod machine;
mod metrics;
mod middleware;
mod openapi;
mod patch;
mod problem;
mod recorder;
mod routes;
mod serve;
mod slow_requests;
mod table;
mod timing;

pub use extract::at::rfc3339 as parse_time;
pub use extract::size::parse_size;
pub use json::decode::check_put;
pub use machine::{JsonCodec, Machine};
pub use serve::{Incident, start};
