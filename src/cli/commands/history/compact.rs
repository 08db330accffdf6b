//! `copycat compact`

use crate::cli::http::client::Call;
use crate::cli::{Failure, Target};
use clap::Args;
use serde_json::json;

#[derive(Args)]
#[command(after_help = "This applies to all keys, and cannot be undone. Current values stay. To \
    remove a secret, delete or replace it, and give the index of that change, which `copycat \
    history KEY` shows. Its bytes stay in the servers' files until each has compacted its log, \
    which it starts by itself, and in earlier backups.\n\nExample:\n  copycat compact 1234")]
pub(in crate::cli) struct Compact {
    /// Oldest index that stays readable
    index: u64,
    #[command(flatten)]
    target: Target,
}

impl Compact {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let body = Some(json!({ "index": self.index }).to_string().into_bytes());
        let call = Call { body, ..Call::new("POST", "/v1/compact") };
        let answer = self.target.client().call(&call)?.expect(&[200])?.json()?;
        self.target.print_done(&answer, |it| format!("oldest readable index: {}", it["oldest"]))
    }
}
