//! Feeding: sending committed entries to passive members (Copycat's guide, 6.4). The feeder is the
//! assigned follower, or any server that the member asks.
//!
//! Invariant: a feed carries committed entries only. A passive member's log therefore equals the
//! committed log through its own commit index, whichever server fed it, and the member acknowledges
//! what it has stored up to there.

use super::progress::Progress;
use super::traffic::Excuse;
use crate::consensus::MemberType;
use crate::consensus::{Engine, Fatal, RoleState};
use crate::message::{AppendOutcome, Message, WireEntry};
use copycat_protocol::{Index, Now, ServerId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of messages to one member per `poll`.
const FEEDS_A_POLL: usize = 4;
/// Number of election timeouts for which a member is fed after it asked. Asking again renews them.
const ASKED: u32 = 4;

/// A passive member that this server feeds.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct Fed {
    progress: Progress,
    /// The time until which the member is fed even if this server is not its assigned feeder.
    until: Option<Duration>,
}

/// The members that this server feeds.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Feeding {
    fed: BTreeMap<ServerId, Fed>,
    /// Time of the next check for lost messages.
    again_at: Duration,
    /// The time at which entries that are held back must leave.
    held_until: Option<Duration>,
}

impl Feeding {
    /// Returns the next index to send to each member that is fed from here.
    pub(in crate::consensus) fn next_indexes(&self) -> impl Iterator<Item = Index> {
        self.fed.values().map(|fed| fed.progress.next)
    }

    pub(in crate::consensus) fn progress(&self, member: ServerId) -> Option<&Progress> {
        self.fed.get(&member).map(|fed| &fed.progress)
    }

    /// Returns the highest index whose commit a fed member waits for; 0 if there is none.
    pub(in crate::consensus) fn wants(&self) -> Index {
        self.fed.values().map(|fed| fed.progress.wants).max().unwrap_or(0)
    }

    pub(in crate::consensus) fn deadline(&self) -> Option<Duration> {
        (!self.fed.is_empty()).then(|| self.again_at.min(self.held_until.unwrap_or(Duration::MAX)))
    }
}

/// A passive member's view of being fed.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct FeedState {
    /// The server that fed this member last; `None` if the leader did.
    pub(in crate::consensus) from: Option<ServerId>,
    pub(in crate::consensus) acked_index: Index,
    requested_commit: Index,
    /// Time since which this member has been behind the leader without progress, and its commit
    /// index then.
    behind: Option<(Duration, Index)>,
    /// Number of times that this member asked another feeder.
    asked: usize,
    /// The time until which a feed may be arriving.
    excused: Duration,
}

impl FeedState {
    /// Records incoming traffic. A new feeder is not known before its first feed is complete.
    pub(in crate::consensus) fn excuse(&mut self, excuse: Excuse) {
        if let Some((since, _)) = self.behind {
            self.excused = excuse.until(since);
        }
    }
}

impl Engine {
    /// Chooses the members to feed, and feeds them.
    pub(in crate::consensus) fn feed(&mut self, now: Now) -> Result<(), Fatal> {
        self.choose_fed(now);
        if self.feeding.fed.is_empty() {
            return Ok(());
        }
        let again = now.monotonic >= self.feeding.again_at;
        if again {
            self.feeding.again_at = now.monotonic + self.heartbeat_interval();
        }
        let ids: Vec<ServerId> = self.feeding.fed.keys().copied().collect();
        self.feeding.held_until = None;
        for id in ids {
            if !again && self.holds_feed(now, id) {
                continue;
            }
            let mut sent = false;
            for _ in 0..FEEDS_A_POLL {
                let Some(fed) = self.feeding.fed.get(&id) else { break };
                let next = fed.progress.next;
                if !fed.progress.is_free(&self.options)
                    || next > self.commit
                    || !self.has_entries_from(next)
                {
                    break;
                }
                let Some(count) = self.entries_at_hand(id, next) else { break };
                self.send_feed(id, count)?;
                sent = true;
            }
            if sent && let Some(fed) = self.feeding.fed.get_mut(&id) {
                fed.progress.pace(self.commit, now.monotonic + self.options.feed_pace);
            }
            if again
                && let Some(fed) = self.feeding.fed.get(&id)
                && !self.has_entries_from(fed.progress.next)
            {
                self.offer(now, id, fed.progress.match_index);
            }
            // A lost message is noticed when the next one does not match.
            if again
                && !sent
                && self
                    .feeding
                    .fed
                    .get(&id)
                    .is_some_and(|fed| fed.progress.match_index < self.commit)
            {
                self.send_feed(id, 0)?;
            }
        }
        Ok(())
    }

    /// Returns whether a member's entries wait for further ones. A member that is to become a voter
    /// must not lag, and any of them may have to replace a voter that is unavailable.
    fn holds_feed(&mut self, now: Now, id: ServerId) -> bool {
        let current = self.configuration();
        let stays = current.members.get(&id).is_some_and(|m| m.becoming.is_none())
            && current.voters().all(|voter| current.is_available(voter));
        let behind = self.feeding.fed.get(&id).filter(|fed| fed.progress.next <= self.commit);
        let until = behind.filter(|_| stays).and_then(|fed| fed.progress.held_until(now.monotonic));
        self.feeding.held_until = self.feeding.held_until.into_iter().chain(until).min();
        until.is_some()
    }

    fn choose_fed(&mut self, now: Now) {
        let current = self.configurations.current();
        let passive: BTreeSet<ServerId> = current.of_type(MemberType::Passive).collect();
        if passive.is_empty() {
            return self.feeding.fed.clear();
        }
        let feeds = self.may_be(MemberType::Active) && !self.storage.meta().lost;
        let assigned: BTreeSet<ServerId> = match self.leader {
            Some(leader) if feeds => passive
                .iter()
                .copied()
                .filter(|&p| current.feeders_of(p, leader)[0] == self.id)
                .collect(),
            _ => BTreeSet::new(),
        };
        let commit = self.commit;
        self.feeding.fed.retain(|id, fed| {
            fed.until = fed.until.filter(|&until| now.monotonic < until);
            let is_asked = fed.until.is_some() || self.installing.fetched_by(*id).is_some();
            feeds && passive.contains(id) && (assigned.contains(id) || is_asked)
        });
        for id in assigned {
            let new = || Fed { progress: Progress::new(commit, now.monotonic), until: None };
            self.feeding.fed.entry(id).or_insert_with(new);
        }
    }

    /// Sends a feed with up to `count` entries.
    fn send_feed(&mut self, to: ServerId, count: usize) -> Result<(), Fatal> {
        let commit = self.commit;
        let Some(fed) = self.feeding.fed.get(&to) else { return Ok(()) };
        let previous_index = (fed.progress.next - 1).min(commit).max(self.storage.resumed_at());
        if previous_index > commit {
            return Ok(());
        }
        let previous_term =
            self.storage.term(previous_index).ok_or(Fatal::Missing(previous_index))?;
        let mut entries: Vec<WireEntry> = Vec::new();
        if count > 0 {
            let room = usize::try_from(commit - previous_index).unwrap_or(usize::MAX).min(count);
            entries = self.entries_from(previous_index + 1, room)?;
        }
        if let Some(fed) = self.feeding.fed.get_mut(&to) {
            fed.progress.sent_entries(&entries);
        }
        self.send(to, Message::Feed { previous_index, previous_term, entries, commit });
        Ok(())
    }

    pub(in crate::consensus) fn on_feed_reply(
        &mut self,
        now: Now,
        from: ServerId,
        start: u64,
        outcome: AppendOutcome,
        wants: Index,
    ) {
        let hint = self.agreement_hint(outcome);
        let commit = self.commit;
        let renewed = now.monotonic + self.election_timeout() * ASKED;
        let Some(Fed { progress: p, until }) = self.feeding.fed.get_mut(&from) else { return };
        // A late reply from an earlier start does no harm: the next reply corrects it, and a feed
        // commits nothing.
        p.is_of_last_start(start, 1, 0);
        p.wants = wants;
        match outcome {
            AppendOutcome::Matched(index) => {
                // Until the member is past the snapshot, other feeders may lack its next entries.
                let lags = self.storage.snapshot().is_some_and(|s| index < s.index);
                if p.matched(index.min(commit)) && lags {
                    *until = Some(renewed);
                }
            }
            AppendOutcome::Rejected { previous_index, .. } => {
                p.rejected(previous_index, hint.min(commit + 1));
            }
        }
    }

    /// Feeds a member at its own request, starting after the index that it reports. Its log may
    /// have been lost or repaired since it was last fed.
    pub(in crate::consensus) fn on_feed_request(
        &mut self,
        now: Now,
        from: ServerId,
        start: u64,
        index: Index,
    ) {
        if self.configuration().type_of(from) != Some(MemberType::Passive) {
            return;
        }
        let until = Some(now.monotonic + self.election_timeout() * ASKED);
        let commit = self.commit;
        let new = || Fed { progress: Progress::new(commit, now.monotonic), until };
        let fed = self.feeding.fed.entry(from).or_insert_with(new);
        fed.until = until;
        fed.progress = Progress::new(index.min(commit), now.monotonic);
        fed.progress.is_of_last_start(start, 1, 0);
    }

    /// Stores committed entries that were fed to this passive member.
    pub(in crate::consensus) fn on_feed(
        &mut self,
        now: Now,
        from: ServerId,
        (previous_index, previous_term): (Index, Term),
        entries: Vec<WireEntry>,
        commit: Index,
    ) -> Result<(), Fatal> {
        // A server that still considers itself a voter accepts feeds too: its demotion may be among
        // the fed entries.
        if !self.is_stateful() || !matches!(self.role, RoleState::Follower(_)) {
            return Ok(());
        }
        let outcome = match self.agree(previous_index, previous_term) {
            Ok(()) => {
                self.raise_term(now, entries.last().map_or(0, |e| e.term));
                let stored = self.store(now, previous_index, entries, commit)?;
                // This does not tell how far a live leader has committed. Only the leader reports
                // that.
                if commit.min(stored) > self.commit {
                    self.set_commit(commit.min(stored));
                }
                None
            }
            Err((conflict_term, conflict_index)) => {
                Some(AppendOutcome::Rejected { previous_index, conflict_term, conflict_index })
            }
        };
        self.verify_committed(self.commit);
        let (commit, start, wants) = (self.commit, self.start, self.wants());
        let durable = self.storage.durable_index();
        let RoleState::Follower(f) = &mut self.role else { return Ok(()) };
        f.feed.from = Some(from);
        // An empty log has no news by which it would be acknowledged.
        match outcome.or((commit == 0).then_some(AppendOutcome::Matched(0))) {
            Some(outcome) => self.send(from, Message::FeedReply { start, outcome, wants }),
            // A feed that brought nothing new is answered at once. Otherwise, a probe that matched
            // would wait for its reply.
            None if commit <= durable => f.feed.acked_index = 0,
            None => {}
        }
        self.recover_lost_log();
        Ok(())
    }

    /// Reports to the feeder what is durable here.
    pub(in crate::consensus) fn acknowledge_feed(&mut self) {
        // Entries that a leader sent directly may be uncommitted, and then differ from the
        // feeder's.
        let matched = self.storage.durable_index().min(self.commit);
        let (wants, start) = (self.wants(), self.start);
        let RoleState::Follower(f) = &mut self.role else { return };
        let Some(from) = f.feed.from else { return };
        if matched > f.feed.acked_index || wants > f.feed.requested_commit {
            (f.feed.acked_index, f.feed.requested_commit) = (matched, wants);
            self.send(
                from,
                Message::FeedReply { start, outcome: AppendOutcome::Matched(matched), wants },
            );
        }
    }

    /// Asks the next feeder if this passive member has been behind for an election timeout without
    /// progress.
    pub(in crate::consensus) fn look_for_feeder(&mut self, now: Now) {
        let passive =
            self.own_type() == Some(MemberType::Passive) || self.may_be(MemberType::Passive);
        let (id, commit, t) = (self.id, self.commit, self.election_timeout());
        let leader = self.leader.unwrap_or(0);
        let RoleState::Follower(f) = &mut self.role else {
            return self.installing.note_caught_up();
        };
        if !passive || leader == 0 || commit >= f.leader_commit {
            // After a long install, the leader may have to be heard again.
            if !passive || leader != 0 {
                self.installing.note_caught_up();
            }
            f.feed.behind = None;
            return;
        }
        match f.feed.behind {
            Some((since, at)) if at == commit => {
                if now.monotonic >= f.feed.excused.max(since + t) {
                    let feeders = self.configurations.current().feeders_of(id, leader);
                    f.feed.asked += 1;
                    self.installing.note_fed(false);
                    f.feed.behind = Some((now.monotonic, commit));
                    let next = feeders[f.feed.asked % feeders.len()];
                    let (start, index) = (self.start, self.storage.durable_index().min(commit));
                    self.send(next, Message::FeedRequest { start, index });
                }
            }
            before => {
                f.feed.behind = Some((now.monotonic, commit));
                if before.is_some() {
                    self.installing.note_fed(true);
                }
            }
        }
    }

    /// Returns the time at which a passive member without progress asks the next feeder.
    pub(in crate::consensus) fn next_feed_request(&self) -> Option<Duration> {
        let RoleState::Follower(f) = &self.role else { return None };
        f.feed.behind.map(|(since, _)| f.feed.excused.max(since + self.election_timeout()))
    }
}
