//! `copycat list`

use crate::cli::http::client::{Call, number};
use crate::cli::http::listing::{Listing, Wanted};
use crate::cli::http::moment::At;
use crate::cli::http::range;
use crate::cli::http::range::PATH;
use crate::cli::output::items::line;
use crate::cli::output::{buffered, out};
use crate::cli::{Failure, Format, Target};
use clap::Args;
use copycat_api::keys::Count;
use serde_json::Value;
use std::ffi::OsString;

#[derive(Args)]
#[command(
    after_help = "Each key is one line; with --values, a tab and the value follow. Backslashes \
                        and control characters are escaped, and base64: marks what is not text. \
                        JSON has everything about each key. All keys are of one state.\n\n\
                        Examples:\n  copycat list config/\n  copycat \
                        list --prefix config/ --values\n  copycat list --start 2026-01 --end \
                        2026-02 --desc --limit 10\n  copycat list jobs/ --count --at 10m"
)]
pub(in crate::cli) struct List {
    /// List only keys with this prefix
    prefix: Option<OsString>,
    /// The same as PREFIX
    #[arg(long = "prefix", value_name = "PREFIX", conflicts_with = "prefix")]
    named: Option<OsString>,
    /// Also print the values
    #[arg(long)]
    values: bool,
    /// List only this key and those after it
    #[arg(long, value_name = "KEY")]
    start: Option<OsString>,
    /// List only keys before this one
    #[arg(long, value_name = "KEY")]
    end: Option<OsString>,
    /// List the last key first
    #[arg(long)]
    desc: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["values", "limit", "desc"])]
    count: bool,
    /// Maximum number of keys; without it, all are listed
    #[arg(long)]
    limit: Option<u64>,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    target: Target,
}

impl List {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let bounds = range::bounds([self.prefix.or(self.named), self.start, self.end]);
        let at = self.at.index(&client)?;
        if self.count {
            let mut query = range::listed(bounds);
            query.push(("count", b"true".to_vec()));
            query.extend(at.map(|at| number("at", at)));
            let call = Call { query, ..Call::new("GET", PATH) };
            let answer = client.call(&call)?.expect_at(at)?.received::<Count>()?;
            return self.target.print(&answer, |answer| answer.count.to_string());
        }
        let is_json = self.target.output == Format::Json;
        let values = self.values || is_json;
        let descending = self.desc;
        let limit = self.limit;
        let wanted = Wanted { bounds, values, descending, limit, at, after: None };
        let mut listing = wanted.open(&client)?;
        if is_json { out::line(Value::Array(all(&mut listing)?)) } else { print(listing).map(drop) }
    }
}

/// Returns all items of a list.
pub(super) fn all(listing: &mut Listing<'_>) -> Result<Vec<Value>, Failure> {
    std::iter::from_fn(|| listing.next_json().transpose()).collect()
}

/// Prints a line for each item of a list. Returns their number.
pub(super) fn print(mut listing: Listing<'_>) -> Result<u64, Failure> {
    buffered::write(|to| {
        let mut count = 0;
        while let Some(item) = listing.next()? {
            to((line(&item) + "\n").as_bytes())?;
            count += 1;
        }
        Ok(count)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_api::keys::Key;
    use copycat_api::text::Encoding;

    #[test]
    fn a_tab_separates_key_and_value() {
        assert_eq!(line(&Key { key: "a\tb".into(), ..Key::default() }), "a\\tb");
        let item = Key {
            key: "a".into(),
            value: Some("/w==".into()),
            encoding: Some(Encoding::Base64),
            ..Key::default()
        };
        assert_eq!(line(&item), "a\tbase64:/w==");
    }
}
