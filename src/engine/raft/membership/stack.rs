//! The stack of configurations in the log.

use super::configuration::Configuration;
use copycat_protocol::{Identity, Index, MemberType, ServerId, Settings};
use copycat_storage::{Meta, Storage};

/// The latest configuration known to be committed (or that the server was started with), and all
/// configurations above it in the log, oldest first. The last one is in force from the moment it is
/// in the log, and is rolled back with its entry (Raft dissertation, 4.1).
///
/// Invariant: indexes increase, and all but the first are above the commit index.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Configurations {
    stack: Vec<(Index, Configuration)>,
    /// The settings that apply to a configuration without any.
    defaults: Settings,
}

impl Configurations {
    /// Starts the stack with `known`. `index` is the entry that holds it, or 0 if no entry holds it
    /// yet.
    pub(in crate::raft) fn new(index: Index, known: Configuration, defaults: Settings) -> Self {
        Self { stack: vec![(index, known)], defaults }
    }

    pub(in crate::raft) fn settings_of<'a>(
        &'a self,
        configuration: &'a Configuration,
    ) -> &'a Settings {
        configuration.settings.as_ref().unwrap_or(&self.defaults)
    }

    /// Returns the committed configuration and all above it, oldest first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Configuration> {
        self.stack.iter().map(|(_, configuration)| configuration)
    }

    pub(crate) fn current(&self) -> &Configuration {
        &self.stack[self.stack.len() - 1].1
    }

    /// Returns the index of the entry that holds the current configuration.
    pub(crate) fn current_index(&self) -> Index {
        self.stack[self.stack.len() - 1].0
    }

    /// Returns the latest configuration known to be committed.
    pub(crate) fn committed(&self) -> &Configuration {
        &self.stack[0].1
    }

    /// Returns the index of the entry that holds that one.
    pub(crate) fn committed_index(&self) -> Index {
        self.stack[0].0
    }

    /// Returns whether this server has this type in any of the configurations, committed or not.
    pub(in crate::raft) fn have_type(
        &self,
        id: ServerId,
        identity: Identity,
        member_type: MemberType,
    ) -> bool {
        self.all().any(|configuration| {
            configuration.type_of(id) == Some(member_type) && configuration.admits(id, identity)
        })
    }

    /// Returns whether this sender votes in any of the configurations, committed or not.
    pub(in crate::raft) fn have_voter(&self, id: ServerId, identity: Identity) -> bool {
        self.have_type(id, identity, MemberType::Active)
    }

    /// Returns whether this sender is a member in any of the configurations.
    pub(in crate::raft) fn have_member(&self, id: ServerId, identity: Identity) -> bool {
        self.all().any(|configuration| configuration.admits(id, identity))
    }

    /// Returns whether any of the configurations has a voter.
    pub(in crate::raft) fn have_voters(&self) -> bool {
        self.all().any(|configuration| configuration.voters().next().is_some())
    }

    /// Returns whether this server is the only voter of the committed configuration and of all that
    /// may follow it.
    pub(in crate::raft) fn are_alone(&self, id: ServerId) -> bool {
        self.all().all(|configuration| configuration.voters().eq([id]))
    }

    /// Returns whether this starting server certainly led the last term itself, so that no leader
    /// it followed can hold a lease. This holds if the last entry is of the term in which it voted
    /// for itself, and nobody could be elected without its vote when that term began. Its vote for
    /// itself is not enough, because a candidate may have followed another leader in the same term.
    pub(in crate::raft) fn led_alone(&self, id: ServerId, storage: &Storage, meta: &Meta) -> bool {
        let began = storage.term_start(storage.last_index());
        let led = meta.vote == id && meta.term == storage.last_term() && !meta.lost;
        led && self.are_alone(id) && self.committed_index() < began
    }

    /// Adds a configuration that is now in the log. One at or below the last known entry is old and
    /// ignored: a new member receives the newest configuration first, and finds the earlier ones in
    /// its log later.
    pub(in crate::raft) fn push(&mut self, index: Index, configuration: Configuration) {
        if index > self.current_index() {
            self.stack.push((index, configuration));
        } else {
            self.complete(index, &configuration);
        }
    }

    /// Replaces the committed configuration by the one in its entry. A directory of 0.5.0 may have
    /// one from a message, which lacked the zones and stand-ins.
    pub(in crate::raft) fn complete(&mut self, index: Index, whole: &Configuration) {
        let (at, committed) = &mut self.stack[0];
        if (*at, committed.cluster, committed.index) == (index, whole.cluster, whole.index)
            && committed.feature_level == whole.feature_level
            && committed.same_members(whole)
        {
            committed.clone_from(whole);
        }
    }

    /// Drops the configurations above `last`, whose entries are gone. Returns whether the
    /// configuration in force has changed.
    pub(in crate::raft) fn roll_back(&mut self, last: Index) -> bool {
        let before = self.stack.len();
        while self.stack.len() > 1 && self.current_index() > last {
            self.stack.pop();
        }
        self.stack.len() != before
    }

    /// Marks everything through `commit` as committed. Removes the superseded configurations and
    /// returns them, oldest first.
    pub(in crate::raft) fn commit(&mut self, commit: Index) -> Vec<(Index, Configuration)> {
        let keep = self.stack.iter().rposition(|&(index, _)| index <= commit).unwrap_or(0);
        self.stack.drain(..keep).collect()
    }

    /// Adopts a committed configuration that did not come through the log, but from the leader or
    /// in a snapshot. Returns the previously committed one, or `None` if the new one is not newer.
    pub(in crate::raft) fn learn(
        &mut self,
        index: Index,
        configuration: Configuration,
    ) -> Option<Configuration> {
        if index <= self.stack[0].0 {
            return None;
        }
        let keep = self.stack.iter().position(|&(i, _)| i > index).unwrap_or(self.stack.len());
        let before = self.stack.drain(..keep).next();
        self.stack.insert(0, (index, configuration));
        before.map(|(_, before)| before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster(ids: &[ServerId]) -> Configuration {
        Configuration::bootstrap(ids.iter().map(|&id| (id, format!("host-{id}:1"))))
    }

    #[test]
    fn the_configuration_in_force_is_rolled_back_with_its_entry() {
        let mut c = Configurations::new(0, roster(&[1]), Settings::default());
        c.push(3, roster(&[1, 2]));
        c.push(7, roster(&[1, 2, 3]));
        assert_eq!(c.current(), &roster(&[1, 2, 3]));
        assert!(c.roll_back(6));
        assert_eq!((c.current_index(), c.current()), (3, &roster(&[1, 2])));
        assert!(!c.roll_back(3));
        assert!(c.roll_back(0));
        assert_eq!(c.current(), &roster(&[1]));
    }

    #[test]
    fn committed_configuration_is_not_rolled_back() {
        let mut c = Configurations::new(0, roster(&[1]), Settings::default());
        c.push(3, roster(&[1, 2]));
        c.push(7, roster(&[1, 2, 3]));
        assert_eq!(c.commit(5), [(0, roster(&[1]))]);
        assert!(c.roll_back(5));
        assert!(!c.roll_back(0));
        assert_eq!(
            (c.current_index(), (c.committed_index(), c.committed())),
            (3, (3, &roster(&[1, 2])))
        );
    }

    #[test]
    fn older_configuration_is_ignored() {
        let mut c = Configurations::new(9, roster(&[1, 2, 3]), Settings::default());
        c.push(3, roster(&[1]));
        assert_eq!((c.current_index(), c.current()), (9, &roster(&[1, 2, 3])));
        assert_eq!(c.learn(9, roster(&[1])), None);
        assert_eq!(c.learn(12, roster(&[2, 3])), Some(roster(&[1, 2, 3])));
        assert_eq!((c.committed_index(), c.committed()), (12, &roster(&[2, 3])));
    }

    #[test]
    fn learned_configuration_replaces_committed_and_earlier_ones() {
        let mut c = Configurations::new(2, roster(&[1]), Settings::default());
        c.push(3, roster(&[1, 2]));
        c.push(9, roster(&[1, 2, 3]));
        assert_eq!(c.learn(5, roster(&[1, 2])), Some(roster(&[1])));
        assert_eq!(
            ((c.committed_index(), c.committed()), c.current()),
            ((5, &roster(&[1, 2])), &roster(&[1, 2, 3]))
        );
    }
}
