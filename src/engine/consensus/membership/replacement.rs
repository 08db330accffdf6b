//! Automatic replacement of members that are gone, one step at a time.
//!
//! Each voter that the operator has chosen has a *seat*. A member that is promoted in its place
//! stands in for it, and holds the seat until one that fits it better is ready: first of all the
//! voter itself, and else one of its zone. A promotion always precedes the demotion, so a seat
//! briefly has two holders. Each step leaves a quorum, and a dead member is never promoted. Once
//! all members are back, each gets the type that the operator has chosen.

use super::change::Known;
use super::zones::Place;
use crate::Configuration;
use crate::consensus::{Engine, RoleState};
use copycat_protocol::MemberType::{self, Active, Passive, Reserve};
use copycat_protocol::{Now, ServerId};

/// The number of election timeouts for which a member must be silent before it is replaced. That
/// is longer than an ordinary restart.
pub(in crate::consensus) const PATIENCE: u32 = 60;
/// A member that returns must answer for this fraction of that time before it gets its seat back.
const PROBATION: u32 = 3;

/// The leader's knowledge of the members.
pub(super) struct Sight<'a, 'e> {
    pub(super) known: &'a Known<'a>,
    /// Returns whether a member has been silent for long enough to be replaced.
    pub(super) is_gone: &'a dyn Fn(ServerId) -> bool,
    /// Returns whether a member has answered for long enough to displace one that works.
    pub(super) is_steady: &'a dyn Fn(ServerId) -> bool,
    pub(super) place: &'a dyn Fn(ServerId) -> Place<'e>,
}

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

struct Planner<'a, 'e> {
    configuration: &'a Configuration,
    sight: &'a Sight<'a, 'e>,
}

impl Planner<'_, '_> {
    /// Returns the members of a type. A future voter is passive only in passing.
    fn staying(&self, of: MemberType) -> impl Iterator<Item = ServerId> + '_ {
        self.configuration
            .of_type(of)
            .filter(|id| self.configuration.members[id].becoming.is_none())
    }

    fn seat(&self, id: ServerId) -> ServerId {
        self.configuration.members.get(&id).and_then(|it| it.stands_in_for).unwrap_or(id)
    }

    /// Returns the type that the operator has given a member.
    fn chosen(&self, id: ServerId) -> MemberType {
        let logged = self.configuration.members.get(&id).and_then(|it| it.chosen_type);
        logged.unwrap_or(self.configuration.members[&id].member_type)
    }

    fn zone(&self, id: ServerId) -> &str {
        (self.sight.place)(id).zone
    }

    fn is_barred(&self, id: ServerId) -> bool {
        (self.sight.place)(id).is_barred
    }

    fn is_alive(&self, id: ServerId) -> bool {
        self.configuration.is_available(id) && (self.sight.known.heard)(id)
    }

    fn is_ready(&self, id: ServerId) -> bool {
        self.is_alive(id) && (self.sight.known.caught_up)(id)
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
        let crowd = |id| {
            let voters =
                self.configuration.voters().filter(|&it| self.configuration.is_available(it));
            voters.filter(|&it| self.zone(it) == self.zone(id)).count()
        };
        let allowed = among.filter(|&id| id == seat || !self.is_barred(id));
        allowed.min_by_key(|&id| (self.fit(id, seat), crowd(id)))
    }

    /// Returns the voters that could go if there are too many, in the order of preference.
    fn surplus_voters(&self) -> Vec<ServerId> {
        let rank = |id| (!self.configuration.is_available(id), self.fit(id, self.seat(id)), id);
        let is_second = |&id: &ServerId| {
            self.staying(Active).any(|it| self.seat(it) == self.seat(id) && rank(it) < rank(id))
        };
        let dead = self.staying(Active).filter(|&id| !self.configuration.is_available(id));
        let mut all: Vec<_> = self.staying(Active).filter(is_second).chain(dead).collect();
        if all.is_empty() {
            all.extend(self.staying(Active).filter(|&id| id != self.sight.known.me).last());
        }
        all
    }

    /// Finds a passive member for the seat of a voter that is gone, or that fits it badly.
    fn promotion(&self, holder: ServerId) -> Option<Step> {
        let (seat, sight) = (self.seat(holder), self.sight);
        let ready = self.staying(Passive).filter(|&id| self.is_ready(id));
        let available = self.staying(Active).filter(|&id| self.configuration.is_available(id));
        let (id, reason) = if (sight.is_gone)(holder) {
            let id = self.best(seat, ready)?;
            let reason = format!("in place of server {holder}, which is not heard");
            (available.count() < self.configuration.wanted.0 as usize).then_some((id, reason))?
        } else if seat != holder {
            let is_better = |&id: &ServerId| self.fit(id, seat) < self.fit(holder, seat);
            let id =
                self.best(seat, ready.filter(is_better).filter(|&id| (sight.is_steady)(id)))?;
            (id, format!("in place of server {holder}, which only stood in"))
        } else {
            return None;
        };
        Some(Step { id, to: Active, seat, reason })
    }

    /// Gives the state back to a member that became a reserve while it was gone.
    fn homecoming(&self) -> Option<Step> {
        let is_back = |id| self.is_alive(id) && (self.sight.is_steady)(id);
        let id = self.staying(Reserve).find(|&id| self.chosen(id) != Reserve && is_back(id))?;
        Some(Step { id, to: Passive, seat: id, reason: "it has returned".into() })
    }

    /// Restores the wanted number of passive members, with reserve ones.
    fn passive_step(&self) -> Option<Step> {
        let is_gone = |&id: &ServerId| (self.sight.is_gone)(id) && !self.is_barred(id);
        let present = || self.staying(Passive).filter(|id| !is_gone(id));
        let (wanted, gone) =
            (self.configuration.wanted.1 as usize, self.staying(Passive).find(is_gone));
        if present().count() < wanted {
            let mut alive = self.staying(Reserve).filter(|&id| self.is_alive(id));
            let id = match gone {
                Some(gone) => self.best(gone, alive)?,
                None => alive.find(|&id| !self.is_barred(id))?,
            };
            let reason = "a passive member was missing".into();
            return Some(Step { id, to: Passive, seat: id, reason });
        }
        let is_spare = |&id: &ServerId| {
            let others = present().filter(|&it| it != id);
            let able = others.filter(|&it| self.is_ready(it) || self.is_barred(it));
            self.chosen(id) == Reserve && able.count() >= wanted
        };
        gone.or_else(|| present().find(is_spare)).map(|id| Step::down(id, Reserve))
    }

    /// Returns the configuration after a step, unless that would lose the quorum.
    fn take(&self, Step { id, to, seat, reason }: Step) -> Option<Configuration> {
        let mut next = self.configuration.clone();
        next.members.get_mut(&id)?.member_type = to;
        next.reason = format!("server {id}: {reason}");
        let member = next.members.get_mut(&id)?;
        member.stands_in_for = (seat != id).then_some(seat);
        member.chosen_type = Some(self.chosen(id)).filter(|&chosen| chosen != to);
        next.check_quorum(self.configuration, self.sight.known, false).ok()?;
        Some(next)
    }
}

impl Configuration {
    /// Returns the next step towards the operator's layout, if there is one.
    pub(super) fn replace_dead(&self, sight: &Sight<'_, '_>) -> Option<Self> {
        let it = Planner { configuration: self, sight };
        if it.staying(Active).count() > self.wanted.0 as usize {
            return it.surplus_voters().into_iter().find_map(|id| it.take(Step::down(id, Passive)));
        }
        let promotion = it.staying(Active).find_map(|holder| it.promotion(holder));
        it.take(promotion.or_else(|| it.homecoming()).or_else(|| it.passive_step())?)
    }
}

impl Engine {
    /// Sets the number of election timeouts after which a silent member is replaced.
    pub fn replace_after(&mut self, timeouts: u32) {
        self.replacement_patience = timeouts;
    }

    /// Returns the configuration after this leader's next step of replacement, if there is one.
    pub(super) fn replacement(&self, now: Now) -> Option<Configuration> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let patience = self.election_timeout() * self.replacement_patience;
        self.with_known(now, |configuration, known| {
            let is_gone = &|id| {
                let is_silent = |heard| now.monotonic >= heard + patience;
                !configuration.is_available(id)
                    && leader.progress.get(&id).is_some_and(|p| is_silent(p.heard))
            };
            let is_steady = &|id| self.is_steady(now, id, patience / PROBATION);
            configuration.replace_dead(&Sight {
                known,
                is_gone,
                is_steady,
                place: &|id| self.place_of(id),
            })
        })
    }
}
