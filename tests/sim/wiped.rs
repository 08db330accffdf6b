//! Servers that come back with empty directories, in every order of starts.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, SECOND, call, node, pass, put};
use copycat_engine::{FirstStart, Witness};
use copycat_sim::Node;
use copycat_storage::{Founding, Meta};
use std::collections::BTreeSet;

const ORDERS: [[u64; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

/// A stopped cluster of three, some of whose directories are gone.
struct Site {
    lab: Lab,
    old: u128,
    /// The last index of the old cluster.
    last: u64,
    backed_up: BTreeSet<u128>,
    /// True once a server has belonged to another cluster.
    has_founded: bool,
}

impl Site {
    fn new(seed: u64, wiped: &[u64], has_backups: bool) -> Self {
        let mut lab = Lab::new(seed, (1..=3).map(node).collect());
        pass(&mut lab, 3 * SECOND);
        let last = call(&mut lab, put(1)).unwrap().index;
        pass(&mut lab, SECOND);
        let old = lab.node(1).cluster();
        (1..=3).for_each(|id| lab.kill(id));
        for &id in wiped {
            let life = lab.node(id).life;
            *lab.node_mut(id) = Node { identity: 100 + id, life, ..node(id) };
        }
        let backed_up = has_backups.then_some(old).into_iter().collect();
        Self { lab, old, last, backed_up, has_founded: false }
    }

    fn mark(&self, id: u64, founding: Founding) {
        let mut storage = self.lab.node(id).open();
        storage.set_meta(Meta { founding, ..storage.meta().clone() });
        storage.flush_now().unwrap();
    }

    /// Starts a server as the program does, unless it runs.
    fn start(&mut self, id: u64) {
        if self.lab.node(id).is_up() {
            return;
        }
        let meta = self.lab.node(id).open().meta().clone();
        let known = |peer| (peer, self.lab.engine(peer).committed_configuration().clone());
        let members = self.lab.running().map(known).filter(|(_, known)| known.cluster != 0);
        let witnesses =
            members.map(|(peer, known)| (peer, Witness::Member(known.into()))).collect();
        let step = match meta.founding {
            Founding::Barred => return,
            Founding::Usual if meta.cluster == 0 => {
                FirstStart::decide((id, meta.identity), &witnesses, Some(&self.backed_up))
            }
            Founding::Usual | Founding::Allowed => FirstStart::Run,
        };
        match step {
            FirstStart::Run => self.lab.start(id),
            FirstStart::Barred(_) => self.mark(id, Founding::Barred),
            FirstStart::AwaitCluster => {}
        }
    }

    /// Returns the running servers of another cluster.
    fn second(&self) -> Vec<u64> {
        let is_new = |id: &u64| ![0, self.old].contains(&self.lab.node(*id).cluster());
        self.lab.running().filter(is_new).collect()
    }

    /// Lets time pass, while a supervisor starts these servers again and again.
    fn run(&mut self, supervised: &[u64], time: u64) {
        for _ in 0..=time / (SECOND / 10) {
            supervised.iter().for_each(|&id| self.start(id));
            pass(&mut self.lab, SECOND / 10);
            self.has_founded |= !self.second().is_empty();
        }
    }
}

#[test]
fn wiped_servers_found_no_cluster_against_the_evidence() {
    let sets: [&[u64]; 3] = [&[2], &[1, 3], &[1, 2, 3]];
    let mut seeds = 0..;
    for (wiped, order) in sets.into_iter().flat_map(|it| ORDERS.map(|order| (it, order))) {
        for (gap, has_backups) in [(0, false), (3 * SECOND, false), (3 * SECOND, true)] {
            let seed = seeds.next().unwrap();
            let case = format!("seed {seed}: {wiped:?} wiped, {order:?}, {gap}, {has_backups}");
            let mut site = Site::new(seed, wiped, has_backups);
            (1..=3).for_each(|count| site.run(&order[..count], gap));
            site.run(&order, 3 * SECOND);
            let is_blind = !has_backups && order[..2].iter().all(|id| wiped.contains(id));
            if wiped.len() == 3 {
                assert_eq!(site.second().len(), if is_blind { 3 } else { 0 }, "{case}");
                continue;
            }
            assert_eq!(site.has_founded, is_blind && gap > 0, "{case}");
            assert_eq!(site.lab.leader().is_some(), wiped.len() == 1, "{case}");
            for id in (1..=3).filter(|id| !wiped.contains(id)) {
                let engine = site.lab.engine(id);
                assert!(engine.storage().last_index() >= site.last, "{case}");
                assert_eq!(engine.configuration().voters().count(), 3, "{case}");
                site.lab.kill(id);
            }
            // The evidence outlasts its source.
            site.run(wiped, 3 * SECOND);
            assert_eq!(site.lab.running().count(), 0, "{case}");
        }
    }
}

#[test]
fn evidence_that_reaches_only_a_waiting_server_prevents_the_founding() {
    let mut site = Site::new(1, &[2, 3], false);
    site.run(&[2], SECOND);
    site.run(&[1, 2], SECOND);
    site.lab.kill(1);
    site.run(&[2, 3], 5 * SECOND);
    assert!(!site.has_founded);
}

#[test]
fn cluster_that_was_founded_on_purpose_outlives_an_old_server() {
    for (seed, order) in (0..).zip(ORDERS) {
        let mut site = Site::new(seed, &[2, 3], true);
        [2, 3].into_iter().for_each(|id| site.mark(id, Founding::Allowed));
        (1..=3).for_each(|count| site.run(&order[..count], 3 * SECOND));
        assert_eq!(site.second(), [2, 3]);
        assert!(site.lab.leader().is_some_and(|id| id != 1));
    }
}

#[test]
fn late_member_follows_the_cluster_whose_backups_it_sees() {
    let mut site = Site::new(1, &[1, 2, 3], false);
    site.run(&[1, 2], 3 * SECOND);
    site.backed_up = [site.lab.node(1).cluster()].into();
    site.run(&[3], 3 * SECOND);
    assert_eq!(site.second(), [1, 2, 3]);
}
