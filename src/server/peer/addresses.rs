//! The addresses of the other servers.
//!
//! Addresses are only hints: a server is recognised by its identity. It is dialed at the address in
//! the configuration. If it does not answer there, because it was moved, it is also dialed at the
//! address that it names for itself when it connects, and at the one in this server's bootstrap
//! list. An address at which it was reached, and that it names itself, becomes a change of the
//! configuration.

use super::{Known, PeerContext};
use crate::engine::{Change, Configuration, Identity, MEMBERS, ServerId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Addresses that are not in the configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct Hints {
    /// The addresses that servers name for themselves, at most one more than there may be members.
    claimed: BTreeMap<ServerId, String>,
    /// The number of times that any server has named its address.
    claims: u64,
    /// The bootstrap list that this server was started with.
    listed: BTreeMap<ServerId, String>,
}

impl PeerContext {
    /// Records the bootstrap list that this server was started with.
    pub(crate) fn list(&self, members: impl IntoIterator<Item = (ServerId, String)>) {
        self.lock().hints.listed = members.into_iter().collect();
    }

    /// Records the address that a server of this cluster names for itself.
    pub(super) fn claim(&self, id: ServerId, address: String) {
        let mut known = self.lock();
        let Known { configuration, hints, .. } = &mut *known;
        if hints.claimed.len() > MEMBERS {
            hints.claimed.retain(|id, _| configuration.members.contains_key(id));
        }
        hints.claimed.insert(id, address);
        hints.claims += 1;
    }

    /// Returns a number that rises whenever a member connects.
    pub(super) fn claims(&self) -> u64 {
        self.lock().hints.claims
    }

    /// Returns the addresses at which a server may be, in the order in which they are to be tried.
    pub(super) fn addresses(&self, id: ServerId) -> Vec<Arc<str>> {
        let known = self.lock();
        let in_force = |of: &Configuration| of.members.get(&id).map(|member| member.peer.clone());
        let all = [
            in_force(&known.configuration),
            in_force(&known.committed),
            known.hints.claimed.get(&id).cloned(),
            known.hints.listed.get(&id).cloned(),
        ];
        let mut addresses: Vec<Arc<str>> = Vec::new();
        for address in all.into_iter().flatten().map(Arc::from) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Returns whether a server was a member, and is none in the configuration in force.
    pub(super) fn has_left(&self, id: ServerId) -> bool {
        let known = self.lock();
        !known.configuration.members.contains_key(&id) && known.former.iter().any(|it| it.0 == id)
    }

    /// Returns the addresses of a member that do not rest on its own claim. Other servers have
    /// none.
    pub(super) fn configured(&self, id: ServerId) -> Vec<String> {
        let known = self.lock();
        let members = [&known.configuration, &known.committed].map(|of| of.members.get(&id));
        let mut all: Vec<String> = members.iter().flatten().map(|m| m.peer.clone()).collect();
        if !all.is_empty() {
            all.extend(known.hints.listed.get(&id).cloned());
        }
        all
    }

    /// Returns the change that records the new address of a member that was reached there. Returns
    /// `None` if the configuration has this address, or if the member names another one.
    pub(super) fn moved(&self, id: ServerId, identity: Identity, address: &str) -> Option<Change> {
        let known = self.lock();
        let member = known.configuration.members.get(&id)?;
        let claims = known.hints.claimed.get(&id).is_some_and(|claimed| claimed == address);
        let moved = claims && member.identity == Some(identity) && member.peer != address;
        let peer = address.to_string();
        let http = member.http.clone();
        let member_type = member.member_type;
        moved.then_some(Change::Join { id, identity, peer, http, member_type })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Me;
    use super::*;
    use crate::engine::NamedSettings;

    fn context() -> PeerContext {
        let mut configuration = Configuration::bootstrap([(1, "a".into()), (2, "b".into())]);
        configuration.members.get_mut(&2).expect("a member").identity = Some(20);
        let (http, peer, given) = (String::new(), "a".into(), NamedSettings::default());
        let me = Me { id: 1, identity: 10, digest: 0, http, peer, given };
        PeerContext::new(me, 7, configuration)
    }

    #[test]
    fn moved_member_is_looked_for_at_all_known_addresses() {
        let context = context();
        let addresses =
            |id| context.addresses(id).iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(addresses(2), ["b"]);
        context.list([(1, "a".into()), (2, "b".into()), (3, "c".into())]);
        assert_eq!(addresses(2), ["b"], "once");
        context.list([(2, "listed".into())]);
        context.claim(2, "claimed".into());
        assert_eq!(addresses(2), ["b", "claimed", "listed"]);
        assert!(addresses(3).is_empty());
    }

    #[test]
    fn new_address_is_recorded_once_the_member_was_reached_there() {
        let context = context();
        assert_eq!(context.moved(2, 20, "new"), None, "it does not say that it is there");
        context.claim(2, "new".into());
        assert_eq!(context.moved(2, 20, "b"), None, "it is still where it was");
        assert_eq!(context.moved(2, 21, "new"), None, "another directory");
        let change = context.moved(2, 20, "new");
        assert!(matches!(&change, Some(Change::Join { id: 2, identity: 20, peer, .. })
            if peer == "new"));
        let mut configuration = context.lock().configuration.as_ref().clone();
        configuration.members.get_mut(&2).expect("a member").peer = "new".into();
        context.update(7, &configuration, &configuration);
        assert_eq!(context.moved(2, 20, "new"), None, "it is recorded");
    }

    #[test]
    fn claimed_addresses_are_bounded() {
        let context = context();
        for id in 2..1000 {
            context.claim(id, "x".into());
        }
        assert!(context.lock().hints.claimed.len() <= MEMBERS + 1);
        assert_eq!(context.addresses(2).len(), 2, "that of a member is kept");
    }
}
