//! Cluster membership on the leader: requested changes, newly learned data of members, and the
//! consequences of both.
//!
//! There is one change at a time. The next one is decided when the last is committed, and only
//! after an entry of the leader's own term is committed (copycat #23). A configuration is in force
//! on each server from the moment it is in its log.

pub(super) mod change;
pub(crate) mod configuration;
pub(super) mod first_start;
mod founding;
pub(super) mod joining;
pub(super) mod level;
pub(super) mod replacement;
pub(super) mod stack;
mod zones;

use super::apply::executor_slot::ExecutorSlot;
use super::replication::progress::Progress;
use super::replication::quorum::majority;
use super::{Change, ConfigurationError};
use super::{
    CompactionMode, Engine, Fatal, Kind, Met, Output, Refusal, RoleState, Unserved, encode,
};
use super::{Configuration, Member, MemberStatus, MemberType};
use super::{Event, MemberChange};
use crate::machine::Outcome;
use crate::message::Message;
use crate::options::planted;
use change::Known;
use copycat_protocol::{Index, LEVEL, Now, RequestId, ServerId};
use std::time::Duration;

/// Maximum number of queued changes.
const CHANGES: usize = 16;

/// Returns whether a change is refused if it would lose the quorum.
fn is_guarded(change: &Change) -> bool {
    matches!(change, Change::Type { force: false, .. } | Change::Remove { force: false, .. })
}

impl Engine {
    /// Returns this server's type in the configuration in force, or `None` if it is not a member.
    pub(super) fn own_type(&self) -> Option<MemberType> {
        let current = self.configuration();
        current.type_of(self.id).filter(|_| current.admits(self.id, self.storage.meta().identity))
    }

    /// Returns whether this server may have this type, either by the latest configuration that it
    /// knows to be committed or by a later one in its log. A logged configuration may never be
    /// committed, and a committed one may not be known as such. Both therefore determine what this
    /// server takes part in.
    pub(super) fn may_be(&self, member_type: MemberType) -> bool {
        self.configurations.have_type(self.id, self.storage.meta().identity, member_type)
    }

    /// Returns whether this server keeps the state. A reserve member does not, once its type is
    /// committed.
    pub(super) fn is_stateful(&self) -> bool {
        !self.configurations.all().all(|c| c.type_of(self.id) == Some(MemberType::Reserve))
    }

    /// Queues a requested configuration change.
    pub(super) fn ask_for_change(&mut self, now: Now, id: RequestId, change: Change) {
        let asked = (now.monotonic, self.commit);
        let Some(leader) = self.leading().filter(|l| l.successor().is_none()) else {
            return self.decline(id, Unserved::NotLeader { leader: self.leader });
        };
        if leader.changes.len() >= CHANGES {
            return self.decline(id, Refusal::Configuration(ConfigurationError::Busy));
        }
        if is_guarded(&change) {
            leader.ask_again(now.monotonic);
        }
        leader.changes.push_back((id, change, Some(asked)));
    }

    /// Changes the configuration if there is a reason for it and the last change is committed.
    pub(super) fn change_configuration(&mut self, now: Now) {
        self.found(now);
        if self.configuration().needs_migration() {
            return;
        }
        let settled = self.configurations.entry() <= self.commit;
        if !self.serves_reads()
            || !(settled || planted!(self.options, ChangesAtOnce))
            || self.has_handed_over()
        {
            // A voter that answers now may be gone when a queued change has its turn.
            if let Some(leader) = self.leading() {
                leader.changes.iter_mut().for_each(|(.., asked)| *asked = None);
            }
            return;
        }
        // A removed server is notified by its identity, so that must be recorded first.
        if self.removes_unidentified()
            && let Some(next) = self.learned_of_members(now)
            && self.propose(now, next, false).is_some()
        {
            return;
        }
        while let Some((id, change, asked)) = self.leading().and_then(|l| l.changes.pop_front()) {
            if asked.is_none()
                && is_guarded(&change)
                && let Some(leader) = self.leading()
            {
                leader.ask_again(now.monotonic);
            }
            let asked = asked.unwrap_or((now.monotonic, self.commit));
            let mut decided = self.with_known(now, |current, known| current.after(&change, known));
            let waits = match &decided {
                // A new leader may still hear the missing voters, since its first round is on its
                // way.
                Err(ConfigurationError::LosesQuorum { .. }) => self.awaits_answers(now),
                Ok(Some(next))
                    if is_guarded(&change)
                        && let Err(error) = self.check_quorum_since(next, asked) =>
                {
                    decided = Err(error);
                    now.monotonic < asked.0 + self.flush_stall()
                }
                _ => false,
            };
            if waits && let Some(leader) = self.leading() {
                leader.changes.push_front((id, change, Some(asked)));
                break;
            }
            match decided {
                Ok(Some(next)) => {
                    match self.propose(now, next, true) {
                        Some(index) => drop(self.pending.insert((index, self.term(), 0, id))),
                        None => self.decline(id, Refusal::StorageFull),
                    }
                    return;
                }
                Ok(None) => {
                    let (index, current) = self.configurations.committed();
                    let output = Outcome::Output(encode(current));
                    self.reply(id, self.answer_of(index, output));
                }
                Err(error) => self.decline(id, Refusal::Configuration(error)),
            }
        }
        if let Some(next) = self.with_known(now, Configuration::go_on) {
            self.propose(now, next, true);
        } else if let Some(next) = self.learned_of_members(now).or_else(|| self.learned_places()) {
            self.propose(now, next, false);
        } else if self.options.auto_replace
            && let Some(next) = self.replacement(now)
        {
            self.propose(now, next, true);
        }
    }

    /// Checks that a configuration has the current voters, or that a majority of its voters has
    /// answered since a time, and stored what was committed then. One that was stopped just before
    /// counts as heard for another T, and one with a hung or full disk for ever. A full one that
    /// lags may be about to give up its log.
    fn check_quorum_since(
        &self,
        next: &Configuration,
        (time, commit): (Duration, Index),
    ) -> Result<(), ConfigurationError> {
        let RoleState::Leader(leader) = &self.role else { return Err(ConfigurationError::Busy) };
        let needed = |p: &Progress| if p.is_full { self.commit } else { commit }.max(1);
        let is_fresh = |p: &Progress| p.answered >= Some(time) && p.counted() >= needed(p);
        let works = |id: &ServerId| *id == self.id || leader.progress.get(id).is_some_and(is_fresh);
        let counts = [next.voters().count(), next.voters().filter(works).count()];
        let [voters, available] = counts.map(|n| u32::try_from(n).unwrap_or(u32::MAX));
        let is_safe =
            next.voters().eq(self.configuration().voters()) || counts[1] >= majority(counts[0]);
        is_safe.then_some(()).ok_or(ConfigurationError::LosesQuorum { voters, available })
    }

    /// Returns whether a queued change removes a member whose identity this leader has learned, but
    /// not yet recorded.
    fn removes_unidentified(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        leader.changes.iter().any(|(_, change, _)| {
            let Change::Remove { id, .. } = change else { return false };
            let member = self.configuration().members.get(id);
            member.is_some_and(|member| member.identity.is_none()) && self.met.contains_key(id)
        })
    }

    /// Returns whether this server became the leader less than T ago and a voter has not answered
    /// it since.
    fn awaits_answers(&self, now: Now) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let silent = |id: ServerId| leader.progress.get(&id).is_some_and(|p| p.answered.is_none());
        now.monotonic < leader.since + self.election_timeout()
            && self.configuration().voters().any(silent)
    }

    pub(super) fn with_known<T>(
        &self,
        now: Now,
        run: impl FnOnce(&Configuration, &Known<'_>) -> T,
    ) -> T {
        let progress = |id: ServerId| match &self.role {
            RoleState::Leader(leader) => leader.progress.get(&id),
            _ => None,
        };
        let t = self.election_timeout();
        // Only a member that has answered in this term is known to be available. A member that lost
        // its log does not count until it has recovered it.
        let heard = |id| {
            id == self.id
                || progress(id).is_some_and(|p| {
                    p.answered.is_some_and(|at| now.monotonic < at + t) && p.lost_until.is_none()
                })
        };
        // The member must also know that it is to keep the state. If it considers itself a reserve,
        // it accepts no entries. It must have the log through that configuration, since even few
        // entries may be megabytes.
        let known = self.configurations.committed().0;
        let close = |p: &Progress| {
            p.counted() >= known.max(1)
                && p.has_recovered()
                && p.counted() + self.options.promotion_lag >= self.commit
                && p.configuration >= known
        };
        let caught_up = |id| {
            progress(id).is_some_and(|p| p.answered.is_some() && close(p)) && self.has_state(id)
        };
        let level = |id| match id == self.id {
            true => Some(LEVEL),
            false => self.met.get(&id).map(|met| met.level),
        };
        let (me, configuration) = (self.id, self.configurations.current());
        run(configuration, &Known { me, heard: &heard, caught_up: &caught_up, level: &level })
    }

    /// Appends a configuration, which is then in force here. `decided` is true if a change was
    /// decided, such as of a member's type or address. Earlier decisions are then stale. Returns
    /// the index of the entry, or `None` if the disk has no room for it.
    fn propose(&mut self, now: Now, mut next: Configuration, decided: bool) -> Option<Index> {
        if decided {
            next.index = self.storage.last_index() + 1;
        }
        self.upgrade_sessions(&mut next);
        let voters: Vec<ServerId> = self.configuration().voters().collect();
        let index =
            self.append_own(now, Kind::Configuration, CompactionMode::Full, encode(&next)).ok()?;
        if next.settings.is_some_and(|it| it.election_timeout < self.election_timeout()) {
            self.leading()?.quicken(now.monotonic, |id| next.is_available(id));
        }
        self.configurations.push(index, next);
        let (id, last) = (self.id, self.storage.last_index());
        let members: Vec<(ServerId, MemberType)> =
            self.configuration().members.iter().map(|(&id, m)| (id, m.member_type)).collect();
        let leader = self.leading()?;
        leader.progress.retain(|id, _| members.iter().any(|(member, _)| member == id));
        for (member, member_type) in members.into_iter().filter(|&(member, _)| member != id) {
            let p =
                leader.progress.entry(member).or_insert_with(|| Progress::new(last, now.monotonic));
            if member_type == MemberType::Active && !voters.contains(&member) {
                // From now on, the leader itself sends it entries.
                p.probe_from(0);
            }
            if member_type == MemberType::Reserve {
                // The member discards its log, so its earlier acknowledgements do not count if it
                // comes back.
                p.forget();
            }
        }
        Some(index)
    }

    /// Returns a configuration with newly learned facts, if there are any: the cluster's id,
    /// identities, HTTP addresses, the availability of members, and the feature level. This is
    /// called in each poll, so it copies nothing unless there is something new.
    fn learned_of_members(&mut self, now: Now) -> Option<Configuration> {
        let (fresh, own) = (self.configuration().cluster == 0, self.options.settings);
        let level = self.with_known(now, |_, known| self.wanted_level(now, known));
        let cluster = if fresh { self.draw_cluster_id() } else { 0 };
        let RoleState::Leader(leader) = &self.role else { return None };
        let current = self.configurations.current();
        let missing = self.election_timeout() * 2;
        let status = |id: ServerId, member: &Member| match leader.progress.get(&id) {
            None => MemberStatus::Available,
            Some(p) if now.monotonic >= p.heard + missing => MemberStatus::Unavailable,
            Some(p) if p.answered.is_some() && now.monotonic < p.heard + missing / 2 => {
                MemberStatus::Available
            }
            Some(_) => member.status,
        };
        // A data directory of another cluster is not a member, whatever its server id.
        let met = |id: ServerId, member: &Member| {
            let fits = |met: &&Met| {
                let ours = met.cluster == 0 || met.cluster == current.cluster;
                ours && member.identity.is_none_or(|known| known == met.identity)
            };
            self.met.get(&id).filter(fits)
        };
        let news = |id: ServerId, member: &Member| {
            let other =
                |met: &Met| member.identity != Some(met.identity) || member.http != met.http;
            status(id, member) != member.status || met(id, member).is_some_and(other)
        };
        let unsettled = current.settings.is_none();
        let sessions = self.wanted_sessions();
        let settled = !fresh && !unsettled && sessions.is_none() && level == current.feature_level;
        if settled && !current.members.iter().any(|(&id, member)| news(id, member)) {
            return None;
        }
        let mut next = current.clone();
        (next.reason, next.feature_level) = (String::new(), level);
        if fresh {
            next.cluster = cluster;
        }
        if unsettled {
            next.settings = Some(own);
        }
        if let Some((settings, sessions)) = next.settings.as_mut().zip(sessions) {
            settings.sessions = sessions;
            if !unsettled {
                next.reason = format!("the voters' memory allows {sessions} sessions");
            }
        }
        for (&id, member) in &mut next.members {
            if let Some(met) = met(id, member) {
                member.identity = Some(met.identity);
                member.http.clone_from(&met.http);
            }
            let status = status(id, member);
            if status != member.status {
                let why = if status == MemberStatus::Available {
                    "answers again"
                } else {
                    "has missed its heartbeats"
                };
                next.reason = format!("server {id} {why}");
            }
            member.status = status;
        }
        Some(next)
    }

    /// Transfers leadership if this leader has lost its vote and that change is committed.
    pub(super) fn retire(&mut self, now: Now) {
        let (entry, committed) = self.configurations.committed();
        let votes = committed.is_voter(self.id) || self.configurations.entry() != entry;
        if votes || self.applied() < entry {
            return;
        }
        match self.leading().and_then(|l| l.successor()) {
            Some(Some(_)) => self.become_follower(now, "it has no vote any more"),
            Some(None) => {}
            None => self.start_transfer(now, None, None),
        }
    }

    /// Handles the configurations that a committed one supersedes: reports the changes, and updates
    /// this server's own status. A `reason` replaces the recorded ones.
    pub(super) fn configurations_committed(
        &mut self,
        superseded: &[(Index, Configuration)],
        reason: Option<&str>,
    ) {
        let Some((_, first)) = superseded.first() else { return };
        let (index, committed) = self.configurations.committed();
        let was = first.type_of(self.id);
        let (now_is, removed) =
            (committed.type_of(self.id), committed.has_removed(self.storage.meta().identity));
        let mut steps: Vec<Configuration> = superseded.iter().map(|(_, c)| c.clone()).collect();
        steps.push(committed.clone());
        let mut at: Vec<Index> = superseded.iter().skip(1).map(|&(index, _)| index).collect();
        at.push(index);
        self.storage.set_configuration(encode(&(index, committed.clone())));
        self.configuration_written = Some((self.storage.write_sequence(), index));
        let cluster = committed.cluster;
        for (pair, index) in steps.windows(2).zip(at) {
            for (member, change) in MemberChange::between(&pair[0], &pair[1]) {
                let reason = reason.unwrap_or(&pair[1].reason).to_owned();
                self.outputs.push(Output::Event(Event::Member { member, change, index, reason }));
            }
            let (before, after) = (&pair[0], &pair[1]);
            let (level, used) = (after.feature_level.allowed, after.feature_level.used);
            if before.cluster != 0 && before.feature_level.used < used {
                let reason = format!("feature level {used} is finalized: it cannot be lowered");
                self.outputs.push(Output::Event(Event::Settings { index, reason }));
            }
            if before.cluster != 0 && before.feature_level.allowed != level {
                self.set_raised_at(0);
                let reason = format!("the feature level is {level}");
                self.outputs.push(Output::Event(Event::Settings { index, reason }));
            } else if before.settings.is_some() && before.settings != after.settings
                || after.priorities().any(|(id, priority)| before.priority_of(id) != priority)
            {
                let reason = after.reason.clone();
                self.outputs.push(Output::Event(Event::Settings { index, reason }));
            }
        }
        if cluster != 0 && self.storage.meta().cluster != cluster {
            let mut meta = self.storage.meta().clone();
            meta.cluster = cluster;
            self.storage.set_meta(meta);
        }
        if removed {
            self.outputs.push(Output::Event(Event::Removed { index }));
        }
        // Not before the commit, because an uncommitted demotion may still be rolled back.
        self.discard |= now_is == Some(MemberType::Reserve) && was != Some(MemberType::Reserve);
        // A demoted leader may be promoted again, and keep the state, before it has transferred its
        // leadership.
        self.discard &= !matches!(now_is, Some(MemberType::Active | MemberType::Passive));
        self.fit_segments();
    }

    /// Discards log and state if this server has become a reserve member.
    pub(super) fn discard_state(&mut self) -> Result<(), Fatal> {
        // A leader transfers its leadership first.
        if !self.discard || !matches!(self.role, RoleState::Follower(_)) || !self.is_resident() {
            return Ok(());
        }
        self.discard = false;
        self.abandon();
        match self.storage.give_up() {
            Ok(()) => {}
            // The disk is full, so this is tried again later.
            Err(copycat_storage::AppendError::Full(_)) => {
                self.discard = true;
                return Ok(());
            }
            Err(e) => return Err(e.into()),
        }
        self.forget_state();
        Ok(())
    }

    /// Drops the state, and all that is known of a log that the storage no longer has.
    pub(super) fn forget_state(&mut self) {
        self.recent.clear();
        self.repairs.forget_log();
        self.configurations.roll_back(0);
        for id in self.reads.abandon() {
            self.decline(id, Unserved::NotLeader { leader: self.leader });
        }
        for (.., id) in std::mem::take(&mut self.pending) {
            self.decline(id, Unserved::Lost);
        }
        // Everything that was reported about the discarded log is now void, even if it arrives
        // late.
        self.start = super::mix(self.start.wrapping_add(super::GOLDEN));
        let mut executor = self.machine.create(self.cold.log.clone());
        executor.listen(self.listening);
        #[cfg(feature = "planted-bugs")]
        executor.plant(self.options.bug);
        self.executor_slot = ExecutorSlot::Resident(executor);
        (self.commit, self.compared, self.diverged, self.agreed) = (0, 0, 0, (0, 0));
        self.background.forget();
        if let RoleState::Follower(f) = &mut self.role {
            f.forget_log();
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
            self.configurations_committed(&[(0, before)], None);
        }
    }

    /// Sends the committed configuration to a nonvoting member that does not know it yet. The
    /// member's log may not contain its entry.
    pub(super) fn configure(&mut self, id: ServerId) {
        let (index, configuration) = self.configurations.committed();
        let RoleState::Leader(leader) = &self.role else { return };
        if leader.progress.get(&id).is_some_and(|p| p.configuration < index) {
            let (term, configuration) = (self.term(), Box::new(configuration.clone()));
            self.send(id, Message::Configure { term, index, configuration });
        }
    }
}
