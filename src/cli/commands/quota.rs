//! `copycat quota`

use super::cluster::quota_usage::{self, PATH};
use crate::cli::http::client::{Call, Client};
use crate::cli::http::received::Received;
use crate::cli::{Failure, Format, Target, size};
use clap::{ArgGroup, Args, Subcommand};
use copycat_api::quotas::{PrefixQuota, QuotaChanged, Quotas};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "A write that would grow beyond a quota is refused with 507. Reads, \
                  deletes, releases and keep-alives continue. The memory quota is a quarter of \
                  the smallest voter's --available-memory. Values from 1 KiB do not count towards \
                  it, but towards the disk quota, which `copycat doctor` checks.\n\n\
                  Examples:\n  copycat quota\n  copycat quota set --bytes 2GiB")]
pub(in crate::cli) struct Quota {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    common: Common,
}

#[derive(Subcommand)]
enum Command {
    /// Prints all quotas and their usage (the default)
    #[command(alias = "list", after_help = "Example:\n  copycat quota show")]
    Show(Common),
    /// Sets a quota
    Set(Set),
    /// Removes a quota
    #[command(alias = "delete")]
    Remove(Remove),
}

#[derive(Args)]
struct Common {
    #[command(flatten)]
    target: Target,
    /// Short for --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
}

impl Common {
    fn target(self) -> Target {
        if self.json { Target { output: Format::Json, ..self.target } } else { self.target }
    }
}

#[derive(Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
#[command(
    after_help = "Examples:\n  copycat quota set --bytes 2GiB\n  copycat quota set --prefix \
                  app/ --bytes 64MiB --keys 10000\n  copycat quota set --sessions 100 --for-token \
                  web"
)]
struct Set {
    /// Limit only the keys with this prefix; a limit that is left out stays as it is
    #[arg(long)]
    prefix: Option<OsString>,
    /// Maximum size of keys and values, such as 64MiB or 1.5GB
    #[arg(long, group = "limit", value_name = "SIZE", value_parser = size)]
    bytes: Option<u64>,
    /// Maximum number of keys with the prefix
    #[arg(long, group = "limit", value_name = "N", requires = "prefix")]
    keys: Option<u64>,
    /// Maximum number of open sessions of each token
    #[arg(long, group = "limit", value_name = "N")]
    #[arg(conflicts_with_all = ["prefix", "bytes", "keys"])]
    sessions: Option<u64>,
    /// Limit only the sessions of the token with this name
    #[arg(long, value_name = "NAME", conflicts_with_all = ["prefix", "bytes", "keys"])]
    for_token: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
#[command(
    after_help = "Examples:\n  copycat quota remove --bytes\n  copycat quota remove --prefix \
                  app/"
)]
struct Remove {
    /// Both limits of this prefix
    #[arg(long, group = "limit", conflicts_with_all = ["bytes", "sessions", "for_token"])]
    prefix: Option<OsString>,
    /// The limit on the size of all keys and values
    #[arg(long, group = "limit", conflicts_with_all = ["sessions", "for_token"])]
    bytes: bool,
    /// The limit on the sessions of each token
    #[arg(long, group = "limit")]
    sessions: bool,
    /// The limit on the sessions of the token with this name
    #[arg(long, group = "limit", value_name = "NAME")]
    for_token: Option<String>,
    #[command(flatten)]
    common: Common,
}

fn send<T: DeserializeOwned>(client: &Client, call: &Call<'_>) -> Result<Received<T>, Failure> {
    client.call(call)?.expect(&[200])?.received()
}

impl Quota {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command.unwrap_or(Command::Show(self.common)) {
            Command::Show(common) => {
                let target = common.target();
                target.print(&send(&target.client(), &Call::new("GET", PATH))?, quota_usage::table)
            }
            Command::Set(set) => set.run(),
            Command::Remove(remove) => remove.run(),
        }
    }
}

impl Set {
    fn run(self) -> Result<(), Failure> {
        let target = self.common.target();
        let client = target.client();
        let mut new = json!({ "bytes": self.bytes, "keys": self.keys, "sessions": self.sessions });
        if let Some(name) = self.for_token {
            new["token"] = name.into();
        }
        if let Some(prefix) = self.prefix {
            let (prefix, encoding) = copycat_api::text::owned(prefix.as_bytes());
            new["prefix"] = json!(prefix);
            if let Some(encoding) = encoding {
                new["prefix_encoding"] = json!(encoding);
            }
            let quotas = send::<Quotas>(&client, &Call::new("GET", PATH))?;
            let is_same =
                |old: &&PrefixQuota| old.prefix == prefix && old.prefix_encoding == encoding;
            if let Some(old) = quotas.prefixes.iter().find(is_same) {
                new["bytes"] = self.bytes.or(old.bytes.limit).into();
                new["keys"] = self.keys.or(old.keys.limit).into();
            }
        }
        let body = Some(new.to_string().into_bytes());
        let done = send::<QuotaChanged>(&client, &Call { body, ..Call::new("PUT", PATH) })?;
        target.print_done(&done, |done| format!("quota set at index {}", done.index))
    }
}

impl Remove {
    fn run(self) -> Result<(), Failure> {
        let named = match (self.prefix, self.for_token) {
            (Some(prefix), _) => ("prefix", prefix.into_vec()),
            (_, Some(name)) => ("token", name.into_bytes()),
            _ => (if self.bytes { "bytes" } else { "sessions" }, b"true".to_vec()),
        };
        let target = self.common.target();
        let query = vec![named];
        let done =
            send::<QuotaChanged>(&target.client(), &Call { query, ..Call::new("DELETE", PATH) })?;
        target.print_done(&done, |done| format!("quota removed at index {}", done.index))
    }
}
