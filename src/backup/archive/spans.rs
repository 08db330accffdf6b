//! The times of one cluster that its files can restore. There is no I/O.

use super::chain::Link;
use super::name::Name;
use super::survey::Health;

/// A part of a cluster's time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Span {
    /// States that can be restored, each a few seconds or one quiet time after the other.
    States {
        /// The first.
        first: Name,
        /// The last.
        last: Name,
        /// Their number.
        count: u64,
        /// The number of their files that could not be verified.
        unverified: u64,
    },
    /// A damaged file, and the damage.
    Damage(Link, String),
    /// The first and the last of some pieces that no intact file leads to.
    Gap(Name, Name),
}

/// Returns the spans of a cluster's files, which are in the order of their states.
pub fn spans(files: impl IntoIterator<Item = (Link, Health)>) -> Vec<Span> {
    // The newest state that can be restored. A restore begins with the last backup before it.
    let mut spans = Vec::new();
    let mut reached = None;
    for (file, health) in files {
        let state = file.end();
        let unverified = u64::from(health == Health::Unverified);
        let is_continuous = match (file, health) {
            (_, Health::Damaged(why)) => {
                reached = reached.filter(|_| matches!(file, Link::Piece(_)));
                spans.push(Span::Damage(file, why));
                continue;
            }
            (Link::Piece(piece), _) if reached < Some(piece.after) => {
                match spans.last_mut() {
                    Some(Span::Gap(_, last)) => *last = state,
                    _ => spans.push(Span::Gap(state, state)),
                }
                continue;
            }
            (Link::Piece(_), _) => true,
            // Between daily backups, no pieces are kept.
            (Link::Backup(_), _) => {
                matches!(spans.last(), Some(Span::States { count: 2.., .. }))
                    || reached == Some(state.index)
            }
        };
        match spans.last_mut() {
            Some(Span::States { last, count, unverified: all, .. }) if is_continuous => {
                *last = state;
                *count += 1;
                *all += unverified;
            }
            _ => spans.push(Span::States { first: state, last: state, count: 1, unverified }),
        }
        reached = Some(state.index);
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::Piece;

    #[test]
    fn damage_ends_a_span_until_a_piece_or_a_backup_bridges_it() {
        let name = |index| Name { cluster: 1, index, time_ms: index };
        let piece = |after, to| Link::Piece(Piece { end: name(to), after, server: 1 });
        let backup = |index| Link::Backup(name(index));
        let files = [backup(1), backup(9), piece(9, 10), piece(10, 11), piece(11, 12)];
        let files = files.into_iter().chain([piece(12, 13), piece(10, 14), backup(15)]);
        let health = |file| match file == piece(10, 11) {
            true => (file, Health::Damaged("why".into())),
            false => (file, Health::Good),
        };
        let states = |first, last, count| Span::States {
            first: name(first),
            last: name(last),
            count,
            unverified: 0,
        };
        let (damage, gap) =
            (Span::Damage(piece(10, 11), "why".into()), Span::Gap(name(12), name(13)));
        let after = [states(14, 14, 1), states(15, 15, 1)];
        let expected = [&[states(1, 1, 1), states(9, 10, 2), damage, gap], &after[..]].concat();
        assert_eq!(spans(files.map(health)), expected);
    }
}
