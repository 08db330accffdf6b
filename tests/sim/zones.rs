//! Automatic replacement across zones, with the patience of a real server.
#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, SECOND, join_with, node, pass};
use copycat_engine::MemberType::{self, Active, Passive, Reserve};

/// The seconds in which a replacement, or the return of a vote, is over.
const SETTLED: u64 = 45;
/// A member's zone and type. Members in the zone `far` are barred from promotion.
type Place = (&'static str, MemberType);
const VOTERS: [Place; 3] = [("a", Active), ("b", Active), ("c", Active)];

struct Site {
    lab: Lab,
    places: Vec<Place>,
}

impl Site {
    fn new(seed: u64, spares: &[Place]) -> Self {
        let real = |id| {
            let mut node = node(id);
            (node.options.auto_replace, node.replace_after) = (true, None);
            node
        };
        let places = [&VOTERS, spares].concat();
        let mut site = Self { lab: Lab::new(seed, vec![real(1)]), places };
        site.run(1);
        for (id, (_, member_type)) in (1..).zip(site.places.clone()).skip(1) {
            join_with(&mut site.lab, real(id), member_type);
        }
        site.run(3);
        site
    }

    fn zone(&self, id: u64) -> &'static str {
        self.places[usize::try_from(id - 1).unwrap()].0
    }

    /// Lets time pass, and exchanges the reports each second, as the servers' shells do.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let running = Vec::from_iter(self.lab.running());
            for &from in &running {
                let zone = self.zone(from);
                self.lab.node_mut(from).engine_mut().set_zone(zone.into(), zone == "far");
                let Some(report) = self.lab.engine(from).report() else { continue };
                for &to in running.iter().filter(|&&to| to != from) {
                    self.lab.node_mut(to).engine_mut().set_report(from, report.clone());
                }
            }
            pass(&mut self.lab, SECOND);
        }
    }

    fn members(&self, of: MemberType) -> Vec<u64> {
        let members = &self.lab.engine(self.lab.leader().unwrap()).configuration().members;
        members.iter().filter(|it| it.1.member_type == of).map(|it| *it.0).collect()
    }

    fn critical_zones(&self) -> Vec<String> {
        self.lab.engine(self.lab.leader().unwrap()).layout().critical_zones
    }

    fn lose(&mut self, id: u64) {
        self.lab.kill(id);
        self.run(SETTLED);
    }

    fn regain(&mut self, id: u64) {
        self.lab.start(id);
        self.run(SETTLED);
    }
}

#[test]
fn restarts_move_no_vote() {
    let mut site = Site::new(1, &[("a", Passive)]);
    for id in [3, 1, 2] {
        site.lab.kill(id);
        site.run(20);
        assert_eq!(site.members(Active), [1, 2, 3]);
        site.lab.start(id);
        site.run(3);
    }
    assert_eq!(site.critical_zones(), [""; 0]);
}

#[test]
fn vote_stays_in_its_zone_and_returns_to_its_owner() {
    for lost in 1..=3 {
        let spares = [("a", Passive), ("b", Passive), ("c", Passive), ("a", Reserve)];
        let mut site = Site::new(lost, &spares);
        site.lose(lost);
        let others = (1..=3).filter(|&id| id != lost);
        assert_eq!(site.members(Active), Vec::from_iter(others.chain([lost + 3])));
        assert_eq!((site.members(Reserve), site.critical_zones()), (vec![lost], vec![]));
        site.regain(lost);
        let types = [Active, Passive, Reserve].map(|it| site.members(it));
        assert_eq!(types, [vec![1, 2, 3], vec![4, 5, 6], vec![7]]);
    }
}

#[test]
fn vote_leaves_a_lost_zone_with_a_warning_and_returns_with_any_of_its_members() {
    let mut site = Site::new(1, &[("a", Passive), ("c", Passive)]);
    site.lab.kill(5);
    site.lose(3);
    assert_eq!((site.members(Active), site.critical_zones()), (vec![1, 2, 4], vec!["a".into()]));
    site.regain(5);
    assert_eq!((site.members(Active), site.critical_zones()), (vec![1, 2, 5], vec![]));
}

#[test]
fn barred_member_is_never_promoted() {
    let mut site = Site::new(1, &[("far", Passive)]);
    site.lose(2);
    assert_eq!([Active, Passive].map(|it| site.members(it)), [vec![1, 2, 3], vec![4]]);
    assert_eq!(site.critical_zones(), ["a", "c"]);
}

#[test]
fn layout_returns_after_any_crashes() {
    let spares = [("c", Passive), ("a", Passive), ("far", Passive), ("b", Reserve)];
    let mut replacements = 0;
    for seed in 0..30 {
        let mut site = Site::new(seed, &spares);
        let mut rng = site.lab.rng.fork();
        for _ in 0..10 {
            let (id, may_crash) = (rng.range(1, 7), site.lab.running().count() > 4);
            match site.lab.node(id).is_up() && may_crash {
                true => site.lab.kill(id),
                false => site.lab.start(id),
            }
            site.run(rng.below(50));
            for at in site.lab.running() {
                assert!(!site.lab.engine(at).configuration().is_voter(6), "seed {seed}");
                replacements += u32::from(site.lab.engine(at).configuration().is_voter(4));
            }
        }
        (1..=7).for_each(|id| site.lab.start(id));
        site.run(2 * SETTLED);
        let types = [Active, Passive, Reserve].map(|it| site.members(it));
        assert_eq!(types, [vec![1, 2, 3], vec![4, 5, 6], vec![7]], "seed {seed}");
    }
    assert!(replacements > 0);
}
