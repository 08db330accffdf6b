//! The results of verifications, which spare a server reading all backups for each new one.

use super::medium::Stamp;
use super::name::{Name, Piece};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time after which a file is read again, because a disk can damage it without a write.
const VALID: Duration = Duration::from_secs(24 * 3600);

struct Verdict {
    stamp: Stamp,
    at: Instant,
    is_good: bool,
}

struct PieceVerdict {
    bytes: u64,
    /// `None` until a listing has shown the piece that this member has written.
    version: Option<String>,
    is_good: bool,
}

#[derive(Default)]
struct Known {
    backups: BTreeMap<Name, Verdict>,
    pieces: BTreeMap<Piece, PieceVerdict>,
}

/// The verdicts on the files at one location. Clones share them.
#[derive(Clone, Default)]
pub struct Verdicts(Arc<Mutex<Known>>);

impl Verdicts {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a backup is good, unless it has to be read.
    pub(super) fn get(&self, name: Name, stamp: &Stamp) -> Option<bool> {
        let known = self.lock();
        let found = known.backups.get(&name);
        found.filter(|it| it.stamp == *stamp && it.at.elapsed() < VALID).map(|it| it.is_good)
    }

    pub(super) fn set(&self, name: Name, stamp: Stamp, is_good: bool) {
        self.lock().backups.insert(name, Verdict { stamp, at: Instant::now(), is_good });
    }

    /// Forgets the backups that are gone.
    pub(super) fn retain(&self, exists: impl Fn(&Name) -> bool) {
        self.lock().backups.retain(|name, _| exists(name));
    }

    /// Returns whether a piece is good, unless it has to be read. Another size is damage, which no
    /// server could find by reading an encrypted one.
    pub(super) fn of_piece(&self, piece: Piece, stamp: &Stamp) -> Option<bool> {
        let mut known = self.lock();
        let verdict = known.pieces.get_mut(&piece)?;
        if verdict.is_good && verdict.bytes != stamp.bytes {
            return Some(false);
        }
        let version = verdict.version.get_or_insert_with(|| stamp.version.clone());
        (*version == stamp.version).then_some(verdict.is_good)
    }

    pub(super) fn set_piece(&self, piece: Piece, Stamp { bytes, version }: Stamp, is_good: bool) {
        self.lock().pieces.insert(piece, PieceVerdict { bytes, version: Some(version), is_good });
    }

    pub(super) fn mark_piece_verified(&self, piece: Piece, bytes: u64) {
        self.lock().pieces.insert(piece, PieceVerdict { bytes, version: None, is_good: true });
    }

    pub(super) fn forget_pieces_before(&self, index: u64) {
        self.lock().pieces.retain(|piece, _| piece.end.index >= index);
    }
}
