//! The sources of an import that writes only the difference.

use super::Import;
use super::files::{self, Kind};
use super::folder;
use super::record::{Extent, Record, Sink};
use super::request::{Put, Request};
use crate::cli::http::client::Client;
use crate::cli::http::lease::ELECTION_WAIT;
use crate::cli::http::listing::{self, Listing, Wanted};
use crate::cli::output::items::name;
use crate::cli::output::out;
use crate::cli::{Failure, input};
use copycat_http::check_put;
use copycat_listener::HttpConfig;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufRead;

/// Fails if a key exists for a file that was skipped, or below it.
fn check_skipped(client: &Client, key: &[u8]) -> Result<(), Failure> {
    let below = [key, b"/"].concat();
    for prefix in [key, &below] {
        let bounds = vec![("prefix", prefix.to_vec())];
        let wanted = Wanted { bounds, limit: Some(1), ..Wanted::default() };
        let answer = wanted.send_until(client, ELECTION_WAIT)?;
        if let Some(item) = Listing::new(client, wanted, answer)?.next()?
            && (prefix == below || listing::key(&item) == key)
        {
            return Err(Failure::new(format!(
                "--prune would delete {}, although its file was only skipped: delete the key or \
                 the file first; nothing was imported",
                name(&item)
            )));
        }
    }
    Ok(())
}

impl Import {
    /// Returns whether this is more than the import of an export. That may have any name.
    pub(super) fn is_compared(&self) -> Result<bool, Failure> {
        let first_line = || {
            let file = File::open(&self.file).ok().filter(|_| self.file.is_file())?;
            let lines = copycat_text::reader(std::io::Read::take(file, files::BYTES)).ok()?.lines();
            let mut lines = lines.map_while(Result::ok).filter(|line| !line.trim().is_empty());
            lines.next().map(|first| (first, lines.next().is_some()))
        };
        let has_flag =
            self.prefix.is_some() || self.dry_run || self.prune || self.document.is_some();
        if has_flag || self.unchanged_since.is_some() || !self.fence.parameters().is_empty() {
            return Ok(true);
        }
        Ok(match self.format.or_else(|| Kind::of_path(&self.file)) {
            _ if self.from_etcd || self.from_consul || self.skip > 0 => false,
            None | Some(Kind::Ndjson) => false,
            Some(kind) if kind == Kind::Dir || self.format.is_some() => true,
            Some(Kind::Json) => match first_line() {
                Some((line, false)) if files::is_ambiguous(&line) => {
                    let why = "it may be a document or one line of an export: give --format";
                    return Err(Failure { code: 2, ..input::failure(&self.file, why) });
                }
                _ => false,
            },
            Some(_) => first_line().is_some_and(|(line, _)| !line.trim_start().starts_with('{')),
        })
    }

    /// Passes on the keys. `skipped` gets those of files that are left out.
    fn read_any(
        &self,
        prefix: &[u8],
        skipped: &mut Vec<Vec<u8>>,
        sink: Sink<'_>,
    ) -> Result<Extent, Failure> {
        let named = self.format.or_else(|| Kind::of_path(&self.file));
        let is_foreign = self.from_etcd || self.from_consul;
        let no_document = || match self.document {
            Some(_) => Err(Failure::with_code("only a configuration file has a --document", 2)),
            None => Ok(()),
        };
        if named == Some(Kind::Dir) {
            return no_document().and_then(|()| folder::read(&self.file, prefix, skipped, sink));
        }
        let file = input::open(&self.file, "the file to import")?;
        let text = copycat_text::read(file, files::BYTES).map_err(Failure::new)?;
        let kind = match (named, Kind::of_text(&text)) {
            _ if is_foreign => Kind::Ndjson,
            (Some(Kind::Json), _) if files::is_ambiguous(&text) => Kind::Json,
            (_, Some(Kind::Ndjson)) if self.format.is_none() => Kind::Ndjson,
            (Some(kind), _) | (_, Some(kind)) => kind,
            (None, None) => return Err(Failure::with_code("name its format with --format", 2)),
        };
        if let Some(format) = kind.document() {
            files::document(format, &text, self.document, prefix, sink)?;
            return Ok(Extent::default());
        }
        no_document()?;
        let summary = self.read(text.as_bytes(), sink)?;
        summary.warning.inspect(|warning| out::note(format_args!("warning: {warning}")));
        Ok(summary.extent)
    }

    fn puts(&self, prefix: &[u8], skipped: &mut Vec<Vec<u8>>) -> Result<Vec<Put>, Failure> {
        let mut puts = BTreeMap::new();
        let usual = HttpConfig::default();
        let unit = if self.file.is_dir() { "file" } else { self.unit() };
        let mut repeated = None;
        let extent = self.read_any(prefix, skipped, &mut |record: Record| {
            let key = listing::key(&record.put);
            let checked =
                check_put(&record.put, &usual).and_then(|()| match key.starts_with(prefix) {
                    true => Ok(()),
                    false => Err("an export has whole keys, and this one lacks the prefix".into()),
                });
            checked.map_err(|why| Failure::new(format!("{}: {why}", record.location(unit))))?;
            if puts.insert(key, record.put.to_string()).is_some() {
                repeated.get_or_insert_with(|| record.location(unit));
            }
            Ok(())
        })?;
        if self.prune {
            extent.require(prefix)?;
            if let Some(location) = repeated {
                return Err(Failure::new(format!(
                    "{location} occurs twice: --prune takes one export"
                )));
            }
        }
        if puts.is_empty() && self.prune && !self.allow_empty {
            return Err(Failure::new("it has no keys; to prune all, give --allow-empty"));
        }
        Ok(puts.into_iter().collect())
    }

    pub(super) fn run_compared(self) -> Result<(), Failure> {
        let prefix = self.prefix.as_deref().unwrap_or_default().as_encoded_bytes();
        let prefix = copycat_document::folder(prefix);
        let mut skipped = Vec::new();
        let puts = self.puts(&prefix, &mut skipped).map_err(|Failure { text, code }| {
            let text = text.strip_prefix(&format!("{}: ", self.file.display())).unwrap_or(&text);
            Failure { code, ..input::failure(&self.file, format!("{text}; nothing was imported")) }
        })?;
        let client = self.target.client();
        skipped.iter().filter(|_| self.prune).try_for_each(|key| check_skipped(&client, key))?;
        let flags = [
            ("all", prefix.is_empty()),
            ("prune", self.prune),
            ("allow_empty", self.prune && self.allow_empty),
            ("create", self.create),
        ];
        let mut request = Request::new(&prefix, &flags, puts);
        request.unchanged_since(self.unchanged_since);
        request.query.extend(self.fence.parameters());
        self.deploy(&client, prefix, &request)
    }
}
