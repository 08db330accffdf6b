//! The decision of a pod with an empty directory, when all pods run the same command.
//!
//! Only server 1 founds a cluster, and the others join it. So each voter is known by the identity
//! of its directory before it votes. A pod that lost its directory has its former self removed by
//! a majority, and joins as a new member.
//!
//! Invariant: no cluster is founded while a pod has the state of one, or can still receive it.
//! Silence proves nothing, so every pod must answer that it is empty. It must do so twice with the
//! same directory, because the state could move to a pod that has already answered.

#[cfg(test)]
mod tests;

use crate::engine::{Configuration, Identity, Index, ServerId};
use bincode::{Decode, Encode};
use std::collections::BTreeMap;

/// The only server that may found a cluster.
pub(super) const FOUNDER: ServerId = 1;

/// The answer of a pod to a survey.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum PodState {
    /// The directory with this identity has never belonged to a cluster.
    Empty(Identity),
    /// The pod is founding or joining a cluster.
    Entering,
    /// The pod is a member, and knows this configuration to be committed.
    Member { configuration: Box<Configuration>, has_leader: bool },
}

/// The answer of each other pod, or the reason why there is none.
pub(super) type Survey = BTreeMap<ServerId, Result<PodState, String>>;

/// The next step of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Found,
    /// Ask a member for admission to this cluster.
    Join {
        through: ServerId,
        cluster: u128,
    },
    /// Ask for the removal of the former self, unless the members have changed since this index.
    Replace {
        through: ServerId,
        cluster: u128,
        configuration: Index,
    },
    /// Survey again, for this reason.
    Wait(String),
}

/// A pod that has neither a log nor a configuration.
pub(super) struct Newcomer {
    id: ServerId,
    identity: Identity,
    peer: String,
    /// False if the directory shows that it has been part of a cluster.
    is_unused: bool,
    previous: Option<Survey>,
}

impl Newcomer {
    pub(super) fn new(id: ServerId, identity: Identity, peer: String, is_unused: bool) -> Self {
        Self { id, identity, peer, is_unused, previous: None }
    }

    /// Returns the pod's answer to others while it takes a step, or surveys.
    pub(super) fn standing(&self, step: Option<&Step>) -> PodState {
        match step {
            None | Some(Step::Wait(_)) if self.is_unused => PodState::Empty(self.identity),
            _ => PodState::Entering,
        }
    }

    /// Returns the next step. Each survey must begin after the previous one has ended.
    pub(super) fn decide(&mut self, survey: &Survey) -> Step {
        let previous = self.previous.replace(survey.clone());
        if let Some(step) = self.approach_members(survey) {
            return step;
        }
        let obstacle = survey.iter().find_map(|(id, answer)| match answer {
            Ok(PodState::Empty(_)) => None,
            Ok(_) => Some(format!("server {id} is entering a cluster")),
            Err(why) => Some(format!("server {id} may have the data, so it must answer: {why}")),
        });
        Step::Wait(match obstacle {
            Some(why) => why,
            None if !self.is_unused => "no pod has this directory's cluster: restore it".into(),
            None if self.id != FOUNDER => "server 1 is about to found the cluster".into(),
            None if previous.as_ref() == Some(survey) => return Step::Found,
            None => "confirming that all pods are empty".into(),
        })
    }

    /// Returns the next step if any pod is a member of a cluster.
    fn approach_members(&self, survey: &Survey) -> Option<Step> {
        let mut members = survey.iter().filter_map(|(&id, answer)| match answer {
            Ok(PodState::Member { configuration, has_leader }) => {
                Some((id, configuration, *has_leader))
            }
            _ => None,
        });
        let (through, known, has_leader) =
            members.clone().max_by_key(|&(_, known, has_leader)| (has_leader, known.index))?;
        let cluster = known.cluster;
        if let Some((other, ..)) = members.find(|(_, known, _)| known.cluster != cluster) {
            return Some(Step::Wait(format!(
                "servers {through} and {other} belong to different clusters: stop the wrong one"
            )));
        }
        if !has_leader {
            return Some(Step::Wait(format!(
                "server {through} has the data, but no leader: if most volumes are lost, restore \
                 a backup"
            )));
        }
        Some(match known.members.get(&self.id).filter(|it| it.identity != Some(self.identity)) {
            None => Step::Join { through, cluster },
            Some(former) if former.peer == self.peer => {
                Step::Replace { through, cluster, configuration: known.index }
            }
            Some(other) => {
                Step::Wait(format!("the member at {:?} has this id: remove it", other.peer))
            }
        })
    }
}
