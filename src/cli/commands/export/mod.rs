//! `copycat export`: writes the keys of one state, from a cluster or from a backup. `lines` has the
//! format that loses nothing, and `formats` has configuration files and folders.

mod formats;
mod lines;

use super::backup_source::{Identity, Source, time_text, warn_of_lost_values};
use crate::cli::http::client::Client;
use crate::cli::http::lease::ELECTION_WAIT;
use crate::cli::http::listing::{Listing, Wanted};
use crate::cli::http::moment::At;
use crate::cli::output::buffered;
use crate::cli::output::items::shown;
use crate::cli::output::{destination, out};
use crate::cli::{Failure, Target};
use clap::Args;
use copycat_api::keys::Key;
use copycat_api::text::{Encoding, into_text};
use copycat_store::Item;
use formats::Kind;
pub(super) use formats::{UNFINISHED, entry};
use lines::Lines;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufWriter, Seek, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

#[derive(Args)]
#[command(after_help = "Each key is one line of JSON, as `copycat import` and the `put` of POST \
                  /v1/commands take it: key, value, content_type and ttl (the original TTL, not \
                  the remaining time). The last line also has the field end, by which `copycat \
                  import --prune` knows that the export is complete. \
                  Ephemeral keys are left out, since they are deleted with \
                  their sessions. All keys are of one state. To save tokens, roles and settings \
                  as well, use `copycat snapshot save`. Neither brings back sessions or locks.\n\n\
                  The keys are written to FILE.part, which is \
                  renamed at the end. If the export is interrupted, --resume continues after the \
                  last key in it, or starts over if its state has left the history.\n\n\
                  With --format, or a name that ends in .json, .yaml or .env, the keys become a \
                  configuration file or a folder, as `copycat import --prefix` reads them: \
                  without their prefix and their TTLs.\n\n\
                  Examples:\n  copycat export --prefix app/ --format yaml\n  \
                  copycat export before.ndjson --at 10m\n  \
                  copycat export keys.ndjson\n  copycat export keys.ndjson --prefix app/ \
                  --resume\n  copycat export - | gzip >keys.ndjson.gz\n  \
                  copycat export --from-backup copycat.backup --prefix app/ | copycat import -")]
pub(in crate::cli) struct Export {
    /// File to write; `-` is standard output, which is the default with --from-backup or --format
    #[arg(required_unless_present_any = ["from_backup", "format"])]
    #[arg(default_value = "-", hide_default_value = true)]
    file: PathBuf,
    /// Read a backup instead of a cluster: a file, or the newest state in a directory or at
    /// s3://BUCKET/PREFIX; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "resume")]
    #[arg(conflicts_with_all = ["endpoints", "ca", "tls", "token", "token_file", "token_command"])]
    from_backup: Option<PathBuf>,
    #[command(flatten)]
    identity: Identity,
    /// Export only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Format of the file [default: by its name, else ndjson]
    #[arg(long, value_enum)]
    format: Option<Kind>,
    /// Accept a prefix that has no keys
    #[arg(long, requires = "prefix")]
    allow_empty: bool,
    /// Continue an interrupted export; give the same --prefix and --at
    #[arg(long)]
    resume: bool,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    target: Target,
}

/// The state that an unfinished export shows.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct State {
    index: u64,
    /// True if `--at` has named it, so that no other state will do.
    is_chosen: bool,
}

/// Returns a key of a backup as the HTTP API lists it.
pub(super) fn listed(item: Item) -> Key<'static> {
    let (key, key_encoding) = into_text(item.key);
    let (value, encoding) = into_text(item.value);
    Key {
        key: key.into(),
        key_encoding: Some(key_encoding).filter(|&it| it != Encoding::Utf8),
        value: Some(value.into()),
        encoding: Some(encoding),
        content_type: item.content_type.into(),
        version: item.version,
        created_index: item.created_index,
        ttl_ms: (item.ttl_ms > 0).then_some(item.ttl_ms),
        session: (item.session != 0).then_some(item.session),
        ..Key::default()
    }
}

/// Creates a file that only its owner can read.
fn create(path: &Path) -> std::io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Replaces one of the small files beside an unfinished export.
fn note(path: &Path, text: &[u8]) -> std::io::Result<()> {
    let _ = fs::remove_file(path);
    create(path)?.write_all(text)
}

impl Export {
    /// Refuses an export without keys, whose prefix is probably mistyped.
    fn check_keys(&self, keys: u64) -> Result<(), Failure> {
        if keys > 0 || self.prefix.is_empty() || self.allow_empty {
            return Ok(());
        }
        let prefix = shown(&self.prefix.to_string_lossy());
        let text =
            format!("no lasting key begins with {prefix}; if that is right, give --allow-empty");
        Err(Failure::with_code(text, 3))
    }

    fn wanted(&self, at: Option<u64>, after: Option<Vec<u8>>) -> Wanted {
        let bounds = vec![("prefix", self.prefix.as_bytes().to_vec())];
        Wanted { bounds, values: true, at, after, ..Wanted::default() }
    }

    fn start<'a>(&self, client: &'a Client, at: Option<u64>) -> Result<Listing<'a>, Failure> {
        let wanted = self.wanted(at, None);
        let answer = wanted.send_until(client, ELECTION_WAIT)?;
        Listing::new(client, wanted, answer)
    }

    /// Returns the keys that a file lacks behind its last one, from the state in the file `noted`.
    /// If that state cannot be continued, empties the file and notes a new one.
    fn rest<'a>(
        &self,
        client: &'a Client,
        file: &mut File,
        done: &mut Lines,
        noted: &Path,
    ) -> Result<Listing<'a>, Failure> {
        let at = self.at.index(client)?;
        if let Some(last) = done.last_key() {
            let state = fs::read(noted).ok().and_then(|it| serde_json::from_slice(&it).ok());
            if let Some(State { index, is_chosen }) = state
                && at.is_none_or(|at| at == index)
            {
                let name = shown(&String::from_utf8_lossy(&last));
                let wanted = self.wanted(Some(index), Some(last));
                let answer = wanted.send_until(client, ELECTION_WAIT)?;
                let gone = ["changes_trimmed", "bad_request", "value_lost"];
                let is_gone = gone.contains(&answer.code().as_str());
                if is_chosen || !is_gone {
                    out::note(format_args!("continuing behind {name}, at index {index}"));
                    return Listing::new(client, wanted, answer);
                }
            }
            out::note("starting over, since the keys so far are of another state");
        }
        *done = Lines::default();
        let listing = self.start(client, at)?;
        let state = json!(State { index: listing.index, is_chosen: at.is_some() }).to_string();
        // No crash may leave keys of one state beside the note of another.
        let emptied = file.set_len(0).and_then(|()| file.rewind()).and_then(|()| file.sync_all());
        emptied
            .and_then(|()| note(noted, state.as_bytes()))
            .and_then(|()| destination::sync_name(noted))
            .map_err(|e| Failure::new(format!("{}: {e}", self.file.display())))?;
        Ok(listing)
    }

    fn run_offline(&self, backup: &Path) -> Result<(), Failure> {
        let mut source = Source::open(backup, self.at.at.as_ref(), self.identity.read()?)?;
        if source.of_etcd()?.is_some() {
            return Err(Failure::new(format!("{}: {}", source.name, super::from_etcd::ADVICE)));
        }
        let name = source.name.clone();
        let shown_path = self.file.display();
        let part = (self.file != Path::new("-") && self.format != Some(Kind::Dir)).then(|| {
            let input = fs::canonicalize(&name).ok();
            if input.is_some() && input == self.file.canonicalize().ok() {
                return Err(Failure::with_code(format!("{shown_path} is the backup itself"), 2));
            }
            destination::part_of(&self.file, self.force)
        });
        let part = part.transpose()?;
        let saved = source.keys()?;
        let index = source.state().map_or(saved.index(), |state| state.index);
        if let Some(state) = source.state().filter(|_| self.at.at.is_some()) {
            out::note(format_args!("this is the state of {}", time_text(state.time_ms)));
        }
        let prefix = self.prefix.as_bytes();
        let lines = Lines::default();
        warn_of_lost_values(&saved, prefix);
        let unread = |e| Failure::new(format!("{name}: {e}"));
        let items = saved.try_items(prefix).map(|item| item.map(listed).map_err(unread));
        let next = lines::Saved { items, has_lost_values: saved.lost(prefix).next().is_some() };
        if let Some(kind) = self.format {
            return self.write_as(kind, index, next);
        }
        let Some(part) = part else {
            let (keys, left_out) = buffered::write_within(4, |to| lines.write(prefix, next, to))?;
            self.check_keys(keys)?;
            return self.report(index, keys, left_out);
        };
        let failed = |e: std::io::Error| Failure::new(format!("{}: {e}", part.display()));
        let mut to = BufWriter::new(create(&part).map_err(failed)?);
        let written = lines.write(prefix, next, &mut |line| to.write_all(line).map_err(failed));
        let written = written.and_then(|counts| {
            self.check_keys(counts.0)?;
            to.flush().and_then(|()| to.get_ref().sync_all()).map(|()| counts).map_err(failed)
        });
        let (keys, left_out) = written.inspect_err(|_| drop(fs::remove_file(&part)))?;
        destination::publish(&part, &self.file, self.force).map_err(failed)?;
        self.report(index, keys, left_out)
    }

    pub(in crate::cli) fn run(mut self) -> Result<(), Failure> {
        let kind = self.format.map_or_else(|| Kind::of_path(&self.file), Ok)?;
        self.format = Some(kind).filter(|&it| it != Kind::Ndjson);
        if self.resume && self.format.is_some() {
            return Err(Failure::with_code("--resume continues only the format ndjson", 2));
        }
        let is_folder = self.format == Some(Kind::Dir);
        if self.force && (is_folder || self.file == Path::new("-")) {
            let text = "--force replaces a file, but neither a folder nor standard output";
            return Err(Failure::with_code(text, 2));
        }
        if self.format.is_some() {
            self.prefix = OsString::from_vec(copycat_document::folder(self.prefix.as_bytes()));
        }
        if let Some(backup) = &self.from_backup {
            return self.run_offline(backup);
        }
        if !self.identity.files.is_empty() {
            return Err(Failure::with_code("--identity needs --from-backup", 2));
        }
        let client = self.target.client();
        let prefix = self.prefix.as_bytes();
        if let Some(kind) = self.format {
            let listing = self.start(&client, self.at.index(&client)?)?;
            return self.write_as(kind, listing.index, listing);
        }
        if self.file == Path::new("-") {
            if self.resume {
                return Err(Failure::with_code("--resume needs a file that it can continue", 2));
            }
            let listing = self.start(&client, self.at.index(&client)?)?;
            let index = listing.index;
            let (keys, left_out) =
                buffered::write(|to| Lines::default().write(prefix, listing, to))?;
            self.check_keys(keys)?;
            return self.report(index, keys, left_out);
        }
        let shown_path = self.file.display();
        let failed = |e: std::io::Error| Failure::new(format!("{shown_path}: {e}"));
        let part = destination::part_of(&self.file, self.force)?;
        if !self.resume && part.exists() {
            return Err(Failure::new(format!(
                "{} is there, from an interrupted export: pass --resume to continue it, or \
                 delete it",
                part.display()
            )));
        }
        // The keys so far do not tell a wider prefix, whose first keys would be left out.
        let noted = part.with_added_extension("prefix");
        let (mut file, mut done) = if self.resume && part.exists() {
            Lines::reopen(&part).map_err(failed)?
        } else {
            note(&noted, prefix).map_err(failed)?;
            (create(&part).map_err(failed)?, Lines::default())
        };
        if done.last_key().is_some_and(|last| !last.starts_with(prefix))
            || fs::read(&noted).is_ok_and(|noted| noted != prefix)
        {
            let text = format!(
                "{} was exported with another --prefix: use that prefix, or delete it",
                part.display()
            );
            return Err(Failure::with_code(text, 2));
        }
        let state = part.with_added_extension("state");
        let written = self.rest(&client, &mut file, &mut done, &state).and_then(|listing| {
            let index = listing.index;
            let mut to = BufWriter::new(&file);
            let counts =
                done.write(prefix, listing, &mut |bytes| to.write_all(bytes).map_err(failed))?;
            self.check_keys(counts.0)?;
            to.flush().map(|()| (index, counts)).map_err(failed)
        });
        let (index, (keys, left_out)) = written.map_err(|failure| {
            if file.metadata().is_ok_and(|part| part.len() == 0) {
                let _ = [&part, &noted, &state].map(fs::remove_file);
                return failure;
            }
            let text = format!("{}; continue it with --resume", failure.text);
            Failure { text, ..failure }
        })?;
        file.sync_all()
            .and_then(|()| destination::publish(&part, &self.file, self.force))
            .map_err(failed)?;
        let _ = [&noted, &state].map(fs::remove_file);
        self.report(index, keys, left_out)
    }

    fn report(&self, index: u64, keys: u64, left_out: u64) -> Result<(), Failure> {
        let name = self.file.to_string_lossy();
        let result_json =
            json!({ "file": name, "keys": keys, "left_out": left_out, "index": index });
        self.target.print_written(&self.file, &result_json, &counted(keys, left_out))
    }
}

fn counted(keys: u64, left_out: u64) -> String {
    match left_out {
        0 => format!("exported keys: {keys}"),
        _ => {
            format!("exported keys: {keys}; left out, because they belong to sessions: {left_out}")
        }
    }
}
