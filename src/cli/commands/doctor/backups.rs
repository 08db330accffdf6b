//! The age of the last good backup, and of the changes that no target has.

use super::Finding;
use crate::cli::commands::cluster::backups::{read, summary};
use crate::cli::http::client::Client;

const REMEDY: &str = "check that a member with --backup-to runs, and can write to its target";
const RECIPIENTS: &str = "give every server with this target the same --backup-recipient";
const LIFECYCLE: &str = concat!(
    r#"give the bucket the lifecycle rule {"Status":"Enabled","Filter":{"Prefix":"PREFIX/"},"#,
    r#""NoncurrentVersionExpiration":{"NoncurrentDays":1},"#,
    r#""Expiration":{"ExpiredObjectDeleteMarker":true}}, and let the servers read its lifecycle"#,
);

pub(super) fn finding(client: &Client) -> Finding {
    match read(client) {
        Ok(Some(it)) if it.shipping_failures.iter().any(|failure| failure.lacks_recipient) => {
            Finding::fault("backups", summary(&it), RECIPIENTS)
        }
        Ok(Some(it)) if it.overdue || it.behind => Finding::fault("backups", summary(&it), REMEDY),
        Ok(Some(it))
            if it.failure.is_some() || it.last.is_none() || !it.shipping_failures.is_empty() =>
        {
            Finding::advice("backups", summary(&it), REMEDY)
        }
        Ok(Some(it)) if it.versioned => {
            let kept = "the bucket is versioned, so pruned files stay, with their old secrets";
            Finding::advice("backups", format!("{}; {kept}", summary(&it)), LIFECYCLE)
        }
        Ok(Some(it)) => Finding::ok("backups", summary(&it)),
        Ok(None) => Finding::skipped("backups", "no member has --backup-to"),
        Err(failure) => Finding::skipped("backups", failure.text),
    }
}
