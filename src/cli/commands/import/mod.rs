//! `copycat import`: writes keys from a configuration file, a folder or an export. Each source
//! yields the same `Record`s. They are then put in `batches`, or the server compares them with its
//! keys and only the difference is written (`deploy`).

mod batches;
mod deploy;
mod diff_sources;
mod ephemeral;
mod etcd_consul;
pub(super) mod files;
mod folder;
mod lines;
mod record;
mod request;
mod source;
pub(super) mod steps;

use super::keys::Fence;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::lease::ELECTION_WAIT;
use crate::cli::http::listing;
use crate::cli::output::out;
use crate::cli::{Failure, Target, input};
use batches::{Done, Importer};
use clap::{ArgGroup, Args};
use copycat_api::cluster::SettingsView;
use copycat_backup::etcd::snapshot::{RECOGNISED, is_snapshot};
use copycat_http::check_put;
use copycat_listener::HttpConfig;
use ephemeral::Span;
use indicatif::{ProgressBar, ProgressStyle};
use record::{Sink, Summary};
use serde_json::json;
use source::{Rewindable, Source};
use std::cell::LazyCell;
use std::ffi::OsString;
use std::io::Read;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

/// The maximum number of keys in a request, and the size in bytes from which one is sent.
const BATCH: (usize, usize) = (500, 1024 * 1024);
/// The number of invalid keys at which validation stops.
const FAULTS: usize = 10;
/// The time for which a batch is sent again when there is no leader.
const BATCH_RETRY_TIME: Duration = Duration::from_secs(30);

#[derive(Args)]
#[command(group(ArgGroup::new("emptied").multiple(true).args(["from_etcd", "prune"])))]
#[command(
    after_help = "With --prefix, it reads a configuration file or a folder. Nested names join with \
                  /, and a list is stored as JSON. Only keys that differ are written, \
                  as one atomic write.\n\nOtherwise, the file is that of \
                  `copycat export`: one JSON object per line, with the fields \
                  of the `put` of POST /v1/commands. A list that was fetched with `Accept: \
                  application/x-ndjson` is taken too. All input is validated before the first \
                  write; that of a pipe waits in TMPDIR. Keys that exist are replaced, so an \
                  import can be repeated. If it is interrupted, it says how many lines are done; \
                  --skip leaves them out the next time.\n\nExamples:\n  copycat import app.yaml \
                  --prefix app/ --prune --dry-run\n  copycat import app.yaml --prefix app/ --prune \
                  --unchanged-since 42\n  copycat import conf.d --prefix app/ --prune\n  \
                  copycat import keys.ndjson\n  \
                  copycat import keys.ndjson --create --skip 12000\n  \
                  zcat keys.ndjson.gz | copycat import -\n  etcdctl get '' --prefix -w json | \
                  copycat import --from-etcd -\n  consul kv export | copycat import --from-consul -"
)]
pub(in crate::cli) struct Import {
    /// File or folder to read; `-` is standard input
    file: PathBuf,
    /// Prefix for the names in the file; a word gets a / at its end
    #[arg(long, conflicts_with = "skip")]
    prefix: Option<OsString>,
    /// Format of the file [default: by its name]
    #[arg(long, value_enum, conflicts_with_all = ["from_etcd", "from_consul", "skip"])]
    format: Option<files::Kind>,
    /// Document to import from a file that has several, from 1
    #[arg(long, value_name = "N", conflicts_with_all = ["from_etcd", "from_consul", "skip"])]
    document: Option<NonZeroUsize>,
    /// Only print the difference, and the index for --unchanged-since
    #[arg(long, conflicts_with = "skip")]
    dry_run: bool,
    /// Show the stored values in a dry run, although the output is no terminal
    #[arg(long, requires = "dry_run", conflicts_with = "skip")]
    values: bool,
    /// Allow several writes if the changes exceed about 4 MiB; readers may then see a mix
    #[arg(long, conflicts_with = "skip")]
    in_steps: bool,
    /// End a dry run with exit code 4 if there is a difference
    #[arg(long, requires = "dry_run", conflicts_with = "skip")]
    exit_code: bool,
    /// Import nothing if a key with the prefix has changed after this index
    #[arg(long, value_name = "INDEX", conflicts_with = "skip")]
    unchanged_since: Option<u64>,
    /// Also delete the keys with the prefix that the file lacks, except ephemeral ones; an export
    /// must be complete
    #[arg(long, requires = "prefix", conflicts_with = "skip")]
    prune: bool,
    /// Read the output of `etcdctl get -w json`; keys with a lease are left out
    #[arg(long, conflicts_with = "from_consul")]
    from_etcd: bool,
    /// Accept an etcd export in which every value is empty, as it is with --keys-only, or a file
    /// without keys for --prune
    #[arg(long, requires = "emptied")]
    allow_empty: bool,
    /// Read the output of `consul kv export`; flags are dropped
    #[arg(long)]
    from_consul: bool,
    /// Leave keys that exist as they are
    #[arg(long)]
    create: bool,
    /// Number of lines, or items of etcd or Consul, at the beginning that are already imported
    #[arg(long, value_name = "LINES", default_value_t = 0, hide_default_value = true)]
    #[arg(conflicts_with_all = ["lock", "lock_token"])]
    skip: u64,
    #[command(flatten)]
    fence: Fence,
    #[command(flatten)]
    target: Target,
}

/// Returns the limits of a large value, as far as the cluster tells them to this caller.
fn limits_of(client: &Client) -> HttpConfig {
    let mut limits = HttpConfig::default().for_import();
    let settings = client.call(&Call::new("GET", "/v1/cluster/settings")).and_then(|it| it.parse());
    if let Ok(SettingsView { largest_entry, .. }) = settings {
        limits.value_bytes = largest_entry.try_into().unwrap_or(usize::MAX);
    }
    limits
}

/// Shows the progress of `read` on standard error, if that is a terminal.
fn with_bar<T>(template: &str, size: u64, read: impl FnOnce(&ProgressBar) -> T) -> T {
    let style = ProgressStyle::with_template(template);
    let bar = ProgressBar::new(size).with_style(style.unwrap_or(ProgressStyle::default_bar()));
    let result = read(&bar);
    bar.finish_and_clear();
    result
}

impl Import {
    /// Returns the name of the things that `--skip` and errors count.
    fn unit(&self) -> &'static str {
        if self.from_etcd || self.from_consul { "item" } else { "line" }
    }

    fn read(&self, mut from: impl Read, sink: Sink<'_>) -> Result<Summary, Failure> {
        let mut first = Vec::new();
        from.by_ref().take(RECOGNISED).read_to_end(&mut first).map_err(Failure::new)?;
        if is_snapshot(&first) {
            return Err(Failure::new(super::from_etcd::ADVICE));
        }
        let from = copycat_text::reader(first.as_slice().chain(from)).map_err(Failure::new)?;
        match (self.from_etcd, self.from_consul) {
            (true, _) => etcd_consul::etcd(from, self.skip, self.allow_empty, sink),
            (_, true) => etcd_consul::consul(from, self.skip, sink),
            _ => lines::read(from, self.skip, sink),
        }
    }

    /// Reads all input, and fails with the first keys that every server would refuse.
    fn validate(&self, from: impl Read, client: &Client) -> Result<(Summary, Span), Failure> {
        let usual = HttpConfig::default();
        let mut faults = Vec::new();
        let mut span = Span::default();
        let raised = LazyCell::new(|| limits_of(client));
        let read = self.read(from, &mut |record| {
            span.include(listing::key(&record.put));
            let limits = if record.is_large() { &*raised } else { &usual };
            let Err(why) = check_put(&record.put, limits) else { return Ok(()) };
            if faults.len() == FAULTS {
                return Err(Failure::new("more keys are invalid"));
            }
            faults.push(format!("{}: {why}", record.location(self.unit())));
            Ok(())
        });
        match read {
            Ok(summary) if faults.is_empty() => return Ok((summary, span)),
            read => faults.extend(read.err().map(|failure| failure.text)),
        }
        Err(input::failure(&self.file, faults.join("; ") + "; nothing was imported"))
    }

    /// Fails if a put would make an ephemeral key permanent, so that it outlives its owner.
    fn spare_sessions(
        &self,
        from: &mut dyn Rewindable,
        span: Span,
        client: &Client,
    ) -> Result<(), Failure> {
        let owned = span.ephemeral_keys(client)?;
        if owned.is_empty() {
            return Ok(());
        }
        self.read(&mut *from, &mut |record| {
            if !owned.contains(&listing::key(&record.put)) {
                return Ok(());
            }
            let location = record.location(self.unit());
            Err(input::failure(
                &self.file,
                format!("{location} belongs to a session; nothing was imported"),
            ))
        })?;
        from.rewind().map_err(|e| input::failure(&self.file, e))
    }

    fn write(&self, from: impl Read, importer: &mut Importer) -> Result<Summary, Failure> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        let summary = self.read(from, &mut |mut record| {
            if self.create {
                record.put["if"] = json!({ "exists": false });
            }
            bytes += record.bytes;
            batch.push(record);
            if batch.len() >= BATCH.0 || bytes >= BATCH.1 {
                importer.send(&batch)?;
                batch.clear();
                bytes = 0;
            }
            Ok(())
        })?;
        importer.send(&batch).map(|()| summary)
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        if self.is_compared()? {
            return self.run_compared();
        }
        let client = self.target.client();
        let skip = self.skip;
        let unit = self.unit();
        let unread = |e| input::failure(&self.file, e);
        let file = input::open(&self.file, "the list of keys")?;
        let mut source = Source::new(file).map_err(unread)?;
        let (Summary { lines, of_sessions, warning, .. }, span) =
            with_bar("{spinner} validating, {binary_bytes}", 0, |bar| {
                self.validate(bar.wrap_read(&mut source), &client)
            })?;
        if lines < skip {
            return Err(Failure::with_code(format!("--skip {skip}: there are {lines} {unit}s"), 2));
        }
        if let Some(warning) = warning {
            out::note(format_args!("warning: {warning}"));
        }
        let (mut from, size) = source.again().map_err(unread)?;
        if !self.create {
            self.spare_sessions(&mut *from, span, &client)?;
        }
        let mut importer =
            Importer { client, unit, retry_time: ELECTION_WAIT, done: Done::default() };
        let result = with_bar(
            "{wide_bar} {binary_bytes}/{binary_total_bytes} {eta}",
            size,
            |bar| match self.write(bar.wrap_read(from), &mut importer)?.lines == lines {
                true => Ok(()),
                false => Err(input::failure(&self.file, "it changed during the import")),
            },
        );
        let Done { lines: done, keys, existing } = importer.done;
        result.map_err(|failure| {
            if keys + existing == 0 {
                return failure;
            }
            let why = &failure.text;
            let least = if failure.code == UNKNOWN { "at least " } else { "" };
            let text =
                format!("{why}; {least}{done} {unit}s are done: continue with --skip {done}");
            // The code 1 promises that nothing was done.
            Failure::with_code(text, if failure.code == 1 { UNKNOWN } else { failure.code })
        })?;
        if self.from_etcd {
            crate::cli::output::out::note(
                "warning: revisions start over, so clients that remember one miss changes; to keep \
                 revisions and leases, use `etcdctl snapshot save` and `copycat snapshot restore`",
            );
        }
        let result_json = json!({ "lines": lines, "imported": keys, "existing": existing,
            "of_sessions": of_sessions });
        self.target.print_done(&result_json, |_| {
            let mut text = format!("imported keys: {keys}");
            if existing > 0 {
                text += &format!("; left as they were: {existing}");
            }
            if of_sessions > 0 {
                let owners = if self.from_etcd { "leases" } else { "sessions" };
                text += &format!("; left out, because they belonged to {owners}: {of_sessions}");
            }
            text
        })
    }
}
