//! The schemas of the JSON shapes.

use super::{errors, parameters};
use crate::json;
use crate::status::{ClusterView, ServerView, SettingsView};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;

/// Returns the schemas by name, including those that others refer to: for a server with keys and
/// locks, or for one with another state machine.
pub(super) fn all(has_keys: bool) -> Value {
    let mut schemas = Vec::new();
    add::<json::Written<'_>>(&mut schemas);
    add::<json::Deleted<'_>>(&mut schemas);
    add::<json::DeletedMany<'_>>(&mut schemas);
    add::<json::Added<'_>>(&mut schemas);
    add::<json::Touched<'_>>(&mut schemas);
    add::<json::Count>(&mut schemas);
    add::<json::Key<'_>>(&mut schemas);
    add::<json::Page<'_>>(&mut schemas);
    add::<json::ChangePage<'_>>(&mut schemas);
    add::<json::Transaction>(&mut schemas);
    add::<json::TransactionAnswer<'_>>(&mut schemas);
    add::<json::CommandRequest>(&mut schemas);
    add::<json::CommandAnswer<'_>>(&mut schemas);
    add::<json::QueryRequest>(&mut schemas);
    add::<json::QueryAnswer<'_>>(&mut schemas);
    add::<json::MachineCommand>(&mut schemas);
    add::<json::MachineQuery>(&mut schemas);
    add::<json::MachineAnswer<'_>>(&mut schemas);
    add::<json::Log>(&mut schemas);
    add::<json::Entries>(&mut schemas);
    add::<json::NewSession>(&mut schemas);
    add::<json::Begun>(&mut schemas);
    add::<json::Session<'_>>(&mut schemas);
    add::<json::Sessions<'_>>(&mut schemas);
    add::<json::Acknowledged>(&mut schemas);
    add::<json::Alive>(&mut schemas);
    add::<json::Ended>(&mut schemas);
    add::<json::Watch>(&mut schemas);
    add::<json::Watching>(&mut schemas);
    add::<json::Unwatched>(&mut schemas);
    add::<json::Events<'_>>(&mut schemas);
    add::<json::FeedPage<'_>>(&mut schemas);
    add::<json::HistoryPage>(&mut schemas);
    add::<json::FramePage>(&mut schemas);
    add::<json::limits::Limits>(&mut schemas);
    add::<json::top::Top>(&mut schemas);
    add::<json::top::TopSizes>(&mut schemas);
    add::<json::documents::Document>(&mut schemas);
    add::<json::documents::ParsedDocument>(&mut schemas);
    add::<json::documents::ImportResult<'_>>(&mut schemas);
    add::<json::SlowRequests>(&mut schemas);
    add::<json::ClusterReport>(&mut schemas);
    add::<json::Dashboard>(&mut schemas);
    add::<json::DashboardDelta<'_>>(&mut schemas);
    add::<json::Held<'_>>(&mut schemas);
    add::<json::Queued<'_>>(&mut schemas);
    add::<json::Lock<'_>>(&mut schemas);
    add::<json::Locks<'_>>(&mut schemas);
    add::<json::Released>(&mut schemas);
    add::<json::Revoked>(&mut schemas);
    add::<json::Dismissed>(&mut schemas);
    add::<ClusterView>(&mut schemas);
    add::<json::cluster::Placement>(&mut schemas);
    add::<ServerView>(&mut schemas);
    add::<crate::backend::BackupStatus>(&mut schemas);
    add::<crate::backend::DiskUsage>(&mut schemas);
    add::<crate::backend::Damage>(&mut schemas);
    add::<crate::backend::DamagedKey>(&mut schemas);
    add::<SettingsView>(&mut schemas);
    add::<json::NewSettings>(&mut schemas);
    add::<json::NewMemberType>(&mut schemas);
    add::<json::NewPriority>(&mut schemas);
    add::<json::Level>(&mut schemas);
    add::<json::NewLevel>(&mut schemas);
    add::<json::NewLeader>(&mut schemas);
    add::<json::Leading>(&mut schemas);
    add::<json::NewCompaction>(&mut schemas);
    add::<json::Compaction>(&mut schemas);
    add::<json::Snapshot>(&mut schemas);
    add::<json::auth::AuthSwitch>(&mut schemas);
    add::<json::auth::AuthSwitched>(&mut schemas);
    add::<json::auth::AuthChanged>(&mut schemas);
    add::<json::auth::NewRole>(&mut schemas);
    add::<json::auth::Roles>(&mut schemas);
    add::<json::tokens::NewToken>(&mut schemas);
    add::<json::tokens::CreatedToken>(&mut schemas);
    add::<json::tokens::Rotation>(&mut schemas);
    add::<json::tokens::RotatedToken>(&mut schemas);
    add::<json::tokens::Tokens>(&mut schemas);
    add::<json::issuers::NewIssuer>(&mut schemas);
    add::<json::issuers::Issuers>(&mut schemas);
    add::<json::auth::Principal>(&mut schemas);
    add::<json::quotas::Quotas>(&mut schemas);
    add::<json::quotas::NewQuota>(&mut schemas);
    add::<json::quotas::QuotaChanged>(&mut schemas);
    add::<json::past::HistoryExtent>(&mut schemas);
    add::<json::past::IndexAtTime>(&mut schemas);
    add::<json::past::VersionPage<'_>>(&mut schemas);
    add::<json::past::DiffPage<'_>>(&mut schemas);
    add::<json::undo::UndoRequest>(&mut schemas);
    add::<json::undo::Undoable>(&mut schemas);
    add::<json::undo::UndoResult>(&mut schemas);
    add::<json::undo::CompactRequest>(&mut schemas);
    add::<json::undo::CompactResult>(&mut schemas);
    add::<json::acknowledgements::Acknowledgement>(&mut schemas);
    add::<json::acknowledgements::AcknowledgementResult>(&mut schemas);
    schemas.sort_by(|(a, _), (b, _)| a.cmp(b));
    let named = |(name, schema)| (name, serde_json::to_value(schema).unwrap_or_default());
    let mut all: Map<String, Value> = schemas.into_iter().map(named).collect();
    all.values_mut().for_each(unsigned);
    all.values_mut().for_each(describe_in_place);
    name_events(&mut all);
    add_history(&mut all);
    add_zones(&mut all);
    let etcd = "The URL of the server's etcd port, if it has one. Only in `GET /v1/server`.";
    all["ServerView"]["properties"]["etcd"] = json!({ "type": "string", "description": etcd });
    all["ServerView"]["properties"]["disks"] =
        json!({ "type": "array", "items": { "$ref": "#/components/schemas/DiskUsage" } });
    all["ServerView"]["properties"]["round_trip_us"] = json!({
        "type": "object",
        "additionalProperties": { "type": "integer" },
        "description": "The microseconds of the last ping of each connected member, by its id. \
                        Only in `GET /v1/server`.",
    });
    all["ServerView"]["properties"]["backup"] =
        json!({ "$ref": "#/components/schemas/BackupStatus" });
    if !has_keys {
        let command = json!({ "description": "What a command says, as serde has it; null: the \
                                              entry is none." });
        all["Entry"]["properties"]["command"] = command;
    }
    let report = json::with_fields_of_cluster(all["ClusterReport"].take(), &all["ClusterView"]);
    all.insert("ClusterReport".into(), report);
    all.insert("Problem".into(), errors::schema());
    all.into()
}

/// Describes the fields of the history that cannot be derived from their shapes.
fn add_history(all: &mut Map<String, Value>) {
    let mut number = json!({ "type": "integer", "format": "uint64", "minimum": 0 });
    all["QueryRequest"]["properties"]["at"] = json!({
        "description": parameters::AT,
        "oneOf": [number, { "type": "string", "enum": ["now"] }],
    });
    number["description"] =
        "Size of the history of keys in bytes. Left out if this server knows of none.".into();
    all["SettingsView"]["properties"]["history_bytes"] = number;
}

/// Adds the fields that the released views of a cluster and of a member lack.
fn add_zones(all: &mut Map<String, Value>) {
    let placement = all.shift_remove("Placement").unwrap_or_default();
    for (name, field) in placement["properties"].as_object().into_iter().flatten() {
        all["MemberView"]["properties"][name] = field.clone();
    }
    all["ClusterView"]["properties"]["critical_zones"] = json!({
        "type": "array",
        "items": { "type": "string" },
        "description": "The zones whose loss would stop a cluster that spans several. Left out if \
                        there are none. The response to a change has no zones.",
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

fn add<T: ToSchema>(schemas: &mut Vec<(String, RefOr<Schema>)>) {
    schemas.push((T::name().into(), T::schema()));
    T::schemas(schemas);
}
