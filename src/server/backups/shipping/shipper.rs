//! The decisions on one member's pieces, without clocks or I/O.

use super::unsaved::Unsaved;
use crate::backup::archive::{Archive, Chain, Link, Name, Piece};
use crate::backups::note::Millis;
use crate::engine::{Index, ServerId};
use std::io;

/// The least time between two pieces of one member. It leaves two seconds for a write.
pub(super) const PERIOD: Millis = 3000;
/// The age of a change from which a member steps in for the writer of the last piece.
pub(super) const PATIENCE: Millis = 4000;
/// The pause after a failure, and between two looks at a target without a backup.
const RETRY: Millis = 1000;
/// The pause after an extra backup, which doubles up to the longest one.
const EXTRA: (Millis, Millis) = (10_000, 300_000);

/// A listing of the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// The backups, and the pieces since the last but one.
    Whole,
    /// The pieces from an index on.
    From(Index),
}

impl Look {
    /// Lists the files of a cluster. Blocks.
    pub(super) fn at(self, archive: &Archive, cluster: u128) -> io::Result<Chain> {
        let (backups, from) = match self {
            Self::From(index) => (Vec::new(), index),
            Self::Whole => {
                archive.require_no_leak()?;
                let mut all = archive.list()?;
                all.retain(|it| it.cluster == cluster);
                let from = all.iter().rev().take(2).next_back().map_or(0, |it| it.index);
                (all, from)
            }
        };
        Ok(Chain { backups, pieces: archive.pieces(cluster, from)? })
    }
}

/// One member's knowledge of its target.
#[derive(Debug, Default)]
pub(super) struct Shipper {
    id: ServerId,
    /// The time between two whole listings.
    pace: Millis,
    listed_at: Option<Millis>,
    /// The newest backup, and the file that the next piece continues.
    newest: Option<(Name, Link)>,
    has_seen_backup: bool,
    /// The index through which the files are of a history that the cluster has lost.
    foreign: Option<Index>,
    /// The times before which no look, no piece and no extra backup begins.
    look_at: Millis,
    piece_at: Millis,
    extra_at: Millis,
    /// The time since which the target needs an extra backup, and the attempts since.
    lacking: Option<(Millis, u32)>,
}

impl Shipper {
    pub(super) fn new(id: ServerId, pace: Millis) -> Self {
        Self { id, pace, ..Self::default() }
    }

    /// Returns the index of the newest state that the target can restore.
    pub(super) fn saved(&self) -> Option<Index> {
        self.newest.map(|(backup, tip)| backup.index.max(tip.end().index))
    }

    /// Returns the index of a state at the target that the cluster has lost, until it has another.
    pub(super) fn foreign(&self) -> Option<Index> {
        self.foreign.filter(|_| self.newest.is_none())
    }

    /// Handles the first listing. `bound` is an index that the cluster's own files cannot exceed.
    /// If one does, the servers have started on an old copy, and use its indexes a second time.
    pub(super) fn check_history(&mut self, chain: &Chain, bound: Index) {
        self.foreign = chain.newest(|it| it.index > bound).map(|it| it.end().index);
    }

    /// Returns the file to continue, if a piece is due.
    pub(super) fn due(&self, now: Millis, unsaved: &Unsaved) -> Option<Link> {
        let (_, tip) = self.newest?;
        let age = unsaved.age(now, tip.end().index)?;
        let is_of_other = matches!(tip, Link::Piece(piece) if piece.server != self.id);
        (now >= self.piece_at && (!is_of_other || age >= PATIENCE)).then_some(tip)
    }

    /// Returns the listing that is due. One precedes each piece.
    pub(super) fn next_look(&self, now: Millis, unsaved: &Unsaved) -> Option<Look> {
        let pace = if self.newest.is_some() { self.pace } else { RETRY };
        match self.due(now, unsaved) {
            _ if now < self.look_at => None,
            _ if self.listed_at.is_none_or(|at| now - at >= pace) => Some(Look::Whole),
            Some(Link::Piece(tip)) => Some(Look::From(tip.end.index)),
            Some(Link::Backup(_)) => Some(Look::Whole),
            None => None,
        }
    }

    /// Handles a listing.
    pub(super) fn looked(&mut self, now: Millis, look: Look, mut chain: Chain) {
        if look != Look::Whole {
            let is_there = |tip| chain.pieces.iter().any(|&it| Link::Piece(it) == tip);
            self.newest = self.newest.filter(|&(_, tip)| is_there(tip)).map(|(backup, tip)| {
                let later = chain.follow(tip.end(), Index::MAX).pieces.pop();
                // Of several pieces that end alike, all members take the same for the last.
                let last = later.map_or(tip.end(), |it| it.end).index;
                (
                    backup,
                    chain
                        .pieces
                        .iter()
                        .rfind(|it| it.end.index == last)
                        .map_or(tip, |&it| Link::Piece(it)),
                )
            });
            self.listed_at = self.listed_at.filter(|_| self.newest.is_some());
            return;
        }
        // The operator may have moved them away.
        let foreign = self.foreign.filter(|&last| chain.newest(|it| it.index == last).is_some());
        chain.backups.retain(|it| Some(it.index) > foreign);
        chain.pieces.retain(|it| Some(it.after) > foreign);
        self.newest = chain.backups.last().map(|&backup| {
            // A piece that spans the backup lets a restore do without it.
            let last = chain.follow(backup, Index::MAX).last().end().index;
            let piece = chain.pieces.iter().rfind(|it| it.end.index <= last);
            (backup, piece.map_or(Link::Backup(backup), |&it| Link::Piece(it)))
        });
        self.has_seen_backup |= self.newest.is_some();
        (self.foreign, self.listed_at) = (foreign, Some(now));
    }

    /// Notes that the changes for a piece are taken now.
    pub(super) fn begin(&mut self, now: Millis) {
        self.piece_at = now + PERIOD;
    }

    pub(super) fn wrote(&mut self, piece: Piece) {
        self.newest.iter_mut().for_each(|(_, tip)| *tip = Link::Piece(piece));
    }

    pub(super) fn failed(&mut self, now: Millis) {
        (self.look_at, self.piece_at) = (now + RETRY, now);
    }

    /// Returns whether this member begins an extra backup after a whole listing. `scheduled` is the
    /// index of the cluster's last backup before that listing. One at the target is outdated if it
    /// is from before the Unix time `outdated_ms`.
    pub(super) fn begins_extra(
        &mut self,
        now: Millis,
        (scheduled, applied): (Option<Index>, Index),
        outdated_ms: u64,
    ) -> bool {
        let lacks =
            |last| self.newest.is_none_or(|(it, _)| it.index < last && it.time_ms < outdated_ms);
        if !scheduled.is_some_and(lacks) || Some(applied) <= self.foreign {
            self.lacking = None;
            return false;
        }
        let (since, attempts) = self.lacking.get_or_insert((now, 0));
        // The schedule replaces a backup that a shared target has lost.
        let wait = if self.has_seen_backup { 3 * self.pace } else { 0 };
        let begins = now >= self.extra_at.max(*since + wait);
        if begins {
            self.extra_at = now + (EXTRA.0 << (*attempts).min(8)).min(EXTRA.1);
            *attempts += 1;
        }
        begins
    }
}
