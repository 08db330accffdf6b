//! Random requests that follow the schemas of the OpenAPI document.

use crate::schema::{list, resolved};
use copycat_testkit::Rng;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// The depth of nesting from which a sample gets no optional parts.
const DEEP: usize = 9;

/// The public keys of the first two test vectors in RFC 8032.
const PUBLIC_KEYS: [&str; 2] =
    ["11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo", "PUAXw-hDiVqStwqnTRt-vJyYLM8uxJaMwM1V8Sr0Zgw"];

/// A parameter, a header, a body or one of its fields.
#[derive(Clone)]
pub(crate) struct Part {
    /// Its place in the request, as a JSON pointer.
    pub(crate) at: String,
    /// The name of its operation or shape, and its own.
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) schema: Value,
}

/// Returns the schema of an operation's requests: an object with `query`, `header` and `body`.
pub(crate) fn request_schema(operation: &Value) -> Value {
    let place = |place: &str| {
        let all = list(&operation["parameters"]).iter().filter(|it| it["in"] == place);
        let name = |it: &Value| it["name"].as_str().expect("a name").to_string();
        let fields: Map<_, _> = all.clone().map(|it| (name(it), it["schema"].clone())).collect();
        let required: Vec<_> = all.filter(|it| it["required"] == true).map(name).collect();
        json!({ "type": "object", "properties": fields, "required": required })
    };
    let mut fields = json!({ "query": place("query"), "header": place("header") });
    let mut required = vec!["query", "header"];
    let body = &operation["requestBody"];
    if let Some(content) = body["content"].as_object().and_then(|it| it.values().next()) {
        fields["body"] = content["schema"].clone();
        required.extend((body["required"] == true).then_some("body"));
    }
    json!({ "type": "object", "properties": fields, "required": required })
}

fn shape_of<'a>(schema: &'a Value, outer: &'a str) -> &'a str {
    schema["$ref"].as_str().and_then(|it| it.rsplit('/').next()).unwrap_or(outer)
}

fn alternatives(schema: &Value) -> Vec<&Value> {
    let all = ["oneOf", "anyOf"].iter().flat_map(|several| list(&schema[several]));
    all.filter(|it| it["type"] != "null").collect()
}

/// Adds the ids of all parts that a schema allows.
pub(crate) fn all_parts(schema: &Value, shape: &str, ids: &mut BTreeSet<String>) {
    let (shape, schema) = (shape_of(schema, shape), resolved(schema));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let is_new = ids.insert(format!("{shape}.{name}"));
        if is_new || field["$ref"].is_null() && field["type"] == "object" {
            all_parts(field, shape, ids);
        }
    }
    for inner in alternatives(schema).into_iter().chain(schema.get("items")) {
        all_parts(inner, shape, ids);
    }
}

fn is_of_type(schema: &Value, kind: &str) -> bool {
    schema["type"] == kind || list(&schema["type"]).contains(&json!(kind))
}

/// Returns valid values of a scalar. Text is also valid base64.
fn scalars(name: &str, schema: &Value) -> Value {
    let pattern = schema["pattern"].as_str().unwrap_or_default();
    let is = |kind: &str| is_of_type(schema, kind);
    match name {
        _ if schema["enum"] == json!(["true", "false", ""]) => json!(["true", "true", "false"]),
        _ if schema["enum"].is_array() => schema["enum"].clone(),
        _ if is("boolean") => json!([true, true, false]),
        "largest_entry"
        | "session_answer_bytes"
        | "session_event_bytes"
        | "idempotency_key_bytes" => {
            json!([100_000, 200_000])
        }
        "configuration" => json!([17, 18]),
        _ if is("integer") => json!([1, 2, 3]),
        "wait" => json!(["1ms", "2ms"]),
        "claims" => json!([{ "sub": "a" }, { "sub": "b" }]),
        "jwks" => PUBLIC_KEYS
            .iter()
            .map(|x| json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] }))
            .collect(),
        "url" => json!(["https://a.example", "https://b.example"]),
        "ttl" | "grace" | "election_timeout" | "idempotency_window" => json!(["2s", "3s"]),
        _ if pattern.contains("ms|s|") => json!(["2s", "3s"]),
        "If-Match" | "If-None-Match" => json!(["\"1\"", "\"9\"", "*"]),
        "time" => json!(["2020-01-01T00:00:00Z", "2021-01-01T00:00:00Z"]),
        "at" => json!(["1", "2"]),
        "add" => json!(["1", "-2"]),
        "cursor" => json!(["Anp6", "A3p6", "AgAAAAAAAAAB", "2"]),
        "name" => json!(["a", "b"]),
        "text" => json!(["a=1", "{}"]),
        _ => json!(["abcd", "bcde"]),
    }
}

pub(crate) struct Sampler {
    pub(crate) rng: Rng,
    /// The ids of the parts that have been tested. The others are chosen more often.
    pub(crate) tested: BTreeSet<String>,
    /// Two sessions that are open.
    pub(crate) sessions: [u64; 2],
    /// The fencing token that holds the lock `a`.
    pub(crate) token: u64,
}

impl Sampler {
    pub(crate) fn pick<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[usize::try_from(self.rng.below(all.len() as u64)).expect("an index")]
    }

    /// Returns a value for a part, and adds the parts within it.
    pub(crate) fn value(&mut self, of: &Part, parts: &mut Vec<Part>) -> Value {
        let outer = of.id.split('.').next().expect("a shape");
        let (shape, schema) = (shape_of(&of.schema, outer), resolved(&of.schema));
        let inner = |at, name: &str, schema: &Value| Part {
            at,
            id: format!("{shape}.{name}"),
            name: name.into(),
            schema: schema.clone(),
        };
        let is_deep = of.at.matches('/').count() >= DEEP;
        if let several @ [_, ..] = &alternatives(schema)[..] {
            let chosen = inner(of.at.clone(), &of.name, self.pick::<&Value>(several));
            return self.value(&chosen, parts);
        }
        if let Some(items) = schema.get("items") {
            let count = if is_deep { 0 } else { *self.pick(&[0, 1, 1, 1, 2]) };
            let item = |n| self.value(&inner(format!("{}/{n}", of.at), &of.name, items), parts);
            return (0..count).map(item).collect();
        }
        let Some(fields) = schema["properties"].as_object() else {
            let all = match &*of.name {
                "session" | "Copycat-Session" => json!(self.sessions),
                "token" if is_of_type(schema, "integer") => json!([self.token, 1, 2]),
                name => scalars(name, schema),
            };
            return self.pick(list(&all)).clone();
        };
        let mut object = Map::new();
        // An import needs so many parameters at once that chance alone would not bring them.
        let is_import = fields.contains_key("prune") && self.rng.chance(1, 2);
        for (name, field) in fields {
            let part = inner(format!("{}/{name}", of.at), name, field);
            let chances = if self.tested.contains(&part.id) { 2 } else { 3 };
            let is_wanted = !is_deep && self.rng.chance(chances, (fields.len() as u64).max(4) + 1);
            let is_wanted = is_wanted || is_import && matches!(&**name, "format" | "prefix");
            if is_wanted || list(&schema["required"]).contains(&json!(name)) {
                object.insert(name.clone(), self.value(&part, parts));
                parts.push(part);
            }
        }
        object.into()
    }
}
