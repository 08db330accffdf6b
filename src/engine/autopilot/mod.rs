//! The changes of the configuration that nobody requests, and the founding of a cluster.
//!
//! A leader logs what it learns of the members: their identities, availability and zones, the
//! feature level that all support, and the number of sessions that their memory allows. It also
//! replaces members that are gone. Each such change goes through
//! [`Raft::propose_configuration`], one at a time and after those that operators have requested, so
//! none of this bears on Raft's safety.

mod first_start;
mod founding;
mod joining;
mod level;
mod replacement;
mod zones;

pub use first_start::{FirstStart, Witness};
pub(crate) use first_start::{meet_earlier_cluster, meet_other_cluster};
pub use joining::record_join;
pub(crate) use level::{finalizes_at, holds_level, time_raised_level};
#[cfg(test)]
pub(crate) use replacement::replace_unavailable;

use crate::apply::Applier;
use crate::raft::{Configuration, Handshake, Member, Raft};
use crate::resources::Resources;
use copycat_protocol::format::Feature;
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::layout::Placement;
use copycat_protocol::settings::sessions_for;
use copycat_protocol::{Index, MemberStatus, Now, Refusal, ServerId, Settings};

/// The settings of this server that its autopilot follows.
#[derive(Clone, Debug)]
pub(crate) struct Autopilot {
    /// This server's zone.
    placement: Placement,
    /// The number of election timeouts after which a silent member is replaced.
    replace_after: u32,
    /// See [`Engine::offset_sessions`](crate::Engine::offset_sessions).
    offsets_sessions: bool,
}

impl Default for Autopilot {
    fn default() -> Self {
        Self {
            placement: Placement::default(),
            replace_after: replacement::SILENT_TIMEOUTS,
            offsets_sessions: false,
        }
    }
}

impl Autopilot {
    pub(crate) fn offset_sessions(&mut self) {
        self.offsets_sessions = true;
    }

    /// On the leader, logs the next change of the configuration, if there is a reason for one and
    /// the last is committed. `is_migrated` is true once the state machine has had its upkeep.
    pub(crate) fn change_configuration(
        &self,
        raft: &mut Raft,
        applier: &mut Applier,
        resources: &Resources,
        now: Now,
        is_migrated: bool,
    ) {
        self.found_if_due(raft, resources, now, is_migrated);
        if raft.configuration().needs_migration() || !raft.may_change_configuration() {
            return;
        }
        // A removed server is notified by its identity, so that must be recorded first.
        if removes_unidentified(raft)
            && let Some(next) = self.learned_facts(raft, resources, now)
            && propose(raft, resources, now, next, false).is_some()
        {
            return;
        }
        if let Some((id, next)) = raft.decide_next_change(now) {
            match propose(raft, resources, now, next, true) {
                Some(index) => applier.await_entry(raft, id, index, 0),
                None => raft.outbox.decline(id, Refusal::StorageFull),
            }
        } else if let Some(next) = raft.with_view(now, Configuration::promote_caught_up) {
            propose(raft, resources, now, next, true);
        } else if let Some(next) =
            self.learned_facts(raft, resources, now).or_else(|| self.learned_zones(raft, resources))
        {
            propose(raft, resources, now, next, false);
        } else if raft.options().auto_replace
            && let Some(next) = self.replacement(raft, resources, now)
        {
            propose(raft, resources, now, next, true);
        }
    }

    /// Returns a configuration with newly learned facts, if there are any: the cluster's id,
    /// identities, HTTP addresses, the availability of members, and the feature level. This is
    /// called in each poll, so it copies nothing unless there is something new.
    fn learned_facts(
        &self,
        raft: &mut Raft,
        resources: &Resources,
        now: Now,
    ) -> Option<Configuration> {
        let level = level::wanted_level(raft, resources, now);
        let cluster = match raft.configuration().cluster {
            0 => {
                let random = [raft.random_number(), raft.random_number()];
                Founding::id(random, raft.log.founding_index(0), self.offsets_sessions)
            }
            known => known,
        };
        let current = raft.configuration();
        let sessions = wanted_sessions(raft, resources);
        let has_news = |(&id, member): (&ServerId, &Member)| {
            let differs = |handshake: &Handshake| {
                member.identity != Some(handshake.identity) || member.http != handshake.http
            };
            observed_status(raft, now, id, member) != member.status
                || handshake_of(raft, id, member).is_some_and(differs)
        };
        if current.cluster != 0
            && current.settings.is_some()
            && sessions.is_none()
            && level == current.feature_level
            && !current.members.iter().any(has_news)
        {
            return None;
        }
        let mut next = Configuration {
            cluster,
            feature_level: level,
            reason: String::new(),
            ..current.clone()
        };
        let settings = next.settings.get_or_insert(raft.options().settings);
        if let Some(sessions) = sessions {
            settings.sessions = sessions;
            if current.settings.is_some() {
                next.reason = format!("the voters' memory allows {sessions} sessions");
            }
        }
        for (&id, member) in &mut next.members {
            if let Some(handshake) = handshake_of(raft, id, member) {
                member.identity = Some(handshake.identity);
                member.http.clone_from(&handshake.http);
            }
            let status = observed_status(raft, now, id, member);
            if status != member.status {
                member.status = status;
                next.reason = match status {
                    MemberStatus::Available => format!("server {id} answers again"),
                    MemberStatus::Unavailable => format!("server {id} has missed its heartbeats"),
                };
            }
        }
        Some(next)
    }
}

/// Returns the status that a member should have. It is unavailable after 2T of silence, and
/// available again once it has answered within T.
fn observed_status(raft: &Raft, now: Now, id: ServerId, member: &Member) -> MemberStatus {
    let timeout = raft.election_timeout();
    match raft.progress(id) {
        None => MemberStatus::Available,
        Some(progress) if !progress.is_heard(now, timeout * 2) => MemberStatus::Unavailable,
        Some(progress) if progress.answered.is_some() && progress.is_heard(now, timeout) => {
            MemberStatus::Available
        }
        Some(_) => member.status,
    }
}

/// Returns a member's handshake. A data directory of another cluster is not a member, whatever its
/// server id.
fn handshake_of<'a>(raft: &'a Raft, id: ServerId, member: &Member) -> Option<&'a Handshake> {
    raft.handshake(id).filter(|handshake| {
        let is_ours = handshake.cluster == 0 || handshake.cluster == raft.configuration().cluster;
        is_ours && member.identity.is_none_or(|known| known == handshake.identity)
    })
}

/// Returns whether a queued change removes a member whose identity this leader has learned, but not
/// yet recorded.
fn removes_unidentified(raft: &Raft) -> bool {
    raft.queued_removals().any(|id| {
        let member = raft.configuration().members.get(&id);
        member.is_some_and(|member| member.identity.is_none()) && raft.handshake(id).is_some()
    })
}

/// Returns the limit on sessions that fits the memory, if the one in force follows it and differs.
/// It rises only if all voters have reported: the smallest one may be down.
fn wanted_sessions(raft: &Raft, resources: &Resources) -> Option<u64> {
    let current = raft.settings().auto_sessions.then(|| raft.settings().sessions)?;
    let fitting = sessions_for(resources.least_memory(raft)?);
    let knows_all = || resources.memory_of_voters(raft).all(|bytes| bytes.is_some());
    (fitting < current || fitting > current && knows_all()).then_some(fitting)
}

/// Works like [`Raft::propose_configuration`]. The configuration that ends an upgrade also replaces
/// the fixed default limit on sessions.
fn propose(
    raft: &mut Raft,
    resources: &Resources,
    now: Now,
    mut next: Configuration,
    is_decision: bool,
) -> Option<Index> {
    let before = raft.configuration();
    let own = raft.options().settings;
    let new_levels = before.feature_level.allowed + 1..=next.feature_level.allowed;
    if before.cluster != 0
        && new_levels.contains(&Feature::AutoSessions.level())
        && own.auto_sessions
        && let Some(settings) = &mut next.settings
        && settings.sessions == Settings::default().sessions
    {
        settings.sessions = resources.least_memory(raft).map_or(own.sessions, sessions_for);
        settings.auto_sessions = true;
    }
    raft.propose_configuration(now, next, is_decision)
}
