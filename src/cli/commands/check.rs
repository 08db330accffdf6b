//! `copycat check`

use crate::cli::output::out;
use crate::cli::{Failure, Format};
use clap::Args;
use copycat_backup::has_state;
use copycat_engine::machine::unreadable;
use copycat_engine::{Configuration, Index, decode};
use copycat_storage::{DirectoryError, FileDisk, Report, each_entry};
use copycat_store::Store;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// The maximum number of entries that are reported individually.
const SHOWN: usize = 100;
/// The exit code when a server uses the directory.
pub(in crate::cli) const IN_USE: u8 = 6;

#[derive(Args)]
#[command(
    after_help = "Exit codes: 0 all directories are intact, 1 one is damaged or unreadable, 2 \
                  wrong usage, 6 one is in use by a server (and none is worse): stop it, or \
                  check a copy of the directory.\n\nExamples:\n  copycat check ./s1\n  copycat \
                  check ./s1 ./s2\n  copycat check ./copycat-data"
)]
pub(in crate::cli) struct Check {
    /// Data directories to check, one after the other; for that of `copycat dev`, all servers in it
    #[arg(value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,
    /// Output format; for several directories, JSON is an array
    #[arg(long, value_enum, default_value = "text")]
    output: Format,
}

/// The result for one directory.
struct Found {
    text: String,
    json: Value,
    bad: Option<Failure>,
}

/// Returns whether this is the data directory of a single server.
pub(in crate::cli) fn is_of_one_server(directory: &Path) -> bool {
    ["LOCK", "meta-0", "meta-1"].iter().any(|name| directory.join(name).exists())
}

/// Returns the directories of all servers if this is the data directory of `copycat dev`, else the
/// directory itself.
pub(in crate::cli) fn servers(directory: PathBuf) -> Vec<PathBuf> {
    let is_server =
        |name: &str| name.strip_prefix("server-").is_some_and(|id| id.parse::<u64>().is_ok());
    let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
    let mut within: Vec<PathBuf> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(is_server))
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect();
    within.sort();
    // A server's own files may be next to them by mistake. These are checked too.
    if within.is_empty() || is_of_one_server(&directory) {
        within.insert(0, directory);
    }
    within
}

fn check_directory(directory: &Path) -> Found {
    let disk = match FileDisk::open_read_only(directory) {
        Ok(disk) => disk,
        Err(e) => {
            let failure = match e {
                DirectoryError::InUse { path } => Failure::with_code(
                    format!(
                        "{} is in use by a server, which changes it while it would be read: stop \
                         the server, or check a copy of the directory",
                        path.display()
                    ),
                    IN_USE,
                ),
                e => Failure::new(e),
            };
            let directory = directory.to_string_lossy();
            let json = json!({ "directory": directory, "sound": null, "error": failure.text });
            return Found {
                text: format!("not checked: {}", failure.text),
                json,
                bad: Some(failure),
            };
        }
    };
    let mut report = copycat_storage::check(&disk);
    if report.is_sound()
        && report.snapshot.is_some()
        && !fs::read(directory.join("snapshot")).is_ok_and(|file| has_state(&file))
    {
        let problem = "snapshot: this version cannot read its state: use the version that wrote it";
        report.problems.push(problem.into());
        report.refusal = Some(problem.into());
    }
    let warnings = skipped(&disk);
    let start = (!report.is_sound()).then(|| start(&report));
    let mut text: String = warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
    text += &report.to_string();
    text.extend(start.iter().map(|start| format!("\nA start: {start}")));
    let json = json!({
        "directory": directory.to_string_lossy(),
        "sound": report.is_sound(),
        "problems": report.problems,
        "notes": report.notes,
        "warnings": warnings,
        "start": start,
        "entries": report.entries,
        "first_index": report.first,
        "last_index": report.last,
        "segments": report.segments.len(),
        "holes": report.segments.iter().map(|segment| segment.holes).sum::<u64>(),
        "snapshot": report.snapshot.map(|snapshot| json!({
            "index": snapshot.index,
            "term": snapshot.term,
            "bytes": snapshot.size,
            "references": snapshot.references,
        })),
    });
    let bad = (!report.is_sound()).then(|| {
        let first = report.problems.first().map_or("?", String::as_str);
        Failure::new(format!(
            "{}: {} found, the first: {first}",
            directory.display(),
            report.problems.len()
        ))
    });
    Found { text, json, bad }
}

impl Check {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let directories: Vec<PathBuf> = self.directories.into_iter().flat_map(servers).collect();
        let [one] = &directories[..] else { return several(&directories, self.output) };
        let Found { text, json, bad } = check_directory(one);
        match self.output {
            // Nothing was checked, and the error gives the reason.
            Format::Text if json["sound"].is_null() => {}
            Format::Text => out::line(text)?,
            Format::Json => out::line(json)?,
        }
        bad.map_or(Ok(()), Err)
    }
}

fn several(directories: &[PathBuf], output: Format) -> Result<(), Failure> {
    let mut all: Vec<Value> = Vec::new();
    let mut bad: Vec<Failure> = Vec::new();
    for directory in directories {
        let found = check_directory(directory);
        match output {
            Format::Text => out::line(format_args!("{}:\n{}", directory.display(), found.text))?,
            Format::Json => all.push(found.json),
        }
        bad.extend(found.bad);
    }
    if output == Format::Json {
        out::line(Value::Array(all))?;
    }
    let of = directories.len();
    let more = bad.len();
    // An unsound directory is worse than one that is in use.
    match bad.into_iter().min_by_key(|failure| failure.code) {
        Some(worst) if more == 1 => Err(worst),
        Some(worst) => {
            let text = format!(
                "{more} of {of} directories are not sound, or could not be checked: {}",
                worst.text
            );
            Err(Failure::with_code(text, worst.code))
        }
        None => Ok(()),
    }
}

/// Returns warnings about entries that no server can read. They are not damaged, but nobody
/// intended them.
fn skipped(disk: &FileDisk) -> Vec<String> {
    let mut first = Vec::new();
    let mut more = 0_u64;
    each_entry(disk, |entry| {
        let Some(reason) = unreadable::<Store>(&entry) else { return };
        if first.len() < SHOWN {
            first.push(format!(
                "entry {} cannot be read, and has no effect on any server: {reason}",
                entry.index
            ));
        } else {
            more += 1;
        }
    });
    if more > 0 {
        first.push(format!("{more} more entries cannot be read"));
    }
    first
}

/// Describes what happens when a server starts on an unsound directory, and the remedy.
fn start(report: &Report) -> String {
    let stored = report.configuration.as_deref().filter(|bytes| !bytes.is_empty());
    let stored = stored.and_then(|bytes| decode::<(Index, Configuration)>(bytes).ok());
    let own = report.meta.as_ref().map_or(0, |meta| meta.server);
    let is_alone = stored.as_ref().is_some_and(|(_, known)| known.voters().eq([own]));
    let others = stored.map(|(_, known)| known.members.keys().any(|&id| id != own));
    let is_older = report.meta.as_ref().is_some_and(|m| m.older_copy(report.last).is_some());
    let does = match &report.refusal {
        Some(_) if report.is_damaged && others == Some(true) => {
            "the server sets its files aside, and builds a new log".to_owned()
        }
        Some(refusal) if report.is_damaged => {
            format!("refused, unless the intact entries make up for it ({refusal})")
        }
        Some(refusal) => format!("refused ({refusal})"),
        None if is_older && is_alone => "refused (the log is an older copy)".to_owned(),
        None if is_older => {
            "the server does not count towards a quorum until it has all of the log again from \
             its leader"
                .to_owned()
        }
        None => "the server runs, and repairs the damage when it reads it".to_owned(),
    };
    format!("{does}. What helps: {}", copycat_server::remedy(others))
}
