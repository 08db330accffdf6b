//! `copycat diff`

use super::join_pages;
use crate::cli::commands::keys::key;
use crate::cli::http::client::number;
use crate::cli::http::moment::Moment;
use crate::cli::http::range;
use crate::cli::output::{difference, out};
use crate::cli::{Failure, Format, Target};
use clap::Args;
use copycat_api::history::{DiffPage, KeyDifference};
use std::ffi::OsString;

#[derive(Args)]
#[command(after_help = "A line with - has a key and its value at --from, and a line with + at \
    --to. The media type follows if it differs. A long text gets a line with ~ and its key \
    instead, and then only its changed lines. Equal states print nothing; the exit code is 0 \
    either way.\n\nExamples:\n  copycat diff --prefix config/ --from 10m\n  copycat diff --key \
    greeting --from 17 --to 42")]
pub(in crate::cli) struct Diff {
    /// First state: an index, a time such as 2026-05-01T12:00:00Z, or an age such as 10m
    #[arg(long, value_name = "WHEN")]
    from: Moment,
    /// Second state [default: the current one]
    #[arg(long, value_name = "WHEN")]
    to: Option<Moment>,
    /// Compare only this key
    #[arg(long, conflicts_with_all = ["prefix", "start", "end"])]
    key: Option<OsString>,
    /// Compare only keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    /// Compare only this key and those after it
    #[arg(long, value_name = "KEY")]
    start: Option<OsString>,
    /// Compare only keys before this one
    #[arg(long, value_name = "KEY")]
    end: Option<OsString>,
    #[command(flatten)]
    target: Target,
}

impl Diff {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let mut query = match self.key {
            Some(name) => vec![key(name)],
            None => range::listed(range::bounds([self.prefix, self.start, self.end])),
        };
        query.push(number("from", self.from.index(&client)?));
        if let Some(to) = self.to {
            query.push(number("to", to.index(&client)?));
        }
        let answer = join_pages::<DiffPage<'_>>(&client, "/v1/diff", &query, u64::MAX)?;
        if self.target.output == Format::Json {
            return out::line(answer.json);
        }
        let lines = |it: &KeyDifference<'_>| difference::lines(it.from.as_ref(), it.to.as_ref());
        out::raw(answer.differences.iter().map(lines).collect::<String>().as_bytes())
    }
}
