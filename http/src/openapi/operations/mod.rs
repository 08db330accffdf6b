//! The operations of the API, with their parameters and responses.

mod auth;
mod changes;
mod keys;
mod locks;
mod past;
mod posted;
mod quotas;
mod sessions;
mod tools;
mod views;

use super::errors::{API, PLAIN};
use crate::routes::is_of_keys;
use copycat_protocol::Code;
use serde_json::{Value, json};

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";
const HTML: &str = "text/html";
pub(super) const ANY: &str = "application/octet-stream";
const LINES: &str = "application/x-ndjson";

const STREAM: &str = "text/event-stream";

/// The headers of commands, of their responses, and of the responses to reads.
const COMMAND: &[&str] = &["Copycat-Session", "Copycat-Sequence", "Idempotency-Key"];
/// The header of a change that cannot apply twice anyway, for clients that send it on every write.
const ONCE: &[&str] = &["Idempotency-Key"];
const OF_COMMAND: &[&str] = &["Copycat-Event-Index"];
const OF_READ: &[&str] = &["Copycat-Consistency"];

/// Schemas by media type.
type Content = Vec<(&'static str, Value)>;

/// A method of a path.
pub(crate) struct Operation {
    pub(crate) path: &'static str,
    pub(crate) method: &'static str,
    pub(super) id: &'static str,
    pub(super) summary: &'static str,
    pub(super) description: &'static str,
    /// The query parameters: the same list that the route checks against.
    pub(crate) query: &'static [&'static str],
    pub(crate) headers: &'static [&'static str],
    pub(crate) body: Option<(&'static str, Value)>,
    /// True if the body may be left out.
    pub(super) bare: bool,
    /// The successful responses: status, description and content.
    pub(super) answers: Vec<(u16, &'static str, Content)>,
    /// The headers of successful responses.
    pub(super) stamped: &'static [&'static str],
    pub(super) codes: Vec<&'static [Code]>,
}

impl Operation {
    /// Returns true if its only header is an idempotency key that it does not need.
    pub(super) fn is_safe_to_retry(&self) -> bool {
        self.headers == ONCE && self.id != "register"
    }

    fn new(
        method: &'static str,
        path: &'static str,
        id: &'static str,
        summary: &'static str,
    ) -> Self {
        let mut codes = vec![PLAIN];
        if crate::routes::is_api(path) {
            codes.push(API);
        }
        Self {
            path,
            method,
            id,
            summary,
            description: "",
            query: &[],
            headers: &[],
            body: None,
            bare: false,
            answers: Vec::new(),
            stamped: &[],
            codes,
        }
    }

    fn about(mut self, description: &'static str) -> Self {
        self.description = description;
        self
    }

    fn takes(mut self, query: &'static [&'static str], headers: &'static [&'static str]) -> Self {
        (self.query, self.headers) = (query, headers);
        self
    }

    fn body(mut self, media: &'static str, schema: Value) -> Self {
        self.body = Some((media, schema));
        self
    }

    fn maybe(mut self, media: &'static str, schema: Value) -> Self {
        (self.body, self.bare) = (Some((media, schema)), true);
        self
    }

    fn answers(mut self, status: u16, description: &'static str, content: Content) -> Self {
        self.answers.push((status, description, content));
        self
    }

    fn stamped(mut self, headers: &'static [&'static str]) -> Self {
        self.stamped = headers;
        self
    }

    fn fails(mut self, codes: &[&'static [Code]]) -> Self {
        self.codes.extend_from_slice(codes);
        self
    }
}

fn shape(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn bytes() -> Value {
    json!({ "type": "string", "format": "binary" })
}

fn text() -> Value {
    json!({ "type": "string" })
}

/// Returns the operations of a server with keys and locks, or of one with another state machine.
pub(crate) fn all(has_keys: bool) -> Vec<Operation> {
    let mut all = keys::one_key();
    all.extend(keys::keys());
    all.push(changes::follow());
    all.extend(past::all());
    all.extend(if has_keys { posted::all() } else { posted::of_machine() });
    all.push(posted::acknowledge());
    all.extend(sessions::all());
    all.extend(locks::all());
    all.extend(views::all());
    all.extend(tools::all());
    all.extend(quotas::all());
    all.extend(auth::all());
    all.extend(views::pages());
    all.retain(|operation| has_keys || !is_of_keys(operation.path));
    all
}
