//! The schemas of the JSON shapes.

use super::{errors, parameters};
use crate::table::{Route, Table};
use serde_json::{Map, Value, json};

/// Returns the schemas by name, including those that others refer to: for a server with keys and
/// locks, or for one with another state machine.
pub(super) fn all(table: &Table, has_keys: bool) -> Value {
    let mut schemas = Vec::new();
    table
        .routes()
        .iter()
        .flat_map(Route::shapes)
        .flat_map(|it| &it.types)
        .for_each(|add| add(&mut schemas));
    schemas.sort_by(|(a, _), (b, _)| a.cmp(b));
    let named = |(name, schema)| (name, serde_json::to_value(schema).unwrap_or_default());
    let mut all: Map<String, Value> = schemas.into_iter().map(named).collect();
    all.values_mut().for_each(unsigned);
    all.values_mut().for_each(describe_in_place);
    name_events(&mut all);
    if has_keys {
        add_history(&mut all);
    } else {
        let command = json!({ "description": "What a command says, as serde has it; null: the \
                                              entry is none." });
        all["Entry"]["properties"]["command"] = command;
    }
    merge_flattened(&mut all, "ClusterReport");
    all.insert("Problem".into(), errors::schema());
    all.into()
}

/// Describes the fields of the history that cannot be derived from their shapes.
fn add_history(all: &mut Map<String, Value>) {
    let number = json!({ "type": "integer", "format": "uint64", "minimum": 0 });
    all["QueryRequest"]["properties"]["at"] = json!({
        "description": parameters::AT,
        "oneOf": [number, { "type": "string", "enum": ["now"] }],
    });
}

/// Gives each type of event a schema of its own, with its tag among its fields. Some generators of
/// clients cannot read the derived `allOf` within a `oneOf`.
fn name_events(all: &mut Map<String, Value>) {
    let mut variants = all["Event"]["oneOf"].take();
    let mut named = Vec::new();
    for variant in variants.as_array_mut().into_iter().flatten() {
        let fields = variant["allOf"][0]["$ref"].as_str().and_then(|at| at.rsplit('/').next());
        let Some(mut schema) = fields.and_then(|name| all.get(name)).cloned() else { continue };
        let tag = variant["allOf"][1]["properties"]["type"].take();
        let words = tag["enum"][0].as_str().unwrap_or("other").split('_').chain(["event"]);
        let name: String = words.map(|word| word[..1].to_uppercase() + &word[1..]).collect();
        schema["properties"]["type"] = tag;
        schema["description"] = variant["description"].take();
        if let Some(required) = schema["required"].as_array_mut() {
            required.push("type".into());
        }
        *variant = json!({ "$ref": format!("#/components/schemas/{name}") });
        named.push((name, schema));
    }
    all["Event"]["oneOf"] = variants;
    all.extend(named);
}

/// Changes the format of unsigned numbers. Derived schemas treat them as signed with a minimum, but
/// they have one bit more.
fn unsigned(schema: &mut Value) {
    match schema {
        Value::Object(map) => {
            let is_long = map.get("format").is_some_and(|format| format == "int64");
            if is_long && map.contains_key("minimum") {
                map.insert("format".into(), "uint64".into());
            }
            map.values_mut().for_each(unsigned);
        }
        Value::Array(list) => list.iter_mut().for_each(unsigned),
        _ => {}
    }
}

/// Moves the description of an inlined field into its schema. Derived schemas give it one of the
/// type `object`, which no number or text satisfies.
fn describe_in_place(schema: &mut Value) {
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for field in fields.into_iter().flat_map(Map::values_mut) {
        if let Some([own, about]) = field.get("allOf").and_then(Value::as_array).map(Vec::as_slice)
        {
            let mut merged = own.clone();
            merged["description"] = about["description"].clone();
            *field = merged;
        }
    }
}

/// Makes one object of a type that has the fields of another beside its own. Generators of clients
/// do not all understand `allOf`.
fn merge_flattened(all: &mut Map<String, Value>, name: &str) {
    let parts = all[name]["allOf"].take();
    let base = parts[0]["$ref"].as_str().and_then(|at| at.rsplit('/').next()).unwrap_or_default();
    let mut merged = all[base].clone();
    merged["description"] = all[name]["description"].take();
    for (field, schema) in parts[1]["properties"].as_object().into_iter().flatten() {
        merged["properties"][field] = schema.clone();
    }
    if let (Some(required), Some(own)) =
        (merged["required"].as_array_mut(), parts[1]["required"].as_array())
    {
        required.extend_from_slice(own);
    }
    all[name] = merged;
}
