//! The zones of members. Each reports its own, and the leader logs it for when the member is gone.

use super::Autopilot;
use crate::raft::{Configuration, Raft};
use crate::resources::Resources;
use copycat_protocol::ServerId;
use copycat_protocol::layout::{Layout, Placement};
use std::collections::BTreeSet;

/// The part of a [`Placement`] that the member itself decides.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Zone<'a> {
    pub(crate) name: &'a str,
    /// True if automatic replacement must leave the member's type alone.
    pub(crate) is_barred: bool,
}

fn logged_zone(configuration: &Configuration, id: ServerId) -> Zone<'_> {
    match configuration.members.get(&id) {
        Some(member) => Zone { name: &member.zone, is_barred: member.is_barred },
        None => Zone::default(),
    }
}

impl Autopilot {
    pub(crate) fn set_zone(&mut self, zone: String, is_barred: bool) {
        self.placement = Placement { zone, is_barred, stands_in_for: None };
    }

    pub(crate) fn own_zone(&self) -> Zone<'_> {
        Zone { name: &self.placement.zone, is_barred: self.placement.is_barred }
    }

    /// Returns the zone that a member has reported, or else the logged one.
    pub(super) fn zone_of<'a>(
        &'a self,
        raft: &'a Raft,
        resources: &'a Resources,
        id: ServerId,
    ) -> Zone<'a> {
        match resources.report_of(id) {
            _ if id == raft.id() => self.own_zone(),
            Some(report) => Zone { name: &report.zone, is_barred: report.is_barred },
            None => logged_zone(raft.configuration(), id),
        }
    }

    /// Returns a configuration with the reported zones, if they differ from the logged ones.
    pub(super) fn learned_zones(
        &self,
        raft: &Raft,
        resources: &Resources,
    ) -> Option<Configuration> {
        let current = raft.configuration();
        let zone_of = |id| self.zone_of(raft, resources, id);
        if current.members.keys().all(|&id| zone_of(id) == logged_zone(current, id)) {
            return None;
        }
        let mut next = current.clone();
        next.reason = "the members have reported their zones".into();
        for (&id, member) in &mut next.members {
            let zone = zone_of(id);
            member.zone = zone.name.into();
            member.is_barred = zone.is_barred;
        }
        Some(next)
    }

    /// Returns the placements of the members.
    pub(crate) fn layout(&self, raft: &Raft, resources: &Resources) -> Layout {
        let members = raft.configuration().members.iter().filter_map(|(&id, member)| {
            let Zone { name, is_barred } = self.zone_of(raft, resources, id);
            let stands_in_for = member.stands_in_for;
            let placement = Placement { zone: name.into(), is_barred, stands_in_for };
            (placement != Placement::default()).then_some((id, placement))
        });
        Layout { members: members.collect(), critical_zones: self.critical_zones(raft, resources) }
    }

    /// Returns the zones without which too few available voters are left, if there are several. A
    /// standby at another site does not make a cluster span several, since it never gets a vote.
    fn critical_zones(&self, raft: &Raft, resources: &Resources) -> Vec<String> {
        let current = raft.configuration();
        let zone_of = |id| self.zone_of(raft, resources, id);
        let may_vote = |&id: &ServerId| current.is_voter(id) || !zone_of(id).is_barred;
        let names = current.members.keys().copied().filter(may_vote).map(|id| zone_of(id).name);
        let zones: BTreeSet<&str> = names.filter(|name| !name.is_empty()).collect();
        let is_critical = |&lost: &&str| {
            let survives = |&id: &ServerId| current.is_available(id) && zone_of(id).name != lost;
            zones.len() > 1 && current.voters().filter(survives).count() < raft.quorum()
        };
        zones.iter().copied().filter(is_critical).map(String::from).collect()
    }
}
