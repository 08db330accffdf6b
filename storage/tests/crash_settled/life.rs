//! A life: one directory through several crashes, and the states that may be found in it.

use std::collections::BTreeSet;

use copycat_storage::{
    CompactionJob, Entry, FlushJob, Incoming, MemDisk, SnapshotJob, Staged, Storage,
};

use crate::common::Rng;
use crate::common::lives::{buffer_size, power_cut, stats};

/// A log as it was until a truncation, an install, or the present.
#[derive(Clone, Debug)]
pub(crate) struct Branch {
    pub(crate) log: Vec<Entry>,
    /// Number of entries that it shares with the branch before.
    pub(crate) cut: usize,
    /// Number of entries that must be found.
    pub(crate) floor: usize,
    /// Number of earlier installs, plus the number of times that the log was given up.
    pub(crate) epoch: u64,
    /// Set if the log was given up and has not been declared complete since.
    pub(crate) lost: bool,
}

/// A snapshot that may be found.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Record {
    pub(crate) index: u64,
    pub(crate) references: Vec<u64>,
    pub(crate) payload: Vec<u8>,
    pub(crate) epoch: u64,
}

/// The state in which a flush job was taken: a position in the list of branches, the branch's
/// length, and whether the job carries a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Captured {
    pub(crate) branch: usize,
    pub(crate) len: usize,
    /// Set if the job flushes the log, and does not only promise to.
    pub(crate) whole: bool,
    pub(crate) carries: bool,
    /// Position of the snapshot that is durable after the job. `gives_up` is set if the job makes
    /// the giving up of the log durable.
    pub(crate) record: usize,
    pub(crate) gives_up: bool,
    pub(crate) epoch: u64,
}

stats! {
    images kills snapshots compactions installs refused truncations
    given_up given_up_found old_log_found_lost cut_giving_up
    cut_snapshots cut_compactions cut_stages cut_flushes_with_a_snapshot cut_opens
    old_snapshots_found uncommitted_installs_found holes_found leftovers_found superseded_found
    snapshot_in_progress compaction_in_progress install_in_progress
}

/// The install in progress.
pub(crate) enum Receiving {
    No,
    Chunks(Box<(Incoming, Leader)>),
    Staged(Box<(Staged, Vec<Entry>, Record)>),
}

/// The sending server, its log through the snapshot, and the snapshot.
pub(crate) type Leader = (Storage, Vec<Entry>, Record);

/// One directory through several crashes.
pub(crate) struct Life {
    pub(crate) rng: Rng,
    pub(crate) disk: MemDisk,
    pub(crate) segment: u32,
    pub(crate) branches: Vec<Branch>,
    /// The durable snapshot, followed by those whose rename was started.
    pub(crate) records: Vec<Record>,
    /// The snapshot that is written and not renamed yet.
    pub(crate) pending: Option<Record>,
    pub(crate) made: u64,
    pub(crate) term: u64,
    /// Index of the highest snapshot that was started or installed. Nothing at or below it is
    /// truncated.
    pub(crate) committed: u64,
    /// Set if the log was given up and no flush has made that durable yet.
    pub(crate) giving_up: bool,
    pub(crate) given_up_in: u64,
    pub(crate) released: BTreeSet<u64>,
    pub(crate) flush: Option<(FlushJob, Captured)>,
    pub(crate) snapshot: Option<(SnapshotJob, Record)>,
    pub(crate) compaction: Option<CompactionJob>,
    pub(crate) receiving: Receiving,
    pub(crate) stats: Stats,
    pub(crate) killed_whole: bool,
    pub(crate) is_buffered: bool,
}

impl Life {
    pub(crate) fn new(seed: u64) -> Life {
        let mut rng = Rng(seed);
        Life {
            segment: [4096, 4096, 8192, 16_384][rng.below(4) as usize],
            rng,
            disk: MemDisk::buffered(buffer_size(seed)),
            is_buffered: buffer_size(seed) > 0,
            branches: vec![Branch { log: Vec::new(), cut: 0, floor: 0, epoch: 0, lost: false }],
            records: vec![Record {
                index: 0,
                references: Vec::new(),
                payload: Vec::new(),
                epoch: 0,
            }],
            pending: None,
            made: 0,
            term: 1,
            committed: 0,
            giving_up: false,
            given_up_in: 0,
            released: BTreeSet::new(),
            flush: None,
            snapshot: None,
            compaction: None,
            receiving: Receiving::No,
            stats: Stats::default(),
            killed_whole: false,
        }
    }

    pub(crate) fn power_cut(&mut self) {
        power_cut(&self.disk, &mut self.rng);
        self.killed_whole = false;
        self.stats.images += 1;
    }
}
