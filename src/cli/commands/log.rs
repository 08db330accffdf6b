//! `copycat log`

use crate::cli::http::client::Call;
use crate::cli::{Failure, Target};
use clap::{Args, Subcommand, ValueEnum};
use copycat_api::snapshots::Compaction;

#[derive(Args)]
#[command(after_help = "Example:\n  copycat log compact")]
pub(in crate::cli) struct Log {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Compacts the log of the server at the endpoint
    Compact(Compact),
}

impl Log {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command {
            Command::Compact(c) => c.run(),
        }
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    /// Only the files for which compaction is most worthwhile
    Minor,
    /// Everything at or below the snapshot, including tombstones
    Major,
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat snapshot take && copycat log compact --kind major")]
struct Compact {
    /// Extent of the compaction
    #[arg(long, value_enum, default_value = "minor")]
    kind: Kind,
    #[command(flatten)]
    target: Target,
}

impl Compact {
    fn run(self) -> Result<(), Failure> {
        let kind = match self.kind {
            Kind::Minor => "minor",
            Kind::Major => "major",
        };
        let call = Call {
            body: Some(serde_json::json!({ "kind": kind }).to_string().into_bytes()),
            ..Call::new("POST", "/v1/log/compactions")
        };
        let done =
            self.target.client().maintain(&call)?.expect(&[200])?.received::<Compaction>()?;
        self.target.print_done(&done, |done| {
            let before = done.bytes_before;
            let after = done.bytes_after;
            let files = done.segments;
            if done.compacted {
                format!("{kind}: from {before} to {after} bytes, in {files} files")
            } else {
                format!("{kind}: nothing to compact below the latest snapshot")
            }
        })
    }
}
