//! The lines for reads under the audited prefixes.

use super::key_lines::{KeyLines, Origin};
use super::prefixes::Prefixes;
use super::repeats::{ReadId, Repeats};
use super::returned::EachKey;
use super::{Audit, WAITING_BYTES};
use crate::clock;
use copycat_protocol::audit::Record;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};

/// The size of the waiting lines from which those of reads are dropped. The rest of the queue stays
/// for mutations, so that a reader cannot displace them.
const WAITING_READ_BYTES: usize = WAITING_BYTES / 4 * 3;

/// The state of a log that audits reads.
#[derive(Debug)]
pub(super) struct Reads {
    pub(super) prefixes: Prefixes,
    repeats: Mutex<Repeats>,
}

impl Reads {
    pub(super) fn new(prefixes: Vec<String>) -> Self {
        Self { prefixes: Prefixes::new(prefixes), repeats: Mutex::default() }
    }
}

impl Audit {
    /// Returns the prefixes whose reads are logged, in order and without redundant ones.
    #[must_use]
    pub fn read_prefixes(&self) -> &[String] {
        self.prefixes().map_or(&[], Prefixes::list)
    }

    pub(crate) fn prefixes(&self) -> Option<&Prefixes> {
        self.reads.as_ref().map(|reads| &reads.prefixes)
    }

    /// Logs that a client gets the values of some keys. It leaves out the keys outside the
    /// prefixes, and repeats.
    pub(crate) fn write_reads(&self, origin: &Origin, keys: impl FnOnce(&mut EachKey<'_>)) {
        let Some(reads) = &self.reads else { return };
        // Both are made at the first key that needs them, since most replies have none.
        let mut caller = None;
        let mut lines = None;
        let write = |record: &Record| self.write_within(record, WAITING_READ_BYTES);
        keys(&mut |key| {
            if !reads.prefixes.contain(key) {
                return;
            }
            let read = ReadId::new(caller.get_or_insert_with(|| origin.caller()), key);
            let mut repeats = reads.repeats.lock().unwrap_or_else(PoisonError::into_inner);
            if repeats.is_new(read, clock::monotonic(), self.counts.ever_lost.load(Relaxed)) {
                drop(repeats);
                let begin = || KeyLines::new(origin.record("read"), "read", write);
                lines.get_or_insert_with(begin).add(key);
            }
        });
    }
}
