//! `snapshot verify` and `snapshot restore` with a file of `etcdctl snapshot save`.
//!
//! `copycat_backup::etcd` converts the file. This module has the flags and the report, and `users`
//! has the commands that replace etcd's users and roles.

mod users;

use crate::cli::config::values::{size, size_in};
use crate::cli::output::{file_progress::LARGE, out};
use crate::cli::{Failure, Format};
use clap::Args;
use copycat_backup::etcd::snapshot::Summary;
use copycat_backup::etcd::{self, Converted, Limits, Report};
use copycat_backup::{Restore, Restored};
use copycat_protocol::{Setting, Settings};
use serde_json::json;
use std::fs::File;

/// The answer of the commands that cannot read such a file.
pub(super) const ADVICE: &str = "this is a snapshot of etcd: use `copycat snapshot restore`";

/// The server's flags that decide whether etcd's data fits.
#[derive(Args, Clone, Copy)]
pub(super) struct EtcdLimits {
    /// For a snapshot of etcd: the memory of a new server [default for a restore: that of this
    /// process]
    #[arg(long, value_name = "BYTES", value_parser = size)]
    pub(super) available_memory: Option<u64>,
    /// For a snapshot of etcd: the largest entry of the new cluster [default: 8 MiB]
    #[arg(long, value_name = "BYTES", value_parser = size_in::<u64>(Setting::LargestEntry.range()))]
    pub(super) largest_entry: Option<u64>,
}

impl EtcdLimits {
    /// Fails if a flag is given, although the file is no snapshot of etcd.
    pub(super) fn require_unused(self) -> Result<(), Failure> {
        let text = "--available-memory and --largest-entry are only for a snapshot of etcd";
        let given = self.available_memory.or(self.largest_entry);
        given.map_or(Ok(()), |_| Err(Failure::with_code(text, 2)))
    }

    fn limits(self) -> Limits {
        Limits {
            memory: self.available_memory.or_else(copycat_runtime::memory::process_memory),
            largest_entry: self.largest_entry.unwrap_or(Settings::default().largest_entry),
        }
    }
}

/// Returns a function that prints a line for each tenth of the work on many bytes.
fn progress(work: String, bytes: u64) -> impl FnMut(u64) {
    let mut shown = 0;
    move |percent| {
        if bytes >= LARGE && percent / 10 > shown {
            shown = percent / 10;
            out::note(format_args!("{work}: {shown}0%"));
        }
    }
}

fn reading(name: &str, file: &File) -> impl FnMut(u64) + use<> {
    progress(format!("reading {name}"), file.metadata().map_or(0, |it| it.len()))
}

/// Prints what does not move.
fn note_losses(Report { summary, orphans, .. }: &Report) {
    if *orphans > 0 {
        out::note(format_args!(
            "warning: the snapshot lacks the leases of {orphans} keys, which thus never expire"
        ));
    }
    if summary.has_auth {
        out::note(
            "etcd had authentication on, so the new cluster needs tokens. Give the servers \
             --admin-token-file, or start one at a terminal, where it prints the admin token.",
        );
    }
    if !(summary.users.is_empty() && summary.roles.is_empty()) {
        out::note("These users and roles are left behind. The commands replace them:");
        users::commands(summary).iter().for_each(|line| out::note(format_args!("  {line}")));
    }
}

pub(super) fn verify(
    name: &str,
    file: File,
    etcd_limits: EtcdLimits,
    output: Format,
) -> Result<(), Failure> {
    let progress = &mut reading(name, &file);
    // The machine that verifies a file need not be one that could serve it.
    let fits = |report: Report| {
        report.check(etcd_limits.available_memory.unwrap_or(u64::MAX)).map(|()| report)
    };
    let report = etcd::verify(file, etcd_limits.limits(), progress).and_then(fits);
    let report = report.map_err(|e| Failure::new(format!("{name}: {e}")))?;
    note_losses(&report);
    let Report { summary: Summary { revision, keys, leases, has_auth, .. }, memory, .. } = report;
    match output {
        Format::Json => out::line(json!({
            "file": name,
            "format": "etcd",
            "index": revision,
            "keys": keys,
            "sessions": leases.len(),
            "auth": has_auth,
            "memory_bytes": memory,
        })),
        Format::Text => out::line(format_args!(
            "{name}: verified, a snapshot of etcd at revision {revision}; keys: {keys}, leases: \
             {}, memory quota needed: {}",
            leases.len(),
            bytesize::ByteSize(memory)
        )),
    }
}

pub(super) fn convert(
    name: &str,
    file: File,
    etcd_limits: EtcdLimits,
) -> Result<(Converted, Report), Failure> {
    let progress = &mut reading(name, &file);
    let converted = etcd::convert(file, etcd_limits.limits(), progress);
    converted.map_err(|e| Failure::new(format!("{name}: {e}; nothing was written")))
}

pub(super) fn restore(
    converted: Converted,
    report: &Report,
    job: &Restore,
) -> Result<Restored, Failure> {
    let progress =
        &mut progress(format!("writing {}", job.data.display()), converted.large_bytes());
    Ok(converted.restore_with(job, progress).inspect(|_| note_losses(report))?)
}
