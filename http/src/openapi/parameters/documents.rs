//! The parameters with which `/v1/kv` reads and imports documents.

use super::{Meaning, flag, from_one, number};
use serde_json::json;

pub(super) fn parameter(name: &str, operation: &str) -> Option<Meaning> {
    Some(match (name, operation) {
        ("format", "list_keys") => (
            "Returns the keys with the prefix as one document, without the ephemeral ones.",
            json!({ "type": "string", "enum": ["json", "yaml", "env"] }),
        ),
        ("format", "put_named_key") => (
            "Imports the body, which has this format. `puts` is a JSON array of the puts of \
             `/v1/commands`, with whole keys.",
            json!({ "type": "string",
                "enum": ["json", "yaml", "toml", "env", "properties", "puts"] }),
        ),
        ("prefix", "put_named_key") => (
            "With `format`: the prefix of the keys. A word gets a slash, so `app` means `app/`.",
            json!({ "type": "string", "maxLength": 4096 }),
        ),
        ("prune", _) => {
            ("Also deletes the keys that the body lacks, except for ephemeral ones.", flag())
        }
        ("dry_run", "put_named_key") => ("Changes nothing, and returns the differences.", flag()),
        ("unchanged_since", _) => (
            "Fails with 412 if a key with the prefix has changed after this index, such as that \
             of a dry run. Fails with 410 if the history can no longer tell.",
            number(),
        ),
        ("create", _) => ("Leaves the keys that exist as they are.", flag()),
        ("document", _) => ("The document to import from a file that has several.", from_one()),
        ("allow_empty", "list_keys") => {
            ("With `format`: a prefix without keys gives an empty document, and not 404.", flag())
        }
        ("allow_empty", _) => ("Confirms that a body without keys is to prune all.", flag()),
        _ => return None,
    })
}
