//! The commands for the history of keys.

mod compact;
mod diff;
mod from_backup;
mod hint;
mod restore;
mod undo;
mod versions;

use crate::cli::Failure;
use crate::cli::http::client::{Call, Client, Query, number};
use crate::cli::http::moment::HISTORY;
use bytesize::ByteSize;
pub(in crate::cli) use compact::Compact;
pub(in crate::cli) use diff::Diff;
pub(super) use hint::Deletion;
use serde_json::Value;
use std::time::Duration;
pub(in crate::cli) use undo::Undo;
pub(in crate::cli) use versions::History;

/// The maximum number of items in a page.
const PAGE: u64 = 1000;

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Follows the cursors of a list. Returns its last page, with the items of all pages in `field`.
/// The size of the history bounds them.
fn join_pages(
    client: &Client,
    (path, query): (&str, Query),
    field: &str,
    limit: u64,
) -> Result<Value, Failure> {
    let (mut all, mut cursor) = (Vec::new(), None);
    loop {
        let size = number("limit", PAGE.min(limit - all.len() as u64));
        let query = query.iter().cloned().chain([size]).chain(cursor).collect();
        let answer = client.call(&Call { query, ..Call::new("GET", path) })?;
        let mut page = answer.expect(&[200])?.json()?;
        let found = page.get_mut(field).and_then(Value::as_array_mut);
        all.append(found.ok_or_else(|| Failure::new(format!("the answer has no {field}")))?);
        cursor = page["next"].as_str().map(|next| ("cursor", next.as_bytes().to_vec()));
        if cursor.is_none() || all.len() as u64 >= limit {
            page[field] = Value::Array(all);
            return Ok(page);
        }
    }
}

/// Reads the extent of the history, without waiting long for a leader.
pub(super) fn extent(client: &Client) -> Result<Value, Failure> {
    let query = vec![("timeout", b"1s".to_vec())];
    client.call(&Call { query, ..Call::new("GET", HISTORY) })?.expect(&[200])?.json()
}

/// Formats the extent of the history in one line.
pub(super) fn summary(extent: &Value) -> String {
    if extent["budget"] == 0 {
        return "off".into();
    }
    let [oldest, age, bytes, budget] =
        ["oldest", "age_ms", "bytes", "budget"].map(|field| extent[field].as_u64().unwrap_or(0));
    let age = humantime::format_duration(Duration::from_secs(age / 1000));
    format!("oldest index {oldest}, age {age}, {} of {}", ByteSize(bytes), ByteSize(budget))
}
