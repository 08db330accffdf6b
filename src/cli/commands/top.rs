//! `copycat top`

use super::cluster::{cell, columns};
use crate::cli::http::client::{Call, Client, number};
use crate::cli::output::items::shown;
use crate::cli::output::{out, progress};
use crate::cli::{Failure, Format, Target};
use bytesize::ByteSize;
use clap::Args;
use serde_json::Value;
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
fn name(item: &Value, most: usize) -> String {
    let base64 = if item["name_encoding"] == "base64" { "base64:" } else { "" };
    let all = Vec::from_iter(base64.chars().chain(shown(&item["name"]).chars()));
    match all.len() {
        0 => "(all keys)".into(),
        length if length <= most => all.into_iter().collect(),
        length => all[..most / 2].iter().chain(&['…']).chain(&all[length - most / 2..]).collect(),
    }
}

fn tables(top: &Value, most: usize) -> String {
    let table = |list: &str, head: [&str; 3], cells: fn(&Value) -> [String; 2]| {
        let rows = top[list].as_array().into_iter().flatten().map(|item| {
            let [first, second] = cells(item);
            let id = item["id"].as_u64().map(|id| format!(" ({id})")).unwrap_or_default();
            [first, second, name(item, most) + &id]
        });
        let rows = Vec::from_iter([head.map(String::from)].into_iter().chain(rows));
        let padded = rows.into_iter().map(|[a, b, c]| [format!("{a:>9}"), format!("{b:>9}"), c]);
        columns(&Vec::from_iter(padded)) + "\n"
    };
    let rates = |it: &Value| {
        ["reads", "writes"].map(|rate| format!("{:.1}", it[rate].as_f64().unwrap_or(0.0)))
    };
    let sizes =
        |it: &Value| [ByteSize(it["bytes"].as_u64().unwrap_or(0)).to_string(), cell(&it["keys"])];
    let lists = [
        ("keys", "KEY"),
        ("prefixes", "PREFIX"),
        ("locks", "LOCK"),
        ("tokens", "TOKEN"),
        ("addresses", "ADDRESS"),
    ];
    let is_rare = |list| matches!(list, "locks" | "tokens");
    let lists = lists.into_iter().filter(|it| !is_rare(it.0) || !top[it.0][0].is_null());
    let mut text = String::from_iter(
        lists.map(|(list, title)| table(list, ["READS/S", "WRITES/S", title], rates)),
    );
    text += &table("largest", ["SIZE", "KEYS", "LARGEST PREFIX"], sizes);
    for member in top["missing"].as_array().into_iter().flatten() {
        text += &format!("Server {} is not counted: {}\n", member["id"], cell(&member["error"]));
    }
    text.trim_end().into()
}

fn ask(client: &Client, path: &str, limit: u64) -> Result<Value, Failure> {
    let call = Call { query: vec![number("limit", limit)], ..Call::new("GET", path) };
    let answer = client.call(&call)?.expect(&[200])?.json()?;
    Some(answer).filter(Value::is_object).ok_or_else(|| Failure::new("the answer is no object"))
}

impl Top {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let (client, mut largest) = (self.target.client(), Value::Null);
        let height = out::terminal_rows().filter(|_| self.target.output == Format::Text);
        // Each of the six lists has a title and an empty line.
        let limit = self.limit.or(height.map(|rows| (rows / 6).saturating_sub(2).clamp(1, 100)));
        let limit = limit.unwrap_or(10);
        for round in 0.. {
            let top = ask(&client, "/v1/top", limit).and_then(|mut top| {
                if round % SIZES == 0 {
                    largest = ask(&client, "/v1/top/sizes", limit)?["prefixes"].take();
                }
                top["largest"] = largest.clone();
                Ok(top)
            });
            progress::end();
            match top {
                top if height.is_none() => {
                    return self.target.print(&top?, |it| tables(it, usize::MAX));
                }
                Ok(top) => out::screen(tables(&top, NAME))?,
                Err(failure) if round == 0 => return Err(failure),
                Err(failure) => out::screen(failure.text)?,
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }
}
