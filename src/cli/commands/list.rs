//! `copycat list`

use super::keys::{PATH, line};
use crate::cli::http::client::Call;
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target};
use clap::Args;
use serde_json::Value;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

#[derive(Args)]
#[command(
    after_help = "Each key is one line; with --values, a tab and the value follow. JSON has \
                        everything about each key.\n\nExamples:\n  copycat list config/\n  copycat \
                        list --prefix config/ --values\n  copycat list --start 2026-01 --end \
                        2026-02 --desc --limit 10\n  copycat list jobs/ --count"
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
    limit: Option<usize>,
    #[command(flatten)]
    target: Target,
}

impl List {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let bounds = [
            ("prefix", Some(self.prefix.or(self.named).unwrap_or_default())),
            ("start", self.start),
            ("end", self.end),
        ];
        let given = bounds.into_iter().filter_map(|(name, key)| Some((name, key?.into_vec())));
        let mut range: Vec<_> = given.collect();
        if self.count {
            range.push(("count", b"true".to_vec()));
            let call = Call { query: range, ..Call::new("GET", PATH) };
            let answer = client.call(&call)?.expect(&[200])?.json()?;
            return self.target.print(&answer, |answer| answer["count"].to_string());
        }
        range.extend(self.desc.then(|| ("order", b"desc".to_vec())));
        let is_json = self.target.output == Format::Json;
        let mut left = self.limit.unwrap_or(usize::MAX);
        let (mut cursor, mut all): (Option<String>, Vec<Value>) = (None, Vec::new());
        while left > 0 {
            let mut query = range.clone();
            query.push(("limit", left.min(1000).to_string().into_bytes()));
            if !self.values && !is_json {
                query.push(("values", b"none".to_vec()));
            }
            query.extend(cursor.take().map(|c| ("cursor", c.into_bytes())));
            let page =
                client.call(&Call { query, ..Call::new("GET", PATH) })?.expect(&[200])?.json()?;
            let items = page["items"].as_array().cloned().unwrap_or_default();
            left -= items.len().min(left);
            if is_json {
                all.extend(items);
            } else {
                let lines: String = items.iter().map(|item| line(item) + "\n").collect();
                out::raw(lines.as_bytes())?;
            }
            cursor = page["next"].as_str().map(str::to_string);
            if cursor.is_none() {
                break;
            }
        }
        if is_json { out::line(Value::Array(all)) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_tab_separates_key_and_value() {
        assert_eq!(line(&json!({ "key": "a\tb" })), "a\\tb");
        let item = json!({ "key": "a", "value": "/w==", "encoding": "base64" });
        assert_eq!(line(&item), "a\tbase64:/w==");
    }
}
