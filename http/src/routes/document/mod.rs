//! `/v1/kv?prefix=…&format=…`: the keys of a prefix as one configuration file.
//!
//! `read` renders a document from one state, and `import` turns one into puts. The formats
//! themselves are in `copycat_document`.

mod body;
pub(super) mod import;
pub(super) mod read;
mod text;

use crate::extract::params::Params;
use crate::problem::Problem;
use copycat_document::Format;

/// The maximum number of keys in a document.
const KEYS: usize = 100_000;

/// Returns the document's prefix. An empty one may come from a variable that is not set.
fn prefix(params: &Params) -> Result<Vec<u8>, Problem> {
    let prefix = copycat_document::folder(params.bytes("prefix").unwrap_or_default());
    if prefix.is_empty() && !params.flag("all")? {
        let detail = "an empty prefix, or none, matches every key: confirm with all=true";
        return Err(Problem::bad_request("all", detail));
    }
    Ok(prefix)
}

/// Returns the format that the parameter names, if a file can have it.
fn format(params: &Params) -> Option<Format> {
    Some(match params.bytes("format")? {
        b"json" => Format::Json,
        b"yaml" => Format::Yaml,
        b"toml" => Format::Toml,
        b"env" => Format::Env,
        b"properties" => Format::Properties,
        _ => return None,
    })
}
