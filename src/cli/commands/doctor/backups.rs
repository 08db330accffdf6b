//! The age of the last good backup, and of the changes that no target has.

use super::Finding;
use crate::cli::commands::cluster::backups::{read, summary};
use crate::cli::http::client::Client;

const REMEDY: &str = "check that a member with --backup-to runs, and can write to its target";

pub(super) fn finding(client: &Client) -> Finding {
    match read(client) {
        Ok(Some(it)) if it.overdue || it.behind => Finding::fault("backups", summary(&it), REMEDY),
        Ok(Some(it))
            if it.failure.is_some() || it.last.is_none() || !it.shipping_failures.is_empty() =>
        {
            Finding::advice("backups", summary(&it), REMEDY)
        }
        Ok(Some(it)) => Finding::ok("backups", summary(&it)),
        Ok(None) => Finding::skipped("backups", "no member has --backup-to"),
        Err(failure) => Finding::skipped("backups", failure.text),
    }
}
