//! Episodes after the random faults have healed. In each, one fault lasts, and the cluster must
//! make progress in spite of it.

use crate::simulation::clients::{DELETE_WITHOUT_ROOM, WITHOUT_ROOM};
use crate::simulation::server::SimEngine;
use crate::simulation::world::World;
use copycat_engine::{MemberType, ServerId};

/// Simulated time in microseconds within which the cluster must make progress.
const STUBBORN: u64 = 30_000_000;
/// Number of events within which the same must happen. More than that is a storm.
const STUBBORN_EVENTS: u64 = 500_000;

impl World {
    /// Lets time pass until a condition holds. Fails after [`STUBBORN`] or [`STUBBORN_EVENTS`].
    pub(crate) fn until(
        &mut self,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        self.within(STUBBORN, what, holds)
    }

    /// Works like [`until`](Self::until), with another limit in microseconds.
    fn within(
        &mut self,
        time: u64,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let (end, most) = (self.time + time, self.work + STUBBORN_EVENTS);
        while !holds(self) {
            if self.time > end || self.work > most {
                let states: Vec<_> = self
                    .servers
                    .iter()
                    .filter_map(|s| s.engine.as_ref().map(SimEngine::status))
                    .collect();
                return Err(format!("STUCK {what}: {states:#?}"));
            }
            self.next()?;
        }
        Ok(())
    }

    /// In some runs, the leader hears no other server, though all hear it. The others must make
    /// progress (one-way links, Cloudflare 2020-11-02).
    pub(crate) fn with_one_deaf(&mut self) -> Result<(), String> {
        let goal = self.workload.acknowledged + 5;
        if !self.rng.chance(1, 5) {
            return Ok(());
        }
        self.until("after everything healed", |w| {
            w.workload.acknowledged >= goal && w.leader().is_some()
        })?;
        let Some(leader) = self.leader() else { return Ok(()) };
        let current = self.servers[leader].engine().configuration();
        let heard = |&v: &ServerId| self.is_whole(v, current);
        let others = current.voters().filter(|&v| v != self.servers[leader].id).filter(heard);
        let others = Vec::from_iter(others);
        // If a change left two voters, they could not spare one.
        if self.may_change(leader) || others.len() < current.voters().count() / 2 + 1 {
            return Ok(());
        }
        self.count("deaf leader");
        let id = self.servers[leader].id;
        for other in 0..self.servers.len() as u64 {
            self.links.cut(other + 1, id, u64::MAX);
        }
        let goal = self.workload.acknowledged + 10;
        self.until("while the leader is deaf", |w| {
            // The news that one of them had lost entries may have been on its way.
            let has_lost = |&id: &ServerId| {
                w.servers[Self::at(id)].engine.as_ref().is_some_and(|it| it.status().lost_log)
            };
            w.workload.acknowledged >= goal && w.leader() != Some(leader)
                || others.iter().any(has_lost)
        })?;
        self.links.heal();
        Ok(())
    }

    /// In some runs, a passive member's feeder cannot reach it any more. It must still be fed.
    pub(crate) fn with_one_hungry(&mut self) -> Result<(), String> {
        if !self.rng.chance(1, 2) {
            return Ok(());
        }
        let Some(leader) = self.leader() else { return Ok(()) };
        let leads = self.servers[leader].id;
        let committed = self.servers[leader].engine().committed_configuration().clone();
        let up = |id: &ServerId| {
            self.servers[Self::at(*id)].is_up()
                && self.servers[Self::at(*id)].is_meant_by(&committed)
        };
        let Some(passive) = committed.of_type(MemberType::Passive).find(up) else { return Ok(()) };
        let feeder = committed.feeders_of(passive, leads)[0];
        if feeder == leads {
            return Ok(());
        }
        self.count("hungry member");
        self.links.cut(feeder, passive, u64::MAX);
        self.links.cut(passive, feeder, u64::MAX);
        let goal = self.invariants.committed() + 10;
        self.until("of a passive member that its feeder cannot reach", |w| {
            let moved = w.configuration().index != committed.index || w.leader() != Some(leader);
            moved
                || w.servers[Self::at(passive)]
                    .engine
                    .as_ref()
                    .is_some_and(|e| e.status().applied >= goal)
        })?;
        self.links.heal();
        Ok(())
    }

    /// Waits until the cluster serves, and no disk is known to be full. Returns the leader and the
    /// other voters, unless a voter lacks its data or the voters may still change.
    fn settle(&mut self) -> Result<Option<(usize, Vec<usize>)>, String> {
        let goal = self.workload.acknowledged + 5;
        self.until("after everything healed", |w| {
            let mut engines = w.servers.iter().filter_map(|s| s.engine.as_ref());
            w.workload.acknowledged >= goal
                && w.leader().is_some()
                && engines.all(|engine| !engine.status().is_full)
        })?;
        Ok(self.whole_voters())
    }

    /// Returns the leader and the other voters, unless one lacks its data or they may still change.
    pub(crate) fn whole_voters(&self) -> Option<(usize, Vec<usize>)> {
        let leader = self.leader()?;
        let current = self.servers[leader].engine().configuration();
        let others = current.voters().map(Self::at).filter(|&at| at != leader).collect();
        let is_settled = !self.may_change(leader)
            && current.is_voter(self.servers[leader].id)
            && current.voters().all(|voter| self.is_whole(voter, current));
        is_settled.then_some((leader, others))
    }

    /// Cuts all links between these servers and the others.
    pub(crate) fn isolate(&mut self, group: &[usize]) {
        for other in (0..self.servers.len()).filter(|other| !group.contains(other)) {
            for &at in group {
                self.links.cut(at as u64 + 1, other as u64 + 1, u64::MAX);
                self.links.cut(other as u64 + 1, at as u64 + 1, u64::MAX);
            }
        }
    }

    /// In some runs, fsyncs take up to 2 s when the leader dies. The next one must commit.
    pub(crate) fn with_slow_disks(&mut self) -> Result<(), String> {
        let Some((leader, others)) = self.whole_voters().filter(|_| self.rng.chance(1, 4)) else {
            return Ok(());
        };
        self.count("election on slow disks");
        self.slow_disks(2_000_000, u64::MAX);
        let last = self.servers[leader].engine().storage().last_index();
        self.crash(leader, false);
        if others.len() >= 2 {
            self.isolate(&[leader]);
        }
        self.until("on slow disks", |w| w.invariants.committed() > last)?;
        self.servers.iter_mut().for_each(|server| server.slow = (0, 0));
        self.links.heal();
        self.until("after slow disks", Self::agree)
    }

    /// In some runs, the leader's disk is full, and another voter must take over. In others, the
    /// disks of all other voters are: writes must then be refused, except for deletes.
    pub(crate) fn with_full_disks(&mut self) -> Result<(), String> {
        if !self.rng.chance(1, 6) {
            return Ok(());
        }
        let Some((leader, others)) = self.settle()?.filter(|(_, others)| !others.is_empty()) else {
            return Ok(());
        };
        let term = self.servers[leader].engine().status().term;
        let has_left = |w: &Self| w.servers[leader].engine().status().term != term;
        // Another program takes whatever room a compaction makes.
        if self.rng.chance(1, 2) {
            self.count("full leader");
            self.until("with a full leader", |w| {
                w.servers[leader].leave_room(Some(0));
                has_left(w)
            })?;
        } else {
            self.count("full followers");
            let goal = self.counted(WITHOUT_ROOM) + 3;
            self.until("with full followers", |w| {
                others.iter().for_each(|&at| w.servers[at].leave_room(Some(1)));
                has_left(w) || w.counted(WITHOUT_ROOM) >= goal
            })?;
            if !has_left(self) && self.counted(DELETE_WITHOUT_ROOM) > 0 {
                return Err("DELETE REFUSED: by a leader that has room".into());
            }
        }
        self.servers.iter().for_each(|server| server.leave_room(None));
        Ok(())
    }

    /// In an idle cluster, a passive member loses its log. It must get it back, although no write
    /// shows its feeder that it lacks something.
    pub(crate) fn with_one_emptied(&mut self) -> Result<(), String> {
        let configuration = self.configuration();
        let mut passive = configuration.of_type(MemberType::Passive).map(Self::at);
        let Some(at) = passive.find(|&at| self.servers[at].is_meant_by(&configuration)) else {
            return Ok(());
        };
        if self.profile.auto_replace {
            return Ok(());
        }
        self.count("log lost at rest");
        self.crash(at, false);
        self.servers[at].lose_log();
        self.until("of a passive member without its log", Self::agree)
    }

    /// Waits until the configuration has the present addresses, and until a voter with the highest
    /// priority leads.
    pub(crate) fn with_all_in_place(&mut self) -> Result<(), String> {
        self.until("at an old address", |w| (0..w.servers.len()).all(|at| w.moved(at).is_none()))?;
        // A transfer that has failed is repeated only after 20 election timeouts.
        if self.profile.retimed {
            return Ok(());
        }
        // A member declines for 20 s after a hung flush, and the pauses between attempts double.
        // One that has often dropped out as the leader must first be steady for up to 320 s.
        self.within(14 * STUBBORN, "without the preferred leader", |w| {
            w.leader().is_some_and(|leader| {
                let current = w.servers[leader].engine().configuration();
                let own = current.priority_of(w.servers[leader].id);
                current.voters().all(|v| current.priority_of(v) <= own || !w.is_whole(v, current))
            })
        })
    }
}
