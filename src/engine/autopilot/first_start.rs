//! The rules that keep servers with lost directories from founding an empty cluster in place of
//! their own.
//!
//! An empty directory looks the same at a first start and after a loss, so these rules go by
//! evidence from elsewhere: other servers and backups. Silence is no evidence, because a first
//! start needs only a majority. Evidence that comes after the founding stops the new cluster. A
//! directory remembers the evidence that it has met, since its source may be down at a later start.

use crate::raft::{Configuration, Raft};
use copycat_protocol::{Identity, ServerId};
use copycat_storage::{Founding, Meta};
use std::collections::{BTreeMap, BTreeSet};

/// The reply of a server in the initial list, if it knows of any cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Witness {
    /// It is a member, and knows this configuration to be committed.
    Member(Box<Configuration>),
    /// It is empty, but its backup target has backups.
    Backups,
}

/// The decision of a server that has an initial list and no cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstStart {
    /// It may run, and found the cluster or follow its leader.
    Run,
    /// It must not run, because this server knows of an earlier cluster.
    Barred(ServerId),
    /// Its backup target has backups, or may have some. It can only follow the cluster that has
    /// made them, once a member answers.
    AwaitCluster,
}

impl FirstStart {
    /// Decides by the replies of the other servers in the list, and by the clusters that have
    /// backups at the server's target. Those are `None` if the target cannot be listed.
    #[must_use]
    pub fn decide(
        (id, identity): (ServerId, Identity),
        witnesses: &BTreeMap<ServerId, Witness>,
        backed_up: Option<&BTreeSet<u128>>,
    ) -> Self {
        let members = || {
            witnesses.iter().filter_map(|(&peer, witness)| match witness {
                Witness::Member(known) => Some((peer, known)),
                Witness::Backups => None,
            })
        };
        if let Some((_, known)) = members().find(|(_, known)| known.admits(id, identity)) {
            let is_own = backed_up.is_none_or(|all| all.is_empty() || all.contains(&known.cluster));
            return if is_own { Self::Run } else { Self::AwaitCluster };
        }
        if let Some((peer, _)) = members().next() {
            return Self::Barred(peer);
        }
        if backed_up.is_none_or(|all| !all.is_empty()) {
            return Self::AwaitCluster;
        }
        witnesses.keys().next().map_or(Self::Run, |&peer| Self::Barred(peer))
    }
}

/// See [`Engine::meet_earlier_cluster`](crate::Engine::meet_earlier_cluster).
pub(crate) fn meet_earlier_cluster(raft: &mut Raft) -> bool {
    raft.cluster() == 0 && bar_founding(raft)
}

/// See [`Engine::meet_other_cluster`](crate::Engine::meet_other_cluster).
pub(crate) fn meet_other_cluster(raft: &mut Raft, peer: ServerId, cluster: u128) -> bool {
    let known = raft.configuration();
    let was_left_out = match known.members.get(&peer) {
        Some(member) => member.identity.is_none(),
        None => known.members.len() == 1 && known.removed.is_empty(),
    };
    cluster != 0 && ![0, cluster].contains(&raft.cluster()) && was_left_out && bar_founding(raft)
}

/// Records the evidence, unless this cluster is meant to replace an earlier one.
fn bar_founding(raft: &mut Raft) -> bool {
    let meta = raft.log.meta().clone();
    let is_restored = meta.origin != 0 || raft.log.restored_at(raft.configuration().cluster) != 0;
    if is_restored || meta.founding == Founding::Allowed {
        return false;
    }
    raft.log.set_meta(Meta { founding: Founding::Barred, ..meta });
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(cluster: u128, knows: Option<Identity>) -> Witness {
        let mut known = Configuration::bootstrap((1..=3).map(|id| (id, format!("s{id}"))));
        known.cluster = cluster;
        known.members.get_mut(&1).expect("a member").identity = knows;
        Witness::Member(Box::new(known))
    }

    #[test]
    fn only_a_server_without_evidence_or_with_its_own_cluster_runs() {
        use FirstStart::{AwaitCluster, Barred, Run};
        let targets = [Some([].into()), Some([7].into()), Some([8].into()), None];
        for (replies, expected) in [
            (vec![], [Run, AwaitCluster, AwaitCluster, AwaitCluster]),
            (vec![member(7, None)], [Run, Run, AwaitCluster, Run]),
            (vec![Witness::Backups, member(7, Some(10))], [Run, Run, AwaitCluster, Run]),
            (vec![Witness::Backups, member(7, Some(11))], [Barred(3); 4]),
            (vec![Witness::Backups], [Barred(2), AwaitCluster, AwaitCluster, AwaitCluster]),
        ] {
            let witnesses = (2..).zip(replies).collect();
            let decide =
                |target: &Option<_>| FirstStart::decide((1, 10), &witnesses, target.as_ref());
            assert_eq!(targets.each_ref().map(decide), expected, "{witnesses:?}");
        }
    }
}
