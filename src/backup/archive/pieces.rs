//! The pieces at a location: their listing, their writing, and their deletion.

use super::medium::{Stamp, Window};
use super::name::{Name, Piece};
use super::{Archive, at};
use std::io::{self, ErrorKind, Read};
use std::ops::Range;

impl Archive {
    /// Returns a cluster's pieces that lead to these indexes, in order.
    pub(super) fn stamped_pieces(
        &self,
        cluster: u128,
        ends: Range<u64>,
    ) -> io::Result<Vec<(Piece, Stamp)>> {
        let stem = Piece::stem(Some(cluster));
        let after = Piece::first(cluster, ends.start);
        let before = (ends.end < u64::MAX).then(|| Piece::first(cluster, ends.end));
        let window = Window { stem: &stem, after: &after, before: before.as_deref() };
        let files = self.medium.list(window).map_err(|e| at(&self.location, &e))?.into_iter();
        let mut all = Vec::from_iter(files.filter_map(|it| Some((Piece::parse(&it.0)?, it.1))));
        all.sort_unstable_by_key(|(piece, _)| *piece);
        Ok(all)
    }

    /// Returns a cluster's pieces that lead to these indexes, in order.
    pub fn pieces(&self, cluster: u128, ends: Range<u64>) -> io::Result<Vec<Piece>> {
        Ok(self.stamped_pieces(cluster, ends)?.into_iter().map(|(piece, _)| piece).collect())
    }

    /// Returns the size of all backups and pieces in bytes.
    pub fn bytes(&self) -> io::Result<u64> {
        let pieces = self.medium.list(Window::of(&Piece::stem(None)));
        let pieces = pieces.map_err(|e| at(&self.location, &e))?;
        let backups = self.listing()?.into_values().map(|listed| listed.stamp);
        Ok(pieces.into_values().chain(backups).map(|stamp| stamp.bytes).sum())
    }

    /// Stores a piece, and verifies it.
    pub fn save_piece(&self, piece: Piece, from: &mut dyn Read) -> io::Result<u64> {
        let saved = self.write_checked(&piece.to_string(), from, &|_| Ok(()));
        let bytes = saved.map_err(|e| at(&self.location, &e))?;
        self.verdicts.mark_piece_verified(piece, bytes);
        Ok(bytes)
    }

    /// Deletes a cluster's pieces that end before an index, the oldest first. Returns their size in
    /// bytes.
    pub(super) fn delete_pieces(&self, cluster: u128, before: u64) -> io::Result<u64> {
        let pieces = self.stamped_pieces(cluster, 0..before)?;
        for (piece, _) in &pieces {
            match self.medium.delete(&piece.to_string()) {
                // Another member has deleted it.
                Err(e) if e.kind() != ErrorKind::NotFound => {
                    return Err(at(self.location.of(piece), &e));
                }
                _ => {}
            }
        }
        Ok(pieces.iter().map(|(_, stamp)| stamp.bytes).sum())
    }

    /// Deletes the pieces that do not follow the `newest` backups up to `made`.
    pub fn retain_pieces(&self, made: Name, newest: usize) -> io::Result<()> {
        let earlier = self.list()?.into_iter().rev().filter(|&it| made.supersedes(it));
        let first = earlier.take(newest.saturating_sub(1)).last().unwrap_or(made).index;
        self.delete_pieces(made.cluster, first + 1)?;
        let is_stale =
            |file: &str| Piece::parse(file).is_some_and(|piece| piece.end.index <= first);
        self.medium
            .sweep(&Piece::stem(Some(made.cluster)), &is_stale)
            .map_err(|e| at(&self.location, &e))
    }

    /// Deletes the oldest pieces up to a backup. Those that follow `last` stay, since nothing else
    /// has their changes. Returns their size in bytes.
    pub(super) fn give_up_old_pieces(&self, last: Name) -> io::Result<u64> {
        let earlier = self.list()?.into_iter().filter(|&name| last.supersedes(name));
        for backup in earlier.chain([last]) {
            if let freed @ 1.. = self.delete_pieces(last.cluster, backup.index + 1)? {
                return Ok(freed);
            }
        }
        Ok(0)
    }
}
