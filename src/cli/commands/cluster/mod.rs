//! `copycat cluster`: shows a cluster, and changes its members, its settings and its feature level
//! over HTTP. `backups`, `disks`, `usage`, `view` and `zones` turn responses into text.

pub(super) mod backups;
mod change;
pub(in crate::cli) mod disks;
mod level;
pub(super) mod quota_usage;
mod settings;
mod status;
mod view;
pub(in crate::cli) mod zones;

use crate::cli::Failure;
use clap::{Args, Subcommand};
pub(in crate::cli) use status::Status;
pub(in crate::cli) use view::{cell, columns, optional_cell};

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat cluster status\n  copycat cluster transfer 2")]
pub(in crate::cli) struct Cluster {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Prints the members, the leader and the progress of each member
    Status(Status),
    /// Makes a member active or passive; an active member votes as soon as it has caught up
    Promote(change::Promote),
    /// Makes a member passive or reserve, so that it no longer votes
    Demote(change::Demote),
    /// Removes a member, dead or alive; a running one stops
    Remove(change::Remove),
    /// Removes the server at the endpoint, which then stops
    Leave(change::Leave),
    /// Transfers leadership to another member
    Transfer(change::Transfer),
    /// Sets the priority of a member as a leader
    Priority(change::Priority),
    /// Prints or changes the settings that all members share, such as the election timeout
    Settings(Box<settings::Settings>),
    /// Prints or sets the feature level, or finalizes it after an upgrade
    Level(level::Level),
}

impl Cluster {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command {
            Command::Status(c) => c.run(),
            Command::Promote(c) => c.run(),
            Command::Demote(c) => c.run(),
            Command::Remove(c) => c.run(),
            Command::Leave(c) => c.run(),
            Command::Transfer(c) => c.run(),
            Command::Priority(c) => c.run(),
            Command::Settings(c) => c.run(),
            Command::Level(c) => c.run(),
        }
    }
}
