//! The options of automatic backups.

use super::values::{duration, expanded};
use clap::Args;
use copycat::backup::archive::Location;
use copycat::server::Builder;
use copycat::store::Store;
use std::time::Duration;

#[derive(Args)]
#[command(next_help_heading = "Automatic backups")]
pub(in crate::cli) struct Backups {
    /// Directory or `s3://BUCKET/PREFIX` for backups; one of the members that have this option
    /// takes and verifies each
    #[arg(long, value_name = "TARGET", value_parser = location)]
    backup_to: Option<Location>,
    /// Interval between backups; the shortest among the members applies
    #[arg(long, value_name = "TIME", default_value = "1h", requires = "backup_to",
        value_parser = interval)]
    backup_every: Duration,
    /// Number of this cluster's backups that stay at the target
    #[arg(long, value_name = "N", default_value_t = 24, requires = "backup_to",
        value_parser = clap::value_parser!(u16).range(1..))]
    backup_keep: u16,
}

fn location(text: &str) -> Result<Location, String> {
    Ok(match text.parse()? {
        Location::Directory(path) => Location::Directory(expanded(path)),
        bucket => bucket,
    })
}

fn interval(text: &str) -> Result<Duration, String> {
    let sane = Duration::from_secs(1)..=Duration::from_secs(365 * 24 * 3600);
    Some(duration(text)?).filter(|time| sane.contains(time)).ok_or_else(|| "give 1s to 365d".into())
}

impl Backups {
    pub(in crate::cli) fn apply(&self, server: Builder<Store>) -> Builder<Store> {
        match self.backup_to.clone() {
            Some(to) => server.backups(to, self.backup_every, self.backup_keep.into()),
            None => server,
        }
    }
}
