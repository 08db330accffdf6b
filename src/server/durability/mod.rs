//! The durability levels: their record on disk, and the effect of a power failure under the weaker
//! ones.
//!
//! Under a weaker level, a power failure can lose entries that this server has acknowledged. Its
//! next start must notice that, and treat its log as lost.

mod cache;
pub(crate) mod stamp;

use crate::engine::{Engine, Now};
use cache::Cache;
use copycat_storage::{Meta, Storage};
use stamp::has_failed;
use std::path::Path;
use std::time::Duration;

/// The point at which a write counts as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// The write is on the disks of a majority.
    Always,
    /// The write is in the memory of a majority. Each server flushes at this interval, so a power
    /// failure may lose the writes of that time.
    Interval(Duration),
    /// The write is in the memory of a majority. The operating system decides when to flush.
    Never,
}

impl std::fmt::Display for Durability {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Always => f.write_str("always"),
            Self::Interval(time) => write!(f, "interval={}ms", time.as_millis()),
            Self::Never => f.write_str("never"),
        }
    }
}

impl Durability {
    fn number(self) -> u8 {
        match self {
            Self::Always => 0,
            Self::Interval(_) => 1,
            Self::Never => 2,
        }
    }
}

/// Records the durability level in `meta`. Returns whether acknowledged writes may be lost. This is
/// the case if the last run had a level below `always`, its page cache is gone or a flush failed,
/// and the server was neither stopped in order nor idle with everything flushed.
pub(crate) fn prepare(meta: &mut Meta, durability: Durability, directory: Option<&Path>) -> bool {
    note(meta, durability, Cache::of(directory), directory.is_some_and(has_failed))
}

/// Returns whether writes that a stopped server acknowledged may be lost, as its next start would
/// find.
#[must_use]
pub fn is_unflushed(meta: &Meta, directory: &Path) -> bool {
    prepare(&mut meta.clone(), Durability::Always, Some(directory))
}

fn note(meta: &mut Meta, durability: Durability, cache: Cache, has_failed: bool) -> bool {
    let is_gone = has_failed || !cache.is_in(meta);
    let unflushed = meta.durability != Durability::Always.number() && !meta.clean && is_gone;
    meta.durability = durability.number();
    meta.clean = false;
    (meta.boot, meta.mount) =
        if durability == Durability::Always { (0, 0) } else { (cache.boot, cache.mount) };
    unflushed
}

/// Handles the possible loss of acknowledged writes. Returns the message about it. If there are
/// other servers, this server counts as one that lost its log until it has caught up with its
/// leader. A single server continues with what it has, because there is nobody to ask.
pub(crate) fn after_power_loss(meta: &mut Meta, alone: bool, last_index: u64) -> String {
    let why = "the disk or the power failed while it ran with a durability below always and was \
         not idle, so that the last writes that it acknowledged may be gone";
    if alone {
        return format!(
            "{why}; there is no other server to ask: it goes on with what it has, through entry \
             {last_index}; check your latest writes and lock holders"
        );
    }
    meta.lost = true;
    format!(
        "{why}: it counts as one that lost its log, and is not ready, until it has caught up with \
         a leader; wait for that, or if half of the voters say this, run copycat recover"
    )
}

/// The most entries that the only voter acknowledges without a flush.
pub(crate) const UNFLUSHED: u64 = 1 << 17;

/// Durably fills the indexes that the only voter may have given out before a power failure, so that
/// no version, fencing token or session id is issued twice.
pub(crate) fn skip_lost_indexes(
    engine: &mut Engine,
    now: Now,
) -> Result<(), Box<dyn std::error::Error>> {
    let meta = engine.storage().meta().clone();
    // The meta record is flushed before the log, so it must still show the failure.
    let failed = Meta { durability: Durability::Never.number(), boot: 0, ..meta.clone() };
    engine.storage_mut().set_meta(failed);
    let skipped = engine.skip_indexes(now, UNFLUSHED);
    let storage = engine.storage_mut();
    storage.flush_now()?;
    let Meta { term, vote, .. } = *storage.meta();
    storage.set_meta(Meta { term, vote, ..meta });
    Ok(skipped?)
}

/// A record on disk that all of an idle log is flushed, for levels below `always`. It has the same
/// effect as an orderly stop, and is durably removed before anything is acknowledged again. A power
/// failure while the log is idle therefore loses nothing.
#[derive(Debug, Default)]
pub(crate) struct IdleRecord {
    /// The value of [`log_writes`] when the record was written.
    noted: Option<u64>,
}

/// Returns a number that changes with each write, except those of the meta record.
fn log_writes(storage: &Storage) -> u64 {
    storage.write_sequence().wrapping_sub(storage.meta_counter())
}

impl IdleRecord {
    /// Writes or removes the record. Must be called after the engine's turn and before its writes
    /// are flushed. `idle` tells that nothing was appended for a while.
    pub(crate) fn update(&mut self, durability: Durability, idle: bool, storage: &mut Storage) {
        if durability == Durability::Always {
            return;
        }
        let meta = storage.meta();
        if meta.clean && self.noted != Some(log_writes(storage)) {
            storage.set_meta(Meta { clean: false, ..meta.clone() });
        } else if !meta.clean && idle && storage.is_flushed() {
            let clean = Meta { clean: true, ..meta.clone() };
            storage.mark_idle();
            storage.set_meta(clean);
            self.noted = Some(log_writes(storage));
        }
    }
}

/// A record on disk of how far the log is committed, renewed once a second. With it, a server that
/// was killed still refuses to replace committed entries with those of a leader that was elected on
/// an older copy of a directory.
#[derive(Debug, Default)]
pub(crate) struct CommitRecord {
    renewed: Duration,
}

impl CommitRecord {
    /// Renews the record if that is due and more is committed. Only for the level `always`: at the
    /// others, committed entries may not be on this disk yet.
    pub(crate) fn update(&mut self, now: Duration, engine: &mut Engine) {
        let commit = engine.commit_index();
        let due = self.renewed + engine.record_interval();
        let storage = engine.storage_mut();
        let committed = commit.min(storage.durable_index());
        if now >= due && committed > storage.meta().committed {
            self.renewed = now;
            storage.set_meta(Meta { committed, ..storage.meta().clone() });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_storage::{Entry, MemDisk, Options, Seed};
    use std::sync::Arc;

    fn run(before: &Meta, durability: Durability, boot: u128) -> (Meta, bool) {
        let mut meta = before.clone();
        let unflushed = note(&mut meta, durability, Cache { boot, mount: 8 }, false);
        (meta, unflushed)
    }

    const INTERVAL: Durability = Durability::Interval(Duration::from_millis(100));

    #[test]
    fn writes_are_lost_only_by_unclean_reboot_below_always() {
        let (always, _) = run(&Meta::default(), Durability::Always, 1);
        assert!(!run(&always, INTERVAL, 2).1);
        let (weak, _) = run(&Meta::default(), INTERVAL, 1);
        assert!(!run(&weak, INTERVAL, 1).1, "killed, but the machine went on");
        assert!(run(&weak, INTERVAL, 2).1, "the power failed");
        assert!(run(&weak, Durability::Always, 2).1, "whatever it runs under now");
        assert!(!run(&Meta { clean: true, ..weak }, INTERVAL, 2).1, "at rest, or stopped in order");
    }

    #[test]
    fn writes_are_also_lost_by_a_new_mount_or_a_failed_flush() {
        let (weak, _) = run(&Meta::default(), INTERVAL, 1);
        let after =
            |mount, failed| note(&mut weak.clone(), INTERVAL, Cache { boot: 1, mount }, failed);
        assert!(after(16, false) && after(8, true) && !after(8, false));
        assert_eq!(weak.boot, 1, "the release before compares it with the boot alone");
        assert!(!run(&Meta { mount: 0, ..weak }, INTERVAL, 1).1, "of the release before");
    }

    #[test]
    fn only_a_single_server_keeps_its_log_after_power_loss() {
        for alone in [true, false] {
            let mut meta = Meta::default();
            let warning = after_power_loss(&mut meta, alone, 7);
            assert_eq!(meta.lost, !alone, "{warning}");
            assert!(warning.contains("may be gone") && !warning.contains('\n'), "{warning}");
        }
    }

    fn append(storage: &mut Storage) {
        let index = storage.last_index() + 1;
        let entry = Entry {
            index,
            term: 1,
            time: 1,
            session: 0,
            sequence: 0,
            kind: 3,
            mode: 1,
            data: vec![1; 100],
        };
        storage.append(&entry).expect("room");
    }

    /// Runs the storage like the driver below `always`: writes in memory are acknowledged, and an
    /// idle log is flushed.
    fn turn(rest: &mut IdleRecord, idle: bool, storage: &mut Storage) {
        rest.update(INTERVAL, idle, storage);
        while let Some(job) = if idle { storage.flush() } else { storage.flush_promises() } {
            let persisted = job.run().expect("a flush");
            storage.persisted(persisted);
            rest.update(INTERVAL, idle, storage);
        }
    }

    /// After the worst power failure at any moment, all acknowledged writes are there, or the log
    /// is not recorded as flushed.
    #[test]
    fn clean_log_contains_all_acknowledged_writes() {
        let disk = MemDisk::new();
        let open = |disk: &MemDisk| {
            let seed = Seed { identity: 1, salt: 2, now_ms: 3 };
            Storage::open(Arc::new(disk.clone()), Options { segment_size: 8192 }, seed)
                .expect("it opens")
        };
        let (mut storage, mut rest, mut clean) = (open(&disk), IdleRecord::default(), 0);
        for step in 0_u32..200 {
            let idle = step % 10 > 6;
            if !idle {
                append(&mut storage);
            }
            if step % 50 == 9 {
                storage.set_meta(Meta { term: u64::from(step), ..storage.meta().clone() });
            }
            turn(&mut rest, idle, &mut storage);
            let acknowledged = storage.durable_index();
            assert_eq!(acknowledged, storage.last_index());
            let image = disk.fork();
            image.crash(&mut || 0);
            let after = open(&image);
            clean += u32::from(after.meta().clean);
            assert!(!after.meta().clean || after.last_index() == acknowledged, "step {step}");
            assert_eq!(after.meta().clean, idle, "step {step}");
        }
        assert!(clean > 50, "{clean}");
    }
}
