//! `copycat add`, `touch`

use super::keys::{Condition, Writer, key};
use crate::cli::http::client::Call;
use crate::cli::http::lease;
use crate::cli::http::range::PATH;
use crate::cli::{Failure, Target, duration};
use clap::Args;
use copycat_api::keys::{Added, Touched};
use std::ffi::OsString;
use std::time::Duration;

#[derive(Args)]
#[command(
    after_help = "The key's value must be a whole number; a key that does not exist counts as 0. \
                  Prints the sum.\n\nExamples:\n  copycat add visitors 1\n  copycat add stock \
                  -3\n  copycat add requests/10.0.0.7 1 --ttl 1m"
)]
pub(in crate::cli) struct Add {
    key: OsString,
    /// Number to add
    #[arg(allow_negative_numbers = true)]
    by: i64,
    /// Time after which the key is deleted, unless it has a TTL or a session already
    #[arg(long, value_parser = duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
#[command(
    after_help = "Value and version of the key stay. The exit code is 3 if there is no such \
                  key.\n\nExample:\n  copycat touch services/web --ttl 30s"
)]
pub(in crate::cli) struct Touch {
    key: OsString,
    /// Time after which the key is deleted, from now on
    #[arg(long, value_parser = duration)]
    ttl: Duration,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

impl Add {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let headers = self.condition.header().into_iter().collect();
        let mut query = self.writer.parameters();
        query.extend([key(self.key), ("add", self.by.to_string().into_bytes())]);
        query.extend(self.ttl.map(|ttl| ("ttl", lease::text(ttl).into_bytes())));
        let call = Call { query, headers, ..Call::new("POST", PATH) };
        let answer = self.target.client().call(&call)?.expect(&[200])?.received::<Added<'_>>()?;
        self.target.print_done(&answer, |answer| answer.value.to_string())
    }
}

impl Touch {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let headers = self.condition.header().into_iter().collect();
        let mut query = self.writer.parameters();
        let ttl = lease::text(self.ttl).into_bytes();
        query.extend([key(self.key), ("touch", b"true".to_vec()), ("ttl", ttl)]);
        let call = Call { query, headers, ..Call::new("POST", PATH) };
        let answer = self.target.client().call(&call)?.expect(&[200])?.received::<Touched<'_>>()?;
        self.target.print_done(&answer, |answer| format!("version {}", answer.version))
    }
}
