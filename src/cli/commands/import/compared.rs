//! The sources of an import that writes only the difference.

use super::Import;
use super::files::{self, Kind};
use super::plan::{Plan, Puts};
use super::record::{Extent, Record, Sink};
use crate::cli::http::{listing, range};
use crate::cli::output::out;
use crate::cli::{Failure, input};
use copycat_http::{HttpConfig, check_put};
use std::fs::File;

impl Import {
    /// Returns whether this is more than the import of an export. That may have any name.
    pub(super) fn is_compared(&self) -> bool {
        let is_no_export = || {
            let head =
                self.file.is_file().then(|| File::open(&self.file).and_then(copycat_text::reader));
            let mut bytes =
                head.into_iter().flatten().flat_map(std::io::Read::bytes).map_while(Result::ok);
            bytes.find(|byte| !byte.is_ascii_whitespace()).is_some_and(|first| first != b'{')
        };
        let is_document = match self.format.or_else(|| Kind::of_path(&self.file)) {
            _ if self.from_etcd || self.from_consul || self.skip > 0 => false,
            None | Some(Kind::Ndjson) => false,
            Some(kind) if kind == Kind::Dir || self.format.is_some() => true,
            Some(kind) => kind != Kind::Json && is_no_export(),
        };
        is_document || self.prefix.is_some() || self.dry_run || self.prune
    }

    fn read_any(&self, prefix: &[u8], sink: Sink<'_>) -> Result<Extent, Failure> {
        let named = self.format.or_else(|| Kind::of_path(&self.file));
        if named == Some(Kind::Dir) {
            return files::folder(&self.file, prefix, sink);
        }
        let file = input::open(&self.file, "the file to import")?;
        let text = copycat_text::read(file, files::BYTES).map_err(Failure::new)?;
        let kind = match (named, Kind::of_text(&text)) {
            _ if self.from_etcd || self.from_consul => Kind::Ndjson,
            (_, Some(Kind::Ndjson)) if self.format.is_none() => Kind::Ndjson,
            (Some(kind), _) | (_, Some(kind)) => kind,
            (None, None) => return Err(Failure::with_code("name its format with --format", 2)),
        };
        if let Some(format) = kind.document() {
            return files::document((format, &text), prefix, sink).map(|()| Extent::default());
        }
        let summary = self.read(&text[..], sink)?;
        summary.warning.inspect(|warning| out::note(format_args!("warning: {warning}")));
        Ok(summary.extent)
    }

    fn puts(&self, prefix: &[u8]) -> Result<Puts, Failure> {
        let (mut puts, usual) = (Puts::new(), HttpConfig::default());
        let unit = if self.file.is_dir() { "file" } else { self.unit() };
        let mut repeated = None;
        let extent = self.read_any(prefix, &mut |record: Record| {
            let key = listing::key(&record.put);
            let checked =
                check_put(&record.put, &usual).and_then(|()| match key.starts_with(prefix) {
                    true => Ok(()),
                    false => Err("an export has whole keys, and this one lacks the prefix".into()),
                });
            checked.map_err(|why| Failure::new(format!("{}: {why}", record.place(unit))))?;
            if puts.contains_key(&key) {
                repeated.get_or_insert_with(|| record.place(unit));
            }
            puts.insert(key, record.put);
            Ok(())
        })?;
        if self.prune {
            extent.require(prefix)?;
            if let Some(place) = repeated {
                return Err(Failure::new(format!(
                    "{place} occurs twice: --prune takes one export"
                )));
            }
        }
        if puts.is_empty() && self.prune && !self.allow_empty {
            return Err(Failure::new("it has no keys; to prune all, give --allow-empty"));
        }
        Ok(puts)
    }

    pub(super) fn run_compared(self) -> Result<(), Failure> {
        let prefix = range::folder(self.prefix.as_deref().unwrap_or_default());
        if self.prune && prefix.is_empty() {
            return Err(Failure::with_code("--prune needs a --prefix; nothing was sent", 2));
        }
        let puts = self.puts(&prefix).map_err(|Failure { text, code }| {
            let text = text.strip_prefix(&format!("{}: ", self.file.display())).unwrap_or(&text);
            Failure { code, ..input::failure(&self.file, format!("{text}; nothing was imported")) }
        })?;
        let client = self.target.client();
        let plan = Plan::new(&client, (prefix, puts), self.prune, self.create)?;
        plan.run(&client, &self.target, self.dry_run)
    }
}
