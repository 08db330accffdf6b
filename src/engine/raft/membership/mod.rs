//! Changes of membership (dissertation, 4.1 and 4.2).
//!
//! One member changes at a time, so any majority before a change overlaps any majority after it. A
//! configuration is in force on each server from the moment it is in its log. The next change is
//! decided when the last is committed, and only after an entry of the leader's own term is, since a
//! leader of an earlier term may have logged another. That rule corrects the dissertation (Ongaro,
//! "bug in single-server membership changes", raft-dev, 2015).
//!
//! - `configuration.rs` is the list of members, and `stack.rs` holds those that are in the log.
//! - `change.rs` turns a requested change into the next configuration.
//! - This file queues the requests, and logs and commits configurations.
//!
//! The changes that nobody has requested are the autopilot's (`../../autopilot`).

pub(super) mod change;
pub(super) mod configuration;
mod level;
pub(super) mod stack;

use super::replication::quorum::majority;
use super::{Configuration, Handshake, Progress, Raft};
use crate::events::{Event, MemberChange};
use crate::log::Log;
use crate::message::Message;
use crate::options::planted;
use change::LeaderView;
use copycat_protocol::{
    Change, CompactionMode, ConfigurationError, Index, Kind, LEVEL, MemberType, Now, Outcome,
    Refusal, RequestId, ServerId, encode,
};
use copycat_storage::Meta;
use std::time::Duration;

/// Maximum number of queued changes.
const CHANGES: usize = 16;

/// A requested change that waits for its turn.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct QueuedChange {
    pub(super) id: RequestId,
    change: Change,
    /// The moment since which it has its turn.
    turn: Option<Turn>,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    since: Duration,
    commit: Index,
}

/// The copy of the committed configuration that a server keeps beside its log, by the index of its
/// entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StoredConfiguration {
    /// The latest one that is durable.
    pub(super) durable: Index,
    /// The next one, if it is still being written, and its write sequence.
    written: Option<Index>,
    sequence: u64,
}

impl StoredConfiguration {
    pub(super) fn recover(&mut self, log: &Log, index: Index) {
        if log.is_configuration_durable() {
            self.durable = index;
        } else {
            // A server that has just been admitted received its configuration a moment ago.
            self.note_written(log, index);
        }
    }

    fn note_written(&mut self, log: &Log, index: Index) {
        self.written = Some(index);
        self.sequence = log.write_sequence();
    }

    pub(super) fn note_flush(&mut self, log: &Log) {
        if let Some(index) = self.written
            && self.sequence <= log.durable_sequence()
            && log.is_configuration_durable()
        {
            *self = Self { durable: index, written: None, sequence: 0 };
        }
    }
}

/// Returns whether a change is refused if it would lose the quorum.
fn is_guarded(change: &Change) -> bool {
    matches!(change, Change::Type { force: false, .. } | Change::Remove { force: false, .. })
}

impl Raft {
    /// Queues a requested change.
    pub(crate) fn request_change(&mut self, now: Now, id: RequestId, change: Change) {
        let Some(leader) = self.role.leader_mut().filter(|leader| leader.transfer.is_none()) else {
            return self.redirect(id);
        };
        if leader.changes.len() >= CHANGES {
            return self.outbox.decline(id, Refusal::Configuration(ConfigurationError::Busy));
        }
        if is_guarded(&change) {
            leader.send_heartbeats_now(now.monotonic);
        }
        let turn = Some(Turn { since: now.monotonic, commit: self.commit });
        leader.changes.push_back(QueuedChange { id, change, turn });
    }

    /// Returns whether this leader may log a change now. Otherwise, the queued ones lose their
    /// turn: a voter that answers now may be gone when they get it.
    pub(crate) fn may_change_configuration(&mut self) -> bool {
        let is_last_committed = self.configurations.current_index() <= self.commit;
        let may_change = self.is_ready_leader()
            && (is_last_committed || planted!(self.options, ChangesAtOnce))
            && !self.has_handed_over();
        if !may_change && let Some(leader) = self.role.leader_mut() {
            leader.changes.iter_mut().for_each(|queued| queued.turn = None);
        }
        may_change
    }

    /// Decides the queued changes in order. Answers those that are refused or have no effect, and
    /// returns the first other one with its configuration, for [`Self::propose_configuration`].
    pub(crate) fn decide_next_change(&mut self, now: Now) -> Option<(RequestId, Configuration)> {
        loop {
            let leader = self.role.leader_mut()?;
            let QueuedChange { id, change, turn } = leader.changes.pop_front()?;
            if turn.is_none() && is_guarded(&change) {
                leader.send_heartbeats_now(now.monotonic);
            }
            let turn = turn.unwrap_or(Turn { since: now.monotonic, commit: self.commit });
            let mut decided = self.with_view(now, |current, view| current.after(&change, view));
            let waits = match &decided {
                // A new leader may still hear the missing voters, since its first round is on its
                // way.
                Err(ConfigurationError::LosesQuorum { .. }) => self.awaits_first_answers(now),
                Ok(Some(next))
                    if is_guarded(&change)
                        && let Err(error) = self.check_quorum_since(next, turn) =>
                {
                    decided = Err(error);
                    now.monotonic < turn.since + self.configurations.flush_timeout()
                }
                _ => false,
            };
            if waits {
                let queued = QueuedChange { id, change, turn: Some(turn) };
                self.role.leader_mut()?.changes.push_front(queued);
                return None;
            }
            match decided {
                Ok(Some(next)) => return Some((id, next)),
                Ok(None) => {
                    let output = Outcome::Output(encode(self.committed_configuration()));
                    let reply = self.reply_at(self.configurations.committed_index(), output);
                    self.outbox.reply(id, reply);
                }
                Err(error) => self.outbox.decline(id, Refusal::Configuration(error)),
            }
        }
    }

    /// Checks that a configuration has the current voters, or that a majority of its voters has
    /// answered during the change's turn, and stored what was committed at its start. One that was
    /// stopped just before counts as heard for another T, and one that stores nothing for ever. A
    /// full one that lags may be about to give up its log.
    fn check_quorum_since(
        &self,
        next: &Configuration,
        turn: Turn,
    ) -> Result<(), ConfigurationError> {
        let is_fresh = |voter: &Progress| {
            let needed = if voter.is_full { self.commit } else { turn.commit };
            voter.answered >= Some(turn.since) && voter.quorum_match() >= needed.max(1)
        };
        let works = |&id: &ServerId| id == self.id || self.progress(id).is_some_and(is_fresh);
        let voters = next.voters().count();
        let available = next.voters().filter(works).count();
        if next.voters().eq(self.configuration().voters()) || available >= majority(voters) {
            return Ok(());
        }
        Err(change::loses_quorum(voters, available))
    }

    /// Returns whether this server became the leader less than T ago and a voter has not answered
    /// it since.
    fn awaits_first_answers(&self, now: Now) -> bool {
        let Some(leader) = self.as_leader() else { return false };
        let is_silent = |id| self.progress(id).is_some_and(|voter| voter.answered.is_none());
        now.monotonic < leader.since + self.election_timeout()
            && self.configuration().voters().any(is_silent)
    }

    /// Returns the members that queued changes would remove.
    pub(crate) fn queued_removals(&self) -> impl Iterator<Item = ServerId> {
        let changes = self.as_leader().into_iter().flat_map(|leader| &leader.changes);
        changes.filter_map(|queued| match queued.change {
            Change::Remove { id, .. } => Some(id),
            _ => None,
        })
    }

    /// Calls a function with the configuration in force, and this leader's view of its members.
    pub(crate) fn with_view<T>(
        &self,
        now: Now,
        run: impl FnOnce(&Configuration, &LeaderView<'_>) -> T,
    ) -> T {
        let level = |id| match id == self.id {
            true => Some(LEVEL),
            false => self.handshakes.get(&id).map(|handshake| handshake.level),
        };
        let view = LeaderView {
            me: self.id,
            heard: &|id| self.is_responsive(now, id),
            caught_up: &|id| self.is_caught_up(id),
            level: &level,
        };
        run(self.configuration(), &view)
    }

    /// Returns whether a member has answered this leader within T. A member that lost its log does
    /// not count until it has recovered it.
    pub(super) fn is_responsive(&self, now: Now, id: ServerId) -> bool {
        let is_recent = |at| now.monotonic < at + self.election_timeout();
        let answers = |member: &Progress| {
            member.answered.is_some_and(is_recent) && member.lost_until.is_none()
        };
        id == self.id || self.progress(id).is_some_and(answers)
    }

    /// Returns whether a member could vote without delaying commits (dissertation, 4.2.1).
    ///
    /// It must also know that it is to keep the state. If it considers itself a reserve, it accepts
    /// no entries. It must have the log through that configuration, since even few entries may be
    /// megabytes.
    pub(super) fn is_caught_up(&self, id: ServerId) -> bool {
        let configured = self.configurations.committed_index();
        let is_close = |member: &Progress| {
            member.answered.is_some()
                && member.quorum_match() >= configured.max(1)
                && member.has_recovered()
                && member.quorum_match() + self.options.promotion_lag >= self.commit
                && member.configuration >= configured
        };
        self.progress(id).is_some_and(is_close) && self.has_loaded_snapshot(id)
    }

    /// Appends a configuration, which is then in force here. `is_decision` is true for a change
    /// such as of a member's type or address, which makes earlier decisions stale. Returns the
    /// index of the entry, or `None` if the log refuses it.
    pub(crate) fn propose_configuration(
        &mut self,
        now: Now,
        mut next: Configuration,
        is_decision: bool,
    ) -> Option<Index> {
        if is_decision {
            next.index = self.log.last_index() + 1;
        }
        let index =
            self.append(now, Kind::Configuration, CompactionMode::Full, encode(&next)).ok()?;
        let timeout = self.election_timeout();
        let leader = self.role.leader_mut()?;
        if next.settings.is_some_and(|settings| settings.election_timeout < timeout) {
            leader.shorten_timeout(now.monotonic, |id| next.is_available(id));
        }
        leader.progress.retain(|id, _| next.members.contains_key(id));
        for (&id, member) in next.members.iter().filter(|&(&id, _)| id != self.id) {
            let new = || Progress::new(index, now.monotonic);
            let progress = leader.progress.entry(id).or_insert_with(new);
            match member.member_type {
                // From now on, the leader itself sends it entries.
                MemberType::Active if !self.configurations.current().is_voter(id) => {
                    progress.probe_from(0);
                }
                // The member discards its log, so its earlier acknowledgements do not count if it
                // comes back.
                MemberType::Reserve => progress.forget(),
                MemberType::Active | MemberType::Passive => {}
            }
        }
        self.configurations.push(index, next);
        Some(index)
    }

    /// Transfers leadership if this leader has lost its vote. It leads until that change is
    /// committed, since no other server may have it (dissertation, 4.2.2).
    pub(crate) fn step_down_if_demoted(&mut self, now: Now) {
        let index = self.configurations.committed_index();
        let is_demoted = !self.committed_configuration().is_voter(self.id)
            && self.configurations.current_index() == index
            && self.applied() >= index;
        if !is_demoted {
            return;
        }
        if self.has_handed_over() {
            self.become_follower(now, "it has no vote any more");
        } else if !self.is_transferring() {
            self.start_transfer(now, None, None);
        }
    }

    /// Handles the configurations that the committed one supersedes, oldest first. A `reason`
    /// replaces the recorded ones.
    pub(super) fn on_configurations_committed(
        &mut self,
        superseded: &[(Index, Configuration)],
        reason: Option<&str>,
    ) {
        let Some((_, first)) = superseded.first() else { return };
        let last = (self.configurations.committed_index(), self.committed_configuration().clone());
        self.log.set_configuration(encode(&last));
        let (index, committed) = &last;
        self.stored_configuration.note_written(&self.log, *index);
        let successors = superseded.iter().skip(1).chain([&last]);
        for ((_, before), (index, after)) in superseded.iter().zip(successors) {
            self.report_changes(before, after, *index, reason);
        }
        if committed.cluster != 0 && self.log.meta().cluster != committed.cluster {
            let meta = Meta { cluster: committed.cluster, ..self.log.meta().clone() };
            self.log.set_meta(meta);
        }
        if committed.has_removed(self.log.meta().identity) {
            self.outbox.report(Event::Removed { index: *index });
        }
        // Not before the commit, because an uncommitted demotion may still be rolled back. A
        // demoted leader may also be promoted again before it has transferred its leadership.
        match committed.type_of(self.id) {
            Some(MemberType::Reserve) => {
                self.must_discard |= first.type_of(self.id) != Some(MemberType::Reserve);
            }
            Some(MemberType::Active | MemberType::Passive) => self.must_discard = false,
            None => {}
        }
        self.fit_segments();
    }

    /// Reports the differences between two committed configurations. `after` is at `index`.
    fn report_changes(
        &mut self,
        before: &Configuration,
        after: &Configuration,
        index: Index,
        reason: Option<&str>,
    ) {
        for (member, change) in MemberChange::between(before, after) {
            let reason = reason.unwrap_or(&after.reason).to_owned();
            self.outbox.report(Event::Member { member, change, index, reason });
        }
        let level = after.feature_level;
        if before.cluster != 0 && before.feature_level.used < level.used {
            let reason = format!("feature level {} is finalized: it cannot be lowered", level.used);
            self.outbox.report(Event::Settings { index, reason });
        }
        if before.cluster != 0 && before.feature_level.allowed != level.allowed {
            self.set_level_raised_at(0);
            let reason = format!("the feature level is {}", level.allowed);
            self.outbox.report(Event::Settings { index, reason });
        } else if before.settings.is_some() && before.settings != after.settings
            || after.priorities().any(|(id, priority)| before.priority_of(id) != priority)
        {
            self.outbox.report(Event::Settings { index, reason: after.reason.clone() });
        }
    }

    /// Records the log time since which the feature level is raised; 0 if that is not known.
    pub(crate) fn set_level_raised_at(&mut self, raised_at: u64) {
        if self.log.meta().raised_at != raised_at {
            let meta = Meta { raised_at, ..self.log.meta().clone() };
            self.log.set_meta(meta);
        }
    }

    /// Makes new segments large enough for the largest entry that the settings allow.
    pub(super) fn fit_segments(&mut self) {
        self.log.fit(usize::try_from(self.configurations.largest_allowed_entry()).unwrap_or(0));
    }

    /// Sends the committed configuration to a nonvoting member that does not know it yet. The
    /// member's log may not contain its entry.
    pub(super) fn send_configuration(&mut self, to: ServerId) {
        let index = self.configurations.committed_index();
        if self.progress(to).is_some_and(|member| member.configuration < index) {
            let configuration = Box::new(self.committed_configuration().clone());
            self.outbox.send(to, Message::Configure { term: self.term(), index, configuration });
        }
    }

    /// Adopts the committed configuration that the leader sent to this nonvoting member.
    pub(super) fn on_configure(
        &mut self,
        now: Now,
        from: ServerId,
        index: Index,
        configuration: Configuration,
    ) {
        self.follow(now, from);
        if let Some(before) = self.configurations.learn(index, configuration) {
            self.on_configurations_committed(&[(0, before)], None);
        }
    }

    /// Adopts the configuration in a snapshot.
    pub(crate) fn on_snapshot_configuration(&mut self, index: Index, configuration: Configuration) {
        self.configurations.complete(index, &configuration);
        if let Some(before) = self.configurations.learn(index, configuration) {
            // The recorded reason is only that of the last change.
            self.on_configurations_committed(&[(0, before)], Some("learned from a snapshot"));
        }
    }

    /// Records a member's handshake. A leader probes it, because messages to it may be lost.
    pub(crate) fn on_handshake(&mut self, id: ServerId, handshake: Handshake) {
        self.handshakes.insert(id, handshake);
        if let Some(member) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&id))
        {
            member.probe_from(member.next_index);
            member.is_cut_off = false;
        }
    }

    pub(crate) fn handshake(&self, id: ServerId) -> Option<&Handshake> {
        self.handshakes.get(&id)
    }

    /// See [`Engine::cluster`](crate::Engine::cluster).
    pub(crate) fn cluster(&self) -> u128 {
        let stored = self.log.meta().cluster;
        if stored != 0 {
            return stored;
        }
        let of = |voter| self.handshake(voter).map_or(0, |handshake| handshake.cluster);
        let all = || self.configuration().voters().map(of);
        let is_certain = |id| all().filter(|&other| other != id).count() < self.quorum();
        all().find(|&id| id != 0 && is_certain(id)).unwrap_or(0)
    }

    /// Returns the leader to which requests may go. One of the previous release would serve them
    /// at an old level.
    pub(crate) fn serving_leader(&self) -> Option<ServerId> {
        self.leader.filter(|_| !self.configuration().needs_migration())
    }

    /// Returns this server's type in the configuration in force, or `None` if it is not a member.
    pub(crate) fn own_type(&self) -> Option<MemberType> {
        let current = self.configuration();
        current.type_of(self.id).filter(|_| current.admits(self.id, self.log.meta().identity))
    }

    /// Returns whether this server may have this type, either by the latest configuration that it
    /// knows to be committed or by a later one in its log. A logged configuration may never be
    /// committed, and a committed one may not be known as such. Both therefore determine what this
    /// server takes part in.
    pub(super) fn may_be(&self, member_type: MemberType) -> bool {
        self.configurations.have_type(self.id, self.log.meta().identity, member_type)
    }

    /// Returns whether this server keeps the state. A reserve member does not, once its type is
    /// committed.
    pub(crate) fn keeps_state(&self) -> bool {
        let is_reserve = |of: &Configuration| of.type_of(self.id) == Some(MemberType::Reserve);
        !self.configurations.all().all(is_reserve)
    }

    /// Returns whether this server has become a reserve member, and still has its log and state.
    pub(crate) fn must_discard(&self) -> bool {
        self.must_discard
    }

    pub(crate) fn note_discarded(&mut self) {
        self.must_discard = false;
    }
}
