//! `copycat cluster level`

use crate::cli::http::client::{Call, Client};
use crate::cli::http::received::Received;
use crate::cli::{Failure, Target};
use clap::Args;
use copycat_api::cluster;
use copycat_api::server::ServerView;
use serde::de::DeserializeOwned;
use serde_json::json;

const PATH: &str = "/v1/cluster/level";

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat cluster level\n  copycat cluster level --finalize")]
pub(super) struct Level {
    /// Feature level to set; a lower one lets servers go back to the release before
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    level: Option<u32>,
    /// Put the level in use (by default the newest), which turns its fixes on; it can then never be
    /// lowered
    #[arg(long)]
    finalize: bool,
    #[command(flatten)]
    target: Target,
}

fn get<T: DeserializeOwned>(client: &Client, path: &'static str) -> Result<T, Failure> {
    client.call(&Call::new("GET", path))?.expect(&[200])?.parse()
}

/// Returns the feature level with its details, if the server tells them.
pub(super) fn details(client: &Client) -> Option<cluster::Level> {
    get(client, PATH).ok()
}

/// Returns the remark for a level that is not in use yet.
pub(super) fn pending(level: u64, details: &cluster::Level) -> String {
    let used = details.used;
    match &details.finalizes_at {
        Some(at) => format!(" (not finalized until {at}, {used} is in use)"),
        None if used < level => {
            format!(" (not finalized, {used} is in use: see copycat cluster level --finalize)")
        }
        None => String::new(),
    }
}

fn line(level: &cluster::Level) -> String {
    let held = if level.held { " (held)" } else { "" };
    format!("feature level {}{held}{}", level.level, pending(level.level, level))
}

impl Level {
    pub(super) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let level = match self.level {
            Some(level) => level.into(),
            None if self.finalize => get::<ServerView>(&client, "/v1/server")?.supported_level,
            None => return self.target.print(&get::<Received<_>>(&client, PATH)?, line),
        };
        let request = json!({ "level": level, "finalize": self.finalize });
        let body = Some(request.to_string().into_bytes());
        let answer = client.call(&Call { body, ..Call::new("PUT", PATH) })?;
        self.target.print_done(&answer.expect(&[200])?.received()?, line)
    }
}
