//! Automatic replacement of members that are gone, one step at a time.
//!
//! Each voter that the operator has chosen has a *seat*. A member that is promoted in its place
//! stands in for it, and holds the seat until one that fits it better is ready: first of all the
//! voter itself, and else one of its zone. A promotion always precedes the demotion, so a seat
//! briefly has two holders. Each step leaves a quorum, and a dead member is never promoted. Once
//! all members are back, each gets the type that the operator has chosen.

use super::Autopilot;
use super::zones::Zone;
use crate::raft::{Configuration, LeaderView, Raft};
use crate::resources::Resources;
use copycat_protocol::MemberType::{self, Active, Passive, Reserve};
use copycat_protocol::{Now, ServerId};

/// The number of election timeouts for which a member must be silent before it is replaced. That
/// is longer than an ordinary restart.
pub(super) const SILENT_TIMEOUTS: u32 = 60;
/// A member that returns must answer for this fraction of that time before it gets its seat back.
const STEADY_SHARE: u32 = 3;

/// The ways in which a member can fit a seat, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Owner,
    SameZone,
    Other,
}

/// A change of a member's type, with the seat that the member then holds.
struct Step {
    id: ServerId,
    to: MemberType,
    seat: ServerId,
    reason: String,
}

impl Step {
    fn down(id: ServerId, to: MemberType) -> Self {
        Self { id, to, seat: id, reason: "it was replaced".into() }
    }
}

/// A configuration, and the leader's knowledge of its members.
struct Planner<'a, 'z> {
    configuration: &'a Configuration,
    view: &'a LeaderView<'a>,
    /// Returns whether a member has been silent for long enough to be replaced.
    is_gone: &'a dyn Fn(ServerId) -> bool,
    /// Returns whether a member has answered for long enough to displace one that works.
    is_steady: &'a dyn Fn(ServerId) -> bool,
    zone_of: &'a dyn Fn(ServerId) -> Zone<'z>,
}

impl Planner<'_, '_> {
    /// Returns the configuration after the next step towards the operator's layout, if there is
    /// one.
    fn next(&self) -> Option<Configuration> {
        let (wanted_voters, _) = self.configuration.wanted;
        if self.staying(Active).count() > wanted_voters as usize {
            let mut demotions = self.surplus_voters().into_iter().map(|id| Step::down(id, Passive));
            return demotions.find_map(|step| self.take(step));
        }
        let promotion = self.staying(Active).find_map(|holder| self.promotion(holder));
        self.take(promotion.or_else(|| self.homecoming()).or_else(|| self.passive_step())?)
    }

    /// Returns the members of a type. A future voter is passive only in passing.
    fn staying(&self, of: MemberType) -> impl Iterator<Item = ServerId> + '_ {
        self.configuration
            .of_type(of)
            .filter(|id| self.configuration.members[id].becoming.is_none())
    }

    fn seat(&self, id: ServerId) -> ServerId {
        self.configuration.members.get(&id).and_then(|member| member.stands_in_for).unwrap_or(id)
    }

    /// Returns the type that the operator has given a member.
    fn chosen(&self, id: ServerId) -> MemberType {
        let member = &self.configuration.members[&id];
        member.chosen_type.unwrap_or(member.member_type)
    }

    fn zone(&self, id: ServerId) -> &str {
        (self.zone_of)(id).name
    }

    fn is_barred(&self, id: ServerId) -> bool {
        (self.zone_of)(id).is_barred
    }

    fn is_alive(&self, id: ServerId) -> bool {
        self.configuration.is_available(id) && (self.view.heard)(id)
    }

    fn is_ready(&self, id: ServerId) -> bool {
        self.is_alive(id) && (self.view.caught_up)(id)
    }

    fn fit(&self, id: ServerId, seat: ServerId) -> Fit {
        match self.zone(seat) {
            _ if id == seat => Fit::Owner,
            zone if !zone.is_empty() && zone == self.zone(id) => Fit::SameZone,
            _ => Fit::Other,
        }
    }

    /// Returns the best of some members for a seat. Of equal ones, that is the one whose zone has
    /// the fewest voters.
    fn best(&self, seat: ServerId, among: impl Iterator<Item = ServerId>) -> Option<ServerId> {
        let voters_beside = |id| {
            let is_beside = |&voter: &_| {
                self.configuration.is_available(voter) && self.zone(voter) == self.zone(id)
            };
            self.configuration.voters().filter(is_beside).count()
        };
        let allowed = among.filter(|&id| id == seat || !self.is_barred(id));
        allowed.min_by_key(|&id| (self.fit(id, seat), voters_beside(id)))
    }

    /// Returns the voters that could go if there are too many, in the order of preference.
    fn surplus_voters(&self) -> Vec<ServerId> {
        let rank = |id| (!self.configuration.is_available(id), self.fit(id, self.seat(id)), id);
        let is_second = |&id: &ServerId| {
            let is_better = |other| self.seat(other) == self.seat(id) && rank(other) < rank(id);
            self.staying(Active).any(is_better)
        };
        let dead = self.staying(Active).filter(|&id| !self.configuration.is_available(id));
        let mut all: Vec<_> = self.staying(Active).filter(is_second).chain(dead).collect();
        if all.is_empty() {
            all.extend(self.staying(Active).filter(|&id| id != self.view.me).last());
        }
        all
    }

    /// Finds a passive member for the seat of a voter that is gone, or that fits it badly.
    fn promotion(&self, holder: ServerId) -> Option<Step> {
        let seat = self.seat(holder);
        let ready = self.staying(Passive).filter(|&id| self.is_ready(id));
        if (self.is_gone)(holder) {
            let (wanted_voters, _) = self.configuration.wanted;
            let available = self.staying(Active).filter(|&id| self.configuration.is_available(id));
            let is_needed = available.count() < wanted_voters as usize;
            let id = self.best(seat, ready).filter(|_| is_needed)?;
            let reason = format!("in place of server {holder}, which is not heard");
            return Some(Step { id, to: Active, seat, reason });
        }
        if seat == holder {
            return None;
        }
        let is_better = |&id: &ServerId| self.fit(id, seat) < self.fit(holder, seat);
        let id = self.best(seat, ready.filter(is_better).filter(|&id| (self.is_steady)(id)))?;
        let reason = format!("in place of server {holder}, which only stood in");
        Some(Step { id, to: Active, seat, reason })
    }

    /// Gives the state back to a member that became a reserve while it was gone.
    fn homecoming(&self) -> Option<Step> {
        let is_back = |id| self.is_alive(id) && (self.is_steady)(id);
        let id = self.staying(Reserve).find(|&id| self.chosen(id) != Reserve && is_back(id))?;
        Some(Step { id, to: Passive, seat: id, reason: "it has returned".into() })
    }

    /// Restores the wanted number of passive members, with reserve ones.
    fn passive_step(&self) -> Option<Step> {
        let is_gone = |&id: &ServerId| (self.is_gone)(id) && !self.is_barred(id);
        let present = || self.staying(Passive).filter(|id| !is_gone(id));
        let gone = self.staying(Passive).find(is_gone);
        let (_, wanted) = self.configuration.wanted;
        if present().count() < wanted as usize {
            let mut alive = self.staying(Reserve).filter(|&id| self.is_alive(id));
            let id = match gone {
                Some(gone) => self.best(gone, alive)?,
                None => alive.find(|&id| !self.is_barred(id))?,
            };
            let reason = "a passive member was missing".into();
            return Some(Step { id, to: Passive, seat: id, reason });
        }
        let is_spare = |&id: &ServerId| {
            let others = present().filter(|&other| other != id);
            let able = others.filter(|&other| self.is_ready(other) || self.is_barred(other));
            self.chosen(id) == Reserve && able.count() >= wanted as usize
        };
        gone.or_else(|| present().find(is_spare)).map(|id| Step::down(id, Reserve))
    }

    /// Returns the configuration after a step, unless that would lose the quorum.
    fn take(&self, step: Step) -> Option<Configuration> {
        let Step { id, to, seat, reason } = step;
        let mut next = self.configuration.clone();
        next.reason = format!("server {id}: {reason}");
        let member = next.members.get_mut(&id)?;
        member.member_type = to;
        member.stands_in_for = (seat != id).then_some(seat);
        member.chosen_type = Some(self.chosen(id)).filter(|&chosen| chosen != to);
        next.check_quorum(self.configuration, self.view, false).ok()?;
        Some(next)
    }
}

impl Autopilot {
    pub(crate) fn replace_after(&mut self, timeouts: u32) {
        self.replace_after = timeouts;
    }

    /// Returns the configuration after this leader's next step of replacement, if there is one.
    pub(super) fn replacement(
        &self,
        raft: &Raft,
        resources: &Resources,
        now: Now,
    ) -> Option<Configuration> {
        let timeout = raft.election_timeout() * self.replace_after;
        let is_silent = |id| raft.progress(id).is_some_and(|member| !member.is_heard(now, timeout));
        raft.with_view(now, |configuration, view| {
            let planner = Planner {
                configuration,
                view,
                is_gone: &|id| !configuration.is_available(id) && is_silent(id),
                is_steady: &|id| raft.is_steady(now, id, timeout / STEADY_SHARE),
                zone_of: &|id| self.zone_of(raft, resources, id),
            };
            planner.next()
        })
    }
}

/// Returns the next step, if every member that is marked unavailable is gone.
#[cfg(test)]
pub(crate) fn replace_unavailable(
    configuration: &Configuration,
    view: &LeaderView<'_>,
) -> Option<Configuration> {
    let is_gone = &|id| !configuration.is_available(id);
    Planner { configuration, view, is_gone, is_steady: &|_| true, zone_of: &|_| Zone::default() }
        .next()
}
