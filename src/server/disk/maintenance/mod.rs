//! Snapshots and compactions that a caller has requested and waits for.
//!
//! The driver owns this table. The engine decides when the work runs, and this module answers the
//! callers once it is done or has failed.

use crate::engine::{Engine, Index};
use crate::inbox::{Compaction, MaintenanceRefusal, Taken};
use async_channel::Sender;
use copycat_storage::SegmentInfo;
use std::collections::BTreeSet;

/// The maximum number of callers that wait for a snapshot.
const MOST: usize = 64;

type Answer<T> = Sender<Result<T, MaintenanceRefusal>>;

/// The callers that wait for a snapshot or a compaction.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    /// The callers that wait for a snapshot at or above an index.
    snapshots: Vec<(Index, Answer<Taken>)>,
    compaction: Option<Requested>,
}

/// A requested compaction and its caller.
#[derive(Debug)]
struct Requested {
    /// The log files before the compaction, by id and version.
    files: BTreeSet<(u32, u32)>,
    /// The size of these files in bytes.
    bytes: u64,
    /// The engine's count of rounds at the request. Under steady writes, it is never idle.
    rounds: u64,
    reply: Answer<Compaction>,
}

fn bytes(segments: &[SegmentInfo]) -> u64 {
    segments.iter().map(|segment| u64::from(segment.bytes)).sum()
}

/// Returns the reason why the requested work was not done.
fn failure(engine: &Engine) -> MaintenanceRefusal {
    if engine.work_failed().is_some_and(|failed| failed.is_full) {
        MaintenanceRefusal::Full
    } else {
        MaintenanceRefusal::Failed
    }
}

impl Maintenance {
    /// Takes a snapshot, unless the latest one is current.
    pub(crate) fn take_snapshot(&mut self, engine: &mut Engine, reply: Answer<Taken>) {
        let applied = engine.applied();
        if let Some(info) = engine.storage().snapshot().filter(|info| info.index >= applied) {
            let _ = reply.try_send(Ok(Taken { new: false, info }));
        } else if self.snapshots.len() >= MOST {
            let _ = reply.try_send(Err(MaintenanceRefusal::Busy));
        } else if engine.request_snapshot() {
            self.snapshots.push((applied, reply));
        } else {
            let _ = reply.try_send(Err(MaintenanceRefusal::Stateless));
        }
    }

    /// Compacts the log, unless another caller waits for that.
    pub(crate) fn compact(&mut self, engine: &mut Engine, major: bool, reply: Answer<Compaction>) {
        if self.compaction.is_some() {
            let _ = reply.try_send(Err(MaintenanceRefusal::Busy));
            return;
        }
        let segments = engine.storage().segments();
        if engine.storage().snapshot().is_some() && engine.request_compaction(major) {
            let files = segments.iter().map(|segment| (segment.id, segment.version)).collect();
            let rounds = engine.compaction_rounds();
            self.compaction = Some(Requested { files, bytes: bytes(&segments), rounds, reply });
        } else {
            let count = segments.len() as u64;
            let bytes = bytes(&segments);
            let nothing = Compaction {
                compacted: false,
                segments: count,
                bytes_before: bytes,
                bytes_after: bytes,
            };
            let _ = reply.try_send(Ok(nothing));
        }
    }

    /// Replies to the callers whose request is done or has failed. Must be called after the engine
    /// was asked for its work.
    pub(crate) fn update(&mut self, engine: &Engine) {
        if self.snapshots.is_empty() && self.compaction.is_none() {
            return;
        }
        let working = engine.is_working();
        let snapshot = engine.storage().snapshot();
        self.snapshots.retain(|(index, reply)| {
            let answer = match snapshot.filter(|info| info.index >= *index) {
                Some(info) => Ok(Taken { new: true, info }),
                None if working => return !reply.is_closed(),
                None => Err(failure(engine)),
            };
            let _ = reply.try_send(answer);
            false
        });
        let ended =
            self.compaction.take_if(|it| !working || it.rounds != engine.compaction_rounds());
        if let Some(Requested { files, bytes: bytes_before, reply, .. }) = ended {
            if engine.work_failed().is_some() {
                let _ = reply.try_send(Err(failure(engine)));
                return;
            }
            let segments = engine.storage().segments();
            let rewritten = |segment: &SegmentInfo| {
                segment.version > 1 && !files.contains(&(segment.id, segment.version))
            };
            let compacted = Compaction {
                compacted: segments.iter().any(rewritten),
                segments: segments.len() as u64,
                bytes_before,
                bytes_after: bytes(&segments),
            };
            let _ = reply.try_send(Ok(compacted));
        }
    }
}

#[cfg(test)]
mod tests;
