//! `copycat snapshot`: takes and saves backups over HTTP. It also lists, verifies and restores
//! them, which needs no running cluster.

mod list;
mod restore;

pub(in crate::cli) use restore::{note_clock, valid_tokens};

use super::backup_source::{Identity, Source, Tokens, time_text};
use super::from_etcd::{self, EtcdLimits};
use crate::cli::encryption::{Recipient, RecipientParser, Recipients};
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client};
use crate::cli::output::{destination, file_progress::Counted, out};
use crate::cli::{Failure, Format, Target};
use clap::{Args, Subcommand};
use copycat_api::snapshots;
use copycat_backup::{BackupError, Contents, Header, Reader};
use list::List;
use restore::Restore;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

#[derive(Args)]
#[command(after_help = "Example:\n  copycat snapshot save ./copycat.backup")]
pub(in crate::cli) struct Snapshot {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Takes a snapshot of the state of the server at the endpoint
    Take(Take),
    /// Takes a snapshot at the endpoint and saves it to a file, complete and verified
    Save(Save),
    /// Shows the times that the automatic backups can restore, without a cluster
    List(List),
    /// Checks that a backup or a snapshot of etcd is complete and undamaged, without a cluster
    Verify(Verify),
    /// Makes the data directory for one server of a new cluster from a backup or a snapshot of etcd
    Restore(Restore),
}

impl Snapshot {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        match self.command {
            Command::Take(c) => c.run(),
            Command::Save(c) => c.run(),
            Command::List(c) => c.run(),
            Command::Verify(c) => c.run(),
            Command::Restore(c) => c.run(),
        }
    }
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat snapshot take --endpoint http://127.0.0.1:8701")]
struct Take {
    #[command(flatten)]
    target: Target,
}

fn take(client: &Client) -> Result<Answer, Failure> {
    client.maintain(&Call::new("POST", "/v1/snapshots"))
}

impl Take {
    fn run(self) -> Result<(), Failure> {
        let answer = take(&self.target.client())?.expect(&[200, 201])?;
        let what = if answer.status == 201 {
            "snapshot taken"
        } else {
            "the latest snapshot is up to date"
        };
        self.target.print_done(&answer.received::<snapshots::Snapshot>()?, |taken| {
            format!(
                "{what}: index {}, {} bytes, {} entries",
                taken.index, taken.bytes, taken.references
            )
        })
    }
}

#[derive(Args)]
#[command(after_help = "Example:\n  copycat snapshot save ./copycat.backup")]
struct Save {
    /// File to write, first under the name FILE.part; `-` is standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
    /// Take no snapshot, but save the server's latest one, however old it is
    #[arg(long)]
    latest: bool,
    /// Public key of age (`age1…`) for which the file is encrypted; repeat it for several
    #[arg(long, value_name = "KEY", value_delimiter = ',', value_parser = RecipientParser)]
    recipient: Vec<Recipient>,
    #[command(flatten)]
    target: Target,
}

/// A reader that also writes everything it reads to a file.
struct Copying<R, W> {
    from: R,
    to: W,
    bytes: u64,
    /// The error of the file. To the consumer of this reader, it looks like any other error.
    failed: Option<io::Error>,
}

impl<R: Read, W: Write> Read for Copying<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer)?;
        if let Err(e) = self.to.write_all(&buffer[..read]) {
            let kind = e.kind();
            self.failed = Some(e);
            return Err(kind.into());
        }
        self.bytes += read as u64;
        Ok(read)
    }
}

/// Creates a new file that only its owner can access, because it will contain all keys and values.
/// A file that an earlier attempt or somebody else has left there is removed, and never written to
/// or through.
fn create(part: &Path) -> io::Result<File> {
    match fs::symlink_metadata(part).map(|found| found.file_type()) {
        Ok(kind) if kind.is_file() || kind.is_symlink() => fs::remove_file(part)?,
        Ok(_) => {
            return Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                "it is not a regular file, and is left alone",
            ));
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(e),
    }
    File::options().write(true).create_new(true).mode(0o600).open(part)
}

/// The number of attempts at a current snapshot. Each waits a second for a leader.
const ATTEMPTS: u32 = 4;

/// The file name for standard input and output.
const STANDARD: &str = "-";

fn unwritten(part: &Path, error: &io::Error) -> Failure {
    match part == Path::new(STANDARD) {
        true => out::failed(error),
        false => Failure::new(format!("{}: {error}", part.display())),
    }
}

/// Writes a backup to a file, and verifies it at the same time.
fn copy(from: impl Read, to: impl Write, part: &Path) -> Result<Saved, Failure> {
    let from = Counted::new(from, "saving the backup".into(), None);
    let mut copy = Copying { from, to, bytes: 0, failed: None };
    let reader = Reader::new(BufReader::with_capacity(1 << 20, &mut copy));
    let verified = reader.and_then(Reader::count);
    if let Some(e) = copy.failed {
        return Err(unwritten(part, &e));
    }
    let (header, contents) = verified.map_err(|error| match error {
        BackupError::Io(e) => Failure::new(format!(
            "the download was interrupted: {e}; the server may have stopped, or have used up its \
             --bytes-out: try again"
        )),
        other => Failure::new(other),
    })?;
    Ok(Saved { header, contents, bytes: copy.bytes })
}

/// A backup that was written to a file.
struct Saved {
    header: Header,
    contents: Option<Contents>,
    bytes: u64,
}

/// Describes the contents of a backup for people.
fn counted(contents: Option<Contents>) -> String {
    let many =
        |count: u64, one: &str| format!("{count} {one}{}", if count == 1 { "" } else { "s" });
    contents.map_or_else(String::new, |c| {
        format!("{}, {}, ", many(c.keys, "key"), many(c.sessions, "session"))
    })
}

impl Save {
    fn run(self) -> Result<(), Failure> {
        if self.file == Path::new(STANDARD) {
            if self.force {
                return Err(Failure::with_code("--force replaces a file, not standard output", 2));
            }
            return self.report(self.fetch(out::file()?, &self.file)?);
        }
        let part = destination::part_of(&self.file, self.force)?;
        let done = self.download(&part);
        if done.is_err() {
            let _ = fs::remove_file(&part);
        }
        let saved = done?;
        destination::publish(&part, &self.file, self.force)
            .map_err(|e| Failure::new(format!("{}: {e}", part.display())))?;
        self.report(saved)
    }

    fn report(&self, Saved { header, contents, bytes }: Saved) -> Result<(), Failure> {
        let result_json = serde_json::json!({
            "file": self.file.to_string_lossy(),
            "index": header.index,
            "term": header.term,
            "keys": contents.map(|contents| contents.keys),
            "sessions": contents.map(|contents| contents.sessions),
            "entries": header.entries,
            "bytes": bytes,
        });
        let Header { index, entries, .. } = header;
        let counted = counted(contents);
        let text = format!("index {index}, {counted}{entries} entries, {bytes} bytes");
        self.target.print_written(&self.file, &result_json, &text)
    }

    /// Takes a snapshot that has all acknowledged writes, and returns its index.
    fn take_current(client: &mut Client) -> Result<u64, Failure> {
        let failed =
            |why| Failure::new(format!("{why}; --latest saves an older snapshot, if there is one"));
        for _ in 0..ATTEMPTS {
            let answer = take(client)?;
            if answer.status >= 500 {
                return Err(failed(answer.failure().text));
            }
            let taken: snapshots::Snapshot = answer.expect(&[200, 201])?.parse()?;
            if taken.caught_up {
                return Ok(taken.index);
            }
            client.rotate();
        }
        Err(failed("the server cannot catch up with a leader, and may lack writes".into()))
    }

    fn fetch(&self, to: File, name: &Path) -> Result<Saved, Failure> {
        let recipients = Recipients::of(&self.recipient, "--recipient")?;
        let mut client = self.target.client();
        let least = if self.latest { 0 } else { Self::take_current(&mut client)? };
        let body = client.download("/v1/snapshots/latest?stored", least)?;
        let Some(recipients) = recipients else { return copy(body, to, name) };
        let mut to = recipients.wrap(to).map_err(|e| unwritten(name, &e))?;
        let saved = copy(body, &mut to, name)?;
        to.finish().map(|_| saved).map_err(|e| unwritten(name, &e))
    }

    fn download(&self, part: &Path) -> Result<Saved, Failure> {
        let failed = |e: io::Error| Failure::new(format!("{}: {e}", part.display()));
        let to = create(part).map_err(|e| Failure::new(format!("{}: {e}", part.display())))?;
        let copied = self.fetch(to.try_clone().map_err(failed)?, part)?;
        to.sync_all().map_err(failed)?;
        Ok(copied)
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat snapshot verify ./copycat.backup\n  \
                        copycat snapshot verify s3://backups/copycat")]
struct Verify {
    /// Backup file, or a directory or s3://BUCKET/PREFIX for its newest state; `-` is standard
    /// input
    file: PathBuf,
    #[command(flatten)]
    identity: Identity,
    #[command(flatten)]
    etcd_limits: EtcdLimits,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

impl Verify {
    fn run(self) -> Result<(), Failure> {
        let mut source = Source::open(&self.file, None, self.identity.read()?)?;
        let name = source.name.clone();
        let state = source.state();
        if let Some(file) = source.of_etcd()? {
            return from_etcd::verify(&name, file, self.etcd_limits, self.output);
        }
        self.etcd_limits.require_unused()?;
        let (header, contents) = source.read(Tokens::Own, |bytes| {
            let reader = Reader::new(BufReader::with_capacity(1 << 20, bytes));
            reader.and_then(Reader::count).map_err(|e| Failure::new(format!("{name}: {e}")))
        })?;
        let index = state.map_or(header.index, |it| it.index);
        let time = state.map(|it| time_text(it.time_ms));
        match self.output {
            Format::Json => out::line(serde_json::json!({
                "file": name,
                "index": index,
                "time": time,
                "term": header.term,
                "keys": contents.map(|contents| contents.keys),
                "sessions": contents.map(|contents| contents.sessions),
                "entries": header.entries,
            })),
            Format::Text => out::line(format_args!(
                "{name}: verified, index {index}, {}{} entries{}",
                counted(contents),
                header.entries,
                time.map(|time| format!(", the state of {time}")).unwrap_or_default()
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_full_disk_is_reported_with_the_file() {
        let to = |device: &str| File::options().write(true).open(device).expect("the device opens");
        let from = &[7; 2_000_000][..];
        let failure =
            copy(from, to("/dev/full"), Path::new("/dev/full")).err().expect("it takes nothing");
        assert!(failure.text.starts_with("/dev/full: No space left"), "{}", failure.text);
        let failure =
            copy(from, to("/dev/null"), Path::new("/dev/null")).err().expect("it is no backup");
        assert!(!failure.text.contains("/dev/null"), "{}", failure.text);
    }

    #[test]
    fn only_a_regular_file_or_a_link_is_replaced() {
        let directory = std::env::temp_dir().join(format!("copycat-part-{}", std::process::id()));
        fs::create_dir_all(directory.join("part")).expect("a directory is made");
        let refused = create(&directory.join("part")).expect_err("a directory is left alone");
        assert_eq!(refused.kind(), io::ErrorKind::AlreadyExists);
        let part = directory.join("file");
        fs::write(&part, "an earlier try").expect("a file is written");
        drop(create(&part).expect("it is replaced"));
        assert_eq!(fs::read(&part).expect("it is read"), b"");
        fs::remove_dir_all(&directory).expect("the directory goes");
    }
}
