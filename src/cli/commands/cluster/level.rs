//! `copycat cluster level`

use super::cell;
use crate::cli::http::client::{Call, Client};
use crate::cli::{Failure, Target};
use clap::Args;
use serde_json::{Value, json};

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

fn get(client: &Client, path: &'static str) -> Result<Value, Failure> {
    client.call(&Call::new("GET", path))?.expect(&[200])?.json()
}

/// Returns the feature level with its details, or null if the server does not tell.
pub(super) fn details(client: &Client) -> Value {
    get(client, PATH).unwrap_or_default()
}

/// Returns the remark for a level that is not in use yet.
pub(super) fn pending(told: &Value) -> String {
    match (told["used"].as_u64(), told["finalizes_at"].as_str()) {
        (Some(used), Some(at)) => format!(" (not finalized until {at}, {used} is in use)"),
        (Some(used), None) if Some(used) < told["level"].as_u64() => {
            format!(" (not finalized, {used} is in use: see copycat cluster level --finalize)")
        }
        _ => String::new(),
    }
}

fn line(told: &Value) -> String {
    let (held, pending) = (if told["held"] == true { " (held)" } else { "" }, pending(told));
    format!("feature level {}{held}{pending}", cell(&told["level"]))
}

impl Level {
    pub(super) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let level = match self.level {
            Some(level) => level.into(),
            None if self.finalize => get(&client, "/v1/server")?["supported_level"].take(),
            None => return self.target.print(&get(&client, PATH)?, line),
        };
        let request = json!({ "level": level, "finalize": self.finalize });
        let body = Some(request.to_string().into_bytes());
        let answer = client.call(&Call { body, ..Call::new("PUT", PATH) })?;
        self.target.print_done(&answer.expect(&[200])?.json()?, line)
    }
}
