//! The reports that members send each other about their own resources. They are not logged.

use crate::format::fields::{Fields, List};
use crate::{Index, numbered_fields};
use serde::{Deserialize, Serialize};

numbered_fields! {
    /// The state of a member's disk, and its location. Sizes are in bytes.
    pub struct Report {
        /// The space that keys and history could take there.
        1 => capacity: Option<u64>,
        /// The bytes per second that it can take until its compaction has caught up.
        2 => rate: Option<u64>,
        /// True if the disk counts as full.
        3 => is_full: bool,
        /// The free space.
        4 => free: u64,
        /// The estimated space of the live data.
        5 => keys: u64,
        /// The estimated space of the history.
        6 => history: u64,
        /// The rest of the log's files and of the snapshot.
        7 => log: u64,
        /// The part of `log` that a compaction could free.
        8 => dead: u64,
        /// The automatic backups on the same file system.
        9 => backups: u64,
        /// The index of its last backup, if that has no keys.
        10 => empty_backup: Option<Index>,
        /// Its zone, or nothing.
        11 => zone: String,
        /// True if automatic replacement must leave its type alone.
        12 => is_barred: bool,
        /// True if its options keep the cluster below the newest feature level.
        13 => holds_level: bool,
        /// The damage in its files that is not repaired yet.
        14 => damage: Vec<Damage>,
        /// The number of repairs since its start.
        15 => repairs: u64,
        /// The number of keys whose values are lost.
        16 => lost_values: u64,
        /// The first of those keys.
        17 => lost_keys: Vec<Vec<u8>>,
        /// The index of the last `copycat compact` whose values have left its files.
        18 => erased: Option<Index>,
        /// The index of the newest state that its backup target can restore. It is absent while
        /// that is not verified, or another member writes the pieces.
        19 => shipped: Option<Index>,
        /// The reason why newer changes do not reach that target.
        20 => shipping_error: Option<String>,
        /// True if it encrypts its backups, and its target says so.
        21 => encrypts: bool,
        /// True if it writes nothing, since its target is encrypted and it has no recipient.
        22 => lacks_recipient: bool,
        /// True if its target is a bucket that keeps the files which it deletes.
        23 => is_versioned: bool,
        /// The cluster and the index from which its own cluster was restored, as a file names them.
        24 => restored_from: Option<String>,
    }
}

/// The most keys that a [`Report`] names in one list.
pub const NAMED_KEYS: usize = 16;

/// Damage in a member's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// A description of the damage, and of what its repair waits for.
    pub text: String,
    /// The first keys whose values it concerns.
    pub keys: Vec<Vec<u8>>,
}

impl Report {
    /// Decodes the fields that this release knows.
    #[must_use]
    pub fn read(list: &List) -> Self {
        let mut report = Self::default();
        list.iter().for_each(|(number, bytes)| drop(report.set(*number, bytes)));
        report
    }

    /// Says what takes the space.
    #[must_use]
    pub fn usage(&self) -> String {
        let [keys, history, log, backups, free] =
            [self.keys, self.history, self.log, self.backups, self.free]
                .map(|bytes| bytes as f64 / f64::from(1 << 20));
        format!(
            "keys {keys:.1} MiB, history {history:.1} MiB, uncompacted log {log:.1} MiB, backups \
             {backups:.1} MiB, free {free:.1} MiB"
        )
    }

    /// Says how to free most of it.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        let remedies = [
            (
                self.keys,
                "enlarge the disk, or delete keys and then run `copycat compact` with the index \
                 of the delete",
            ),
            (
                self.history,
                "enlarge the disk, or shorten the history with `copycat cluster settings \
                 --history-bytes`",
            ),
            (
                self.dead,
                "enlarge the disk, or run `copycat snapshot take` and `copycat log compact --kind \
                 major` at that server",
            ),
            (self.backups, "move the backups to another disk, and set --backup-to"),
            // Less than half a log file is not worth freeing.
            (
                self.log.saturating_sub(self.dead) / 4,
                "enlarge the disk, or remove other files from it",
            ),
        ];
        remedies.into_iter().max_by_key(|it| it.0).map_or("", |it| it.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_is_that_of_the_largest_part_that_can_go() {
        let small = Report { keys: 2, history: 3, log: 64, ..Report::default() };
        for (report, remedy) in [
            (Report { keys: 99, ..small.clone() }, "delete keys"),
            (Report { history: 99, ..small.clone() }, "--history-bytes"),
            (Report { log: 163, dead: 99, ..small.clone() }, "log compact"),
            (Report { backups: 99, ..small.clone() }, "--backup-to"),
            (small, "other files"),
        ] {
            assert!(report.remedy().contains(remedy), "{report:?}");
        }
    }

    #[test]
    fn fields_of_later_releases_are_skipped() {
        let report = Report { free: 7, ..Report::default() };
        assert_eq!(Report::read(&[vec![(99, vec![1].into())], report.list()].concat()), report);
    }
}
