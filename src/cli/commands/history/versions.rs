//! `copycat history`

use super::join_pages;
use crate::cli::commands::cluster::{cell, columns, optional_cell};
use crate::cli::http::client::Client;
use crate::cli::http::moment::HISTORY;
use crate::cli::http::received::Received;
use crate::cli::output::items::{name, value};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target};
use clap::Args;
use copycat_api::history::{KeyVersion, VersionKind, VersionPage};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

const DELETED: &str = "/v1/deleted";
/// The number of characters of a value that the table shows.
const EXCERPT: usize = 40;

#[derive(Args)]
#[command(
    after_help = "The newest change comes first. AUTHOR is the name of its token. The table \
    shortens long values: JSON and `copycat get KEY --at INDEX` have them whole.\n\nExamples:\n  \
    copycat history greeting\n  copycat history --prefix config/ --limit 20\n  \
    copycat history --prefix '' --author web\n  \
    copycat history --deleted --prefix config/"
)]
pub(in crate::cli) struct History {
    /// Key whose versions are listed
    #[arg(required_unless_present_any = ["deleted", "prefix"])]
    #[arg(conflicts_with_all = ["deleted", "prefix"])]
    key: Option<OsString>,
    /// List the recently deleted keys that are still absent
    #[arg(long)]
    deleted: bool,
    /// List the changes of all keys with this prefix, or with --deleted only their removals
    #[arg(long)]
    prefix: Option<OsString>,
    /// List only the changes by a token or a person with this name
    #[arg(long, value_name = "NAME")]
    author: Option<String>,
    /// Maximum number of changes; without it, all are listed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    target: Target,
}

/// Formats the beginning of the value that a change has put.
fn excerpt(version: &KeyVersion<'_>) -> String {
    let is_put = version.kind == VersionKind::Created || version.kind == VersionKind::Replaced;
    let text = value(&version.item).filter(|_| is_put).unwrap_or_default();
    match text.char_indices().nth(EXCERPT) {
        Some((end, _)) => format!("{}… ({} bytes)", &text[..end], optional_cell(version.item.size)),
        None => text,
    }
}

/// Names the author of a change, and the token through which a person has made it.
fn author(version: &KeyVersion<'_>) -> String {
    let author = optional_cell(version.author.as_ref());
    match &version.author_token {
        Some(token) => format!("{author} via {}", cell(token)),
        None => author,
    }
}

fn table(versions: &[KeyVersion<'_>], title: &str, last: fn(&KeyVersion<'_>) -> String) -> String {
    let head = ["INDEX", "TIME", "CHANGE", "AUTHOR", title].map(String::from);
    let rows = versions.iter().map(|version| {
        [
            cell(version.index),
            optional_cell(version.time.as_ref()),
            cell(&version.kind),
            author(version),
            last(version),
        ]
    });
    columns(&std::iter::once(head).chain(rows).collect::<Vec<_>>()).trim_end().into()
}

/// Continues the changes of a range with its removals from before the history.
fn add_old_removals(
    client: &Client,
    query: &[(&'static str, Vec<u8>)],
    answer: &mut Received<VersionPage<'static>>,
    limit: u64,
) -> Result<(), Failure> {
    let oldest = answer.oldest;
    let listed = answer.versions.len() as u64;
    if oldest == 0 || listed >= limit {
        return Ok(());
    }
    let mut deleted = join_pages::<VersionPage<'_>>(client, DELETED, query, limit)?;
    let old = deleted.take_items().into_iter().filter(|version| version.index <= oldest);
    answer.add_items((listed..limit).zip(old).map(|(_, version)| version));
    Ok(())
}

impl History {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let is_range = self.key.is_none();
        let key = self.key.or(self.prefix).unwrap_or_default().into_vec();
        let (path, mut query) = if is_range {
            let mut query = vec![("prefix", key)];
            query.extend((self.target.output == Format::Text).then(|| ("values", "none".into())));
            (if self.deleted { DELETED } else { HISTORY }, query)
        } else {
            (HISTORY, vec![("key", key)])
        };
        query.extend(self.author.clone().map(|name| ("author", name.into_bytes())));
        let limit = self.limit.unwrap_or(u64::MAX);
        let client = self.target.client();
        let mut answer = join_pages::<VersionPage<'_>>(&client, path, &query, limit)?;
        if is_range && !self.deleted {
            add_old_removals(&client, &query, &mut answer, limit)?;
        }
        let versions = &answer.versions;
        let oldest = answer.oldest;
        if versions.is_empty() && !is_range && self.author.is_none() {
            let text = format!("no such key in the history, which begins at index {oldest}");
            return Err(Failure::with_code(text, 3));
        }
        let what = if self.deleted { "deleted keys" } else { "changes" };
        if is_range && self.author.is_some() && oldest != 0 && !versions.is_empty() {
            out::note(format_args!("the history has only the changes since index {oldest}"));
        }
        self.target.print(&answer, |_| match is_range {
            _ if versions.is_empty() => format!("no {what} since index {oldest}"),
            true => table(versions, "KEY", |version| name(&version.item)),
            false => table(versions, "VALUE", excerpt),
        })
    }
}
