//! The commands for the history of keys: `copycat history`, `diff`, `undo` and `compact`. This file
//! has what they share, such as following the pages of a list.

mod compact;
mod diff;
mod from_backup;
mod old_version;
mod undo;
mod undo_hint;
mod versions;

use crate::cli::Failure;
use crate::cli::http::client::{Call, Client, number};
use crate::cli::http::moment::HISTORY;
use crate::cli::http::received::{HasList, Received};
use bytesize::ByteSize;
pub(in crate::cli) use compact::Compact;
use copycat_api::history::{DiffPage, HistoryExtent, VersionPage};
pub(in crate::cli) use diff::Diff;
use serde::de::DeserializeOwned;
use std::time::Duration;
pub(in crate::cli) use undo::Undo;
pub(super) use undo_hint::Deletion;
pub(in crate::cli) use versions::History;

/// The maximum number of items in a page.
const PAGE: u64 = 1000;

/// A page of a list of the history.
trait Page: HasList + DeserializeOwned {
    /// Returns the cursor of the next page.
    fn next(&self) -> Option<&str>;
}

impl Page for VersionPage<'static> {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }
}

impl Page for DiffPage<'static> {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }
}

/// Follows the cursors of a list. Returns its last page, with the items of all pages.
/// The size of the history bounds them.
fn join_pages<T: Page>(
    client: &Client,
    path: &str,
    query: &[(&'static str, Vec<u8>)],

    limit: u64,
) -> Result<Received<T>, Failure> {
    let mut all = Vec::new();
    let mut cursor = None;
    loop {
        let size = number("limit", PAGE.min(limit - all.len() as u64));
        let query = query.iter().cloned().chain([size]).chain(cursor).collect();
        let answer = client.call(&Call { query, ..Call::new("GET", path) })?;
        let mut page = answer.expect(&[200])?.received::<T>()?;
        all.append(&mut page.take_items());
        cursor = page.next().map(|next| ("cursor", next.as_bytes().to_vec()));
        if cursor.is_none() || all.len() as u64 >= limit {
            page.add_items(all);
            return Ok(page);
        }
    }
}

/// Reads the extent of the history, without waiting long for a leader.
pub(super) fn extent(client: &Client) -> Result<Received<HistoryExtent>, Failure> {
    let query = vec![("timeout", b"1s".to_vec())];
    client.call(&Call { query, ..Call::new("GET", HISTORY) })?.expect(&[200])?.received()
}

/// Formats the extent of the history in one line.
pub(super) fn summary(extent: &HistoryExtent) -> String {
    let HistoryExtent { oldest, age_ms, bytes, budget, .. } = *extent;
    if budget == 0 {
        return "off".into();
    }
    let age = humantime::format_duration(Duration::from_secs(age_ms / 1000));
    format!("oldest index {oldest}, age {age}, {} of {}", ByteSize(bytes), ByteSize(budget))
}
