//! The pieces at a location: their listing, their writing, and their deletion.

use super::chain::{Chain, Link};
use super::name::{Name, Piece};
use super::{Archive, at};
use std::io::{self, ErrorKind, Read};

/// The newest state of a cluster that a location can restore.
#[derive(Clone, Copy, Debug)]
pub struct Newest {
    /// Its newest good backup.
    pub backup: Name,
    /// The size of that in bytes.
    pub bytes: u64,
    /// The file that a restore must be given.
    pub last: Link,
}

impl Archive {
    /// Returns the pieces of one cluster, or of all, from an index on, with their sizes in bytes.
    fn sized_pieces(&self, cluster: Option<u128>, from: u64) -> io::Result<Vec<(Piece, u64)>> {
        let after = cluster.filter(|_| from > 0).map(|it| Piece::first(it, from));
        let files = self.medium.list(&Piece::stem(cluster), &after.unwrap_or_default());
        let files = files.map_err(|e| at(&self.location, &e))?.into_iter();
        let mut all =
            Vec::from_iter(files.filter_map(|it| Some((Piece::parse(&it.0)?, it.1.bytes))));
        all.sort_unstable();
        Ok(all)
    }

    /// Returns a cluster's pieces that lead to an index or beyond, in order.
    pub fn pieces(&self, cluster: u128, from: u64) -> io::Result<Vec<Piece>> {
        Ok(self.sized_pieces(Some(cluster), from)?.into_iter().map(|it| it.0).collect())
    }

    /// Returns all files of a cluster.
    pub fn chain(&self, cluster: u128) -> io::Result<Chain> {
        let backups = self.list()?.into_iter().filter(|it| it.cluster == cluster).collect();
        Ok(Chain { backups, pieces: self.pieces(cluster, 0)? })
    }

    /// Returns the newest state of each cluster that has a good backup. The latest comes first.
    pub fn newest_of_each(&self) -> io::Result<Vec<Newest>> {
        let (mut clusters, mut found) = (self.list()?, Vec::new());
        clusters.dedup_by_key(|it| it.cluster);
        for Name { cluster, .. } in clusters {
            if let Some((backup, bytes)) = self.last_good(cluster, &|_| ())? {
                let chain =
                    Chain { pieces: self.pieces(cluster, backup.index)?, ..Chain::default() };
                found.push(Newest { backup, bytes, last: chain.follow(backup, u64::MAX).last() });
            }
        }
        found.sort_by_key(|it| std::cmp::Reverse(it.last.end().time_ms));
        Ok(found)
    }

    /// Returns the size of all backups and pieces in bytes.
    pub fn bytes(&self) -> io::Result<u64> {
        let pieces: u64 = self.sized_pieces(None, 0)?.iter().map(|it| it.1).sum();
        Ok(pieces + self.listing()?.values().map(|it| it.stamp.bytes).sum::<u64>())
    }

    /// Stores a piece, and verifies it.
    pub fn save_piece(&self, piece: Piece, from: &mut dyn Read) -> io::Result<u64> {
        self.write_checked(&piece.to_string(), from, &|_| Ok(()))
            .map_err(|e| at(&self.location, &e))
    }

    /// Deletes pieces, the oldest first. Returns their size in bytes.
    fn delete_pieces(&self, pieces: &[(Piece, u64)]) -> io::Result<u64> {
        for (piece, _) in pieces {
            match self.medium.delete(&piece.to_string()) {
                // Another member has deleted it.
                Err(e) if e.kind() != ErrorKind::NotFound => {
                    return Err(at(self.location.of(piece), &e));
                }
                _ => {}
            }
        }
        Ok(pieces.iter().map(|it| it.1).sum())
    }

    /// Deletes the pieces that do not follow the `newest` backups up to `made`.
    pub fn retain_pieces(&self, made: Name, newest: usize) -> io::Result<()> {
        let earlier = self.list()?.into_iter().rev().filter(|&it| made.supersedes(it));
        let first = earlier.take(newest.saturating_sub(1)).last().unwrap_or(made).index;
        let all = self.sized_pieces(Some(made.cluster), 0)?;
        self.delete_pieces(&all[..all.partition_point(|it| it.0.end.index <= first)])?;
        let is_stale = |file: &str| Piece::parse(file).is_some_and(|it| it.end.index <= first);
        self.medium
            .sweep(&Piece::stem(Some(made.cluster)), &is_stale)
            .map_err(|e| at(&self.location, &e))
    }

    /// Deletes the oldest pieces up to a backup, unless they follow `last`. Returns their size.
    pub(super) fn give_up_old_pieces(&self, last: Name) -> io::Result<u64> {
        let all = self.sized_pieces(Some(last.cluster), 0)?;
        let Some(&(oldest, _)) = all.first() else { return Ok(0) };
        let is_next = |it: &Name| it.cluster == last.cluster && it.index >= oldest.end.index;
        let next = self.list()?.into_iter().find(is_next).map_or(0, |it| it.index).min(last.index);
        self.delete_pieces(&all[..all.partition_point(|it| it.0.end.index <= next)])
    }

    /// Deletes the pieces after the last backup if they are larger than it. They would take the
    /// space of the next backup for good, and a single piece can replace them. Returns their size.
    pub(super) fn give_up_new_pieces(&self, (last, bytes): (Name, u64)) -> io::Result<u64> {
        let all = self.sized_pieces(Some(last.cluster), last.index + 1)?;
        match all.len() > 1 && all.iter().map(|it| it.1).sum::<u64>() > bytes {
            true => self.delete_pieces(&all),
            false => Ok(0),
        }
    }
}
