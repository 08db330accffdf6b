//! `copycat top`

use super::cluster::{cell, columns};
use crate::cli::http::client::{Call, Client, number};
use crate::cli::http::received::Received;
use crate::cli::output::items::shown;
use crate::cli::output::{out, progress};
use crate::cli::{Failure, Format, Target};
use bytesize::ByteSize;
use clap::Args;
use copycat_api::text::Encoding;
use copycat_api::top::{self as api, Busy, Large, TopSizes};
use serde::de::DeserializeOwned;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(2);
/// The number of rounds for which the sizes stay, since a server reads all keys for them.
const SIZES: u64 = 15;
/// The number of characters of a name that a terminal shows.
const NAME: usize = 56;

#[derive(Args)]
#[command(after_help = "The rates are per second, and are estimated from samples of the last ten \
    seconds, on all ports and members. Keys that your token may not read do not count. On a \
    terminal, it refreshes until Ctrl-C; otherwise it prints once.\n\nExamples:\n  copycat top\n  \
    copycat top --limit 50 --output json")]
pub(in crate::cli) struct Top {
    /// Number of rows in each list [default: 10, or what fits the terminal]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100))]
    limit: Option<u64>,
    #[command(flatten)]
    target: Target,
}

/// Formats a name. If it has more than `most` characters, its middle is left out.
fn name(text: &str, encoding: Option<Encoding>, most: usize) -> String {
    let base64 = if encoding == Some(Encoding::Base64) { "base64:" } else { "" };
    let all = Vec::from_iter(base64.chars().chain(shown(text).chars()));
    match all.len() {
        0 => "(all keys)".into(),
        length if length <= most => all.into_iter().collect(),
        length => all[..most / 2].iter().chain(&['…']).chain(&all[length - most / 2..]).collect(),
    }
}

fn table(head: [&str; 3], rows: impl Iterator<Item = [String; 3]>) -> String {
    let rows = [head.map(String::from)].into_iter().chain(rows);
    let padded = rows.map(|[a, b, c]| [format!("{a:>9}"), format!("{b:>9}"), c]);
    columns(&Vec::from_iter(padded)) + "\n"
}

fn tables(top: &api::Top, largest: &[Large], most: usize) -> String {
    let rates = |busy: &Busy| {
        let id = busy.id.map(|id| format!(" ({id})")).unwrap_or_default();
        [
            format!("{:.1}", busy.reads),
            format!("{:.1}", busy.writes),
            name(&busy.name, busy.name_encoding, most) + &id,
        ]
    };
    let sizes = |it: &Large| {
        [ByteSize(it.bytes).to_string(), cell(it.keys), name(&it.name, it.name_encoding, most)]
    };
    let lists = [
        (&top.keys, "KEY"),
        (&top.prefixes, "PREFIX"),
        (&top.locks, "LOCK"),
        (&top.tokens, "TOKEN"),
        (&top.addresses, "ADDRESS"),
    ];
    let is_rare = |title| matches!(title, "LOCK" | "TOKEN");
    let lists = lists.into_iter().filter(|&(list, title)| !is_rare(title) || !list.is_empty());
    let mut text = String::from_iter(
        lists.map(|(list, title)| table(["READS/S", "WRITES/S", title], list.iter().map(rates))),
    );
    text += &table(["SIZE", "KEYS", "LARGEST PREFIX"], largest.iter().map(sizes));
    for member in &top.missing {
        text += &format!("Server {} is not counted: {}\n", member.id, cell(&member.error));
    }
    text.trim_end().into()
}

fn ask<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    limit: u64,
) -> Result<Received<T>, Failure> {
    let call = Call { query: vec![number("limit", limit)], ..Call::new("GET", path) };
    client.call(&call)?.expect(&[200])?.received()
}

impl Top {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let client = self.target.client();
        let mut largest = Received::<TopSizes>::default();
        let height = out::terminal_rows().filter(|_| self.target.output == Format::Text);
        // Each of the six lists has a title and an empty line.
        let limit = self.limit.or(height.map(|rows| (rows / 6).saturating_sub(2).clamp(1, 100)));
        let limit = limit.unwrap_or(10);
        for round in 0.. {
            let top = ask::<api::Top>(&client, "/v1/top", limit).and_then(|mut top| {
                if round % SIZES == 0 {
                    largest = ask(&client, "/v1/top/sizes", limit)?;
                }
                top.json["largest"] = largest.json["prefixes"].clone();
                Ok(top)
            });
            progress::end();
            match top {
                top if height.is_none() => {
                    return self
                        .target
                        .print(&top?, |it| tables(it, &largest.prefixes, usize::MAX));
                }
                Ok(top) => out::screen(tables(&top, &largest.prefixes, NAME))?,
                Err(failure) if round == 0 => return Err(failure),
                Err(failure) => out::screen(failure.text)?,
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }
}
