//! The ways from a cluster's backups through its pieces, by their names alone.
//!
//! A piece applies to every state from the index after which it begins. So pieces may overlap, and
//! may span a backup.

use super::name::{Name, Piece};
use std::fmt;

/// A backup or a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// A backup.
    Backup(Name),
    /// A piece.
    Piece(Piece),
}

impl Link {
    /// Parses a file name.
    #[must_use]
    pub fn parse(file: &str) -> Option<Self> {
        Name::parse(file).map(Self::Backup).or_else(|| Piece::parse(file).map(Self::Piece))
    }

    /// Returns the state with which it ends.
    #[must_use]
    pub fn end(self) -> Name {
        match self {
            Self::Backup(end) | Self::Piece(Piece { end, .. }) => end,
        }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backup(name) => name.fmt(f),
            Self::Piece(piece) => piece.fmt(f),
        }
    }
}

/// A backup, and the pieces that continue it, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The backup.
    pub base: Name,
    /// The pieces.
    pub pieces: Vec<Piece>,
}

impl Route {
    /// Returns its last file.
    #[must_use]
    pub fn last(&self) -> Link {
        self.pieces.last().map_or(Link::Backup(self.base), |&piece| Link::Piece(piece))
    }
}

/// The files of one cluster at a target, each kind in order.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// The backups.
    pub backups: Vec<Name>,
    /// The pieces.
    pub pieces: Vec<Piece>,
}

impl Chain {
    /// Returns the file with the newest of the wanted states.
    #[must_use]
    pub fn newest(&self, is_wanted: impl Fn(Name) -> bool) -> Option<Link> {
        let pieces = self.pieces.iter().map(|&it| Link::Piece(it));
        let all = pieces.chain(self.backups.iter().map(|&it| Link::Backup(it)));
        all.filter(|it| is_wanted(it.end())).max_by_key(|it| it.end().index)
    }

    /// Follows the pieces from a backup as far as they lead, but not beyond an index.
    #[must_use]
    pub fn follow(&self, base: Name, last: u64) -> Route {
        let mut pieces = Vec::new();
        let mut index = base.index;
        let mut all = Vec::from_iter(self.pieces.iter().filter(|it| it.end.index <= last));
        all.sort_by_key(|it| it.after);
        let mut rest = &all[..];
        loop {
            let fitting;
            (fitting, rest) = rest.split_at(rest.partition_point(|it| it.after <= index));
            match fitting.iter().max().filter(|it| it.end.index > index) {
                Some(&&piece) => {
                    pieces.push(piece);
                    index = piece.end.index;
                }
                None => return Route { base, pieces },
            }
        }
    }

    /// Returns the backups from which the way to a file may begin, the better one first. A later
    /// backup of a lower index may be of servers that have started on an old copy.
    pub(super) fn bases(&self, to: Link) -> impl Iterator<Item = Name> + use<> {
        let bases = match to {
            Link::Backup(base) => [Some(base), None],
            Link::Piece(Piece { end, .. }) => {
                let mut before = self.backups.iter().copied().filter(|it| it.index <= end.index);
                [before.clone().rfind(|it| it.time_ms <= end.time_ms), before.next_back()]
            }
        };
        bases.into_iter().flatten()
    }

    /// Returns the way to a file from the last backup before it. A gap ends it early.
    #[must_use]
    pub fn route(&self, to: Link) -> Option<Route> {
        let index = to.end().index;
        let mut routes = Vec::from_iter(self.bases(to).map(|base| self.follow(base, index)));
        match routes.iter().position(|route| route.last().end().index == index) {
            Some(whole) => Some(routes.swap_remove(whole)),
            None => routes.pop(),
        }
    }

    /// Returns the first piece beyond an index, if none applies to it.
    #[must_use]
    pub fn after_gap(&self, index: u64) -> Option<Piece> {
        let later = self.pieces.iter().filter(|it| it.end.index > index);
        later.min_by_key(|it| it.after).filter(|it| it.after > index).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(index: u64) -> Name {
        Name { cluster: 1, index, time_ms: index % 1000 }
    }

    fn chain(backups: &[u64], pieces: &[(u64, u64)]) -> Chain {
        let piece = |&(after, to): &(u64, u64)| Piece { end: name(to), after, server: 1 };
        let backups = backups.iter().map(|&it| name(it)).collect();
        Chain { backups, pieces: pieces.iter().map(piece).collect() }
    }

    #[test]
    fn route_takes_overlaps_spans_a_backup_and_ends_at_a_gap() {
        let all = chain(&[1, 5], &[(1, 4), (4, 7), (4, 8), (7, 9), (10, 12)]);
        let way = |last| {
            let route = all.route(all.newest(|it| it.index <= last).unwrap()).unwrap();
            (route.base.index, Vec::from_iter(route.pieces.iter().map(|it| it.end.index)))
        };
        let expected = [(1, vec![4]), (5, vec![]), (5, vec![7]), (5, vec![8, 9])];
        assert_eq!([4, 6, 7, 12].map(way), expected);
        assert_eq!(
            [8, 9, 12].map(|it| all.after_gap(it).map(|it| it.after)),
            [None, Some(10), None]
        );
    }

    #[test]
    fn names_of_pieces_sort_by_their_indexes() {
        let all = chain(&[], &[(8, 9), (9, 10), (1, 1 << 52)]).pieces;
        let files = Vec::from_iter(all.iter().map(Piece::to_string));
        assert!(files.is_sorted());
        assert_eq!(Vec::from_iter(files.iter().filter_map(|it| Piece::parse(it))), all);
    }
}
