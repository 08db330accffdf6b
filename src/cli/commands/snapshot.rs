//! `copycat snapshot`

use super::backup_source::Source;
use super::from_etcd::{self, Room};
use crate::cli::config::{self, Setting, addresses, values};
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client};
use crate::cli::output::{counted::Counted, destination, out};
use crate::cli::{Failure, Format, Target};
use clap::{Args, Subcommand};
use copycat_server::backup::{BackupError, Contents, Header, Reader, Restore as Job, Restored};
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
        self.target.print_done(&answer.json()?, |taken| {
            format!(
                "{what}: index {}, {} bytes, {} entries",
                taken["index"], taken["bytes"], taken["references"]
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
    #[command(flatten)]
    target: Target,
}

/// A reader that also writes everything it reads to a file.
struct Copying<R> {
    from: R,
    to: File,
    bytes: u64,
    /// The error of the file. To the consumer of this reader, it looks like any other error.
    failed: Option<io::Error>,
}

impl<R: Read> Read for Copying<R> {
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

/// Writes a backup to a file, and verifies it at the same time.
fn copy(from: impl Read, to: File, part: &Path) -> Result<Saved, Failure> {
    let failed = |e: io::Error| match part == Path::new(STANDARD) {
        true => out::failed(&e),
        false => Failure::new(format!("{}: {e}", part.display())),
    };
    let from = Counted::new(from, "saving the backup".into(), None);
    let mut copy = Copying { from, to, bytes: 0, failed: None };
    let reader = Reader::new(BufReader::with_capacity(1 << 20, &mut copy));
    let verified = reader.and_then(Reader::count);
    if let Some(e) = copy.failed {
        return Err(failed(e));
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
        let told = serde_json::json!({
            "file": self.file.to_string_lossy(),
            "index": header.index,
            "term": header.term,
            "keys": contents.map(|contents| contents.keys),
            "sessions": contents.map(|contents| contents.sessions),
            "entries": header.entries,
            "bytes": bytes,
        });
        let (Header { index, entries, .. }, counted) = (header, counted(contents));
        let text = format!("index {index}, {counted}{entries} entries, {bytes} bytes");
        self.target.print_written(&self.file, &told, &text)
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
            let taken = answer.expect(&[200, 201])?.json()?;
            if taken["caught_up"] != false {
                return Ok(taken["index"].as_u64().unwrap_or(0));
            }
            client.rotate();
        }
        Err(failed("the server cannot catch up with a leader, and may lack writes".into()))
    }

    fn fetch(&self, to: File, name: &Path) -> Result<Saved, Failure> {
        let mut client = self.target.client();
        let least = if self.latest { 0 } else { Self::take_current(&mut client)? };
        let body = match client.download("/v1/snapshots/latest?stored", least) {
            // In a rolling upgrade, a server of the previous release sends its stored one unasked.
            Err(refused) if refused.text.contains("stored: no such parameter") => {
                client.download("/v1/snapshots/latest", least)
            }
            body => body,
        };
        copy(body?, to, name)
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
    /// Backup file, or a directory or s3://BUCKET/PREFIX for its newest; `-` is standard input
    file: PathBuf,
    #[command(flatten)]
    room: Room,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

impl Verify {
    fn run(self) -> Result<(), Failure> {
        let mut source = Source::open(&self.file)?;
        let name = source.name.clone();
        if let Some(file) = source.of_etcd()? {
            return from_etcd::verify(&name, file, self.room, self.output);
        }
        self.room.require_unused()?;
        let (header, contents) = source.read(|bytes| {
            let reader = Reader::new(BufReader::with_capacity(1 << 20, bytes));
            reader.and_then(Reader::count).map_err(|e| Failure::new(format!("{name}: {e}")))
        })?;
        match self.output {
            Format::Json => out::line(serde_json::json!({
                "file": name,
                "index": header.index,
                "term": header.term,
                "keys": contents.map(|contents| contents.keys),
                "sessions": contents.map(|contents| contents.sessions),
                "entries": header.entries,
            })),
            Format::Text => out::line(format_args!(
                "{name}: verified, index {}, {}{} entries",
                header.index,
                counted(contents),
                header.entries
            )),
        }
    }
}

#[derive(Args)]
#[command(
    after_help = "Restore every server of the new cluster from the same backup, before any is \
                  started. Then start each with that directory, id and list.\n\nExamples:\n  \
                  copycat snapshot restore --config /etc/copycat.toml\n  \
                  copycat snapshot restore ./copycat.backup --data ./new-1 --id 1 \\\n    \
                  --bootstrap 1=127.0.0.1:9700,2=127.0.0.1:9701,3=127.0.0.1:9702"
)]
struct Restore {
    /// Backup file, or a directory or s3://BUCKET/PREFIX for its newest; `-` is standard input
    /// [default: backup-to of --config]
    #[arg(value_name = "FILE", required_unless_present = "config")]
    file: Option<PathBuf>,
    /// Config file of the server; with the server's variables, it supplies the options left out
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory of the server: empty, or not yet there
    #[arg(long, required_unless_present = "config")]
    data: Option<PathBuf>,
    /// Id of the server in the new cluster
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..),
        required_unless_present = "config")]
    id: Option<u64>,
    /// All members of the new cluster and their peer addresses; the same list for each server
    #[arg(long, value_name = "1=ADDR,2=ADDR,…", value_parser = addresses::bootstrap,
        required_unless_present = "config")]
    bootstrap: Option<addresses::Members>,
    /// Log indexes to skip, so that fencing tokens from after the backup are not reissued; the same
    /// for each server [default: all up to the number of microseconds since 2025]
    #[arg(long, value_name = "N", default_value_t = Job::SKIP, hide_default_value = true)]
    skip: u64,
    #[command(flatten)]
    room: Room,
    /// Output format
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

/// Returns the settings with which a server would start from this file.
fn settings_of(file: &Path) -> Result<Vec<Setting>, Failure> {
    let mut flag = std::ffi::OsString::from("--config=");
    flag.push(file);
    Ok(config::complete(config::command(), vec!["copycat".into(), "server".into(), flag])?.settings)
}

impl Restore {
    /// Completes the flags from the server's configuration.
    fn job(&self) -> Result<(Job, Room), Failure> {
        let settings = self.config.as_deref().map(settings_of).transpose()?.unwrap_or_default();
        let value = |key: &str| settings.iter().find(|it| it.key == key)?.value.as_deref();
        let path = |key| value(key).map(|path| values::expanded(path.into()));
        let lacks = |what: &str| Failure::with_code(format!("the config file has no {what}"), 2);
        let backup = self.file.clone().or_else(|| path("backup-to"));
        let data = self.data.clone().or_else(|| path("data"));
        let id = self.id.or_else(|| value("id")?.parse().ok());
        let members =
            self.bootstrap.clone().or_else(|| addresses::bootstrap(value("bootstrap")?).ok());
        let no_members = "bootstrap: list all new members in each server's file, in place of join";
        let size = |key| values::size(value(key)?).ok();
        let room = Room {
            available_memory: self.room.available_memory.or_else(|| size("available-memory")),
            largest_entry: self.room.largest_entry.or_else(|| size("largest-entry")),
        };
        let job = Job {
            backup: backup.ok_or_else(|| lacks("backup-to: name a backup"))?,
            data: data.ok_or_else(|| lacks("data: pass --data"))?,
            id: id.ok_or_else(|| lacks("id: pass --id"))?,
            bootstrap: members.ok_or_else(|| lacks(no_members))?.0,
            skip: self.skip,
        };
        Ok((job, room))
    }

    fn run(self) -> Result<(), Failure> {
        let (mut job, room) = self.job()?;
        let mut source = Source::open(&job.backup)?;
        let is_named = [STANDARD, &source.name].contains(&&*job.backup.to_string_lossy());
        if !is_named && self.output == Format::Text {
            out::note(format_args!("restoring {}; all servers need this backup", source.name));
        }
        job.backup = source.name.clone().into();
        let restored = match source.of_etcd()? {
            Some(file) => {
                job.check()?;
                from_etcd::restore(from_etcd::convert(&source.name, file, room)?, &job)?
            }
            None => {
                self.room.require_unused()?;
                source.read(|bytes| Ok(job.stream(bytes)?))?
            }
        };
        note_clock(&restored);
        let (place, contents) = (job.data.display(), restored.contents);
        out::of_change(match self.output {
            Format::Json => out::line(serde_json::json!({
                "file": job.backup.to_string_lossy(),
                "data": job.data.to_string_lossy(),
                "index": restored.index,
                "next_index": restored.next_index,
                "term": restored.term,
                "keys": contents.map(|contents| contents.keys),
                "sessions": contents.map(|contents| contents.sessions),
                "entries": restored.entries,
                "identity": format!("{:016x}", restored.identity),
            })),
            Format::Text => out::line(format_args!(
                "{place}: index {}, {}{} entries, next index {}; start the server when all of its \
                 cluster are restored",
                restored.index,
                counted(contents),
                restored.entries,
                restored.next_index
            )),
        })
    }
}

/// Warns if the index of the new cluster could not be derived from the time.
pub(in crate::cli) fn note_clock(restored: &Restored) {
    if restored.next_index - 1 - restored.index == Job::SKIP {
        out::note(format_args!(
            "warning: the clock is wrong or behind the old indexes, so only {} are skipped: if \
             this data was restored before, start over with a larger --skip",
            Job::SKIP
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_full_disk_is_told_with_the_file() {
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
