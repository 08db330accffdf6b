//! The decisions on one member's pieces, without clocks or I/O.

use super::unsaved::Unsaved;
use crate::backup_schedule::note::Millis;
use crate::engine::{Index, ServerId};
use copycat_backup::archive::{Chain, Link, Name, Piece, Survey};
use std::collections::BTreeMap;

/// The least time between two pieces of one member. It leaves two seconds for a write.
pub(super) const PERIOD: Millis = 3000;
/// The age of a change from which a member steps in for the writer of the last piece.
pub(super) const TAKEOVER_AGE: Millis = 4000;
/// The pause after a failure, and between two surveys of a target without a backup.
const RETRY: Millis = 1000;
/// The pause after an extra backup, which doubles up to the longest one.
const EXTRA: (Millis, Millis) = (10_000, 300_000);
/// The factor by which a member surveys less often while another writes the pieces.
const STANDBY: Millis = 20;
/// The number of names that one request lists. A longer chain is surveyed less often.
const PAGE: usize = 1000;

/// What a member knew of its target when a survey began. Pieces are written meanwhile.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected {
    tip: Option<Index>,
    /// The index that the writer of the last piece claimed to have saved.
    claimed: Option<Index>,
}

/// One member's knowledge of its target.
#[derive(Debug, Default)]
pub(super) struct Shipper {
    id: ServerId,
    /// The least time between two surveys.
    pace: Millis,
    /// The time of the last survey, and the number of its pages.
    surveyed: Option<(Millis, Millis)>,
    /// The newest backup, and the file that the next piece continues.
    newest: Option<(Name, Link)>,
    damaged: Vec<Piece>,
    /// The index through which a survey has read all pieces.
    verified: Option<Index>,
    /// The index after which this member has written, and so verified, all pieces up to the last.
    own_after: Index,
    /// The indexes that the other members claim to have saved.
    claims: BTreeMap<ServerId, Index>,
    /// True if this target lacks what the writer of its last piece claims.
    is_left_out: bool,
    has_seen_backup: bool,
    /// True if the last piece has failed for lack of space.
    lacks_space: bool,
    /// The index through which the files are of a history that the cluster has lost.
    foreign: Option<Index>,
    /// The times before which no survey, no piece and no extra backup begins.
    survey_at: Millis,
    piece_at: Millis,
    extra_at: Millis,
    /// The time since which the target needs an extra backup, and the attempts since.
    lacking: Option<(Millis, u32)>,
}

impl Shipper {
    pub(super) fn new(id: ServerId, pace: Millis) -> Self {
        Self { id, pace, ..Self::default() }
    }

    pub(super) fn on_report(&mut self, claims: BTreeMap<ServerId, Index>) {
        self.claims = claims;
    }

    /// Returns the file that the next piece continues.
    pub(super) fn tip(&self) -> Option<Link> {
        self.newest.map(|(_, tip)| tip)
    }

    /// Returns the member that has written the last piece, unless that is this one.
    fn other_writer(&self) -> Option<ServerId> {
        let Link::Piece(piece) = self.tip()? else { return None };
        (piece.server != self.id).then_some(piece.server)
    }

    /// Returns the claim of another member that looks after this target.
    fn writers_claim(&self) -> Option<Index> {
        self.claims.get(&self.other_writer()?).copied().filter(|_| !self.is_left_out)
    }

    /// Returns whether this member must read the pieces that it does not know.
    pub(super) fn verifies(&self) -> bool {
        self.writers_claim().is_none()
    }

    fn is_verified(&self) -> bool {
        self.verified >= Some(self.own_after)
    }

    /// Returns the index of the newest state that the target can restore, if this member has
    /// verified that.
    pub(super) fn saved(&self) -> Option<Index> {
        let (backup, tip) = self.newest.filter(|_| self.verifies() && self.is_verified())?;
        Some(backup.index.max(tip.end().index))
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

    /// Writes nothing until the next survey, which is due at once.
    pub(super) fn forget(&mut self) {
        self.newest = None;
        self.verified = None;
        self.surveyed = None;
    }

    /// Begins a survey, if one is due.
    pub(super) fn begin_survey(&mut self, now: Millis) -> Option<Expected> {
        let is_due = self.surveyed.is_none_or(|(at, pages)| {
            let pause = match self.newest {
                Some(_) if !self.verifies() => STANDBY * self.pace,
                Some(_) if self.is_verified() => pages * self.pace,
                _ => RETRY,
            };
            now - at >= pause
        });
        (is_due && now >= self.survey_at).then(|| {
            // This delays the next one after a failure.
            self.survey_at = now + RETRY;
            Expected { tip: self.tip().map(|tip| tip.end().index), claimed: self.writers_claim() }
        })
    }

    /// Returns the last of the pieces that continue a file, or else that file.
    fn follow(&self, from: Link, mut pieces: Vec<Piece>) -> Link {
        pieces.retain(|piece| self.damaged.binary_search(piece).is_err());
        let chain = Chain { pieces, ..Chain::default() };
        let last = chain.follow(from.end(), Index::MAX).last().end().index;
        // Of several pieces that end alike, all members take the same for the last.
        chain.pieces.iter().rfind(|it| it.end.index == last).map_or(from, |&it| Link::Piece(it))
    }

    /// Handles a survey, before and after its pieces are read.
    pub(super) fn surveyed(&mut self, now: Millis, expected: Expected, survey: &Survey) {
        let Chain { backups, pieces } = &survey.chain;
        self.surveyed = Some((now, (pieces.len() / PAGE + 1).try_into().unwrap_or(1)));
        self.damaged.clone_from(&survey.damaged);
        // The operator may have moved them away.
        self.foreign.take_if(|&mut last| survey.chain.newest(|end| end.index == last).is_none());
        let Some(&backup) = backups.last().filter(|it| Some(it.index) > self.foreign) else {
            self.newest = None;
            self.verified = None;
            return;
        };
        let own = pieces.iter().copied().filter(|piece| Some(piece.after) > self.foreign);
        let last = self.follow(Link::Backup(backup), own.collect());
        let end = last.end().index;
        let is_whole = expected.tip.is_some_and(|tip| tip <= end);
        let tip = self.tip().filter(|tip| match last {
            // A piece that spans the backup lets a restore do without it.
            Link::Backup(_) => is_whole && (matches!(tip, Link::Piece(_)) || tip.end().index > end),
            Link::Piece(_) => is_whole && tip.end().index > end,
        });
        if tip.is_none() {
            self.own_after = end;
        }
        self.newest = Some((backup, tip.unwrap_or(last)));
        self.verified = match survey.is_verified() {
            true => Some(end),
            false => self.verified.filter(|_| is_whole),
        };
        self.is_left_out = expected.claimed > Some(end);
        self.has_seen_backup = true;
    }

    /// Returns the index through which the target has all changes, by any member's word.
    fn written(&self) -> Option<Index> {
        Some(self.tip()?.end().index.max(self.writers_claim().unwrap_or(0)))
    }

    /// Returns whether the target lacks no change.
    pub(super) fn is_complete(&self, now: Millis, unsaved: &Unsaved) -> bool {
        self.written().is_some_and(|index| unsaved.age(now, index).is_none())
    }

    /// Returns the file to continue, if a piece is due. A member that stops waits for nothing.
    pub(super) fn due(&self, now: Millis, unsaved: &Unsaved, is_stopping: bool) -> Option<Link> {
        let tip = self.tip()?;
        if is_stopping {
            return unsaved.age(now, tip.end().index).and(Some(tip));
        }
        let age = unsaved.age(now, self.written()?)?;
        (now >= self.piece_at && (self.other_writer().is_none() || age >= TAKEOVER_AGE))
            .then_some(tip)
    }

    /// Handles the listing that precedes each piece. It has the pieces from the file `from` on.
    pub(super) fn listed(&mut self, from: Link, pieces: Vec<Piece>) {
        let Some((backup, _)) = self.newest.filter(|&(_, tip)| tip == from) else { return };
        if matches!(from, Link::Piece(tip) if !pieces.contains(&tip)) {
            return self.forget();
        }
        let last = self.follow(from, pieces);
        if last.end().index > from.end().index {
            self.own_after = last.end().index;
            self.is_left_out = false;
        }
        self.newest = Some((backup, last));
    }

    /// Notes that the changes for a piece are taken now.
    pub(super) fn begin(&mut self, now: Millis) {
        self.piece_at = now + PERIOD;
    }

    /// Returns the name of a piece. A restore prefers it to a damaged one of the same state.
    pub(super) fn name(&self, mut end: Name, previous: Link) -> Piece {
        let twins = self.damaged.iter().filter(|piece| piece.end.index == end.index);
        end.time_ms = twins.map(|piece| piece.end.time_ms + 1).fold(end.time_ms, u64::max);
        Piece { end, after: previous.end().index, server: self.id }
    }

    pub(super) fn wrote(&mut self, piece: Piece) {
        self.lacks_space = false;
        // A survey may have found damage before it meanwhile.
        if let Some((_, tip)) = &mut self.newest
            && (piece.after..piece.end.index).contains(&tip.end().index)
        {
            *tip = Link::Piece(piece);
        }
    }

    /// Notes that the target has refused a piece.
    pub(super) fn refused(&mut self, lacks_space: bool) {
        self.lacks_space = lacks_space;
    }

    /// Handles any failure of a piece, or of its listing.
    pub(super) fn failed(&mut self, now: Millis) {
        self.piece_at = now + RETRY;
    }

    /// Returns whether this member begins an extra backup after a survey. `scheduled` is the index
    /// of the cluster's last backup before that survey. One at the target is outdated if it is from
    /// before the Unix time `outdated_ms`.
    pub(super) fn begins_extra(
        &mut self,
        now: Millis,
        scheduled: Option<Index>,
        applied: Index,
        outdated_ms: u64,
    ) -> bool {
        let lacks = |last| {
            self.newest
                .is_none_or(|(newest, _)| newest.index < last && newest.time_ms < outdated_ms)
        };
        // Only a later backup lets the last pieces go.
        let is_clogged = self.lacks_space
            && self.newest.is_some_and(|(backup, tip)| tip.end().index > backup.index);
        if !(scheduled.is_some_and(lacks) || is_clogged) || Some(applied) <= self.foreign {
            self.lacking = None;
            return false;
        }
        let (since, attempts) = self.lacking.get_or_insert((now, 0));
        // The schedule replaces a backup that a shared target has lost.
        let wait = if self.has_seen_backup && !is_clogged { 3 * self.pace } else { 0 };
        let begins = now >= self.extra_at.max(*since + wait);
        if begins {
            self.extra_at = now + (EXTRA.0 << (*attempts).min(8)).min(EXTRA.1);
            *attempts += 1;
        }
        begins
    }
}
