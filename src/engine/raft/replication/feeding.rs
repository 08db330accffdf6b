//! Feeding: sending committed entries to passive members (Atomix Copycat's guide, 6.4). The feeder
//! is the assigned follower, or any server that the member asks.
//!
//! Invariant: a feed carries committed entries only. A passive member's log therefore equals the
//! committed log through its own commit index, whichever server fed it, and the member acknowledges
//! what it has stored up to there.

use super::OfferSnapshot;
use super::progress::Progress;
use super::traffic::Grace;
use crate::fatal::Fatal;
use crate::log::Position;
use crate::message::{AppendOutcome, Message, WireEntry};
use crate::raft::{Raft, RoleState};
use copycat_protocol::{Index, MemberType, Now, ServerId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of messages to one member per `poll`.
const FEEDS_PER_POLL: usize = 4;
/// Number of election timeouts for which a member is fed after it asked. Asking again renews them.
const REQUEST_TIMEOUTS: u32 = 4;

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
pub(in crate::raft) struct Feeder {
    fed: BTreeMap<ServerId, Fed>,
    /// The time of the next check for lost messages.
    check_at: Duration,
    /// The time at which entries that are held back must leave.
    held_until: Option<Duration>,
}

impl Feeder {
    /// Returns the next index to send to each member.
    pub(super) fn next_indexes(&self) -> impl Iterator<Item = Index> {
        self.fed.values().map(|fed| fed.progress.next_index)
    }

    fn progress(&self, member: ServerId) -> Option<&Progress> {
        self.fed.get(&member).map(|fed| &fed.progress)
    }

    /// Returns the highest index whose commit a member waits for; 0 if there is none.
    pub(super) fn wanted_commit(&self) -> Index {
        self.fed.values().map(|fed| fed.progress.wants).max().unwrap_or(0)
    }

    pub(in crate::raft) fn deadline(&self) -> Option<Duration> {
        (!self.fed.is_empty()).then(|| self.check_at.min(self.held_until.unwrap_or(Duration::MAX)))
    }
}

/// The time since which a passive member has been behind the leader, at the same commit index.
#[derive(Clone, Copy, Debug)]
struct Lag {
    since: Duration,
    commit: Index,
}

/// A passive member's view of being fed.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::raft) struct FeedState {
    /// The server that fed this member last; `None` if the leader did.
    pub(super) from: Option<ServerId>,
    pub(super) acked_index: Index,
    requested_commit: Index,
    lag: Option<Lag>,
    /// The number of times that this member asked another feeder.
    requests: usize,
    /// The time until which a feed may be arriving.
    grace_until: Duration,
}

impl FeedState {
    /// Records incoming traffic. A new feeder is not known before its first feed is complete.
    pub(in crate::raft) fn extend(&mut self, grace: Grace) {
        if let Some(lag) = self.lag {
            self.grace_until = grace.until(lag.since);
        }
    }
}

/// A change in how a passive member is fed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FeedProgress {
    /// It waits for no feeder.
    CaughtUp,
    /// It is behind, but has got entries.
    Advanced,
    /// It has got nothing for an election timeout, and has asked the next feeder.
    Stalled,
}

impl Raft {
    /// Chooses the passive members to feed: those that are assigned to this server, have asked it,
    /// or fetch its snapshot.
    pub(crate) fn choose_fed_members(&mut self, now: Now, fetches: impl Fn(ServerId) -> bool) {
        let current = self.configurations.current();
        let passive: BTreeSet<ServerId> = current.of_type(MemberType::Passive).collect();
        if passive.is_empty() {
            return self.feeder.fed.clear();
        }
        let can_feed = self.may_be(MemberType::Active) && !self.log.meta().lost;
        let mut assigned = BTreeSet::new();
        if can_feed && let Some(leader) = self.leader {
            let is_assigned = |&id: &ServerId| current.feeders_of(id, leader)[0] == self.id;
            assigned.extend(passive.iter().copied().filter(is_assigned));
        }
        self.feeder.fed.retain(|&id, fed| {
            fed.until = fed.until.filter(|&until| now.monotonic < until);
            let has_asked = fed.until.is_some() || fetches(id);
            can_feed && passive.contains(&id) && (assigned.contains(&id) || has_asked)
        });
        for id in assigned {
            let new = || Fed { progress: Progress::new(self.commit, now.monotonic), until: None };
            self.feeder.fed.entry(id).or_insert_with(new);
        }
    }

    /// Sends the chosen members the committed entries that they lack.
    pub(crate) fn feed(&mut self, now: Now, offer: OfferSnapshot<'_>) -> Result<(), Fatal> {
        if self.feeder.fed.is_empty() {
            return Ok(());
        }
        let is_check_due = now.monotonic >= self.feeder.check_at;
        if is_check_due {
            self.feeder.check_at = now.monotonic + self.heartbeat_interval();
        }
        let members: Vec<ServerId> = self.feeder.fed.keys().copied().collect();
        self.feeder.held_until = None;
        for id in members {
            if !is_check_due && self.holds_feed(now, id) {
                continue;
            }
            let has_sent = self.feed_entries(now, id)?;
            let Some(progress) = self.feeder.progress(id).filter(|_| is_check_due) else {
                continue;
            };
            let has = progress.match_index;
            if !self.log.has_entries_from(progress.next_index) {
                offer(self, id, has);
            }
            // A lost message is noticed when the next one does not match.
            if !has_sent && has < self.commit {
                self.send_feed(id, 0)?;
            }
        }
        Ok(())
    }

    /// Sends a member as many entries as its window allows. Returns whether there were any.
    fn feed_entries(&mut self, now: Now, id: ServerId) -> Result<bool, Fatal> {
        let mut has_sent = false;
        for _ in 0..FEEDS_PER_POLL {
            let Some(progress) = self.feeder.progress(id) else { break };
            let next = progress.next_index;
            if !progress.can_send(&self.options)
                || next > self.commit
                || !self.log.has_entries_from(next)
            {
                break;
            }
            let Some(count) = self.entries_available(id, next) else { break };
            self.send_feed(id, count)?;
            has_sent = true;
        }
        if has_sent && let Some(fed) = self.feeder.fed.get_mut(&id) {
            fed.progress.pace(self.commit, now.monotonic + self.options.feed_pace);
        }
        Ok(has_sent)
    }

    /// Returns whether a member's entries wait for further ones. A member that is to become a voter
    /// must not lag, and any of them may have to replace a voter that is unavailable.
    fn holds_feed(&mut self, now: Now, id: ServerId) -> bool {
        let current = self.configuration();
        let stays_passive =
            current.members.get(&id).is_some_and(|member| member.becoming.is_none())
                && current.voters().all(|voter| current.is_available(voter));
        let behind = self.feeder.progress(id).filter(|progress| progress.next_index <= self.commit);
        let until = behind.filter(|_| stays_passive).and_then(|fed| fed.held_until(now.monotonic));
        self.feeder.held_until = self.feeder.held_until.into_iter().chain(until).min();
        until.is_some()
    }

    /// Sends a feed with up to `count` entries.
    fn send_feed(&mut self, to: ServerId, count: usize) -> Result<(), Fatal> {
        let commit = self.commit;
        let Some(fed) = self.feeder.fed.get_mut(&to) else { return Ok(()) };
        let previous_index = (fed.progress.next_index - 1).min(commit).max(self.log.resumed_at());
        if previous_index > commit {
            return Ok(());
        }
        let previous_term = self.log.term(previous_index).ok_or(Fatal::Missing(previous_index))?;
        let mut entries = Vec::new();
        if count > 0 {
            let count = usize::try_from(commit - previous_index).unwrap_or(usize::MAX).min(count);
            entries = self.log.entries_from(previous_index + 1, count, self.options.append_bytes);
        }
        fed.progress.sent_entries(&entries);
        self.outbox.send(to, Message::Feed { previous_index, previous_term, entries, commit });
        Ok(())
    }

    pub(in crate::raft) fn on_feed_reply(
        &mut self,
        now: Now,
        from: ServerId,
        incarnation: u64,
        outcome: AppendOutcome,
        wants: Index,
    ) {
        let probe_index = self.next_probe_index(outcome);
        let renewed = now.monotonic + self.election_timeout() * REQUEST_TIMEOUTS;
        let Some(Fed { progress, until }) = self.feeder.fed.get_mut(&from) else { return };
        // A late reply of an earlier incarnation does no harm: the next reply corrects it, and a
        // feed commits nothing.
        progress.accept_incarnation(incarnation, 1, 0);
        progress.wants = wants;
        match outcome {
            AppendOutcome::Matched(index) => {
                // Until the member is past the snapshot, other feeders may lack its next entries.
                if progress.matched(index.min(self.commit)) && index < self.log.snapshot_index() {
                    *until = Some(renewed);
                }
            }
            AppendOutcome::Rejected { previous_index, .. } => {
                progress.rejected(previous_index, probe_index.min(self.commit + 1));
            }
        }
    }

    /// Feeds a member at its own request, starting after the index that it reports. Its log may
    /// have been lost or rewritten since it was last fed.
    pub(in crate::raft) fn on_feed_request(
        &mut self,
        now: Now,
        from: ServerId,
        incarnation: u64,
        index: Index,
    ) {
        if self.configuration().type_of(from) != Some(MemberType::Passive) {
            return;
        }
        let until = Some(now.monotonic + self.election_timeout() * REQUEST_TIMEOUTS);
        let mut progress = Progress::new(index.min(self.commit), now.monotonic);
        progress.accept_incarnation(incarnation, 1, 0);
        self.feeder.fed.insert(from, Fed { progress, until });
    }

    /// Returns the progress of a member if this server sends it entries, as its leader or feeder.
    pub(crate) fn supplied_progress(&self, id: ServerId) -> Option<&Progress> {
        if self.is_leader() && self.configuration().is_voter(id) {
            self.progress(id).filter(|progress| progress.answered.is_some())
        } else {
            self.feeder.progress(id)
        }
    }

    /// Stores committed entries that were fed to this passive member.
    pub(in crate::raft) fn on_feed(
        &mut self,
        now: Now,
        from: ServerId,
        previous: Position,
        entries: Vec<WireEntry>,
        commit: Index,
    ) -> Result<(), Fatal> {
        // A server that still considers itself a voter accepts feeds too: its demotion may be among
        // the fed entries.
        if !self.keeps_state() || !self.is_follower() {
            return Ok(());
        }
        let rejection = self.find_conflict(previous);
        if rejection.is_none() {
            self.raise_term(now, entries.last().map_or(0, |entry| entry.term));
            let stored = self.store_entries(now, previous.index, entries, commit)?;
            // This does not tell how far a live leader has committed. Only the leader reports that.
            if commit.min(stored) > self.commit {
                self.set_commit(commit.min(stored));
            }
        }
        self.verify_committed(self.commit);
        let wants = self.wanted_commit();
        let Some(follower) = self.role.follower_mut() else { return Ok(()) };
        follower.feed.from = Some(from);
        // An empty log has no news by which it would be acknowledged.
        match rejection.or((self.commit == 0).then_some(AppendOutcome::Matched(0))) {
            Some(outcome) => {
                self.outbox.send(
                    from,
                    Message::FeedReply { incarnation: self.incarnation, outcome, wants },
                );
            }
            // A feed that brought nothing new is answered at once. Otherwise, a probe that matched
            // would wait for its reply.
            None if self.commit <= self.log.durable_index() => follower.feed.acked_index = 0,
            None => {}
        }
        self.recover_lost_log();
        Ok(())
    }

    /// Reports to the feeder what is durable here.
    pub(super) fn acknowledge_feed(&mut self) {
        // Entries that a leader sent directly may be uncommitted, and then differ from the
        // feeder's.
        let matched = self.log.durable_index().min(self.commit);
        let wants = self.wanted_commit();
        let Some(follower) = self.role.follower_mut() else { return };
        let feed = &mut follower.feed;
        if let Some(from) = feed.from
            && (matched > feed.acked_index || wants > feed.requested_commit)
        {
            feed.acked_index = matched;
            feed.requested_commit = wants;
            let outcome = AppendOutcome::Matched(matched);
            self.outbox
                .send(from, Message::FeedReply { incarnation: self.incarnation, outcome, wants });
        }
    }

    /// Asks the next feeder if this passive member has been behind for an election timeout without
    /// progress.
    pub(crate) fn check_feed(&mut self, now: Now) -> Option<FeedProgress> {
        let is_passive = self.may_be(MemberType::Passive);
        let timeout = self.election_timeout();
        let Some(follower) = self.role.follower_mut() else { return Some(FeedProgress::CaughtUp) };
        let is_behind = is_passive && self.commit < follower.leader_commit;
        let feed = &mut follower.feed;
        let Some(leader) = self.leader.filter(|_| is_behind) else {
            feed.lag = None;
            // After a long install, the leader may have to be heard again.
            return (!is_passive || self.leader.is_some()).then_some(FeedProgress::CaughtUp);
        };
        let from_now = Lag { since: now.monotonic, commit: self.commit };
        let Some(lag) = feed.lag.filter(|lag| lag.commit == self.commit) else {
            return feed.lag.replace(from_now).map(|_| FeedProgress::Advanced);
        };
        if now.monotonic < feed.grace_until.max(lag.since + timeout) {
            return None;
        }
        feed.lag = Some(from_now);
        feed.requests += 1;
        let feeders = self.configurations.current().feeders_of(self.id, leader);
        let index = self.log.durable_index().min(self.commit);
        let request = Message::FeedRequest { incarnation: self.incarnation, index };
        self.outbox.send(feeders[feed.requests % feeders.len()], request);
        Some(FeedProgress::Stalled)
    }

    /// Returns the time at which a passive member without progress asks the next feeder.
    pub(in crate::raft) fn next_feed_request(&self) -> Option<Duration> {
        let RoleState::Follower(follower) = &self.role else { return None };
        let lag = follower.feed.lag?;
        Some(follower.feed.grace_until.max(lag.since + self.election_timeout()))
    }
}
