//! The leader's view of another member's log.

use crate::Options;
use crate::log::weight;
use crate::message::WireEntry;
use copycat_protocol::{Index, Now};
use std::collections::VecDeque;
use std::time::Duration;

/// The mode in which entries are sent to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Mode {
    /// It is not known where the member's log agrees with the leader's. Appends are sent one at a
    /// time until one matches. None is repeated, since it may be long: the next heartbeat asks the
    /// same without entries.
    Probe {
        /// True while an append is on its way.
        waiting: bool,
    },
    /// The logs agree. Appends are pipelined, and `next_index` runs ahead of the replies.
    Replicate,
}

/// The progress of one member.
///
/// Invariant: `match_index < next_index`; in `Replicate`, everything in \[match_index + 1,
/// next_index) is on its way.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Progress {
    pub(in crate::raft) mode: Mode,
    /// The index through which the log is durable at the member.
    pub(crate) match_index: Index,
    /// The index of the next entry to send.
    pub(crate) next_index: Index,
    /// The last index and the bytes of each append with entries that is on its way, oldest first.
    inflight: VecDeque<(Index, u64)>,
    /// True if the member did not store what it was sent, and has stored nothing since. Its disk
    /// may be full, so it gets one append at a time.
    is_stalled: bool,
    /// The highest round that the member has answered.
    pub(in crate::raft) round: u64,
    /// The highest round that it was sent.
    pub(in crate::raft) round_sent: u64,
    /// The time of its last reply, or of the last traffic that may hold one up.
    pub(in crate::raft) heard: Duration,
    /// Time of the member's last reply in this leader's term.
    pub(crate) answered: Option<Duration>,
    /// The time since which the member has replied without a pause of an election timeout.
    pub(in crate::raft) steady_since: Duration,
    /// The entry of the latest configuration that the member knows to be committed.
    pub(in crate::raft) configuration: Index,
    /// The highest index of a digest that the member has reported since its start.
    pub(in crate::raft) digested: Index,
    /// The last commit index that was sent to the member.
    pub(in crate::raft) commit_sent: Index,
    /// The highest index whose commit the member waits for.
    pub(in crate::raft) wants: Index,
    /// The time until which new entries may be held back; see [`pace`](Self::pace).
    paced_until: Duration,
    /// True if the connection to the member broke, and there is no new one yet.
    pub(in crate::raft) is_cut_off: bool,
    /// True if the member's disk is full.
    pub(crate) is_full: bool,
    /// Set if the member lost its log: the index through which it must hold the log before it
    /// counts again.
    pub(in crate::raft) lost_until: Option<Index>,
    /// The highest `lost_until` so far. Until the member holds it, an append on its way may take
    /// its vote, even if it has reported its recovery up to an earlier one.
    highest_loss: Index,
    /// The index that the member had acknowledged to this leader before it was restarted.
    pub(super) acked: Index,
    /// True if the member has less than it acknowledged, and has not yet reported that it knows so.
    lapsed: bool,
    /// The latest round in which the member reported a complete log.
    whole_in: Option<u64>,
    /// The member's latest known incarnation, and the leader's round when it was first heard.
    incarnation: Option<(u64, u64)>,
}

impl Progress {
    pub(in crate::raft) fn new(last: Index, now: Duration) -> Self {
        Self {
            mode: Mode::Probe { waiting: false },
            match_index: 0,
            next_index: last + 1,
            inflight: VecDeque::new(),
            is_stalled: false,
            round: 0,
            round_sent: 0,
            heard: now,
            answered: None,
            steady_since: now,
            configuration: 0,
            digested: 0,
            commit_sent: 0,
            wants: 0,
            paced_until: Duration::ZERO,
            is_cut_off: false,
            is_full: false,
            lost_until: None,
            highest_loss: 0,
            acked: 0,
            lapsed: false,
            whole_in: None,
            incarnation: None,
        }
    }

    /// Returns whether the member was heard within some time. A new leader counts as having just
    /// heard all.
    pub(crate) fn is_heard(&self, now: Now, time: Duration) -> bool {
        now.monotonic < self.heard + time
    }

    pub(super) fn note_reply(&mut self, now: Now, election_timeout: Duration) {
        if !self.is_heard(now, election_timeout) {
            self.steady_since = now.monotonic;
        }
        self.heard = now.monotonic;
        self.answered = Some(now.monotonic);
    }

    /// Returns the match index that counts for a quorum.
    pub(crate) fn quorum_match(&self) -> Index {
        if self.lost_until.is_some() { 0 } else { self.match_index }
    }

    /// Returns whether no append that was sent can make the member give up its vote.
    pub(in crate::raft) fn has_recovered(&self) -> bool {
        self.quorum_match() >= self.highest_loss
    }

    /// Returns whether entries may be sent now.
    pub(in crate::raft) fn can_send(&self, options: &Options) -> bool {
        match self.mode {
            Mode::Probe { waiting } => !waiting,
            Mode::Replicate if self.is_stalled => self.inflight.is_empty(),
            Mode::Replicate => {
                let bytes: u64 = self.inflight.iter().map(|(_, bytes)| bytes).sum();
                self.inflight.len() < options.append_inflight && bytes < options.inflight_bytes
            }
        }
    }

    /// Lets further entries wait until a time, if the member was just sent all through `last`.
    pub(in crate::raft) fn pace(&mut self, last: Index, until: Duration) {
        if self.next_index > last {
            self.paced_until = until;
        }
    }

    /// Returns the time until which the member's entries wait, or `None` if they must leave now.
    pub(in crate::raft) fn held_until(&self, now: Duration) -> Option<Duration> {
        let may_wait = self.mode == Mode::Replicate && self.wants < self.next_index;
        Some(self.paced_until).filter(|&until| may_wait && now < until)
    }

    /// Records that the member's log agrees through `index`. Returns whether that is new.
    pub(in crate::raft) fn matched(&mut self, index: Index) -> bool {
        let news = index > self.match_index;
        self.is_stalled &= !news;
        self.match_index = self.match_index.max(index);
        self.next_index = self.next_index.max(index + 1);
        while self.inflight.front().is_some_and(|&(last, _)| last <= index) {
            self.inflight.pop_front();
        }
        if matches!(self.mode, Mode::Probe { .. }) && index + 1 >= self.next_index {
            self.mode = Mode::Replicate;
            // The entries that were sent with the probe are on their way.
            self.next_index = self
                .inflight
                .back()
                .map_or(self.next_index, |&(last, _)| self.next_index.max(last + 1));
        }
        news
    }

    /// Records that the member's log does not agree at `previous`, but may agree at `hint`. Returns
    /// false if that is outdated.
    pub(in crate::raft) fn rejected(&mut self, previous: Index, hint: Index) -> bool {
        // Nothing beyond `next_index` was ever sent.
        let stale = match self.mode {
            Mode::Probe { .. } => previous != self.next_index - 1,
            Mode::Replicate => previous <= self.match_index || previous >= self.next_index,
        };
        if stale {
            return false;
        }
        self.is_stalled |= self.mode == Mode::Replicate;
        self.probe_from(hint.min(previous));
        true
    }

    /// Forgets the appends on their way and probes at `next_index`, but never below the known
    /// match.
    pub(in crate::raft) fn probe_from(&mut self, next: Index) {
        self.mode = Mode::Probe { waiting: false };
        self.next_index = next.max(self.match_index + 1);
        self.inflight.clear();
    }

    /// Records what a reply to `round` says about the member's log. A report of a loss that was
    /// overtaken by that of the recovery is ignored: the member would be told to stop voting again.
    /// A new loss is reported again in the next round.
    pub(in crate::raft) fn reported(
        &mut self,
        round: u64,
        lost: bool,
        matched: Index,
        leader_last: Index,
    ) {
        if !lost {
            self.whole_in = self.whole_in.max(Some(round));
            self.whole(matched);
        } else if self.lost_until.is_some() || self.whole_in < Some(round) {
            self.lost(leader_last);
        }
    }

    /// Records that the member lost its log. It counts again once it holds the log through
    /// `leader_last`.
    fn lost(&mut self, leader_last: Index) {
        self.acked = 0;
        self.lapsed = false;
        self.highest_loss = *self.lost_until.get_or_insert(leader_last);
    }

    /// Records that the member reports a complete log, which matches durably through `matched`. The
    /// member may not know yet that it lacks entries.
    fn whole(&mut self, matched: Index) {
        self.lapsed &= self.lost_until.is_some_and(|until| matched < until);
        if !self.lapsed {
            self.lost_until = None;
        }
    }

    /// Checks whether a member whose log does not agree at `previous` lacks entries that it
    /// acknowledged. Within the term of one leader, this is possible only if the member's directory
    /// is an older copy, or if its disk lost flushed data. `end` is the index after the member's
    /// last entry, if it names that. Returns the acknowledged index if entries are
    /// missing. The member then does not count until it holds the log through `leader_last`.
    pub(in crate::raft) fn has_lost_acked_entries(
        &mut self,
        previous: Index,
        end: Option<Index>,
        leader_last: Index,
    ) -> Option<Index> {
        let acked = self.acked;
        // A late append of an earlier term is rejected at any index, with the end of the log.
        if end.unwrap_or(previous) > acked || self.lost_until.is_some() {
            return None;
        }
        // Entries that matched since this start are still there.
        self.acked = 0;
        self.lapsed = true;
        self.lost_until = Some(leader_last);
        self.highest_loss = leader_last;
        Some(acked)
    }

    /// Resets the progress after the member's log was discarded.
    pub(in crate::raft) fn forget(&mut self) {
        self.match_index = 0;
        self.acked = 0;
        self.lapsed = false;
        self.lost_until = None;
        self.probe_from(0);
    }

    /// Returns whether a reply to `round` from this incarnation of the member is still valid.
    /// `latest` is the leader's current round. A new incarnation resets the progress: the log may
    /// have been lost, and may be lost again while it is being recovered. Incarnations are random
    /// numbers, so their order is not visible. But one that had ended when the last one was first
    /// heard cannot have answered a round that began after that.
    pub(in crate::raft) fn accept_incarnation(
        &mut self,
        incarnation: u64,
        round: u64,
        latest: u64,
    ) -> bool {
        match self.incarnation {
            Some((last, _)) if last == incarnation => true,
            Some((_, since)) if round <= since => false,
            _ => {
                let kept = Self::new(self.next_index - 1, self.heard);
                let acked = self.acked.max(self.match_index);
                // A member that lacks entries may not have learned of it yet.
                let lost_until = self.lost_until.filter(|_| self.lapsed);
                *self = Self {
                    incarnation: Some((incarnation, latest)),
                    commit_sent: self.commit_sent,
                    acked,
                    lapsed: self.lapsed,
                    lost_until,
                    highest_loss: self.highest_loss,
                    ..kept
                };
                true
            }
        }
    }

    pub(in crate::raft) fn sent_entries(&mut self, entries: &[WireEntry]) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        match &mut self.mode {
            Mode::Probe { waiting } => {
                *waiting = true;
                self.inflight.clear();
            }
            Mode::Replicate => self.next_index = last + 1,
        }
        self.inflight.push_back((last, entries.iter().map(|entry| weight(entry.data.len())).sum()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_storage::Entry;

    /// Returns an entry that counts as 100 bytes.
    fn entry(index: Index) -> WireEntry {
        Entry { index, data: vec![0; 36], ..Entry::default() }.into()
    }

    #[test]
    fn appends_on_their_way_are_bounded_by_number_and_size() {
        let mut p = Progress::new(0, Duration::ZERO);
        p.matched(0);
        p.sent_entries(&[1, 2].map(entry));
        p.sent_entries(&[entry(3)]);
        let can_send = |(append_inflight, inflight_bytes)| {
            p.can_send(&Options { append_inflight, inflight_bytes, ..Options::default() })
        };
        assert_eq!([(3, 301), (2, 301), (3, 300)].map(can_send), [true, false, false]);
    }

    #[test]
    fn a_probe_that_matches_starts_the_pipeline() {
        let mut p = Progress::new(10, Duration::ZERO);
        assert!(p.rejected(10, 5));
        assert_eq!((p.next_index, p.mode), (5, Mode::Probe { waiting: false }));
        p.sent_entries(&[entry(10)]);
        assert!(!p.rejected(10, 5), "the repeated answer to the first probe is old");
        assert!(p.matched(4));
        assert_eq!((p.next_index, p.mode), (11, Mode::Replicate), "5 to 10 are on their way");
        assert!(p.matched(10));
        assert_eq!((p.next_index, p.inflight.len()), (11, 0));
    }

    #[test]
    fn member_that_stores_nothing_gets_one_append_at_a_time() {
        let mut p = Progress::new(4, Duration::ZERO);
        p.matched(4);
        p.sent_entries(&[entry(9)]);
        assert!(p.can_send(&Options::default()) && p.rejected(9, 5));
        p.sent_entries(&[entry(9)]);
        p.matched(4);
        assert!(!p.can_send(&Options::default()));
        p.matched(5);
        assert!(p.can_send(&Options::default()));
    }

    #[test]
    fn recovery_up_to_an_earlier_loss_is_not_final() {
        let mut p = Progress::new(4, Duration::ZERO);
        for (start, lost, last) in [(1, true, 5), (2, true, 9), (3, false, 12)] {
            assert!(p.accept_incarnation(start, start, start));
            p.reported(start, lost, 0, last);
        }
        p.matched(8);
        assert!(p.quorum_match() == 8 && !p.has_recovered());
        p.matched(9);
        assert!(p.has_recovered());
    }

    #[test]
    fn one_lost_append_costs_one_probe_not_a_storm() {
        let mut p = Progress::new(0, Duration::ZERO);
        p.matched(0);
        for last in [5, 9, 12] {
            p.sent_entries(&[entry(last)]);
        }
        assert_eq!((p.next_index, p.inflight.len()), (13, 3));
        p.matched(5);
        assert!(p.rejected(9, 6), "6 to 9 did not arrive");
        assert_eq!((p.next_index, p.mode), (6, Mode::Probe { waiting: false }));
        assert!(!p.rejected(12, 6), "the answer to the append behind it is old news");
    }

    #[test]
    fn matched_entries_are_never_probed_again() {
        let mut p = Progress::new(10, Duration::ZERO);
        p.matched(10);
        assert!(!p.rejected(9, 1));
        assert!(!p.rejected(u64::MAX, 1), "that was never sent");
        p.sent_entries(&[entry(14)]);
        assert!(p.rejected(10 + 3, 1));
        assert_eq!(p.next_index, 11);
    }

    #[test]
    fn member_missing_acknowledged_entries_does_not_count() {
        let mut p = Progress::new(10, Duration::ZERO);
        assert!(p.accept_incarnation(77, 1, 1));
        p.matched(10);
        assert_eq!(
            p.has_lost_acked_entries(14, Some(11), 14),
            None,
            "it has all that it acknowledged"
        );
        assert_eq!(p.has_lost_acked_entries(0, Some(11), 14), None, "an append of an earlier term");
        assert!(p.accept_incarnation(22, 2, 2), "its directory is put back from an older copy");
        assert_eq!(p.has_lost_acked_entries(14, Some(6), 14), Some(10));
        p.whole(5);
        p.matched(12);
        assert_eq!(p.quorum_match(), 0, "it does not know yet");
        p.lost(20);
        assert_eq!(p.lost_until, Some(14));
        p.whole(14);
        p.matched(14);
        assert_eq!(p.quorum_match(), 14);
        assert!(p.accept_incarnation(33, 3, 3));
        assert_eq!(
            p.has_lost_acked_entries(12, None, 20),
            Some(14),
            "another entry where it had the leader's"
        );
        p.whole(20);
        assert_eq!(p.lost_until, None, "it was fed before it was told");
    }

    #[test]
    fn late_report_of_a_recovered_loss_is_ignored() {
        let mut p = Progress::new(10, Duration::ZERO);
        p.reported(1, true, 0, 10);
        assert_eq!(p.lost_until, Some(10));
        p.reported(1, false, 10, 12);
        p.reported(1, true, 5, 14);
        assert_eq!(p.lost_until, None);
        p.reported(2, true, 10, 14);
        assert_eq!(p.lost_until, Some(14), "it says so after it was whole");
    }

    #[test]
    fn a_lost_log_counts_for_nothing() {
        let mut p = Progress::new(10, Duration::ZERO);
        assert!(p.accept_incarnation(77, 1, 1));
        p.matched(10);
        assert!(!p.accept_incarnation(22, 1, 5), "it may have come late, from before that start");
        assert!(p.accept_incarnation(22, 5, 6));
        p.lost(14);
        assert_eq!((p.quorum_match(), p.match_index), (0, 0));
        assert!(!p.accept_incarnation(77, 6, 7), "it comes late, from before the loss");
        p.matched(12);
        p.lost(99);
        assert_eq!((p.quorum_match(), p.match_index, p.lost_until), (0, 12, Some(14)));
        assert!(p.accept_incarnation(33, 8, 8));
        p.lost(20);
        assert!(p.rejected(12, 1), "it lost it again: begin anew");
        assert_eq!(
            (p.quorum_match(), p.match_index, p.next_index, p.lost_until),
            (0, 0, 1, Some(20))
        );
        p.matched(20);
        assert!(
            p.accept_incarnation(11, 9, 9),
            "another directory under the same number, for one that did not see it go"
        );
        assert_eq!((p.match_index, p.answered, p.round), (0, None, 0));
    }
}
