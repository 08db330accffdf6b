//! The zones of members. Each reports its own, and the leader logs it for when the member is gone.

use crate::Configuration;
use crate::consensus::Engine;
use copycat_protocol::ServerId;
use copycat_protocol::layout::Layout;
use copycat_protocol::layout::Placement;
use std::collections::BTreeSet;

/// The part of a [`Placement`] that the member itself decides.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Place<'a> {
    pub(super) zone: &'a str,
    pub(super) is_barred: bool,
}

impl Configuration {
    fn logged_place(&self, id: ServerId) -> Place<'_> {
        let fields = self.members.get(&id);
        fields.map_or_else(Place::default, |it| Place { zone: &it.zone, is_barred: it.is_barred })
    }
}

impl Engine {
    /// Sets this server's zone, and whether automatic replacement must leave its type alone.
    pub fn set_place(&mut self, zone: String, is_barred: bool) {
        self.placement = Placement { zone, is_barred, stands_in_for: None };
    }

    /// Returns the place that a member has reported, or else the logged one.
    pub(super) fn place_of(&self, id: ServerId) -> Place<'_> {
        match self.room.reports.get(&id) {
            _ if id == self.id => {
                Place { zone: &self.placement.zone, is_barred: self.placement.is_barred }
            }
            Some(report) => Place { zone: &report.zone, is_barred: report.is_barred },
            None => self.configurations.current().logged_place(id),
        }
    }

    /// Returns a configuration with the reported places, if they differ from the logged ones.
    pub(super) fn learned_places(&self) -> Option<Configuration> {
        let current = self.configurations.current();
        let all = || current.members.keys().map(|&id| (id, self.place_of(id)));
        if all().all(|(id, place)| place == current.logged_place(id)) {
            return None;
        }
        let mut next = current.clone();
        next.reason = "the members have reported their zones".into();
        for (id, Place { zone, is_barred }) in all() {
            next.members
                .entry(id)
                .and_modify(|it| (it.zone, it.is_barred) = (zone.into(), is_barred));
        }
        Some(next)
    }

    /// Returns the placements of the members.
    pub fn layout(&self) -> Layout {
        let current = self.configurations.current();
        let placement = |&id: &ServerId| {
            let Place { zone, is_barred } = self.place_of(id);
            let stands_in_for = current.members.get(&id).and_then(|it| it.stands_in_for);
            let placement = Placement { zone: zone.into(), is_barred, stands_in_for };
            (placement != Placement::default()).then_some((id, placement))
        };
        let members = current.members.keys().filter_map(placement).collect();
        Layout { members, critical_zones: self.critical_zones() }
    }

    /// Returns the zones without which too few available voters are left, if there are several. A
    /// standby at another site does not make a cluster span several, since it never gets a vote.
    fn critical_zones(&self) -> Vec<String> {
        let (current, zone) = (self.configuration(), |id| self.place_of(id).zone);
        let may_vote = |&id: &ServerId| current.is_voter(id) || !self.place_of(id).is_barred;
        let members = current.members.keys().copied().filter(may_vote);
        let zones: BTreeSet<&str> = members.map(zone).filter(|it| !it.is_empty()).collect();
        let is_critical = |&lost: &&str| {
            let left = current.voters().filter(|&id| current.is_available(id) && zone(id) != lost);
            zones.len() > 1 && left.count() < self.quorum()
        };
        zones.iter().copied().filter(is_critical).map(String::from).collect()
    }
}
