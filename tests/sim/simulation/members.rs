//! The operator: servers join, are promoted, demoted and removed, and disks are wiped.

use crate::simulation::events::Event;
use crate::simulation::server::{Place, Server, SimEngine};
use crate::simulation::world::World;
use copycat_engine::machine::Outcome;
use copycat_engine::{
    Change, Configuration, ConfigurationError, Input, MemberType, Refusal, Reply, RequestId, Role,
    ServerId, Setting, Unserved, decode,
};
use copycat_testkit::Rng;
use std::collections::BTreeMap;

/// The lowest request id of the operator.
pub(crate) const OPERATOR: RequestId = 1 << 50;

/// A request of the operator.
#[derive(Clone, Debug)]
enum Wish {
    Change(Change),
    /// Transfers leadership to this server, or to the closest one if `None`.
    Transfer(Option<ServerId>),
}

#[derive(Debug, Default)]
pub(crate) struct Operator {
    asked: RequestId,
    /// The unanswered requests, each with the server that joins, if there is one.
    open: BTreeMap<RequestId, (Wish, Option<usize>)>,
}

fn any_type(rng: &mut Rng) -> MemberType {
    match rng.below(4) {
        0 => MemberType::Passive,
        1 => MemberType::Reserve,
        _ => MemberType::Active,
    }
}

impl World {
    /// Returns the leader of the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let term = |s: &Server| {
            s.engine
                .as_ref()
                .map(SimEngine::status)
                .filter(|s| s.role == Role::Leader)
                .map(|s| s.term)
        };
        (0..self.servers.len())
            .filter(|&at| term(&self.servers[at]).is_some())
            .max_by_key(|&at| term(&self.servers[at]))
    }

    /// Returns the configuration that was committed last.
    pub(crate) fn configuration(&self) -> Configuration {
        let engines = self.servers.iter().filter_map(|s| s.engine.as_ref());
        let latest = engines.max_by_key(|e| {
            (e.status().cluster != 0, e.committed_configuration().index, e.status().commit)
        });
        latest.map(|e| e.committed_configuration().clone()).unwrap_or_default()
    }

    pub(crate) fn at(id: ServerId) -> usize {
        id as usize - 1
    }

    /// Changes something every few moments. With `leads`, demotes or removes this server, which was
    /// just elected.
    pub(crate) fn operator_turn(&mut self, leads: Option<usize>) {
        if self.healed {
            return;
        }
        if let Some(at) = leads {
            return self.depose(at);
        }
        let delay = 1000 + self.rng.below(self.profile.operator_every * 2);
        self.schedule(delay, Event::Operator { leader: None });
        let outside: Vec<usize> = (0..self.servers.len())
            .filter(|&at| self.servers[at].place == Place::Outside)
            .collect();
        if !outside.is_empty() && self.rng.chance(1, 2) {
            let at = outside[self.rng.below(outside.len() as u64) as usize];
            let member_type = any_type(&mut self.rng);
            self.servers[at].place = Place::Joining(member_type);
            return self.ask_to_join(at);
        }
        let mut strangers =
            (0..self.servers.len()).filter(|&at| self.servers[at].place == Place::Stranger);
        if let Some(at) = strangers.next_back() {
            return self.send_away(at);
        }
        let Some(leader) = self.leader() else { return };
        if self.rng.chance(1, 6) {
            return self.depose(leader);
        }
        if self.profile.retimed && self.rng.chance(1, 4) {
            return self.retime(leader);
        }
        let current = self.servers[leader].engine().configuration();
        let members: Vec<ServerId> = current.members.keys().copied().collect();
        let Some(&id) = members.get(self.rng.below(members.len().max(1) as u64) as usize) else {
            return;
        };
        if self.rng.chance(1, 8) {
            let (priority, configuration) = ([0, 5, 9][self.rng.below(3) as usize], current.index);
            self.count("priority changed");
            return self.ask_for(Change::Priority { id, priority, configuration });
        }
        self.change(leader, id);
    }

    /// Changes or removes a member, if all voters are whole.
    fn change(&mut self, leader: usize, id: ServerId) {
        let current = self.servers[leader].engine().configuration();
        if !current.voters().all(|v| self.is_whole(v, current)) {
            // While a voter has lost its disk or its log, the operator only replaces that one.
            return;
        }
        let configuration = current.index.saturating_sub(u64::from(self.rng.chance(1, 10)));
        let force = self.rng.chance(1, 8);
        let change = if self.rng.chance(1, 4) {
            Change::Remove { id, configuration, force }
        } else {
            Change::Type { id, member_type: any_type(&mut self.rng), configuration, force }
        };
        if force {
            self.count("change by force");
            self.invariants.oracles.forced.insert(configuration);
        }
        self.ask_for(change);
    }

    /// Demotes or removes the leader. Sometimes, a voter dies at the same moment and soon returns.
    fn depose(&mut self, at: usize) {
        let Some(engine) = self.servers[at].engine.as_ref().filter(|e| e.role() == Role::Leader)
        else {
            return;
        };
        let (current, id) = (engine.configuration().clone(), self.servers[at].id);
        if current.voters().count() < 2 || !current.voters().all(|v| self.is_whole(v, &current)) {
            return;
        }
        self.count("leader demoted or removed");
        let configuration = current.index;
        let change = if self.rng.chance(1, 4) {
            Change::Remove { id, configuration, force: false }
        } else {
            let member_type =
                if self.rng.chance(1, 3) { MemberType::Reserve } else { MemberType::Passive };
            Change::Type { id, member_type, configuration, force: false }
        };
        self.ask_for(change);
        let others: Vec<ServerId> = current.voters().filter(|&v| v != id).collect();
        let other = others[self.rng.below(others.len() as u64) as usize];
        match self.rng.below(4) {
            0 => {
                let (at, delay) = (Self::at(other), self.rng.below(100_000));
                let life = self.servers[at].life;
                self.schedule(delay, Event::Kill { at, life });
            }
            // Messages from the other voter reach the old leader late. Messages in the other
            // direction may be lost.
            1 => {
                let until = self.time + self.rng.range(200_000, 2_000_000);
                let delay = self.rng.range(100_000, 450_000);
                self.links.slow(other, id, delay, until);
                let cut = self.rng.chance(1, 2);
                if cut {
                    self.cut_for_a_while(id, other);
                }
            }
            _ => {}
        }
    }

    /// Changes the election timeout, up or down.
    fn retime(&mut self, leader: usize) {
        let configuration = self.servers[leader].engine().configuration().index;
        let ms = [100, 250, 500, 1000, 2500][self.rng.below(5) as usize];
        self.count("election timeout changed");
        let named = [(Setting::ElectionTimeout, ms)].into_iter().collect();
        self.ask_for(Change::Settings { named, configuration });
    }

    /// Returns true if the configuration refers to this server, and the server has its log.
    pub(crate) fn is_whole(&self, id: ServerId, configuration: &Configuration) -> bool {
        let server = &self.servers[Self::at(id)];
        let sound = |e: &SimEngine| !e.status().lost_log;
        server.is_meant_by(configuration)
            && !server.flipped
            && server.owes.is_none()
            && server.repair.is_none()
            && server.engine.as_ref().map_or(!server.log_gone && !server.lost_when_down, sound)
    }

    /// Requests a leadership transfer to a random server, or to any.
    pub(crate) fn ask_for_transfer(&mut self) {
        let target = self.rng.below(self.servers.len() as u64 + 1);
        let target = (target > 0).then_some(target);
        self.operate(Wish::Transfer(target), None);
    }

    fn ask_to_join(&mut self, at: usize) {
        let Place::Joining(member_type) = self.servers[at].place else { return };
        let (id, identity) = (self.servers[at].id, self.servers[at].identity);
        let (peer, http) = (self.servers[at].address(), format!("s{id}:2"));
        self.operate(
            Wish::Change(Change::Join { id, identity, peer, http, member_type }),
            Some(at),
        );
    }

    /// Requests a change of the configuration.
    pub(crate) fn ask_for(&mut self, change: Change) {
        self.operate(Wish::Change(change), None);
    }

    /// Returns true if the voters of this leader may change without a further request.
    pub(crate) fn may_change(&self, leader: usize) -> bool {
        let engine = self.servers[leader].engine();
        self.profile.auto_replace
            || !self.operator.open.is_empty()
            || self.has_abandoned_request()
            || engine.committed_configuration() != engine.configuration()
            || engine.configuration().members.values().any(|m| m.becoming.is_some())
    }

    /// Returns true if a server still has a request that the operator has stopped waiting for.
    fn has_abandoned_request(&self) -> bool {
        let is_abandoned = |id| id >= OPERATOR && !self.operator.open.contains_key(&id);
        self.invariants.oracles.unanswered().any(is_abandoned)
    }

    fn operate(&mut self, wish: Wish, joins: Option<usize>) {
        self.operator.asked += 1;
        let request = OPERATOR + self.operator.asked;
        self.operator.open.insert(request, (wish, joins));
        let at = self.leader().filter(|_| self.rng.chance(4, 5));
        let at = at.unwrap_or_else(|| self.rng.below(self.servers.len() as u64) as usize);
        let (delay, patience) = (50 + self.rng.below(1000), self.rng.range(300_000, 1_500_000));
        self.schedule(delay, Event::OperatorRequest { at, request });
        self.schedule(patience, Event::OperatorAnswer { request, result: None });
    }

    pub(crate) fn operator_request(&mut self, at: usize, request: RequestId) -> Result<(), String> {
        let Some((wish, _)) = self.operator.open.get(&request) else { return Ok(()) };
        let input = match wish.clone() {
            Wish::Change(change) => Input::Change { id: request, change },
            Wish::Transfer(target) => Input::Transfer { target, reply: Some(request) },
        };
        // No server may join before the cluster has an id.
        let early = matches!(input, Input::Change { change: Change::Join { .. }, .. })
            && self.servers[at].cluster() == 0;
        if !self.servers[at].is_up() || self.postponed(at) || early {
            return Ok(());
        }
        self.act(at, Some(input))
    }

    pub(crate) fn operator_answer(
        &mut self,
        request: RequestId,
        result: Option<Result<Reply, Unserved>>,
    ) -> Result<(), String> {
        let Some((wish, joins)) = self.operator.open.remove(&request) else { return Ok(()) };
        let Wish::Change(change) = wish else { return self.transferred(result) };
        match (result, joins) {
            (Some(Ok(response)), joins) => {
                self.count("change of members");
                let Outcome::Output(bytes) = response.output else {
                    return Err("MALFORMED change".into());
                };
                let configuration: Configuration = decode(&bytes).map_err(|e| e.to_string())?;
                let Change::Join { id, identity, .. } = change else { return Ok(()) };
                let Some(at) = joins else { return Ok(()) };
                let waits = matches!(self.servers[at].place, Place::Joining(_));
                if waits
                    && self.servers[at].identity == identity
                    && configuration.admits(id, identity)
                {
                    self.count("join");
                    self.servers[at].place = Place::Member;
                    self.servers[at].joined = Some((response.index, configuration));
                    let delay = self.rng.below(300_000);
                    self.schedule(delay, Event::Start { at });
                } else if waits {
                    // It was removed again meanwhile.
                    self.ask_to_join(at);
                }
            }
            (result, Some(at)) => {
                let error = match result {
                    Some(Err(Unserved::Refused(Refusal::Configuration(error)))) => Some(error),
                    _ => None,
                };
                match error {
                    Some(ConfigurationError::NumberTaken) => {
                        // The member with the wiped disk must be removed first.
                        let configuration = self.configuration().index;
                        let id = self.servers[at].id;
                        self.ask_for(Change::Remove { id, configuration, force: false });
                    }
                    Some(ConfigurationError::Removed) => {
                        let mut rng = self.rng.fork();
                        self.servers[at].wipe(&mut rng);
                    }
                    _ => {}
                }
                self.ask_to_join(at);
            }
            (_, None) => {}
        }
        Ok(())
    }

    /// Checks the reply to a transfer: the reported leader must have led.
    fn transferred(&mut self, result: Option<Result<Reply, Unserved>>) -> Result<(), String> {
        let Some(Ok(response)) = result else { return Ok(()) };
        self.count("transfer answered");
        let Outcome::Output(bytes) = response.output else {
            return Err("MALFORMED transfer".into());
        };
        let leader: ServerId = decode(&bytes).map_err(|e| e.to_string())?;
        if self.invariants.has_led(leader, response.term) {
            return Ok(());
        }
        Err(format!("WRONG LEADER: {leader} is said to lead term {}", response.term))
    }

    /// Stops a server that was removed. Its operator empties its disk.
    pub(crate) fn stop_removed(&mut self, at: usize, life: u64) {
        if self.servers[at].life == life && self.servers[at].is_up() {
            self.count("left");
            self.send_away(at);
        }
    }

    /// Stops a server, and empties its disk.
    pub(crate) fn send_away(&mut self, at: usize) {
        if self.servers[at].is_up() {
            self.crash(at, false);
        }
        let mut rng = self.rng.fork();
        self.servers[at].wipe(&mut rng);
        self.servers[at].place = Place::Outside;
        self.invariants.forget(at);
    }

    /// Returns true if this server may lose its data: it is one of at least three voters, and all
    /// others are whole.
    pub(crate) fn can_spare(&self, at: usize) -> bool {
        let Some(leader) = self.leader() else { return false };
        let current = self.servers[leader].engine().configuration();
        let whole = |id: ServerId| self.servers[Self::at(id)].is_up() && self.is_whole(id, current);
        let committed = self.servers[leader].engine().committed_configuration();
        // A pending change might leave fewer voters than it takes.
        let harmless =
            |wish: &Wish| matches!(wish, Wish::Transfer(_) | Wish::Change(Change::Join { .. }));
        // So might a deposed leader's change that is still in a voter's log.
        let agrees = |id: ServerId| {
            let engine = self.servers[Self::at(id)].engine.as_ref();
            engine.is_some_and(|it| it.configuration().voters().eq(current.voters()))
        };
        self.operator.open.values().all(|(wish, _)| harmless(wish))
            && !self.has_abandoned_request()
            && current.voters().count() >= 3
            && current.is_voter(self.servers[at].id)
            && committed.voters().eq(current.voters())
            && current.voters().all(agrees)
            && current.voters().all(whole)
    }

    /// Returns true if all voters durably know this server's identity. Before that, in the first
    /// moments of a cluster, an empty disk under its id cannot be distinguished from it and votes
    /// again. No server can know better.
    fn is_known(&self, at: usize) -> bool {
        let id = self.servers[at].id;
        let Some(leader) = self.leader() else { return false };
        self.servers[leader].engine().configuration().voters().all(|voter| {
            self.servers[Self::at(voter)].engine.as_ref().is_some_and(|engine| {
                let known = engine.committed_configuration();
                known.index <= engine.status().durable_index
                    && known.members.get(&id).is_some_and(|member| member.identity.is_some())
            })
        })
    }

    /// Replaces a voter's disk with an empty one. Some servers are then started as if nothing had
    /// happened.
    pub(crate) fn lose_disk(&mut self, at: usize) {
        if !self.can_spare(at) {
            return;
        }
        self.count("disk wiped");
        let known = self.is_known(at);
        self.send_away(at);
        // A server that was first told only of itself would begin another cluster, with other
        // entries.
        let others = self.profile.servers >= 2 && at < self.profile.servers as usize;
        if others && known && self.rng.chance(1, 2) {
            self.servers[at].place = Place::Stranger;
            let delay = self.rng.below(100_000);
            self.schedule(delay, Event::Start { at });
        }
    }

    /// Returns the members that keep the state and are up.
    pub(crate) fn stateful(&self) -> Vec<&Server> {
        let configuration = self.configuration();
        self.servers.iter().filter(|s| s.is_meant_by(&configuration) && s.is_stateful()).collect()
    }

    /// Returns true if all members are up, no server is about to join, and all members that keep
    /// the state have the same.
    pub(crate) fn agree(&self) -> bool {
        if self.servers.iter().any(|s| matches!(s.place, Place::Joining(_))) {
            return false;
        }
        let configuration = self.configuration();
        let stateful = self.stateful();
        let applied = |s: &Server| s.engine.as_ref().map(|e| e.status().applied);
        let first = stateful.first().and_then(|s| applied(s));
        // A promotion waits for ever for a member whose disk is gone.
        let is_there = |id| self.servers[Self::at(id)].is_meant_by(&configuration);
        let settled =
            configuration.members.iter().all(|(&id, m)| m.becoming.is_none() || !is_there(id));
        let same = |s: &&Server| {
            applied(s) == first && s.engine().storage().last_index() == first.unwrap_or(0)
        };
        settled
            && self
                .servers
                .iter()
                .filter(|s| s.is_meant_by(&configuration))
                .all(|server| server.is_up())
            && first.is_some_and(|a| a >= self.invariants.committed())
            && stateful.iter().all(same)
    }
}
