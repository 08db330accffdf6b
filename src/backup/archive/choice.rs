//! The choice of the state to restore, from the names at a target.
//!
//! Every server of a restore must read the same files. So there is no fallback from a damaged one
//! to an older one, and no guess between lines: the newest may be that of a drill, or of an empty
//! cluster that was started by mistake.

use super::Archive;
use super::chain::{Chain, Link, Route};
use super::name::Name;
use super::timeline::Timeline;
use std::io;

/// The time in milliseconds by which dates may disagree although no clock is wrong.
const SKEW_MS: u64 = 60_000;

/// The files among which a state is chosen.
#[derive(Clone, Copy, Debug)]
pub enum Among {
    /// Those of the only line.
    All,
    /// Those of a file's cluster. Without a moment, it is that file's state.
    File(Link),
    /// Those of a running cluster's line.
    Line {
        /// Its id.
        cluster: u128,
        /// The cluster from which it was restored, for a target that it has never used.
        source: Option<u128>,
    },
}

/// The moment of a state.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// The last index that it may have.
    Index(u64),
    /// A Unix time in milliseconds.
    Time {
        /// The last time that it may have.
        ms: u64,
        /// The present. A state that is dated beyond it has no usable date.
        now_ms: u64,
    },
}

impl Until {
    fn is_dated(self, state: Name) -> bool {
        !matches!(self, Self::Time { now_ms, .. } if state.time_ms > now_ms + SKEW_MS)
    }

    fn is_passed(self, state: Name) -> bool {
        match self {
            Self::Index(index) => state.index > index,
            Self::Time { ms, .. } => state.time_ms > ms && self.is_dated(state),
        }
    }
}

/// The reason why there is no state to restore.
#[derive(Debug)]
pub enum NoChoice {
    /// The target cannot be listed.
    Unlisted(io::Error),
    /// There is no backup.
    NoBackup,
    /// The target has this many lines.
    SeveralLines(usize),
    /// It has backups, but none of the wanted line.
    OtherLine,
    /// Even this first state is too late.
    TooEarly(Name),
}

impl From<io::Error> for NoChoice {
    fn from(error: io::Error) -> Self {
        Self::Unlisted(error)
    }
}

/// A state at a target.
#[derive(Debug)]
pub struct Choice {
    /// The file that has it.
    pub file: Link,
    /// The way to that file. A missing piece ends it early.
    pub route: Route,
    /// The backups of its cluster, and the pieces from the route's backup to the next one.
    pub chain: Chain,
    /// The clusters at the target.
    pub timeline: Timeline,
    /// Its cluster, and then those that continue it.
    pub onward: Vec<u128>,
    /// True if a later state is dated before the moment as well, since a clock has gone back.
    pub is_ambiguous: bool,
}

/// Returns the places of the backups whose pieces may have the first state after a moment.
fn stretches(backups: &[Name], until: Until) -> impl Iterator<Item = usize> {
    let passed = backups.iter().position(|&it| until.is_passed(it)).unwrap_or(backups.len());
    // After a step of a clock, a backup may be dated before the moment although its pieces are not.
    let is_doubtful = move |at: usize| {
        let is_disordered = backups[at + 1].time_ms + SKEW_MS < backups[at].time_ms;
        matches!(until, Until::Time { .. }) && (at + 2 == passed || is_disordered)
    };
    (0..passed).filter(move |&at| at + 1 == passed || is_doubtful(at))
}

impl Archive {
    /// Returns the last state before the first one that is past a moment, and whether any later one
    /// is not past it.
    fn last_until(&self, backups: &[Name], until: Until) -> Result<(Link, bool), NoChoice> {
        let mut states = Vec::from_iter(backups.iter().map(|&backup| vec![Link::Backup(backup)]));
        for at in stretches(backups, until) {
            let Name { cluster, index, .. } = backups[at];
            let next = backups.get(at + 1).filter(|next| next.cluster == cluster);
            let pieces =
                self.pieces(cluster, index + 1..next.map_or(u64::MAX, |it| it.index + 1))?;
            // The date of a piece that repeats the next backup's state would hide that backup.
            let is_repeat = |end: Name| {
                next.is_some_and(|next| end.index == next.index && end.time_ms > next.time_ms)
            };
            let pieces = pieces.into_iter().filter(|piece| !is_repeat(piece.end));
            states[at].extend(pieces.map(Link::Piece));
        }
        let mut states = states.into_iter().flatten().filter(|file| until.is_dated(file.end()));
        let last = states.by_ref().take_while(|file| !until.is_passed(file.end())).last();
        let is_well_before = |file: Link| match until {
            Until::Time { ms, .. } => file.end().time_ms + SKEW_MS < ms,
            Until::Index(_) => false,
        };
        Ok((last.ok_or(NoChoice::TooEarly(backups[0]))?, states.any(is_well_before)))
    }

    /// Lists the pieces that the way to a file may need.
    fn around(&self, tail: &Chain, file: Link) -> io::Result<Chain> {
        let Name { cluster, index, .. } = file.end();
        let backups = tail.backups.clone();
        let Some(base) = tail.bases(file).min() else { return Ok(Chain::default()) };
        if backups.last() == Some(&base) {
            return Ok(tail.clone());
        }
        let next = backups.iter().find(|backup| backup.index > index);
        let pieces = self.pieces(cluster, base.index..next.map_or(u64::MAX, |it| it.index + 1))?;
        Ok(Chain { backups, pieces })
    }

    /// Chooses the state of a moment, or else the newest.
    pub fn choose(&self, among: Among, until: Option<Until>) -> Result<Choice, NoChoice> {
        let timeline = self.timeline()?;
        let line = match (among, &timeline.heads()[..]) {
            (_, []) => return Err(NoChoice::NoBackup),
            (Among::All, &[head]) => timeline.line_to(head),
            (Among::All, heads) => return Err(NoChoice::SeveralLines(heads.len())),
            (Among::File(file), _) => vec![file.end().cluster],
            (Among::Line { cluster, source }, _) => {
                let is_known = timeline.tails.contains_key(&cluster)
                    || timeline.restorations.contains_key(&cluster);
                let last = if is_known { Some(cluster) } else { source };
                timeline.line_to(last.ok_or(NoChoice::OtherLine)?)
            }
        };
        let tails = Vec::from_iter(line.iter().filter_map(|cluster| timeline.tails.get(cluster)));
        let newest = tails.last().and_then(|tail| tail.newest(|_| true));
        let newest = newest.ok_or(match among {
            Among::Line { .. } => NoChoice::OtherLine,
            Among::All | Among::File(_) => NoChoice::NoBackup,
        })?;
        let backups = Vec::from_iter(tails.iter().flat_map(|tail| tail.backups.iter().copied()));
        let (file, is_ambiguous) = match (until, among) {
            (Some(until), _) => self.last_until(&backups, until)?,
            (None, Among::File(file)) => (file, false),
            (None, _) => (newest, false),
        };
        let cluster = file.end().cluster;
        let chain = self.around(&timeline.tails[&cluster], file)?;
        let route = chain.route(file).ok_or(NoChoice::TooEarly(backups[0]))?;
        let whole = timeline.line_to(timeline.head_of(cluster).unwrap_or(cluster));
        let onward = whole.into_iter().skip_while(|&earlier| earlier != cluster).collect();
        Ok(Choice { file, route, chain, timeline, onward, is_ambiguous })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::{MemoryTarget, Piece};

    const MINUTE: u64 = 60_000;

    /// Returns the index that is chosen at a minute, of states with these minutes. Each tenth state
    /// has a backup.
    fn chosen(minutes: impl IntoIterator<Item = u64>, at: u64) -> (u64, bool) {
        let target = MemoryTarget::default();
        for (index, minute) in (10..).zip(minutes) {
            let end = Name { cluster: 1, index, time_ms: minute * MINUTE };
            target.put(&Piece { end, after: index - 1, server: 1 }.to_string(), Vec::new());
            if index % 10 == 0 {
                target.put(&end.to_string(), Vec::new());
            }
        }
        let until = Until::Time { ms: at * MINUTE, now_ms: 1000 * MINUTE };
        let choice = target.archive().choose(Among::All, Some(until)).unwrap();
        assert_eq!(choice.route.last().end(), choice.file.end());
        (choice.file.end().index, choice.is_ambiguous)
    }

    #[test]
    fn later_piece_of_the_same_state_does_not_hide_a_backup() {
        let state = |index, time_ms| Name { cluster: 1, index, time_ms };
        let target = MemoryTarget::default();
        for backup in [state(10, 1000), state(20, 4000)] {
            target.put(&backup.to_string(), Vec::new());
        }
        for (after, end) in [(10, state(19, 2000)), (19, state(20, 5000))] {
            target.put(&Piece { end, after, server: 1 }.to_string(), Vec::new());
        }
        let index_at = |ms| {
            let until = Until::Time { ms, now_ms: MINUTE };
            target.archive().choose(Among::All, Some(until)).unwrap().file.end().index
        };
        assert_eq!([3999, 4000, 4999, 5000].map(index_at), [19, 20, 20, 20]);
    }

    #[test]
    fn no_wrong_clock_gives_a_state_from_after_the_moment() {
        assert_eq!(chosen(110..150, 127), (27, false));
        let with_step = |back: u64| (110..129).chain(129 - back..170 - back);
        assert_eq!([5, 100].map(|back| chosen(with_step(back), 127)), [(27, true); 2]);
        let with_leap = (110..120).chain([5000; 3]).chain(123..150);
        assert_eq!([121, 127].map(|at| chosen(with_leap.clone(), at).0), [19, 27]);
    }
}
