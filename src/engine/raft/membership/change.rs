//! Configuration changes as pure functions: from a requested change to the next configuration, or
//! to the reason for a refusal.
//!
//! Invariant: a change adds or removes at most one vote, so that the majorities before and after it
//! overlap (Raft dissertation, 4.1). No change leaves a configuration without a voter.

use super::configuration::{Configuration, Member};
use crate::raft::replication::quorum::majority;
use copycat_protocol::{
    Change, ConfigurationError, HIGHEST_PRIORITY, Identity, Index, MEMBERS, MemberType, ServerId,
};

/// The leader's knowledge that is not part of a configuration.
pub(crate) struct LeaderView<'a> {
    /// The leader itself.
    pub(crate) me: ServerId,
    /// Returns whether a member is currently heard.
    pub(crate) heard: &'a dyn Fn(ServerId) -> bool,
    /// Returns whether a member's log is so close to the leader's that it may vote without delaying
    /// commits.
    pub(crate) caught_up: &'a dyn Fn(ServerId) -> bool,
    /// Returns the highest feature level that a member supports, if the leader has reached it.
    pub(crate) level: &'a dyn Fn(ServerId) -> Option<u32>,
}

impl Configuration {
    /// Returns the configuration after a change, or `None` if the change has no effect. The caller
    /// sets its index and appends it.
    pub(crate) fn after(
        &self,
        change: &Change,
        view: &LeaderView<'_>,
    ) -> Result<Option<Self>, ConfigurationError> {
        let current = self;
        let stale = |configuration: Index| {
            let current = current.index;
            if configuration == current {
                Ok(())
            } else {
                Err(ConfigurationError::Stale { current })
            }
        };
        let mut next = current.clone();
        match change {
            Change::Join { id, identity, peer, http, member_type } => {
                if !next.join(*id, *identity, peer, http, *member_type)? {
                    return Ok(None);
                }
                next.reason = if current.members.contains_key(id) {
                    format!("server {id} has moved to {peer}")
                } else {
                    format!("server {id} asked to join")
                };
                next.want_as_changed(current, *id);
            }
            Change::Type { id, member_type, configuration, force } => {
                next.end_standing_in(*id);
                let has_ended = next != *current;
                next.reason = format!("server {id} was made {member_type} by request");
                let member = next.members.get_mut(id).ok_or(ConfigurationError::NotMember(*id))?;
                stale(*configuration)?;
                if member.becoming.unwrap_or(member.member_type) == *member_type {
                    return Ok(has_ended.then_some(next));
                }
                member.turn_to(*member_type, || (view.heard)(*id) && (view.caught_up)(*id));
                next.want_as_changed(current, *id);
                next.check_quorum(current, view, *force)?;
            }
            Change::Remove { id, configuration, force } => {
                if !next.members.contains_key(id) {
                    return Err(ConfigurationError::NotMember(*id));
                }
                stale(*configuration)?;
                next.remove(*id);
                next.reason = format!("server {id} was removed by request");
                next.want_as_changed(current, *id);
                next.check_quorum(current, view, *force)?;
            }
            Change::Settings { named, configuration } => {
                if let Some(setting) = named.out_of_range() {
                    return Err(ConfigurationError::OutOfRange(setting));
                }
                stale(*configuration)?;
                // The leader is about to set them.
                let now = current.settings.ok_or(ConfigurationError::Busy)?;
                next.settings = Some(now.with(named));
                let Some((first, value, before)) = named.differs_from(&now) else {
                    next.reason = "the settings were changed by request".into();
                    return Ok((next.settings != current.settings).then_some(next));
                };
                let value = first.text(value);
                let before = first.text(before);
                let others = if named.iter().count() > 1 { ", and others" } else { "" };
                next.reason =
                    format!("{first} was changed from {before} to {value} by request{others}");
                return Ok(Some(next));
            }
            Change::Priority { id, priority, configuration } => {
                if !next.members.contains_key(id) {
                    return Err(ConfigurationError::NotMember(*id));
                }
                stale(*configuration)?;
                let priority = (*priority).min(HIGHEST_PRIORITY);
                if current.priority_of(*id) == priority {
                    return Ok(None);
                }
                next.members.entry(*id).and_modify(|member| member.priority = Some(priority));
                next.reason = format!("server {id} was given priority {priority} by request");
            }
            Change::Level(level) => return current.with_level(*level, view),
        }
        Ok(Some(next))
    }
}

impl Member {
    /// Changes the member's type to `goal`, or to an intermediate type, with the goal noted in
    /// `becoming`: a future voter must catch up first.
    fn turn_to(&mut self, goal: MemberType, is_ready: impl Fn() -> bool) {
        let far = goal == MemberType::Active
            && (self.member_type == MemberType::Reserve
                || self.member_type == MemberType::Passive && !is_ready());
        self.member_type = if far { MemberType::Passive } else { goal };
        self.becoming = far.then_some(goal);
    }
}

impl Configuration {
    /// Adds a server or updates its address. Returns whether anything changed.
    fn join(
        &mut self,
        id: ServerId,
        identity: Identity,
        peer: &str,
        http: &str,
        goal: MemberType,
    ) -> Result<bool, ConfigurationError> {
        if self.has_removed(identity) {
            return Err(ConfigurationError::Removed);
        }
        // A vote for server 0 is recorded as none, so it could be given again.
        if id == 0 {
            return Err(ConfigurationError::NumberTaken);
        }
        // It may have taken over the address of another member that has moved, too.
        if let Some(member) = self.members.get_mut(&id) {
            if member.identity != Some(identity) {
                return Err(ConfigurationError::NumberTaken);
            }
            let moved = member.peer != peer;
            member.peer = peer.to_string();
            return Ok(moved);
        }
        if let Some((&other, _)) = self.members.iter().find(|(_, m)| m.peer == peer) {
            return Err(ConfigurationError::AddressTaken(other));
        }
        if self.members.len() >= MEMBERS {
            return Err(ConfigurationError::Full);
        }
        let becoming = Some(goal).filter(|&g| g == MemberType::Active);
        let member_type = if becoming.is_some() { MemberType::Passive } else { goal };
        let http = http.to_string();
        let identity = Some(identity);
        self.members.insert(
            id,
            Member { http, identity, becoming, ..Member::new(member_type, peer.into()) },
        );
        Ok(true)
    }

    /// Checks that a majority of the voters is heard, if the voters have changed.
    pub(crate) fn check_quorum(
        &self,
        before: &Self,
        view: &LeaderView<'_>,
        force: bool,
    ) -> Result<(), ConfigurationError> {
        let voters: Vec<ServerId> = self.voters().collect();
        if voters.is_empty() {
            return Err(ConfigurationError::LastVoter);
        }
        let available = voters.iter().filter(|&&v| (view.heard)(v)).count();
        if !force
            && !before.voters().eq(voters.iter().copied())
            && available < majority(voters.len())
        {
            return Err(loses_quorum(voters.len(), available));
        }
        Ok(())
    }

    /// Adjusts the wanted numbers of active and passive members after an operator changed this
    /// member. The current numbers may be transitional: replacement promotes first and demotes
    /// afterwards.
    fn want_as_changed(&mut self, before: &Self, id: ServerId) {
        use MemberType::{Active, Passive};
        let is = self.goal(id);
        if before.goal(id) == is {
            return;
        }
        let was = before.settled_goal(id);
        let count = |wanted: u32, of| match (was == Some(of), is == Some(of)) {
            (true, false) => wanted.saturating_sub(1),
            (false, true) => wanted.saturating_add(1),
            _ => wanted,
        };
        self.wanted = (count(self.wanted.0, Active), count(self.wanted.1, Passive));
    }

    /// Returns the type that a member is meant to have.
    fn goal(&self, id: ServerId) -> Option<MemberType> {
        self.members.get(&id).map(|m| m.becoming.unwrap_or(m.member_type))
    }

    /// Returns the type that a member is meant to have once all replaced members are demoted.
    fn settled_goal(&self, id: ServerId) -> Option<MemberType> {
        use MemberType::{Active, Passive, Reserve};
        let goal = self.goal(id)?;
        let (wanted, demoted) = match goal {
            Active => (self.wanted.0, Passive),
            Passive => (self.wanted.1, Reserve),
            Reserve => return Some(goal),
        };
        let all = || self.members.keys().copied().filter(|&m| self.goal(m) == Some(goal));
        let surplus = all().count().saturating_sub(wanted as usize);
        // Unavailable members are demoted first. An available passive member is never demoted.
        let dead = all().filter(|&m| !self.is_available(m));
        let goes = match dead.clone().position(|m| m == id) {
            Some(position) => position < surplus,
            None => goal == Active && surplus > dead.count(),
        };
        Some(if goes { demoted } else { goal })
    }

    /// Returns the next step of the type changes under way, which completes the change of one
    /// member that is ready.
    pub(crate) fn promote_caught_up(&self, view: &LeaderView<'_>) -> Option<Self> {
        let ready = |id: ServerId| (view.heard)(id) && (view.caught_up)(id);
        let (&id, goal) = self
            .members
            .iter()
            .find_map(|(id, m)| Some((id, m.becoming.filter(|_| ready(*id))?)))?;
        let mut next = self.clone();
        let member = next.members.get_mut(&id)?;
        member.member_type = goal;
        member.becoming = None;
        next.reason = format!("server {id} has caught up");
        next.check_quorum(self, view, false).ok()?;
        Some(next)
    }
}

pub(super) fn loses_quorum(voters: usize, available: usize) -> ConfigurationError {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    ConfigurationError::LosesQuorum { voters: count(voters), available: count(available) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::autopilot::replace_unavailable as replace;
    use MemberType::{Active, Passive, Reserve};

    fn of(types: &[MemberType]) -> Configuration {
        let ids = 1..=types.len() as u64;
        let mut c = Configuration::bootstrap(ids.clone().map(|id| (id, format!("s{id}"))));
        for (id, &member_type) in ids.zip(types) {
            let m = c.members.get_mut(&id).expect("a member");
            (m.member_type, m.identity) = (member_type, Some(id * 10));
        }
        c.index = 7;
        c.count_wanted();
        c
    }

    fn lose(c: &mut Configuration, id: ServerId) {
        c.members.get_mut(&id).expect("a member").status = crate::MemberStatus::Unavailable;
    }

    fn types(c: &Configuration) -> Vec<MemberType> {
        c.members.values().map(|m| m.member_type).collect()
    }

    /// Treats every member that is marked available as heard and caught up.
    fn with_view<T>(c: &Configuration, run: impl FnOnce(&LeaderView<'_>) -> T) -> T {
        let heard = |id| c.is_available(id);
        run(&LeaderView { me: 1, heard: &heard, caught_up: &|_| true, level: &|_| None })
    }

    fn change(
        c: &Configuration,
        change: &Change,
    ) -> Result<Option<Configuration>, ConfigurationError> {
        with_view(c, |view| c.after(change, view))
    }

    fn turn(id: ServerId, member_type: MemberType) -> Change {
        Change::Type { id, member_type, configuration: 7, force: false }
    }

    /// Returns a letter for a change: `-` if it is refused, else the number of voters after it.
    fn verdict(c: &Configuration, asked: &Change) -> String {
        change(c, asked)
            .map_or("-".into(), |next| next.as_ref().unwrap_or(c).voters().count().to_string())
    }

    /// The dashboard's what-if repeats this arithmetic. `tests/browser/unit.test.mjs` builds the
    /// same text for all types and failures of five members, and expects the same checksum.
    #[test]
    fn verdicts_for_five_members_are_those_of_the_dashboard() {
        const TYPES: [MemberType; 3] = [Active, Passive, Reserve];
        let mut text = String::new();
        for case in 0..6_usize.pow(5) {
            let digits = [0, 1, 2, 3, 4].map(|at| case / 6_usize.pow(at) % 6);
            let mut c = of(&digits.map(|digit| TYPES[digit % 3]));
            (1..).zip(digits).filter(|&(_, digit)| digit >= 3).for_each(|(id, _)| lose(&mut c, id));
            let works = with_view(&c, |view| c.check_quorum(&of(&[]), view, false).is_ok());
            text.push(if works { 'y' } else { 'n' });
            for id in 1..=5 {
                text.extend(TYPES.map(|to| verdict(&c, &turn(id, to))));
                text += &verdict(&c, &Change::Remove { id, configuration: 7, force: false });
            }
        }
        let fnv = |sum: u32, byte| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        const WHAT_IF: u32 = 922_382_845;
        assert_eq!(text.bytes().fold(0x811c_9dc5, fnv), WHAT_IF);
    }

    #[test]
    fn a_stale_change_is_refused() {
        let c = of(&[Active, Active, Active]);
        let stale = Change::Remove { id: 3, configuration: 6, force: true };
        assert_eq!(change(&c, &stale), Err(ConfigurationError::Stale { current: 7 }));
        let nobody = Change::Remove { id: 9, configuration: 7, force: true };
        assert_eq!(change(&c, &nobody), Err(ConfigurationError::NotMember(9)));
    }

    #[test]
    fn settings_change_requires_current_configuration() {
        use copycat_protocol::{Setting, Settings};
        let mut c = of(&[Active, Active, Active]);
        let to = |setting, value, configuration| {
            let named = [(setting, value)].into_iter().collect();
            Change::Settings { named, configuration }
        };
        let longer = to(Setting::ElectionTimeout, 1000, 7);
        assert_eq!(change(&c, &longer), Err(ConfigurationError::Busy), "there are none yet");
        c.settings = Some(Settings::default());
        let next = change(&c, &longer).expect("fine").expect("new");
        let named = [(Setting::ElectionTimeout, 1000)].into_iter().collect();
        assert_eq!(next.settings, Some(Settings::default().with(&named)));
        assert_eq!(next.members, c.members);
        assert_eq!(next.reason, "election_timeout was changed from 500ms to 1s by request");
        assert_eq!(change(&next, &longer), Ok(None), "it is so already");
        let stale = to(Setting::ElectionTimeout, 1000, 6);
        assert_eq!(change(&c, &stale), Err(ConfigurationError::Stale { current: 7 }));
        let error = change(&c, &to(Setting::ElectionTimeout, 49, 7)).expect_err("out of range");
        assert_eq!(error, ConfigurationError::OutOfRange(Setting::ElectionTimeout));
        assert_eq!(error.to_string(), "election_timeout is out of its range: give 50ms to 1m");
    }

    #[test]
    fn joining_server_starts_passive_with_unique_id_and_address() {
        let c = of(&[Active, Active, Active]);
        let join = |id, identity, peer: &str, member_type| Change::Join {
            id,
            identity,
            peer: peer.into(),
            http: String::new(),
            member_type,
        };
        let next = change(&c, &join(4, 44, "s4", Active)).expect("fine").expect("new");
        assert_eq!(
            (next.members[&4].member_type, next.members[&4].becoming),
            (Passive, Some(Active))
        );
        assert_eq!(next.wanted, (4, 0));
        assert_eq!(change(&next, &join(4, 44, "s4", Active)), Ok(None), "asked again");
        assert_eq!(change(&next, &join(4, 45, "s4", Active)), Err(ConfigurationError::NumberTaken));
        assert_eq!(change(&next, &join(0, 50, "s0", Active)), Err(ConfigurationError::NumberTaken));
        assert_eq!(
            change(&next, &join(5, 55, "s4", Active)),
            Err(ConfigurationError::AddressTaken(4))
        );
        let moved = change(&next, &join(4, 44, "s1", Passive)).expect("fine").expect("new");
        let member = &moved.members[&4];
        assert_eq!((member.peer.as_str(), member.becoming), ("s1", Some(Active)), "it has moved");
        assert_eq!(moved.reason, "server 4 has moved to s1");
        let removed = change(&next, &Change::Remove { id: 4, configuration: 7, force: false });
        let removed = removed.expect("fine").expect("new");
        assert_eq!(change(&removed, &join(4, 44, "s4", Active)), Err(ConfigurationError::Removed));
        assert!(
            change(&removed, &join(4, 46, "s4", Reserve)).is_ok_and(|c| c.is_some()),
            "a fresh directory"
        );
    }

    #[test]
    fn change_that_loses_quorum_is_refused() {
        let mut c = of(&[Active, Active, Active]);
        lose(&mut c, 3);
        let error = ConfigurationError::LosesQuorum { voters: 2, available: 1 };
        assert_eq!(change(&c, &turn(2, Passive)), Err(error));
        let forced = Change::Type { id: 2, member_type: Passive, configuration: 7, force: true };
        assert!(change(&c, &forced).is_ok());
        assert!(change(&c, &turn(3, Passive)).is_ok(), "the dead one may go");
        let alone = of(&[Active, Passive]);
        let force = Change::Remove { id: 1, configuration: 7, force: true };
        assert_eq!(change(&alone, &force), Err(ConfigurationError::LastVoter));
    }

    #[test]
    fn future_voter_catches_up_first() {
        let c = of(&[Active, Passive, Reserve]);
        let behind =
            LeaderView { me: 1, heard: &|_| true, caught_up: &|_| false, level: &|_| None };
        for id in [2, 3] {
            let next = c.after(&turn(id, Active), &behind).expect("fine").expect("new");
            assert_eq!(
                (next.members[&id].member_type, next.members[&id].becoming),
                (Passive, Some(Active))
            );
            assert_eq!(next.promote_caught_up(&behind), None);
            let done =
                with_view(&next, |view| next.promote_caught_up(view)).expect("it has caught up");
            assert_eq!((done.members[&id].member_type, done.members[&id].becoming), (Active, None));
        }
    }

    #[test]
    fn dead_member_is_replaced_step_by_step() {
        let step = |c: &Configuration| with_view(c, |view| replace(c, view));
        let mut c = of(&[Active, Active, Active, Passive, Passive, Reserve]);
        assert_eq!(step(&c), None);
        lose(&mut c, 2);
        let mut seen = vec![types(&c)];
        while let Some(next) = step(&c) {
            assert!(seen.len() < 10, "{seen:?}");
            c = next;
            seen.push(types(&c));
        }
        let expected = [
            [Active, Active, Active, Passive, Passive, Reserve],
            [Active, Active, Active, Active, Passive, Reserve],
            [Active, Passive, Active, Active, Passive, Reserve],
            [Active, Passive, Active, Active, Passive, Passive],
            [Active, Reserve, Active, Active, Passive, Passive],
        ];
        assert_eq!(seen, expected);
        lose(&mut c, 5);
        lose(&mut c, 6);
        lose(&mut c, 4);
        assert_eq!(step(&c), None, "nobody is left to promote");
    }

    #[test]
    fn wanted_counts_ignore_unfinished_replacement() {
        let mut c = of(&[Active, Active, Active, Passive]);
        lose(&mut c, 3);
        let half = with_view(&c, |view| replace(&c, view)).expect("4 is promoted");
        assert_eq!((types(&half), half.wanted), (vec![Active, Active, Active, Active], (3, 1)));
        let wanted =
            |c: &Configuration, then: &Change| change(c, then).expect("fine").expect("new").wanted;
        let remove = |id| Change::Remove { id, configuration: 7, force: false };
        let peer = "s5".to_string();
        let join =
            Change::Join { id: 5, identity: 55, peer, http: String::new(), member_type: Passive };
        assert_eq!(wanted(&half, &join), (3, 2));
        assert_eq!(wanted(&half, &turn(3, Passive)), (3, 1), "as replacement would");
        assert_eq!(wanted(&half, &remove(3)), (3, 0));
        assert_eq!(wanted(&half, &turn(2, Passive)), (2, 2));
        assert_eq!(wanted(&half, &remove(2)), (2, 1));
        assert_eq!(wanted(&c, &remove(3)), (2, 1), "before anything was replaced");
    }

    #[test]
    fn recently_joined_member_is_not_replaced() {
        let mut c = of(&[Active, Active, Active, Passive, Passive, Reserve]);
        // The leader has not heard member 5 yet, but has not marked it unavailable.
        let silent =
            LeaderView { me: 1, heard: &|id| id != 5, caught_up: &|_| true, level: &|_| None };
        assert_eq!(replace(&c, &silent), None);
        // The leader does not promote a member that it has not heard.
        lose(&mut c, 3);
        let promoted = replace(
            &c,
            &LeaderView {
                me: 1,
                heard: &|id| id != 3 && id != 4,
                caught_up: &|_| true,
                level: &|_| None,
            },
        );
        assert_eq!(
            promoted.map(|c| types(&c)),
            Some(vec![Active, Active, Active, Passive, Active, Reserve])
        );
        let nobody =
            LeaderView { me: 1, heard: &|id| id < 3, caught_up: &|_| true, level: &|_| None };
        assert_eq!(replace(&c, &nobody), None);
        lose(&mut c, 5);
        assert_eq!(replace(&c, &nobody), None, "the reserve has not answered either");
    }

    #[test]
    fn future_voter_is_no_surplus_passive_member() {
        let c = change(&of(&[Active, Active, Active, Reserve]), &turn(4, Active));
        let mut c = c.expect("fine").expect("new");
        lose(&mut c, 4);
        assert_eq!(with_view(&c, |view| replace(&c, view)), None);
    }

    #[test]
    fn replacement_never_goes_below_the_quorum() {
        let mut c = of(&[Active, Active, Active, Passive]);
        lose(&mut c, 2);
        lose(&mut c, 3);
        assert_eq!(with_view(&c, |view| replace(&c, view)), None, "2 of 4 would be heard");
    }
}
