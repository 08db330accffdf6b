//! Offline verification of a data directory.

use std::fmt;

use crate::configuration;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::file_names::{self, is_kept, is_leftover, is_set_aside};
use crate::log::{self, Part, Plan};
use crate::meta::{self, Meta, Record};
use crate::snapshot::{SnapshotFile, SnapshotInfo, corrupt};
use crate::storage::{Examined, choose_meta, examine, floor, missing_log, read_snapshot};

/// The findings of [`check`].
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Problems, one line each, with file, offset and index where known. If this is empty, a server
    /// can open the directory and read every entry in it.
    pub problems: Vec<String>,
    /// Conditions that the next open repairs, and other remarks; not errors.
    pub notes: Vec<String>,
    /// The segments of the log, oldest first.
    pub segments: Vec<SegmentReport>,
    /// Entries whose checksums were verified.
    pub entries: u64,
    /// Bytes of data in them.
    pub bytes: u64,
    /// The first index of the log; 0 when it is empty.
    pub first: u64,
    /// The last index of the log; 0 when it is empty.
    pub last: u64,
    /// The meta record, if it can be read.
    pub meta: Option<Meta>,
    /// The configuration, if it can be read; empty if there is none.
    pub configuration: Option<Vec<u8>>,
    /// Reason why [`Storage::open`](crate::Storage::open) would refuse the directory, or `None` if
    /// it would open it.
    pub refusal: Option<String>,
    /// True if that is damage, which a repair may overcome.
    pub is_damaged: bool,
    /// The snapshot, if there is one with an intact header and tables.
    pub snapshot: Option<SnapshotInfo>,
}

/// One segment in a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentReport {
    /// File name.
    pub name: String,
    /// First index.
    pub first: u64,
    /// Last index that is part of the log.
    pub last: u64,
    /// Number of verified entries.
    pub entries: u64,
    /// Bytes of data in them.
    pub bytes: u64,
    /// True if the segment is sealed.
    pub sealed: bool,
    /// Number of indexes without an entry.
    pub holes: u64,
}

impl Report {
    /// Returns whether no problems were found.
    pub fn is_sound(&self) -> bool {
        self.problems.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for segment in &self.segments {
            writeln!(
                f,
                "{}: {} entries ({} to {}), {} bytes{}{}",
                segment.name,
                segment.entries,
                segment.first,
                segment.last,
                segment.bytes,
                if segment.sealed { ", sealed" } else { "" },
                if segment.holes > 0 {
                    format!(", {} holes", segment.holes)
                } else {
                    String::new()
                }
            )?;
        }
        if let Some(snapshot) = &self.snapshot {
            writeln!(
                f,
                "snapshot: at {} (term {}), {} bytes, refers to {} entries",
                snapshot.index, snapshot.term, snapshot.size, snapshot.references
            )?;
        }
        for note in &self.notes {
            writeln!(f, "note: {note}")?;
        }
        for problem in &self.problems {
            writeln!(f, "PROBLEM: {problem}")?;
        }
        write!(
            f,
            "{} entries, {} bytes, {}",
            self.entries,
            self.bytes,
            if self.is_sound() { "sound" } else { "NOT sound" }
        )
    }
}

/// Verifies everything in a directory: meta record, configuration, and every checksum of the log.
/// Reads only, so the disk may be opened read-only. If a server is using the directory, data that
/// is only half written may be reported as a problem.
pub fn check(disk: &dyn Disk) -> Report {
    let mut report = Report::default();
    let names = match file_names::list(disk) {
        Ok(names) => names,
        Err(error) => {
            report.problems.push(error.to_string());
            // A foreign file must not keep the others from being checked.
            match disk.list() {
                Ok(names) => names,
                Err(_) => return report,
            }
        }
    };
    // This runs the code of an open, so it reports what a start would say, whatever else is wrong.
    let (refusal, read) = match examine(disk, 1) {
        Ok(Examined { record, snapshot, plan, .. }) => {
            let missing = missing_log(&record, snapshot.as_ref(), &plan);
            (missing.map(OpenError::from), Some((snapshot, plan)))
        }
        Err(error) => (Some(error), None),
    };
    report.is_damaged = matches!(refusal, Some(OpenError::Corrupt(_)));
    report.refusal = refusal.map(|error| error.to_string());
    let record = check_meta(disk, &names, &mut report);
    if let Some((snapshot, plan)) = read.or_else(|| read_log(disk, &names, &mut report)) {
        check_log(&names, record.as_ref(), snapshot.as_ref(), &plan, &mut report);
    }
    check_configuration(disk, &names, &mut report);
    report
}

/// Checks the configuration file. It repeats the log and the snapshot, so the next start repairs
/// damage to it, except on members that have no log.
fn check_configuration(disk: &dyn Disk, names: &[String], report: &mut Report) {
    match configuration::read_cache(disk, names) {
        Ok((data, None)) => report.configuration = Some(data),
        Ok((_, Some(damage))) if report.last > 0 || report.snapshot.is_some() => {
            report.notes.push(format!("{damage}; the next start rebuilds it from the log"));
        }
        Ok((_, Some(damage))) => report.problems.push(format!(
            "{damage}; there is no log to rebuild it from, only other members have it"
        )),
        Err(error) => report.problems.push(error.to_string()),
    }
}

fn problem(error: &OpenError) -> String {
    match error {
        OpenError::Corrupt(damage) => damage.to_string(),
        error => error.to_string(),
    }
}

fn check_meta(disk: &dyn Disk, names: &[String], report: &mut Report) -> Option<Record> {
    let survey = match meta::survey(disk, names) {
        Ok(survey) => survey,
        Err(error) => {
            report.problems.push(error.to_string());
            return None;
        }
    };
    let record = match choose_meta(&survey, names, 0) {
        Err(error) => {
            report.problems.push(error.to_string());
            None
        }
        Ok((record, fresh)) => {
            if fresh {
                report.notes.push("an empty directory".to_owned());
            } else {
                report.meta = Some(record.meta.clone());
            }
            Some(record)
        }
    };
    if let Some(name) = survey.lost() {
        report.notes.push(format!(
            "{name} is missing or damaged; the next open repairs it from the other copy"
        ));
    }
    record
}

/// The snapshot of a directory, if there is one, and its log.
type Read = (Option<SnapshotFile>, Plan);

/// Reads snapshot and log of a directory that cannot be opened. Returns `None`, and checks the
/// files of the log one by one, if the log is inconsistent.
fn read_log(disk: &dyn Disk, names: &[String], report: &mut Report) -> Option<Read> {
    let snapshot = match read_snapshot(disk, names) {
        Ok(snapshot) => snapshot,
        Err(error) => {
            report.problems.push(problem(&error));
            None
        }
    };
    match log::inspect(disk, names, floor(snapshot.as_ref())) {
        Ok(plan) => Some((snapshot, plan)),
        Err(error) => {
            report.problems.push(problem(&error));
            log_piecemeal(disk, names, report);
            None
        }
    }
}

fn check_log(
    names: &[String],
    record: Option<&Record>,
    snapshot: Option<&SnapshotFile>,
    plan: &Plan,
    report: &mut Report,
) {
    if let Some(missing) = record.and_then(|record| missing_log(record, snapshot, plan)) {
        report.problems.push(missing.to_string());
        report.snapshot = snapshot.map(SnapshotFile::info);
        return;
    }
    if plan.torn {
        report.notes.push("the log has a torn tail; the next open cuts it".to_owned());
    }
    for name in names.iter().filter(|name| is_leftover(name)) {
        report.notes.push(format!("{name} was never finished; the next open deletes it"));
    }
    for name in names.iter().filter(|name| is_set_aside(name)) {
        report.notes.push(if is_kept(name) {
            format!("{name} is deleted once the log has been recovered from the other servers")
        } else {
            format!("{name} was set aside by a repair; nothing uses it, and it may be deleted")
        });
    }
    for name in plan.beyond.iter().chain(&plan.dead) {
        report.notes.push(format!("{name} is unused or replaced; the next open deletes it"));
    }
    for part in &plan.parts {
        let (walk, problem) = log::verify(part);
        if let Some(problem) = problem {
            report.problems.push(problem.to_string());
        }
        let entries = walk.offsets.len() as u64;
        report.entries += entries;
        report.bytes += walk.data;
        report.segments.push(SegmentReport {
            name: part.file.name.clone(),
            first: part.file.header.first,
            last: part.last,
            entries,
            bytes: walk.data,
            sealed: part.file.header.sealed,
            holes: part.holes(),
        });
    }
    if let Some(snapshot) = snapshot {
        check_snapshot(snapshot, &plan.parts, report);
    }
    if report.segments.last().is_some_and(|s| s.last > 0) {
        report.first = report.segments[0].first;
        report.last = report.segments.last().map_or(0, |s| s.last);
    }
    report.problems.extend(record.and_then(|record| record.meta.older_copy(report.last)));
}

/// Verifies the payload, and that every entry the snapshot refers to is in the log.
fn check_snapshot(snapshot: &SnapshotFile, parts: &[Part], report: &mut Report) {
    report.snapshot = Some(snapshot.info());
    for block in 0..snapshot.head.blocks() {
        if let Err(problem) = snapshot.block(block) {
            report.problems.push(problem.to_string());
        }
    }
    for i in 0..snapshot.references() {
        let reference = snapshot.reference(i);
        let found = log::entry_at(parts, reference.index);
        if !found.is_some_and(|entry| reference.describes(entry)) {
            let reason = "the snapshot refers to an entry that is not in the log";
            let problem = corrupt(snapshot.name, snapshot.reference_at(i), reference.index, reason);
            report.problems.push(problem.to_string());
        }
    }
}

/// Checks each log file by itself, when the log as a whole is inconsistent.
fn log_piecemeal(disk: &dyn Disk, names: &[String], report: &mut Report) {
    let mut problems = Vec::new();
    for name in names.iter().filter(|name| log::parse(name).is_some()) {
        match log::inspect_file(disk, name) {
            Err(problem) => problems.push(problem),
            Ok(None) => {}
            Ok(Some(alone)) => {
                let entries = alone.walk.offsets.len() as u64;
                report.entries += entries;
                report.bytes += alone.walk.data;
                problems.extend(alone.problem);
                report.segments.push(SegmentReport {
                    name: name.clone(),
                    first: alone.first,
                    last: alone.first + entries - 1,
                    entries,
                    bytes: alone.walk.data,
                    sealed: alone.sealed,
                    holes: 0,
                });
            }
        }
    }
    for problem in problems {
        let line = self::problem(&problem);
        if !report.problems.contains(&line) {
            report.problems.push(line);
        }
    }
}
