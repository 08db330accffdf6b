//! The commands that `/v1/commands` does not take, as the log shows them. The form follows from the
//! names of a command's variant and fields, so a new command needs no code here.

use copycat_api::text;
use copycat_protocol::store::Command;
use copycat_protocol::store::history::{self, Scope, Undo};
use copycat_protocol::store::import::Import;
use copycat_protocol::store::quotas::Quota;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

/// The fields that hold bytes, which serde does not tell from a list of numbers.
const BYTES: [&str; 6] = ["key", "lock", "prefix", "start", "end", "value"];

/// A command that `/v1/commands` does not take. Later releases may add names and arguments.
#[derive(Serialize, ToSchema)]
pub(crate) struct ExtendedCommand {
    /// The command's name, such as `set_quota`.
    name: String,
    #[schema(value_type = Object)]
    arguments: Map<String, Value>,
}

impl From<&Command> for ExtendedCommand {
    fn from(command: &Command) -> Self {
        let tagged = match command {
            Command::History(command) => of_history(command),
            Command::Etcd(command) => super::etcd::command(command),
            Command::Import(Import { range, puts, prune, unchanged_since }) => json!({ "import": {
                "prefix": range.prefix,
                "keys": puts.len(),
                "prune": prune,
                "unchanged_since": unchanged_since,
            } }),
            other => json!(other),
        };
        let (variant, fields) = match tagged {
            Value::Object(tagged) => tagged.into_iter().next().unwrap_or_default(),
            unit => (unit.as_str().unwrap_or_default().into(), json!({})),
        };
        let fields = if let Command::SetQuota(quota) = command { of_quota(quota) } else { fields };
        let mut arguments = match fields {
            Value::Object(named) => named,
            unnamed => Map::from_iter([("argument".into(), unnamed)]),
        };
        for field in BYTES {
            let Some(Ok(bytes)) = arguments.get(field).map(Vec::deserialize) else { continue };
            let (text, encoding) = text::owned(&bytes);
            arguments.insert(field.into(), text.into());
            arguments.extend(encoding.map(|it| (format!("{field}_encoding"), json!(it))));
        }
        let mut name = String::new();
        for letter in variant.chars() {
            name.extend((letter.is_ascii_uppercase() && !name.is_empty()).then_some('_'));
            name.push(letter.to_ascii_lowercase());
        }
        Self { name, arguments }
    }
}

/// Returns the fields of a quota by the names that `/v1/quotas` uses.
fn of_quota(quota: &Quota) -> Value {
    match quota {
        Quota::Bytes(bytes) => json!({ "bytes": bytes }),
        Quota::Prefix { prefix, bytes, keys } => {
            json!({ "prefix": prefix, "bytes": bytes, "keys": keys })
        }
        Quota::Sessions { token: None, most } => json!({ "sessions": most }),
        Quota::Sessions { token, most } => json!({ "token": token, "sessions": most }),
    }
}

/// Returns a command on the history by the names that its route uses.
fn of_history(command: &history::Command) -> Value {
    use history::Command as C;
    match command {
        C::Undo(Undo { range, scope }) => {
            let mut fields = match scope {
                Scope::Index(index) => json!({ "index": index }),
                Scope::Revive(index) => json!({ "index": index, "revive": true }),
                Scope::Indexes(indexes) => json!({ "indexes": indexes }),
                Scope::Unchanged(indexes) => json!({ "indexes": indexes, "skip_changed": true }),
                Scope::To { index, unchanged_since } => {
                    json!({ "to": index, "unchanged_since": unchanged_since })
                }
            };
            fields["prefix"] = json!(range.prefix);
            fields["start"] = json!(Some(&range.start).filter(|start| !start.is_empty()));
            fields["end"] = json!(range.end);
            json!({ "undo": fields })
        }
        C::Compact(index) => json!({ "compact": { "index": index } }),
        C::SetBudget(bytes) => json!({ "set_history_bytes": { "bytes": bytes } }),
        C::SetDefaultBudget(bytes) => json!({ "set_default_history_bytes": { "bytes": bytes } }),
        C::Clear => json!("clear_history"),
        C::Forget(index) => json!({ "forget_history": { "index": index } }),
        C::CompactKey { key, oldest } => json!({ "compact": { "index": oldest, "key": key } }),
        C::SetLag { .. } | C::Blank { .. } | C::Blanked(_) => json!(command),
    }
}
